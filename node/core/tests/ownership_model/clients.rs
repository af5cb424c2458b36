//! Requests for the session, its expiry, and what clients may expect from the answers.
//!
//! A request is carried out wherever the shard orders the session and has the lease. Routing is left out: a request
//! that was routed by an older control state can reach any such shard.

use crate::{
    control::has_lease,
    interning::{Interned, cached},
    shard::{KEY, SECOND_KEY, Shard},
    world::{PerRegion, START, World},
};
use sojourn_core::{Body, Condition, Expiry, Fields, Op, Outcome, Record, RegionId, Stamp, control::Acting};
use std::sync::Arc;

/// The idle timeout with which the session is created.
const IDLE_MS: u64 = 30_000;

/// The idle timeout that a write sets. It does not pass.
const RENEWED_IDLE_MS: u64 = 3_600_000;

/// The time between requests before the first deadline. It is 1 ms afterwards, so that the deadline which a touch has
/// set does not pass either.
const PAUSE_MS: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    Write,
    /// A write with a request id.
    Named,
    /// The same request again.
    Retry,
    /// A write that also creates a second key.
    Transaction,
    Touch,
    Destroy,
    Move(RegionId),
}

/// The session is created with value 0, and each write stores the next number.
pub type Value = u8;

/// What was acknowledged to clients.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct History {
    pub last_value: Value,
    /// Values that a write or an expiry has replaced in full knowledge of them.
    pub replaced: Values,
    pub is_destroyed: bool,
    /// The value of the named write or the transaction, and those that were written on top of it.
    pub derived: Values,
    pub is_applied_twice: bool,
    pub binding: PerRegion<Binding>,
}

/// What a region has acknowledged as the primary that the control group had appointed. It is forgotten when a successor
/// is chosen without the region's report: then its last writes may be missing, and may lose against later ones.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Binding {
    /// The values that it replaced or destroyed.
    pub outdated: Values,
    pub has_renewed: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Values(u8);

impl Values {
    pub fn contains(self, value: Value) -> bool {
        self.0 & 1 << value != 0
    }

    fn insert_if(&mut self, condition: bool, value: Value) {
        self.0 |= u8::from(condition) << value;
    }
}

pub fn create(world: &mut World, at: RegionId) {
    let (shard, outcome) = world.regions[at].shard.log(set(0, IDLE_MS, Condition::IfAbsent), world.now);
    assert!(shard.session().is_some(), "{outcome:?}");
    world.regions[at].shard = shard;
}

pub fn request(world: &mut World, at: RegionId, request: Request) -> Option<()> {
    let region = world.regions[at];
    world.now += if world.now < START + IDLE_MS { PAUSE_MS } else { 1 };
    let session = served_session(world, at).filter(|session| session.is_live(world.now))?;
    let (value, is_appointed) = (value_of(&session)?, is_appointed(world, at, session.home));
    // The API moves sessions only to regions that are their own primary.
    if matches!(request, Request::Move(to) if region.view.regions[&to].acting(KEY.slot()) != Some(to)) {
        return None;
    }
    let history = &mut world.history;
    let (asked, has_it) = (request, history.derived.contains(value));
    if request == Request::Retry {
        (history.derived != Values::default()).then_some(())?;
        let shard = cached((region.shard, request, history.last_value + 1, world.now), acknowledge)?;
        let is_recognised = value_of(&*shard.session()?) == Some(value);
        history.is_applied_twice |= has_it && !is_recognised;
        if is_recognised {
            world.regions[at].shard = shard;
            return Some(());
        }
    }
    let is_marked = matches!(request, Request::Named | Request::Retry | Request::Transaction);
    let request = if is_marked { Request::Write } else { request };
    history.derived.insert_if(is_marked || has_it && request == Request::Write, history.last_value + 1);
    history.last_value += u8::from(request == Request::Write);
    history.replaced.insert_if(request == Request::Write, value);
    history.binding[at].outdated.insert_if(is_appointed && matches!(request, Request::Write | Request::Destroy), value);
    history.is_destroyed |= request == Request::Destroy;
    history.binding[at].has_renewed |= is_appointed && matches!(request, Request::Write | Request::Touch);
    world.regions[at].shard = cached((region.shard, asked, history.last_value, world.now), acknowledge)?;
    Some(())
}

fn acknowledge((shard, request, value, now): (Interned<Shard>, Request, Value, Stamp)) -> Option<Interned<Shard>> {
    let op = match request {
        Request::Write | Request::Named | Request::Retry => set(value, RENEWED_IDLE_MS, Condition::IfPresent),
        Request::Transaction => {
            let steps =
                [&KEY, &SECOND_KEY].map(|key| ((**key).clone(), set(value, RENEWED_IDLE_MS, Condition::Always)));
            Op::Exec { watched: Vec::new(), steps: steps.into() }
        }
        Request::Touch => Op::Touch,
        Request::Destroy => Op::Destroy,
        Request::Move(to) => Op::Release { to, leaves_area: true },
    };
    let (shard, outcome) = shard.log_as(u64::from(matches!(request, Request::Named | Request::Retry)), op, now);
    (!matches!(outcome, Outcome::Refused(_) | Outcome::Nothing)).then_some(shard)
}

pub fn pass_deadline(world: &mut World) {
    world.now = START + IDLE_MS;
}

pub fn expire(world: &mut World, at: RegionId) -> Option<()> {
    let value = value_of(&*served_session(world, at).filter(|session| !session.is_live(world.now))?)?;
    world.history.replaced.insert_if(true, value);
    world.regions[at].shard = cached((world.regions[at].shard, world.now), |(shard, now)| {
        let (_, due) = shard.state.due(now, 1).pop()?;
        Some(shard.log(Op::Expire { version: due.version, deadline: now }, now).0)
    })?;
    Some(())
}

/// The region's record of the session, if the region answers for it as its primary.
pub fn served_session(world: &World, at: RegionId) -> Option<Arc<Record>> {
    let region = &world.regions[at];
    region.shard.session().filter(|session| region.shard.state.orders(&KEY, session) && has_lease(region, session.home))
}

/// Whether a region writes for a home region under the epoch that the control group has currently given it.
fn is_appointed(world: &World, at: RegionId, home: RegionId) -> bool {
    let logged = world.regions[at].shard.state.acts_for(home).map(|epoch| Acting { region: at, epoch });
    logged == world.control.acting(home, KEY.slot())
}

fn set(value: Value, idle_ms: u64, condition: Condition) -> Op {
    Op::Set { value: [value].into(), expiry: Expiry::After { ms: idle_ms }, condition, get: false, owner: None }
}

/// `None` for a tombstone, and for a record that only says where the session went.
pub fn value_of(record: &Record) -> Option<Value> {
    let Body::Hot(fields) = &record.body else { return None };
    value_in(fields)
}

pub fn value_in(fields: &Fields) -> Option<Value> {
    fields.get(b"")?.first().copied()
}

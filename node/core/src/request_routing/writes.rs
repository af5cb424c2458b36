//! The planner for writes. A command is applied in one region as a whole.
//!
//! No replica says that another area has a session. So in a partial namespace every unknown id is looked up before any value is sent.

use super::{Location, OrderedBy, RoutingPolicy, ShardView};
use crate::{
    Command, Key, Op, Refusal, RegionId,
    command::{MintedIds, MoveStep},
};
use std::collections::BTreeMap;

/// The primary of each key of a command that has a record somewhere.
pub type Primaries = BTreeMap<Key, RegionId>;

/// The next step of a write.
#[derive(Clone, Debug, PartialEq)]
pub enum WriteStep {
    /// Log it here, once [nothing is in its way](crate::key_leases::KeyLeases::obstacle).
    Serve,
    /// Send it to this primary.
    Forward(RegionId),
    /// Write it in this region only if it changes something: an unreachable area may have its session.
    WriteIfEffective(RegionId),
    /// Ask all regions for these keys.
    LookUp(Vec<Key>),
    /// Leave a tombstone in this region, because a silent one may have the session that is to end.
    Bury(Key, RegionId),
    /// Move the keys to one region.
    Move(Primaries),
    /// Move the key's tombstone here from this region of another area. Refuse the command if the session lives.
    Reclaim(RegionId),
    /// Wait until the move of a key from or to this home region has ended.
    AwaitArrival(Key, RegionId),
    /// Wait until this home region has a primary, or fail.
    AwaitPrimary(RegionId),
    /// Send it to another shard.
    Redirect,
    /// Answer with this.
    Refuse(Refusal),
}

/// What the earlier steps of a request have found out.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Where keys are.
    pub locations: BTreeMap<Key, Location>,
    /// Whether a region has turned the request away, so that no lookup may be left to it.
    pub was_redirected: bool,
}

/// What one key says about where its command goes.
enum Lead {
    Record(RegionId),
    /// Only its id points there.
    Id(RegionId),
    /// Its tombstone is there, and an unreachable area may have a later session.
    UncertainEnd(RegionId),
    Missing,
    Uncertain,
    Unknown,
}

/// The next step of `command`.
pub fn plan_write(view: &impl ShardView, command: &Command, findings: &Findings) -> WriteStep {
    if matches!(command.op, Op::Revoke { .. } | Op::Clear { .. }) {
        return WriteStep::Serve;
    }
    let policy = view.policy(&command.key);
    let step = choose_region(view, policy, command, findings).unwrap_or_else(|first| first);
    // A program runs at its client's node unless another region has its keys.
    let ends_here = matches!(step, WriteStep::Serve | WriteStep::WriteIfEffective(_) | WriteStep::Refuse(_));
    if matches!(command.op, Op::Run { .. }) && (ends_here || !policy.moves_keys) {
        return WriteStep::Refuse(Refusal::Deferred);
    }
    step
}

/// The error is a step that has to come first.
fn choose_region(
    view: &impl ShardView,
    policy: RoutingPolicy,
    command: &Command,
    findings: &Findings,
) -> Result<WriteStep, WriteStep> {
    let (here, namespace) = (view.here(), command.key.namespace());
    let primary = |home, key| view.primary(home, key).ok_or(WriteStep::AwaitPrimary(home));
    let (mut primaries, mut regions, mut unknown, mut is_uncertain) = (Primaries::new(), Vec::new(), Vec::new(), false);
    for key in command.keys().into_iter().filter(|key| !policy.is_partial || key.namespace() == namespace) {
        let may_bury =
            || (policy.is_partial || policy.moves_keys) && has_step(command, key, |op| op.logs_out(view.now()));
        let is_failed_over = |region| view.minted_in(key).is_some_and(|home| home != region);
        match follow(view, policy, (command, key), findings)? {
            Lead::UncertainEnd(region) if may_bury() => return Err(WriteStep::Bury(key.clone(), region)),
            Lead::Record(region) | Lead::UncertainEnd(region) => {
                primaries.insert(key.clone(), region);
                regions.push(region);
            }
            Lead::Id(region) if may_bury() && is_failed_over(region) => {
                return Err(WriteStep::Bury(key.clone(), region));
            }
            Lead::Id(region) => regions.push(region),
            Lead::Unknown => unknown.push(key.clone()),
            Lead::Uncertain if may_bury() => {
                return Err(WriteStep::Bury(key.clone(), if policy.is_partial { here } else { primary(here, key)? }));
            }
            lead if policy.is_partial => {
                is_uncertain |= matches!(lead, Lead::Uncertain);
                regions.extend(new_home(view, command, key).map(|home| primary(home, key)).transpose()?);
            }
            Lead::Missing | Lead::Uncertain => {}
        }
    }
    let away = regions.iter().copied().find(|region| *region != here);
    // Another primary has to reserve the unknown keys anyway, which finds them.
    let is_left_to_primary = away.is_some() && !policy.is_partial && !findings.was_redirected;
    unknown.retain(|key| !(is_left_to_primary && view.policy(key).reserves_keys));
    if !unknown.is_empty() {
        return Err(WriteStep::LookUp(unknown));
    }
    if policy.moves_keys && primaries.values().min() != primaries.values().max() {
        return Err(WriteStep::Move(primaries));
    }
    let region = away.or(regions.first().copied()).map_or_else(|| primary(here, &command.key), Ok)?;
    if policy.is_partial {
        check_residency(view, policy, command, (region, regions))?;
    }
    Ok(match region {
        _ if is_uncertain && primaries.is_empty() => WriteStep::WriteIfEffective(region),
        _ if region == here => WriteStep::Serve,
        _ => WriteStep::Forward(region),
    })
}

fn follow(
    view: &impl ShardView,
    policy: RoutingPolicy,
    (command, key): (&Command, &Key),
    findings: &Findings,
) -> Result<Lead, WriteStep> {
    let found = findings.locations.get(key).copied();
    // A new minted id is created wherever its command goes.
    let lead_to = |region| match found {
        _ if view.version(key).is_none() && view.minted_in(key).is_some() => Lead::Id(region),
        None if policy.is_partial && view.may_be_replaced(key) => Lead::Unknown,
        Some(Location::Uncertain) if policy.is_partial && view.may_be_replaced(key) => Lead::UncertainEnd(region),
        _ => Lead::Record(region),
    };
    match (view.place(key), found) {
        (OrderedBy::Astray(_), _) => return Err(WriteStep::Redirect),
        (_, Some(Location::At(region))) => return Ok(Lead::Record(region)),
        (_, Some(Location::UncertainEnd(region))) => return Ok(Lead::UncertainEnd(region)),
        (OrderedBy::Here, _) => return Ok(lead_to(view.here())),
        (OrderedBy::Away(region), _) => {
            return view
                .in_transit(key)
                .map_or_else(|| Ok(lead_to(region)), |home| Err(WriteStep::AwaitArrival(key.clone(), home)));
        }
        (OrderedBy::Nobody(home), _) => return Err(WriteStep::AwaitPrimary(home)),
        (OrderedBy::Unknown, _) => {}
    }
    if policy.is_partial {
        match view.minted_in(key).filter(|_| command.rules.minted_ids == MintedIds::New) {
            Some(_) if *key != command.key => return Ok(Lead::Missing),
            Some(home) if matches!(command.op, Op::Create { .. }) => {
                return view.primary(home, key).map(Lead::Record).ok_or(WriteStep::AwaitPrimary(home));
            }
            Some(_) | None => {}
        }
        if let Some(region) = view.found_lately(key) {
            return Ok(Lead::Record(region));
        }
    } else if command.replaces() && (found.is_some() || view.has_fresh_replicas(key)) {
        // New visitors must not wait for distant regions.
        return Ok(Lead::Missing);
    }
    Ok(match found.or_else(|| view.absence(key)) {
        Some(Location::Missing) => Lead::Missing,
        Some(Location::Uncertain) => Lead::Uncertain,
        Some(Location::At(_) | Location::UncertainEnd(_) | Location::Unanswered) | None => Lead::Unknown,
    })
}

/// Checks that `region` may get a command whose keys are in, or would be created in, the regions `homes`.
fn check_residency(
    view: &impl ShardView,
    policy: RoutingPolicy,
    command: &Command,
    (region, mut homes): (RegionId, Vec<RegionId>),
) -> Result<(), WriteStep> {
    let (key, here, mut has_contents) = (&command.key, view.here(), false);
    command.op.each_step(key, &mut |_, op| {
        homes.extend(source_home(op));
        let only_ends = op.logs_out(view.now()) && *op != Op::GetDelete;
        has_contents |= !only_ends && op.destination().is_none();
    });
    if !homes.into_iter().all(|home| view.may_hold(region, key, home)) {
        return Err(WriteStep::Refuse(Refusal::Stays));
    }
    if !has_contents || !view.refuses(key, region) {
        return Ok(());
    }
    let may_reuse =
        policy.moves_keys && view.primary(here, key) == Some(here) && has_step(command, key, Op::starts_session);
    Err(if may_reuse { WriteStep::Reclaim(region) } else { WriteStep::Refuse(Refusal::Abroad { region }) })
}

/// The home region that `command` would give a new session under `key`.
fn new_home(view: &impl ShardView, command: &Command, key: &Key) -> Option<RegionId> {
    if *key != command.key && command.rules.minted_ids == MintedIds::New && view.minted_in(key).is_some() {
        return None;
    }
    let (here, mut home) = (view.here(), None);
    command.op.each_step(&command.key, &mut |of, op| {
        if of == key {
            home = source_home(op).or((op.may_create() || matches!(op, Op::Edit { .. })).then_some(here)).or(home);
        }
    });
    home.map(|home| if view.may_hold(here, key, home) { here } else { home })
}

/// The home region of the session that an operation brings under another id. It keeps its area there.
fn source_home(op: &Op) -> Option<RegionId> {
    match op {
        Op::CopyIn { view, .. } | Op::Move { step: MoveStep::Arrive { view, .. } } => Some(view.home),
        _other => None,
    }
}

fn has_step(command: &Command, key: &Key, is_wanted: impl Fn(&Op) -> bool) -> bool {
    let mut has_one = false;
    command.op.each_step(&command.key, &mut |of, op| has_one |= of == key && is_wanted(op));
    has_one
}

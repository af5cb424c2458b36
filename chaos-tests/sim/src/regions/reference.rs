//! What every region ordered, replayed without planted bugs, and the history of each session that follows from it.
//!
//! Whoever acts for a session's home orders its writes, so that what its logs did to the session, in the order of versions, is
//! the session's history. What regions took in from each other is none of it. What a region wrote that others did not have when they
//! began to act for it is in it, too, and is told by who wrote it when.

use super::{
    Regions,
    hands::{self, By, Hands},
    history::Asked,
};
use crate::{
    coverage::Coverage,
    ledger::{Book, Seen},
    world::World,
};
use sojourn_consensus::shard::Entry;
use sojourn_core::{
    Body, Bug, Command, Fields, Incarnation, Key, Life, Op, Outcome, Record, Refusal, RegionId, ShardId, SlotSet,
    SlotTable, Stamp, State, Version, View,
    reconciliation::Tally,
    state::{Conflict, Effect, JOURNAL},
    tombstones::Collectable,
};
use sojourn_storage::env::PlantedBugs;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// A place in a session's history: later is higher.
pub type Rank = (Incarnation, Version);

/// One change of a session by the region that ordered it.
#[derive(Clone, Debug)]
pub struct Change {
    /// Which region.
    pub region: usize,
    /// The same, with what it acted for and under which epoch.
    pub by: By,
    /// The session's place before it, as far as its region knew; none if there was none.
    pub base: Option<Rank>,
    /// The session after it.
    pub record: Arc<Record>,
    /// Whether it is not a write but what became of one that was settled when its region came back.
    pub settled: bool,
}

impl Change {
    /// Its place.
    pub fn rank(&self) -> Rank {
        (self.record.incarnation, self.record.version)
    }

    /// Whether it gave the session away: the last that the region ordered of it.
    pub fn releases(&self) -> bool {
        self.record.home != self.by.home
    }

    /// Whether the session lives after it.
    pub fn lives(&self) -> bool {
        self.record.life == Life::Live
    }
}

/// What became of a request where it was applied.
#[derive(Clone, Debug)]
pub struct Applied {
    /// The region.
    pub region: usize,
    /// When a replica applied it first, in virtual time.
    pub at: Duration,
    /// What a right state answers.
    pub outcome: Outcome,
    /// Which session was there before it.
    pub found: Option<Incarnation>,
    /// Whether it changed the session. One that repeats an answer does not.
    pub has_changed: bool,
    /// When, by the clock of whoever ordered it.
    pub stamp: Stamp,
    /// The session's place after it, if it is there.
    pub rank: Option<Rank>,
    /// Who ordered it; none if the region did not act for the session.
    pub by: Option<By>,
}

/// A shard has begun to act for a home.
#[derive(Clone, Debug)]
pub struct Assumed {
    /// Which region and shard, for which home, under which epoch, and when.
    pub by: By,
    /// The places of all sessions that it held then, and their homes.
    pub held: BTreeMap<Key, (Rank, RegionId)>,
    /// The slots that it served.
    pub served: SlotSet,
}

/// Sessions that a returning region had changed after the cut, settled by whoever acts.
#[derive(Clone, Debug)]
pub struct Settlement {
    /// Who wrote them.
    pub by: RegionId,
    /// Whose sessions.
    pub home: RegionId,
    /// The epoch under which others acted for them.
    pub epoch: u32,
    /// Names it: asked again it is answered the same.
    pub request: (u64, u64),
    /// When a replica applied it first, in virtual time.
    pub at: Duration,
    /// The sessions as their region had left them.
    pub mine: Vec<(Key, Rank)>,
    /// Those of them that are current afterwards, each with whether it is a delete.
    pub applied: BTreeMap<Key, bool>,
    /// What became of them.
    pub tally: Tally,
}

/// A session that a page of a copy has dropped, since whoever made the page did not know it.
#[derive(Clone, Debug)]
pub struct Dropped {
    /// Where.
    pub region: usize,
    /// Which.
    pub key: Key,
    /// The same.
    pub incarnation: Incarnation,
    /// Whether its absolute deadline had passed.
    pub is_overdue: bool,
    /// When a replica applied the page first, in virtual time.
    pub at: Duration,
}

/// All regions as they should be.
#[derive(Default)]
pub struct Reference {
    /// The state of each shard, by region.
    pub shards: BTreeMap<(usize, ShardId), State>,
    /// What was ordered of each session, in the order of ranks; touches change no rank.
    pub histories: BTreeMap<Key, Vec<Change>>,
    /// What became of requests, by sender and sequence, each time that they were applied.
    requests: BTreeMap<(u64, u64), Vec<Applied>>,
    /// When clients got the replies to those that they got one for.
    replies: BTreeMap<(u64, u64), Duration>,
    /// In no order.
    pub assumed: Vec<Assumed>,
    /// In no order.
    pub settlements: Vec<Settlement>,
    /// When a region promised first to take in nothing that was written for a home under earlier epochs, by region, home and epoch.
    pub promised: BTreeMap<(RegionId, RegionId, u32), Duration>,
    /// Who acted for whom.
    pub hands: Hands,
    /// How many pieces of streams, edits of large sessions and sweeps of tombstones the logs have.
    pub coverage: Coverage,
    /// When each region first received a record of each key from another one.
    pub arrivals: BTreeMap<(usize, Key), Duration>,
    /// Which regions received each version of a session from another one, and when.
    pub received: BTreeMap<(Key, Rank), Vec<(RegionId, Duration)>>,
    /// In no order.
    pub dropped: Vec<Dropped>,
    /// Tombstones that a region has dropped because all had them.
    pub collected: BTreeSet<(RegionId, Key, Rank)>,
    /// The stamp at which a region replaced a version with a record from another region.
    pub replaced: BTreeMap<(usize, Key, Rank), Stamp>,
    /// Every conflict log entry that any region ever had, with that region and the entry's deadline.
    pub logged_conflicts: Vec<(usize, Stamp, Conflict)>,
    /// The place of each session after the last change that its shard saw of it.
    last: BTreeMap<(usize, ShardId, Key), Rank>,
}

/// Replays what the replicas of all regions applied.
///
/// # Errors
/// A hole in a log, or an entry that cannot be read.
pub fn replay(regions: &Regions) -> Result<Reference, String> {
    let mut reference = Reference { hands: hands::replay(regions)?, ..Reference::default() };
    for (number, world) in regions.all.iter().enumerate() {
        for shard in world.shards() {
            let state = world.ledger.with(|book| reference.replay_shard(world, shard, book))?;
            if !regions.is_gone(number) {
                reference.shards.insert((number, shard), state);
            }
        }
    }
    reference.histories.values_mut().for_each(|history| history.sort_by_key(Change::rank));
    reference.requests.values_mut().for_each(|all| all.sort_by_key(|applied| applied.at));
    for call in &*regions.history.calls.lock() {
        if let (Asked::Write { command, .. }, Some(ended)) = (&call.asked, call.ended) {
            reference.replies.insert((command.request.origin, command.request.sequence), ended.at);
        }
    }
    Ok(reference)
}

impl Reference {
    fn replay_shard(&mut self, world: &World, shard: ShardId, book: &Book) -> Result<State, String> {
        let (mut state, table) = (State::new(world.seat.region, 1), SlotTable::even(world.seat.shards));
        let mut done = as_done(world);
        for entry in book.log(shard).map_err(|what| format!("{}: {what}", world.seat.name))? {
            self.replay_entry((world.seat.region, shard), (&mut state, &mut done, &table), entry);
        }
        Ok(state)
    }

    fn replay_entry(
        &mut self,
        (id, shard): (RegionId, ShardId),
        (state, done, table): (&mut State, &mut Option<State>, &SlotTable),
        (seen, Entry { stamp, commands, .. }): (&Seen, Entry),
    ) {
        let region = usize::from(id.0);
        let by = |home, epoch| By { region: id, shard, home, epoch, stamp, index: seen.id.index, at: seen.at };
        for command in commands {
            let Command { request, key, op, .. } = &command;
            let settled = matches!(op, Op::Settle { .. });
            let home = state.record(key).map_or(id, |record| record.home);
            let base = state.record(key).map(|record| record.rank());
            let found = base.map(|(incarnation, _)| incarnation);
            let acting = state.acts_for(home).map(|epoch| by(home, epoch));
            let is_sweep = matches!(op, Op::Swept { known } if *known != Collectable::default());
            self.coverage.add("sweeps that shards have logged", is_sweep.into());
            let (mut effects, mut dropping) = (Vec::new(), Vec::new());
            if let Some(done) = done {
                done.apply(stamp, command.clone(), &mut dropping);
            }
            let outcome = state.apply(stamp, command.clone(), &mut effects);
            for key in state.collected() {
                self.collected
                    .extend(self.last.get(&(region, shard, key.clone())).map(|rank| (id, key.clone(), *rank)));
            }
            let mut bases = Vec::with_capacity(effects.len());
            for effect in &effects {
                let known = base.filter(|_| effect.key == *key && bases.is_empty());
                let last = self.last.insert((region, shard, effect.key.clone()), effect.record.rank());
                bases.push(known.or(last));
                if let (Op::Absorb { .. }, Some(last)) = (op, last) {
                    self.replaced.insert((region, effect.key.clone(), last), stamp);
                }
                if let (JOURNAL, Body::Hot(fields)) = (effect.key.namespace(), &effect.record.body) {
                    let deadline = effect.record.absolute_deadline;
                    self.logged_conflicts.extend(Conflict::from_fields(fields).map(|entry| (region, deadline, entry)));
                }
            }
            // Slots bring sessions from other shards without a change. Others than the one that a command names may be changed
            // next: those of a user who is revoked.
            if let Op::Slot { slot, .. } = op {
                let brought = state.records(None).filter(|(key, _)| key.slot() == *slot);
                self.last.extend(brought.map(|(key, record)| ((region, shard, key.clone()), record.rank())));
            }
            if let Op::Absorb { absorbed } = op {
                for Effect { key, record, .. } in &effects {
                    self.received.entry((key.clone(), record.rank())).or_default().push((id, seen.at));
                    let first = self.arrivals.entry((region, key.clone())).or_insert(seen.at);
                    *first = seen.at.min(*first);
                }
                let dropping = if done.is_some() { &dropping } else { &effects };
                self.dropped.extend(dropping.iter().filter(|effect| was_unknown(effect)).map(|effect| {
                    let Effect { key, record, .. } = effect;
                    let is_overdue =
                        matches!(record.life.get(), Life::Dead { at, .. } if record.absolute_deadline <= at);
                    Dropped { region, key: key.clone(), incarnation: record.incarnation, is_overdue, at: seen.at }
                }));
                let has_edits = absorbed.piece.edits().next().is_some();
                let lacks_base = matches!(outcome, Outcome::Refused(Refusal::MissingBase { .. }));
                self.coverage.add("pieces with edits", u64::from(has_edits && !lacks_base));
                self.coverage.add("edits without their base", u64::from(has_edits && lacks_base));
                self.coverage.add("pieces of streams taken in", u64::from(outcome != Outcome::Nothing));
                self.coverage.add("pieces that did not follow", u64::from(outcome == Outcome::Nothing));
                continue;
            }
            let is_change = !matches!(op, Op::AnnounceMove { .. });
            let told = effects.into_iter().zip(bases).filter(|(effect, _)| effect.told && is_change);
            for (Effect { key: changed, record, .. }, base) in told {
                let home =
                    if matches!(op, Op::CommitMove { .. } | Op::MoveTombstone { .. }) { home } else { record.home };
                let (by, record) = (by(home, state.acts_for(home).unwrap_or(0)), record.to_arc());
                self.histories.entry(changed).or_default().push(Change { region, by, base, record, settled });
            }
            match (op, &outcome) {
                (&Op::Assume { home, epoch }, Outcome::Done) => {
                    let held = state.records(None).map(|(key, record)| (key.clone(), (record.rank(), record.home)));
                    let held = held.collect();
                    let served = state.served(table, shard);
                    self.assumed.push(Assumed { by: by(home, epoch), held, served });
                }
                (&Op::Promise { home, epoch, .. }, Outcome::Done) => {
                    self.promised.entry((id, home, epoch)).or_insert(seen.at);
                }
                (&Op::Settle { by, home, ref orphans, .. }, Outcome::Settled(tally)) => {
                    let mine = orphans.iter().map(|orphan| (orphan.key.clone(), orphan.mine.rank())).collect();
                    let (request, epoch) = ((request.origin, request.sequence), state.acts_for(home).unwrap_or(0));
                    let (at, rank) = (seen.at, |key: &Key| state.record(key).map(|record| record.rank()));
                    let applied = orphans.iter().filter(|it| rank(&it.key) == Some(it.mine.rank()));
                    let applied = applied.map(|it| (it.key.clone(), it.mine.was_deleted_after(0))).collect();
                    self.settlements.push(Settlement { by, home, epoch, request, at, mine, applied, tally: *tally });
                }
                _ => {}
            }
            if request.origin != 0 && !settled {
                let rank = state.record(key).map(|record| record.rank());
                let has_changed = rank != base;
                let applied = Applied { region, at: seen.at, outcome, found, has_changed, stamp, rank, by: acting };
                self.requests.entry((request.origin, request.sequence)).or_default().push(applied);
            }
        }
    }

    /// What was ordered of a session.
    pub fn history(&self, key: &Key) -> &[Change] {
        self.histories.get(key).map_or(&[], Vec::as_slice)
    }

    /// What became of a write, each time that it was applied.
    pub fn applied(&self, command: &Command) -> &[Applied] {
        self.requests.get(&(command.request.origin, command.request.sequence)).map_or(&[], Vec::as_slice)
    }

    /// The entries of the journals of all regions.
    pub fn conflicts(&self) -> impl Iterator<Item = Conflict> {
        self.shards.values().flat_map(|state| {
            let entries = state.records(None).filter(|(key, _)| key.namespace() == JOURNAL);
            entries.filter_map(move |(key, _)| Conflict::from_fields(&fields(state, &key)?))
        })
    }

    /// The first application of a request that did more than to repeat an answer or to refuse; of those that others who act later
    /// had, if there is one.
    pub fn effective(&self, command: &Command) -> Option<&Applied> {
        self.effective_among(self.applied(command))
    }

    /// The same among the applications before the reply. In a split brain, an earlier attempt can be applied on the other side later,
    /// and the client knows nothing of that.
    pub fn acknowledged(&self, command: &Command) -> Option<&Applied> {
        let all = self.applied(command);
        let replied = self.replies.get(&(command.request.origin, command.request.sequence));
        let before_reply = all.partition_point(|applied| replied.is_none_or(|replied| applied.at <= *replied));
        self.effective_among(&all[..before_reply])
    }

    fn effective_among<'a>(&self, all: &'a [Applied]) -> Option<&'a Applied> {
        let done = || all.iter().filter(|applied| !matches!(applied.outcome, Outcome::Refused(_)));
        // A fenced primary still repeats its answer to a late duplicate, which keeps nothing.
        let is_kept = |(number, applied): &(usize, &Applied)| {
            applied.by.as_ref().map_or(*number == 0, |by| !self.hands.is_cut(by))
        };
        done().enumerate().find(is_kept).map(|(_, applied)| applied).or_else(|| done().next()).or_else(|| all.first())
    }

    /// Whether the change of a session with this rank may be missing where others began to act after it.
    pub fn is_change_cut(&self, key: &Key, rank: Rank) -> bool {
        self.history(key).iter().any(|change| change.rank() == rank && !change.settled && self.hands.is_cut(&change.by))
    }

    /// These places of a session and all before them that whoever wrote next knew.
    pub fn leading_to(&self, key: &Key, places: impl IntoIterator<Item = Rank>) -> BTreeSet<Rank> {
        let mut bases: BTreeMap<Rank, Vec<Rank>> = BTreeMap::new();
        for change in self.history(key) {
            bases.entry(change.rank()).or_default().extend(change.base);
        }
        let mut next: Vec<Rank> = places.into_iter().collect();
        let mut known = BTreeSet::new();
        while let Some(rank) = next.pop() {
            if known.insert(rank) {
                next.extend(bases.get(&rank).into_iter().flatten());
            }
        }
        known
    }

    /// Whether the answer to a read shows less than `floor`. A missing session does, unless it has ended since.
    pub fn is_behind(&self, key: &Key, answer: Option<&View>, floor: Rank) -> bool {
        match answer {
            Some(view) => (view.incarnation, view.version) < floor,
            None => !self.history(key).iter().any(|change| {
                // A delete wins over every version of its session.
                let is_deleted = matches!(change.record.life.get(), Life::Dead { expired: false, .. });
                !change.lives() && change.rank() >= floor || is_deleted && change.record.incarnation == floor.0
            }),
        }
    }
}

/// A state that does with pages what the replicas did, where that is not what is right: they soon have again what they had dropped.
fn as_done(world: &World) -> Option<State> {
    let of_pages = [Bug::LatePagesDrop, Bug::PageDropsBeyondItsSpan];
    let plants = PlantedBugs::of(of_pages.into_iter().filter(|bug| world.plan.plants().has(*bug)));
    (plants != PlantedBugs::default()).then(|| {
        let mut done = State::new(world.seat.region, 1);
        done.plants = plants;
        done
    })
}

/// The fields of a session.
pub fn fields(state: &State, key: &Key) -> Option<Fields> {
    state.record(key)?.fields().cloned()
}

/// Whether a session ended because whoever made a page did not know it: its tombstone goes at once.
fn was_unknown(effect: &Effect) -> bool {
    matches!(effect.record.life.get(), Life::Dead { at, collect_at, expired: true } if at == collect_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{asking, regions::hands::Opening};
    use sojourn_core::Request;

    #[test]
    fn a_reply_does_not_acknowledge_a_later_application_of_its_request() {
        let [isolated, other] = [RegionId(1), RegionId(3)];
        let applied = |region: RegionId, second| {
            let at = Duration::from_secs(second);
            let by = By { region, shard: ShardId(0), home: region, epoch: 1, stamp: 0, index: 0, at };
            let (region, outcome) = (usize::from(region.0), Outcome::Done);
            Applied { region, at, outcome, found: None, has_changed: true, stamp: 0, rank: None, by: Some(by) }
        };
        let mut reference = Reference::default();
        reference.hands.openings.push(Opening {
            home: isolated,
            epoch: 2,
            at: Duration::from_secs(28),
            acting: [RegionId(0)].into(),
            former: [isolated].into(),
            ..Opening::default()
        });
        reference.requests.insert((3, 6), vec![applied(isolated, 24), applied(other, 27)]);
        reference.replies.insert((3, 6), Duration::from_secs(24));
        let request = Request { origin: 3, sequence: 6, settled: 6 };
        let command = Command { request, ..asking::nameless(&asking::key("session").unwrap(), Op::Destroy) };

        let found = [reference.acknowledged(&command), reference.effective(&command)];
        assert_eq!(found.map(|applied| applied.unwrap().region), [1, 3]);
    }
}

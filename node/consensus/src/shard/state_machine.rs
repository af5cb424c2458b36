//! The state machine of a shard: applies log entries to its sessions.

use super::{
    Notice,
    backlog::Backlog,
    cold_fields::ColdFields,
    endings::{Ending, Endings},
    engine_rows::{LoadingSessions, UnsavedSessions},
    entry::Entry,
    fragments::{Fragments, Step},
    leases::is_leased,
    proposed_entries::ProposedEntries,
    touches::{Inherited, Intervals, Touches},
    turnover::{Turnover, TurnoverCounts},
};
use crate::raft::{Applied, Machine, Proposal, Unsaved};
use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use sojourn_core::{
    Bug, Command, Effect, Key, NamespaceId, Op, PlantedBugs, Record, RegionId, ShardId, Slot, Stamp, State,
    change_feed::{Feed, FeedId},
    change_stream::{Progress, Source},
    late_saves::{Basis, Known, RecentDeletes},
    residency::Residency,
    slot_move::SlotStep,
    state::{Answers, Departure, HomeEpochs, Usage},
};
use sojourn_proto::wire::FORMAT_VERSION;
use sojourn_storage::{
    engine::GroupStorage,
    env::{Env, SlewedClock, Spawn},
};
use std::{
    collections::BTreeMap,
    io, mem,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering},
    },
};
use tokio::{
    sync::{Notify, broadcast, futures::Notified},
    time::Instant,
};

/// The most bytes of recent changes that a replica keeps for followers.
const FEED_BYTES_MAX: u64 = 4 << 20;

/// How many changes that the engine has are dropped at a time. That takes some ten microseconds.
const DISCARDED_AT_ONCE: usize = 256;

/// How many deletes a replica remembers for saves that have waited. They take about 1 MB.
const DELETES_KEPT: usize = 8_192;

/// The version from which on revocations have rows of their own.
const REVOCATIONS_APART: u8 = 4;

/// The sessions of one shard.
pub struct Sessions {
    pub(super) shard: ShardId,
    pub(super) state: RwLock<State>,
    pub(super) cold_fields: ColdFields,
    /// The version in which the shard is written: that of its last entry. So the node that stored it can go back to the build
    /// that it had, as long as the region writes for that build.
    written: AtomicU8,
    fragments: Mutex<Fragments>,
    /// The index of the last applied entry, set before its changes can be read; 0 before the first one.
    applied: AtomicU64,
    pub(super) feed: Mutex<Feed>,
    /// The last entry that has fenced the shard, and the epochs under which the shard was primary until then.
    pub(super) last_fence: Mutex<Option<(u64, HomeEpochs)>>,
    /// Triggered whenever the feed has new changes.
    fed: Notify,
    pub(super) touches: Touches,
    turnover: TurnoverCounts,
    endings: Endings,
    /// Changed under the lock of `state`, so that the two agree.
    deletes: Mutex<RecentDeletes<Instant>>,
    pub(super) backlog: Backlog,
    pub(super) proposed: ProposedEntries,
    /// Whether the shard has logged that it answers only with a valid lease. Cached here because every request checks
    /// it.
    pub(super) leased: AtomicBool,
    notices: broadcast::Sender<Arc<Notice>>,
    /// Drops values that are no longer needed; dropping many sessions at once would block the node.
    spawn: Arc<dyn Spawn>,
    pub(super) plants: PlantedBugs,
    /// Reads this replica's clock, for [`Bug::ExpiryByLocalClock`].
    planted_clock: Option<Box<dyn Fn() -> Stamp + Send + Sync>>,
}

impl Drop for Sessions {
    fn drop(&mut self) {
        self.spawn.discard(Box::new(mem::take(self.state.get_mut())));
    }
}

impl Sessions {
    /// An empty shard. Fields that do not fit into memory are kept in `part`, and changes are reported to `notices`.
    /// As leader it logs touches at the given intervals. `spawn` drops what is no longer needed.
    pub fn new(
        shard: ShardId,
        region: RegionId,
        epoch: u32,
        intervals: Intervals,
        part: GroupStorage,
        notices: broadcast::Sender<Arc<Notice>>,
        spawn: Arc<dyn Spawn>,
    ) -> Self {
        Self {
            shard,
            state: RwLock::new(State::new(region, epoch)),
            cold_fields: ColdFields::new(part),
            touches: Touches::new(intervals),
            turnover: TurnoverCounts::default(),
            endings: Endings::default(),
            deletes: Mutex::new(RecentDeletes::new(DELETES_KEPT)),
            backlog: Backlog::default(),
            proposed: ProposedEntries::default(),
            leased: AtomicBool::new(false),
            written: AtomicU8::new(FORMAT_VERSION),
            fragments: Mutex::default(),
            applied: AtomicU64::new(0),
            feed: Mutex::new(Feed::new(FeedId::UNNAMED, FEED_BYTES_MAX)),
            last_fence: Mutex::default(),
            fed: Notify::new(),
            notices,
            spawn,
            plants: PlantedBugs::default(),
            planted_clock: None,
        }
    }

    /// Adds the bugs that a simulation plants through `env`. Real nodes have none.
    #[must_use]
    pub fn plant(mut self, env: &Env, clock: Arc<SlewedClock>) -> Self {
        (self.plants, self.state.get_mut().plants) = (env.planted_bugs, env.planted_bugs);
        if self.plants.has(Bug::ExpiryByLocalClock) {
            let machine = env.clock.clone();
            self.planted_clock = Some(Box::new(move || clock.read_ms(&*machine)));
        }
        self
    }

    /// The timestamp of the last applied entry.
    pub fn last_stamp(&self) -> Stamp {
        self.state.read().last_stamp()
    }

    /// The index of the last entry applied since the node started, if any. A caller that first subscribes to notices
    /// and then reads this index is notified of all later changes.
    pub fn applied(&self) -> Option<u64> {
        Some(self.applied.load(Ordering::SeqCst)).filter(|index| *index > 0)
    }

    /// Completes when the feed has changes that it did not have when the future was enabled.
    pub fn fed(&self) -> Notified<'_> {
        self.fed.notified()
    }

    /// How far this shard has followed the change stream of `source`.
    pub fn progress(&self, source: Source) -> Progress {
        self.state.read().progress(source)
    }

    /// Whether this shard acts for a home region, according to the entries it has applied.
    pub fn acts_for(&self, home: RegionId) -> bool {
        self.state.read().acts_for(home).is_some()
    }

    /// Where sessions may be held, according to the entries it has applied.
    pub fn residency(&self) -> Arc<Residency> {
        self.state.read().residency().clone()
    }

    /// Whether this shard serves a slot, according to the entries it has applied.
    pub fn serves(&self, slot: Slot) -> bool {
        self.state.read().serves(slot)
    }

    /// Whether this shard may lack writes from before a home region changed hands.
    pub fn lacks(&self, home: RegionId) -> bool {
        self.state.read().lacks(home)
    }

    /// At most `max` sessions that left for another shard before `left_before` and whose move is not settled yet.
    pub fn departures(&self, left_before: Stamp, max: usize) -> Vec<(Key, Departure)> {
        self.state.read().departures(left_before, max)
    }

    /// The namespaces that have sessions in this shard, with their usage.
    pub fn usages(&self) -> Vec<(NamespaceId, Usage)> {
        self.state.read().namespaces().collect()
    }

    /// How many sessions have begun and ended.
    pub fn turnover(&self) -> Turnover {
        self.turnover.get()
    }

    /// How the last session under `key` ended, if that was lately and while this node held the shard.
    pub fn ending(&self, key: &Key) -> Option<Ending> {
        self.endings.of(key)
    }

    /// What this node knew of `key` when a request `arrived`.
    pub fn known_at(&self, arrived: Instant, key: &Key) -> Known {
        let state = self.state.read();
        let record = state.record(key);
        // A client may have read another region's session from a replica as old as this one.
        let is_outdated =
            !self.backlog.was_applied_by(arrived) && record.as_ref().is_some_and(|it| state.orders(key, it));
        match self.deletes.lock().known_at(arrived, key, record.as_deref()) {
            Known::Session(session) if is_outdated => Known::Outdated(session),
            known => known,
        }
    }

    /// Notes that a reply has shown a session to be deleted. It may have overtaken this replica.
    pub fn note_deleted(&self, session: Basis) {
        self.deletes.lock().note(session, Instant::now());
    }

    /// Notes that a reply has shown this session under `key`. This replica may still have an earlier one.
    pub fn note_shown(&self, key: &Key, shown: Basis) {
        let state = self.state.read();
        if let Some(own) = state.record(key).and_then(|record| Basis::of(key, &record)) {
            self.deletes.lock().note_replaced(own, shown, Instant::now());
        }
    }

    /// How many sessions have been created in each namespace, of those that [`Self::turnover`] counts.
    pub fn created_in(&self) -> BTreeMap<NamespaceId, u64> {
        self.turnover.created_in()
    }

    /// How many bytes the fields in memory take.
    pub fn hot_bytes(&self) -> u64 {
        self.state.read().hot_bytes()
    }

    /// The current record under `key`.
    pub fn record(&self, key: &Key) -> Option<Arc<Record>> {
        self.state.read().record(key)
    }

    /// Passes the whole state to `look`, for audits.
    pub fn audit<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.state.read())
    }

    /// Reports changes to watchers, and those that this region ordered also to followers in other regions.
    fn publish_changes(&self, index: u64, stamp: Stamp, mut effects: Vec<Effect>) {
        self.turnover.add(stamp, &effects);
        if self.notices.receiver_count() > 0 {
            for (ordinal, Effect { key, event, record, created, .. }) in (0..).zip(effects.iter().cloned()) {
                let record = record.to_arc();
                let notice = Notice::Changed { key, event, shard: self.shard, index, ordinal, record, created };
                // There may be no receivers any more.
                let _listeners = self.notices.send(Arc::new(notice));
            }
        }
        effects.retain(|effect| effect.told);
        self.feed.lock().push(index, stamp, effects);
        self.backlog.note_applied(index);
        self.fed.notify_waiters();
    }
}

/// The slot that a command may give away or take over.
fn turns(command: &Command) -> Option<Slot> {
    let Op::Slot { slot, step } = command.op else { return None };
    match step {
        SlotStep::Freeze { .. } | SlotStep::Thaw { .. } | SlotStep::Adopt { .. } => Some(slot),
        SlotStep::Leave(_) | SlotStep::Arrive(_) | SlotStep::Abandon { .. } | SlotStep::Drop { .. } => None,
    }
}

/// The sessions that come with a command from another leader, if it is applied.
fn inherited(command: &Command) -> Option<Inherited> {
    match command.op {
        // A thawed slot was served here before. But meanwhile the leader had to forget what it knew about its sessions.
        Op::Slot { slot, step: SlotStep::Adopt { .. } | SlotStep::Thaw { .. } } => Some(Inherited::Slot(slot)),
        Op::Assume { home, .. } => Some(Inherited::Home(home)),
        _ => None,
    }
}

impl Machine for Sessions {
    type Entry = Step;
    type Loading = LoadingSessions;

    fn read(&self, proposal: &Proposal) -> io::Result<Step> {
        match self.proposed.take(proposal) {
            Some(entry) => Ok(Step::Entry(entry)),
            None => self.fragments.lock().read(proposal),
        }
    }

    async fn warm(&self, step: &Step) -> io::Result<()> {
        let Step::Entry(entry) = step else { return Ok(()) };
        self.fetch_for(&entry.commands).await
    }

    fn apply(&self, index: u64, step: Step) -> Result<Applied, Step> {
        // A checkpoint between two attempts must still have the fragments.
        let Step::Entry(entry) = step else {
            self.fragments.lock().advance(step);
            self.feed.lock().push(index, 0, Vec::new());
            return Ok(Applied::Nothing);
        };
        let (edition, Entry { version, stamp, commands }) = (entry.edition(), entry);
        let stamp = self.planted_clock.as_ref().map_or(stamp, |now| now());
        let mut effects = Vec::with_capacity(commands.len());
        let inherited: Vec<Inherited> = commands.iter().filter_map(inherited).collect();
        let turned: Vec<Slot> = commands.iter().filter_map(turns).collect();
        let starts_over = commands.iter().any(|command| matches!(command.op, Op::StartOver));
        let (outcomes, is_confined) = {
            let mut state = self.state.write();
            let residency = state.residency().version;
            state.prefetch_for_writes(commands.iter().map(|command| &command.key));
            if !state.cold_for_commands(&commands).is_empty() {
                return Err(Step::Entry(Entry { version, stamp, commands }));
            }
            self.fragments.lock().discard();
            let acted = commands.iter().any(|command| matches!(command.op, Op::Promise { .. })).then(|| state.acts());
            state.follow(edition);
            self.written.store(version, Ordering::Relaxed);
            state.planted_sequence = self.plants.has(Bug::RaftIndexAsVersion).then_some(index);
            let apply = |command: Command| {
                let (clears, before) = (matches!(command.op, Op::Clear { .. }), effects.len());
                let outcome = state.apply(stamp, command, &mut effects);
                let (ended, at) = (state.take_ended(), state.last_stamp());
                self.endings.note((at, clears), ended, &effects[before..]);
                outcome
            };
            let outcomes = commands.into_iter().map(apply).collect();
            effects.iter().filter_map(|effect| effect.deleted).for_each(|session| self.note_deleted(session));
            if !turned.is_empty() {
                self.deletes.lock().note_gap(Instant::now());
            }
            // Recorded under the state's lock: whoever sees that the served slots have changed also sees from which
            // entry on.
            let is_confined = state.residency().version != residency;
            // Another rule of residency changes what streams cover, as other slots do.
            if !turned.is_empty() || is_confined {
                self.feed.lock().note_slot_change(index, turned);
            }
            if let Some(acted) = acted.filter(|acted| *acted != state.acts()) {
                *self.last_fence.lock() = Some((index, acted));
            }
            self.applied.store(index, Ordering::SeqCst);
            state.unpin_fields();
            self.leased.store(is_leased(&state), Ordering::SeqCst);
            self.cold_fields.make_room(&mut state);
            (outcomes, is_confined)
        };
        let gives_no_grace = self.plants.has(Bug::HeirsGiveNoGrace);
        for from in inherited.into_iter().filter(|from| !(gives_no_grace && matches!(from, Inherited::Home(_)))) {
            self.touches.inherit(self.last_stamp(), from);
        }
        self.publish_changes(index, stamp, effects);
        if is_confined {
            // Whoever keeps copies of sessions may not be told of their changes any more. There may be no receivers.
            let _listeners = self.notices.send(Arc::new(Notice::Skipped { shard: self.shard }));
        }
        if starts_over {
            // What this shard told before does not count any more: followers have to start with a copy.
            self.feed.lock().skip(index);
        }
        Ok(Applied::Sessions(outcomes))
    }

    fn pass(&self, index: u64) {
        self.fragments.lock().discard();
        self.feed.lock().push(index, 0, Vec::new());
    }

    fn note_committed(&self, index: u64) {
        if !self.backlog.is_applied() {
            self.backlog.note_committed(index);
            self.backlog.note_applied(self.feed_end().index);
        }
    }

    fn unsaved_bytes(&self) -> u64 {
        self.state.read().unsaved_bytes()
    }

    fn uncompressed_bytes(&self) -> u64 {
        super::engine_rows::estimated_bytes(&self.state.read())
    }

    fn take_unsaved(&self) -> Box<dyn Unsaved> {
        let mut state = self.state.write();
        let version = self.written.load(Ordering::Relaxed);
        // The first release keeps all revocations in the row of the shard.
        let keeps_all = version < REVOCATIONS_APART;
        let mut meta = if keeps_all { state.meta() } else { state.meta_to_save() };
        if self.plants.has(Bug::ForgetRequestsAtSnapshot) {
            meta.answers = Answers::default();
        }
        let revocations = if keeps_all { Arc::default() } else { state.take_unsaved_revocations() };
        let (fragments, stored) = (self.fragments.lock().clone(), self.cold_fields.part.rows.clone());
        Box::new(UnsavedSessions { version, meta, changes: state.take_unsaved(), revocations, fragments, stored })
    }

    fn settle(&self, saved: bool) {
        if saved {
            let written = self.state.write().saved();
            let step = Arc::into_inner(written).unwrap_or_default().discard_in_steps(DISCARDED_AT_ONCE);
            self.spawn.discard_in_steps(Box::new(step));
        } else {
            self.state.write().not_saved();
        }
    }

    fn loading(&self) -> LoadingSessions {
        LoadingSessions::default()
    }

    async fn adopt(
        &self,
        index: u64,
        loaded: Option<(u8, State, Fragments)>,
        commit: BoxFuture<'_, io::Result<()>>,
    ) -> io::Result<()> {
        let Some((version, mut loaded, fragments)) = loaded else { return commit.await };
        let _alone = self.cold_fields.replaced.write().await;
        commit.await?;
        let mut state = self.state.write();
        (loaded.plants, loaded.planted_revocations) = (state.plants, mem::take(&mut state.planted_revocations));
        self.written.store(version, Ordering::Relaxed);
        *self.fragments.lock() = fragments;
        let before = mem::replace(&mut *state, loaded);
        self.deletes.lock().note_gap(Instant::now());
        self.leased.store(is_leased(&state), Ordering::SeqCst);
        self.feed.lock().skip(index);
        self.cold_fields.make_room(&mut state);
        drop(state);
        self.spawn.discard(Box::new(before));
        // There may be no receivers.
        let _listeners = self.notices.send(Arc::new(Notice::Skipped { shard: self.shard }));
        Ok(())
    }
}

#[cfg(test)]
mod large_sessions;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod unreconciled_writes;

//! Moves slots between shards, as the region's agreed state demands. The leader of the system group does this.
//!
//! The next step follows from the agreed state and from what both shards have logged
//! (`sojourn_core::slot_move::plan`). So the next leader goes on where this one stops, and two that do so at once do
//! no harm. A few slots are moved at a time. They are copied while the old shard serves them, then frozen, and served
//! by the new shard as soon as it has what changed meanwhile. Then the slot table is changed, and only after that
//! does the old shard forget the slots, so that in between it can tell callers where they are.

mod seeding;

use crate::{
    backend::Unavailable,
    controller::{self, Controller, Schedule, StepResult},
    host::Host,
    metadata::Metadata,
    pipeline::route::ShardRouter,
    routing::ForwardScope,
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Bug, Command, Key, NamespaceId, Op, Outcome, Query, Refusal, ShardId, Slot, Stamp,
    query::SlotsFrom,
    region::{RegionCommand, WantedMove},
    slot_move::{MoveGoal, Next, SLOTS_TOGETHER_MIN, SlotMove, SlotRefusal, SlotState, SlotStep, plan, together},
    state::SlotPage,
};
use sojourn_proto::wire::encode;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};

/// How often the leader of the system group looks whether there is something to move.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How many records the new shard may lack when slots are frozen.
const LAG_MAX: u64 = 64;

/// After this many rounds of copying slots are frozen, however much changed during the last round: some never come to
/// rest.
const COPIES_MAX: u32 = 4;

/// How often the shards are asked how far a few slots are: many more times than a move takes.
const LOOKS_MAX: u32 = 64;

/// The pause after each batch of slots, in round trips between regions. After a batch both shards recall all key leases, which also
/// voids the reservations that any region is waiting for. Creating a key takes that recall and a new reservation, each of which may
/// wait for an earlier one. Without the pause, `SET NX` could wait until all slots have moved.
const ROUND_TRIPS_BETWEEN_BATCHES: u32 = 4;

/// Why a move is left for the next round.
#[derive(Debug, thiserror::Error)]
enum Postponed {
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error("the system group did not commit the change: {0}")]
    NotAgreed(#[from] WriteError),
    #[error("a shard sent an unexpected response")]
    Strange,
    #[error("another node leads the system group")]
    Deposed,
    #[error("the shards of the slot migration are making no progress")]
    Restless,
    #[error("an added shard has not elected a leader yet: check that its nodes are running")]
    Forming,
    #[error("the slot migration is paused")]
    Paused,
    #[error("not every region is the primary for its own sessions, or not all shards have recorded that yet")]
    Unsettled,
}

/// Moves slots between shards.
pub(crate) struct SlotMigration {
    host: Arc<Host>,
    route: Arc<ShardRouter>,
    metadata: Arc<Metadata>,
    /// How many slots move together next.
    at_once: usize,
}

impl SlotMigration {
    pub fn new(host: Arc<Host>, route: Arc<ShardRouter>, metadata: Arc<Metadata>) -> Self {
        Self { host, route, metadata, at_once: SLOTS_TOGETHER_MIN }
    }
}

impl Controller for SlotMigration {
    const NAME: &'static str = "slot_migration";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).on_coordinator().long_running()
    }

    async fn wake(&mut self) {
        self.host.region_changed().await;
    }

    async fn step(&mut self) -> StepResult {
        let carried = self.carry_slots().await;
        match carried.inspect_err(|left| tracing::debug!(reason = %left, "slot migration deferred; will retry")) {
            Ok(true) => Ok(controller::Next::Now),
            Ok(false) | Err(Postponed::Paused) => Ok(controller::Next::Scheduled),
            Err(error) => Err(error.into()),
        }
    }
}

impl SlotMigration {
    /// Moves the next few slots, and sets how many may move together the next time. Returns whether there were any.
    async fn carry_slots(&mut self) -> Result<bool, Postponed> {
        if !self.host.system.raft().is_leader() {
            return Ok(false);
        }
        let region = self.host.region();
        let Some((number, wanted)) = region.slot_moves.current() else { return Ok(false) };
        if region.forming.contains(&wanted.to) {
            return Err(Postponed::Forming);
        }
        let slots: BTreeSet<Slot> =
            wanted.left.iter().copied().take(mem::replace(&mut self.at_once, SLOTS_TOGETHER_MIN)).collect();
        let carrier = SlotMover {
            host: &self.host,
            route: &self.route,
            metadata: &self.metadata,
            moved: wanted.of(number),
            slots,
            copied: BTreeSet::new(),
            whole: BTreeSet::new(),
            since: 0,
            copies: 0,
            changed: 0,
            records: None,
            began_frozen: None,
        };
        if let Some(next) = carrier.run().await? {
            self.at_once = next;
        }
        if let Some(router) = self.host.router.get() {
            tokio::time::sleep(ROUND_TRIPS_BETWEEN_BATCHES * router.round_trip()).await;
        }
        Ok(true)
    }
}

/// A few slots that move together, and what this node knows about the move beyond what is logged.
struct SlotMover<'a> {
    host: &'a Host,
    route: &'a ShardRouter,
    metadata: &'a Metadata,
    moved: SlotMove,
    slots: BTreeSet<Slot>,
    /// Slots that this node has copied.
    copied: BTreeSet<Slot>,
    /// Slots that it has copied since they were frozen.
    whole: BTreeSet<Slot>,
    /// All that was written before this is copied.
    since: Stamp,
    copies: u32,
    /// How many records the last copy brought.
    changed: u64,
    /// How many records the slots have, once this node has copied all of them.
    records: Option<u64>,
    /// Slots that were frozen before this node began, by an earlier leader.
    began_frozen: Option<BTreeSet<Slot>>,
}

/// The next steps, by slot.
#[derive(Default)]
struct Todo {
    at_source: Vec<(Slot, SlotStep)>,
    at_target: Vec<(Slot, SlotStep)>,
    copy: BTreeSet<Slot>,
    over: BTreeSet<Slot>,
}

impl SlotMover<'_> {
    /// Moves the slots. Returns how many may move together the next time; `None` if that is not known, as an earlier
    /// leader had copied some of these.
    async fn run(mut self) -> Result<Option<usize>, Postponed> {
        let mut is_seeded = false;
        for _look in 0..LOOKS_MAX {
            if !self.host.system.raft().is_leader() {
                return Err(Postponed::Deposed);
            }
            let region = self.host.region();
            let Some(wanted) = region.slot_moves.wanted.get(&self.moved.number) else { return Ok(None) };
            let (source, target) = futures::join!(self.holds(self.moved.from), self.holds(self.moved.to));
            let ((source, rights), (target, rights_there)) = (source?, target?);
            let todo = self.plan(wanted, &source, &target);
            let is_frozen = source.values().any(|hold| matches!(hold, Some(SlotState::Frozen { .. })));
            // A pause does not apply to frozen slots, as nobody could use them until it ends.
            if region.rebalancing.paused && !is_frozen {
                return Err(Postponed::Paused);
            }
            let is_added = region.slots.count(self.moved.to) == 0;
            if is_added && !is_seeded && !is_frozen && self.host.is_world_settled() {
                // Most of the work, while clients do not wait for it.
                self.seed().await?;
                is_seeded = true;
                continue;
            }
            if is_added && todo.at_target.iter().any(|(_, step)| matches!(step, SlotStep::Adopt { .. })) {
                self.seed().await?;
            }
            if (rights != rights_there || !self.host.is_world_settled()) && !is_frozen {
                return Err(Postponed::Unsettled);
            }
            if todo.over.len() == self.slots.len() {
                self.agree(RegionCommand::CloseSlots { number: self.moved.number, slots: self.slots.clone() }).await?;
                let SlotMove { number, from, to } = self.moved;
                tracing::debug!(number, from = from.0, to = to.0, slots = self.slots.len(), "slot migration finished");
                return Ok(self.records.map(|records| together(self.slots.len(), records)));
            }
            self.take(todo, region.rebalancing.bytes_per_s_max).await?;
        }
        Err(Postponed::Restless)
    }

    fn plan(&mut self, wanted: &WantedMove, source: &Holds, target: &Holds) -> Todo {
        let began_frozen = self.began_frozen.get_or_insert_with(|| {
            let frozen = source.iter().filter(|(_, hold)| matches!(hold, Some(SlotState::Frozen { .. })));
            frozen.map(|(slot, _)| *slot).collect()
        });
        let mut todo = Todo::default();
        for &slot in &self.slots {
            let source = source.get(&slot).copied().flatten().unwrap_or(SlotState::Serving { settled: 0 });
            let target = target.get(&slot).copied().flatten().unwrap_or(SlotState::Away { settled: 0 });
            let lag = match source {
                SlotState::Frozen { .. } => self.whole.contains(&slot).then_some(0),
                _served if self.copies >= COPIES_MAX => Some(0),
                _served => self.copied.contains(&slot).then_some(self.changed),
            };
            let wish = if wanted.given_up { MoveGoal::GiveUp } else { MoveGoal::Move { lag_max: LAG_MAX } };
            match plan(self.moved, source, target, lag, wish) {
                Next::AtSource(SlotStep::Drop { number })
                    if self.host.env.planted_bugs.has(Bug::BothOwnersAfterAdopt) && began_frozen.contains(&slot) =>
                {
                    todo.at_source.push((slot, SlotStep::Thaw { number }));
                }
                Next::AtSource(step) => todo.at_source.push((slot, step)),
                Next::AtTarget(step) => todo.at_target.push((slot, step)),
                Next::Copy => drop(todo.copy.insert(slot)),
                Next::Over(_) => drop(todo.over.insert(slot)),
            }
        }
        todo
    }

    async fn take(&mut self, todo: Todo, bytes_per_s_max: u64) -> Result<(), Postponed> {
        let Todo { at_source, at_target, copy, over: _ } = todo;
        let came: BTreeSet<Slot> =
            at_source.iter().filter(|(_, step)| matches!(step, SlotStep::Drop { .. })).map(|(slot, _)| *slot).collect();
        if !came.is_empty() {
            // The slot table is changed before the old shard forgets these slots, because only until then does that
            // shard tell callers where they are.
            self.agree(RegionCommand::ServeSlots { number: self.moved.number, slots: came }).await?;
        }
        // The new shard comes first, since frozen slots wait for it.
        self.log(self.moved.to, at_target).await?;
        self.log(self.moved.from, at_source).await?;
        if !copy.is_empty() {
            self.copy(copy, bytes_per_s_max).await?;
        }
        Ok(())
    }

    /// Copies to the new shard, page by page, what it lacks of these slots.
    async fn copy(&mut self, slots: BTreeSet<Slot>, bytes_per_s_max: u64) -> Result<(), Postponed> {
        let since = if slots.is_subset(&self.copied) { self.since } else { 0 };
        let (mut after, mut began, mut changed) = (None, None, 0);
        let mut frozen: BTreeSet<Slot> = slots.clone();
        loop {
            let page = self.page(self.moved.from, &slots, Some(SlotsFrom { since, after: after.take() })).await?;
            began.get_or_insert(page.as_of);
            changed += page.records.len() as u64;
            let is_frozen = |slot: &Slot| {
                page.holds.iter().any(|(other, hold)| other == slot && matches!(hold, Some(SlotState::Frozen { .. })))
            };
            frozen.retain(is_frozen);
            let waits = !frozen.is_empty();
            let until = page.until.clone();
            let op = Op::TakeSlots { number: self.moved.number, page: Box::new(page) };
            let bytes = encode(&op).len() as u64;
            self.write(self.moved.to, vec![command(op)?]).await?;
            if bytes_per_s_max > 0 && !waits {
                tokio::time::sleep(Duration::from_micros(bytes.saturating_mul(1_000_000) / bytes_per_s_max)).await;
            }
            match until {
                Some(until) => after = Some(until),
                None => break,
            }
        }
        if since == 0 && slots == self.slots {
            self.records = Some(changed);
        }
        self.since = began.unwrap_or_default();
        self.changed = changed;
        self.copies += 1;
        self.copied.extend(&slots);
        self.whole.extend(frozen);
        Ok(())
    }

    /// Makes a shard log steps. It refuses steps that it has taken already, and those that no longer fit because
    /// another leader took others. The next round goes by what the shard has logged.
    async fn log(&mut self, shard: ShardId, steps: Vec<(Slot, SlotStep)>) -> Result<(), Postponed> {
        if steps.is_empty() {
            return Ok(());
        }
        let commands: Result<Vec<Command>, Postponed> =
            steps.iter().map(|(slot, step)| command(Op::Slot { slot: *slot, step: *step })).collect();
        let outcomes = self.write(shard, commands?).await?;
        let mut abandoned = Vec::new();
        for ((slot, step), outcome) in steps.into_iter().zip(outcomes) {
            match (step, outcome) {
                (SlotStep::Adopt { .. }, Outcome::Done) => {}
                (SlotStep::Adopt { number, .. }, Outcome::Refused(Refusal::Slot(SlotRefusal::RightsDiffer))) => {
                    // A home region has changed hands meanwhile. The slot goes back to the old shard, and its move
                    // begins anew.
                    abandoned.push(command(Op::Slot { slot, step: SlotStep::Abandon { number } })?);
                }
                (SlotStep::Adopt { .. }, _refused) => {
                    // The new shard does not have exactly what was frozen, so all of the slot is copied again.
                    self.copied.remove(&slot);
                    self.whole.remove(&slot);
                }
                (_other, Outcome::Refused(Refusal::Slot(SlotRefusal::Unsettled))) => return Err(Postponed::Unsettled),
                (_other, _outcome) => {}
            }
        }
        if !abandoned.is_empty() {
            self.write(shard, abandoned).await?;
        }
        Ok(())
    }

    async fn write(&self, shard: ShardId, commands: Vec<Command>) -> Result<Vec<Outcome>, Postponed> {
        Ok(self.route.write_shard(shard, ForwardScope::Region, &commands, |_| Ok(())).await?)
    }

    /// The state of the slots in a shard, and a digest of the home regions for which the shard may write.
    async fn holds(&self, shard: ShardId) -> Result<(Holds, u64), Postponed> {
        let page = self.page(shard, &self.slots, None).await?;
        Ok((page.holds.into_iter().collect(), page.rights))
    }

    async fn page(
        &self,
        shard: ShardId,
        slots: &BTreeSet<Slot>,
        copy: Option<SlotsFrom>,
    ) -> Result<SlotPage, Postponed> {
        let queries = vec![Query::Slots { slots: slots.clone(), copy }];
        match self.route.read_shard(shard, &queries).await?.pop() {
            Some(Answer::Slots(page)) => Ok(*page),
            Some(_) | None => Err(Postponed::Strange),
        }
    }

    async fn agree(&self, command: RegionCommand) -> Result<(), Postponed> {
        Ok(self.metadata.change_once(&command).await.map(drop)?)
    }
}

/// The state of each slot in a shard.
type Holds = BTreeMap<Slot, Option<SlotState>>;

/// A command that concerns the shard. It must have a key, but the key has no meaning.
fn command(op: Op) -> Result<Command, Postponed> {
    let key = Key::new(NamespaceId(0), b"slots").map_err(|_| Postponed::Strange)?;
    Ok(Command::internal(key, op))
}

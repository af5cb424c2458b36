//! One Raft group of this node.

use super::{
    calls::{self, Core},
    checkpointer::{Checkpointer, NO_ROOM_PAUSE},
    heartbeats,
    log_reversion::LogReversions,
    log_store::{LogStore, durable},
    log_times::LogTimes,
    network::Link,
    options::{GroupOptions, GroupParts},
    position::Position,
    replica_tombstone::ReplicaTombstone,
    rpc_server::{Group, RaftServer},
    snapshot_file::SnapshotFile,
    snapshot_receiver::SnapshotReceiver,
    state_machine::{Adapter, Machine},
    types::{Applied, LeaderId, LogEntry, LogId, Proposal, Types, payload_bytes},
    vote_history::VoteHistory,
};
use crate::peers::Rpc;
use futures::future::{BoxFuture, select};
use openraft::{
    EmptyNode, EntryPayload,
    alias::WatchReceiverOf,
    async_runtime::watch::WatchReceiver,
    errors::{Fatal, RaftError},
    impls::ProgressResponder,
    metrics::{RaftMetrics, RaftServerMetrics},
    raft::{TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse},
    storage::{RaftLogReader, RaftLogStorage},
};
use sojourn_core::{Bug, NodeId};
use sojourn_storage::{
    env::{halt, spawn},
    log::{GroupId, Log},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io, mem,
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::{Mutex, RwLock, watch::Ref};

type Metrics = WatchReceiverOf<Types, RaftMetrics<Types>>;
type ServerMetrics = WatchReceiverOf<Types, RaftServerMetrics<Types>>;

/// How often a group looks whether it can let go of more while the log gets rid of its files.
const RENEWAL_PAUSE: std::time::Duration = std::time::Duration::from_millis(250);

/// A running replica of a Raft group, with its state machine.
pub struct RunningGroup<M: Machine> {
    raft: Core,
    metrics: Metrics,
    pub(super) checkpointer: Arc<Checkpointer<M>>,
    pub(super) rpc: Rpc,
    /// Voters that did not answer in time when they were last asked. They are asked after the others.
    pub(super) late: parking_lot::Mutex<BTreeSet<NodeId>>,
    pub(super) vote_history: VoteHistory,
    pub(super) reversions: Arc<LogReversions>,
    incoming: Mutex<SnapshotReceiver>,
    /// See [`Group::append_gate`].
    append_gate: Arc<RwLock<()>>,
    pub(super) log: Log,
    pub(super) log_times: Arc<LogTimes>,
    pub(super) group: GroupId,
    pub(super) options: GroupOptions,
    /// A planted bug: see [`Bug::ReadsConfirmedByPosition`].
    pub(super) confirms_by_position: bool,
    /// Whether the replica has everything that it had before it was removed and came back.
    has_all: AtomicBool,
    may_lead: AtomicBool,
}

impl<M: Machine> RunningGroup<M> {
    /// Starts the replica from what is on the disk, and registers it with `inbox` so that other nodes can reach it.
    ///
    /// # Errors
    /// The log or the engine cannot be read; the text says what to do.
    pub async fn start(parts: GroupParts, machine: Arc<M>, inbox: &RaftServer) -> io::Result<Arc<Self>> {
        let vote_history = VoteHistory::new(parts.env.clock.clone());
        let keeper = Arc::new(Checkpointer::open(&parts, machine).await?);
        let link = Link::own(&parts, keeper.pace.clone());
        let reversions = link.reversions.clone();
        let GroupParts { node, group, log, rpc, env, snapshots, options, .. } = parts;
        check_whole(group, keeper.applied_id().map_or(0, |id| id.index), &log)
            .inspect_err(|error| env.corruption.raise(error))?;
        let mut store = LogStore::new(log.group(group)).for_followers_with(options.log_room_bytes_min);
        let past = keeper.tombstone();
        if let Some(vote) = past.vote.filter(|_| log.group(group).vote().is_none()) {
            store.save_vote(&vote).await?;
        }
        let has_all = last_id(&store, &keeper)? >= past.last;
        let config = options.config(group, has_all)?;
        let log_times = store.times.clone();
        let raft = calls::start(node.0, config, link, store, Adapter { checkpointer: keeper.clone() }).await?;
        let running = Arc::new(Self {
            metrics: raft.metrics(),
            raft,
            checkpointer: keeper,
            rpc,
            late: Default::default(),
            vote_history,
            reversions,
            confirms_by_position: env.planted_bugs.has(Bug::ReadsConfirmedByPosition),
            incoming: Mutex::new(SnapshotReceiver::new(env, log.pacer(), snapshots)),
            append_gate: Arc::default(),
            log,
            log_times,
            group,
            options,
            has_all: AtomicBool::new(has_all),
            may_lead: AtomicBool::new(true),
        });
        running.reversions.group.get_or_init(|| Arc::<Self>::downgrade(&running));
        drop(spawn(run_keeper(Arc::downgrade(&running))));
        drop(spawn(heartbeats::run(Arc::downgrade(&running), running.options.heartbeat)));
        if !has_all {
            drop(spawn(catch_up(Arc::downgrade(&running), past.last, running.raft.metrics())));
        }
        drop(spawn(watch_end(Arc::downgrade(&running), running.raft.server_metrics())));
        inbox.add(group, &running);
        Ok(running)
    }

    /// Like [`Self::start`], and initialises a new group with these voters before other nodes can reach it. A replica
    /// that has voted can no longer be initialised. If a majority did so and the candidate was then lost, nobody would
    /// know the voters, and the group would never elect a leader.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn bootstrap(
        parts: GroupParts,
        machine: Arc<M>,
        inbox: &RaftServer,
        voters: BTreeSet<NodeId>,
    ) -> io::Result<Arc<Self>> {
        let running = Self::start(parts, machine, &RaftServer::default()).await?;
        running.initialize(voters).await?;
        inbox.add(running.group, &running);
        Ok(running)
    }

    /// Initialises the group with these voters. Every one of them may do this, as long as all use the same set.
    ///
    /// # Errors
    /// The group has stopped. A group that is initialised already is not an error.
    pub async fn initialize(&self, voters: impl IntoIterator<Item = NodeId>) -> io::Result<()> {
        if self.is_initialized().await? {
            return Ok(());
        }
        let members: BTreeMap<u64, EmptyNode> = voters.into_iter().map(|node| (node.0, EmptyNode {})).collect();
        match calls::initialize(&self.raft, members).await {
            Ok(()) | Err(RaftError::APIError(_)) => Ok(()),
            Err(RaftError::Fatal(error)) => Err(io::Error::other(error)),
        }
    }

    /// Whether the group is initialised, as far as this replica's log knows.
    ///
    /// # Errors
    /// The group has stopped.
    pub async fn is_initialized(&self) -> io::Result<bool> {
        self.raft.is_initialized().await.map_err(io::Error::other)
    }

    /// Proposes an entry and waits until it is applied on this node. `None` if this node is not the leader or lost
    /// leadership in the meantime; in that case the entry may still be applied.
    ///
    /// # Errors
    /// The group has stopped, or the log has no space ([`io::ErrorKind::StorageFull`]).
    pub async fn propose(&self, proposal: Proposal) -> io::Result<Option<Applied>> {
        let room = self.log.reserve(&[proposal.0.len() as u64], self.options.log_room_bytes_min);
        let proposal = Proposal(room.ok_or(io::ErrorKind::StorageFull)?.held_by(proposal.0));
        match calls::write(&self.raft, proposal).await {
            Ok(applied) => Ok(Some(applied)),
            Err(RaftError::APIError(_)) => Ok(None),
            Err(RaftError::Fatal(error)) => Err(io::Error::other(error)),
        }
    }

    /// Proposes an entry without waiting for it, so that the next one can follow at once. What this returns completes like
    /// [`Self::propose`], also with the index of the entry.
    ///
    /// # Errors
    /// The group has stopped.
    pub async fn submit(
        &self,
        proposal: Proposal,
    ) -> io::Result<impl Future<Output = Option<(u64, Applied)>> + Send + use<M>> {
        let (responder, response) = ProgressResponder::complete_only();
        self.raft.client_write_ff(proposal, Some(responder)).await.map_err(io::Error::other)?;
        Ok(async move {
            let response = response.await.ok()?.ok()?;
            Some((response.log_id.index, response.data))
        })
    }

    /// The number of the group.
    pub fn id(&self) -> GroupId {
        self.group
    }

    /// Says whether this replica may become leader, by election or because another one hands over. A leader remains one
    /// until it hands over itself.
    pub fn let_lead(&self, may_lead: bool) {
        self.may_lead.store(may_lead, Ordering::Relaxed);
        self.raft.runtime_config().elect(self.may_be_elected());
    }

    /// Whether this replica may ask for votes.
    pub(super) fn may_be_elected(&self) -> bool {
        self.may_lead.load(Ordering::Relaxed) && self.has_all.load(Ordering::Relaxed)
    }

    /// openraft's handle, for metrics, membership and leader transfer.
    pub fn raft(&self) -> &Core {
        &self.raft
    }

    /// What openraft says of this replica now. Drop the reference soon: openraft waits while it exists.
    pub(super) fn metrics(&self) -> Ref<'_, RaftMetrics<Types>> {
        self.metrics.borrow_watched()
    }

    /// The state machine that entries are applied to.
    pub fn machine(&self) -> &Arc<M> {
        self.checkpointer.machine()
    }

    /// Writes all changes to the engine and purges the log up to there.
    ///
    /// # Errors
    /// The error of the disk.
    pub async fn save(&self) -> io::Result<()> {
        if self.checkpointer.purges_ahead() {
            self.note_checkpoint().await;
            self.purge().await;
        }
        self.checkpointer.save().await?;
        // Not only after a write: openraft takes no checkpoint while the log is held, and a quiet group has no next write.
        if self.metrics().snapshot < self.checkpointer.durable_id() {
            // If the group is stopping, the log is purged after its next start.
            let _stopping = self.raft.trigger().snapshot().await;
        }
        self.purge().await;
        Ok(())
    }

    /// Stores the state in new files and deletes snapshots, so that only the log has anything that was removed from the state.
    ///
    /// # Errors
    /// The error of the disk.
    pub async fn rewrite(&self) -> io::Result<()> {
        self.save().await?;
        self.checkpointer.rewrite().await?;
        self.incoming.lock().await.give_up()?;
        while !self.checkpointer.drop_snapshot().await? {
            tokio::time::sleep(RENEWAL_PAUSE).await;
        }
        Ok(())
    }

    /// Triggers a write to the engine soon, so that the log can be purged.
    pub fn save_soon(&self) {
        self.checkpointer.wake.notify_one();
    }

    /// Whether the log can do without a write to the engine. Unsaved entries keep all later segments, also those of other groups.
    fn may_keep_log(&self) -> bool {
        let bytes_max = self.options.keep_log_bytes_max.saturating_mul(2).min(self.log.bytes_max() / 4);
        self.log.used_bytes() <= bytes_max && !self.log.is_renewing()
    }

    /// Purges the log up to what the engine has, except for entries that slow followers may need.
    async fn purge(&self) {
        // A group that keeps old entries also keeps every later segment of the shared log. So when the log is large
        // or the disk is full, no group keeps any.
        let tight = self.log.used_bytes() > self.options.keep_log_bytes_max.min(self.log.bytes_max() / 2);
        let kept =
            if tight || self.log.is_out_of_space() || self.log.is_renewing() { 0 } else { self.options.keep_entries };
        let purgeable = self.checkpointer.purgeable().and_then(|index| index.checked_sub(kept));
        if let Some(index) = purgeable {
            let _stopping = self.raft.trigger().purge_log(index).await;
        }
    }

    /// Whether an entry that is not known to be committed keeps the shared log from freeing space, as after a partition.
    fn pins_log(&self) -> bool {
        self.log.group(self.group).last_in_oldest_segment() > self.checkpointer.applied_id().map(|id| id.index)
    }

    /// Only for a planted bug: openraft purges no further than the last snapshot it knows of.
    async fn note_checkpoint(&self) {
        let applied = self.checkpointer.applied_id();
        let _stopping = self.raft.trigger().snapshot().await;
        let noted = self.raft.wait(Some(NO_ROOM_PAUSE));
        let _stopping = noted.metrics(|metrics| metrics.snapshot >= applied, "a checkpoint").await;
    }

    /// Stops the replica after writing everything that was applied to the engine, so that the next start is quick.
    ///
    /// # Errors
    /// The group panicked, or the disk returned an error.
    pub async fn shut_down(&self) -> io::Result<()> {
        calls::shut_down(&self.raft).await?;
        self.checkpointer.stop();
        self.checkpointer.save().await
    }

    /// Stops the replica and removes everything on disk except its `ReplicaTombstone`. Other nodes must not be able
    /// to reach it any more.
    ///
    /// # Errors
    /// The error of the disk.
    pub async fn erase(&self) -> io::Result<()> {
        calls::shut_down(&self.raft).await?;
        self.checkpointer.stop();
        let (mut store, before) = (LogStore::new(self.log.group(self.group)), self.checkpointer.tombstone());
        let last = last_id(&store, &self.checkpointer)?.max(before.last);
        self.checkpointer.remember(ReplicaTombstone { vote: store.read_vote().await?, last }).await?;
        durable(|done| self.log.group(self.group).remove(done)).await?;
        // Only after the log is removed: a purged log is useless without the engine's state.
        self.checkpointer.erase().await
    }
}

/// Checks that the engine has everything that was purged from the log.
fn check_whole(group: GroupId, applied: u64, log: &Log) -> io::Result<()> {
    match log.group(group).state().purged {
        Some((purged, _)) if purged > applied => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!(
                "group {group} is missing log entries {} to {purged}: the log was truncated, and the storage engine has \
                 nothing after {applied}",
                applied + 1
            ),
        )),
        Some(_) | None => Ok(()),
    }
}

/// The background task that writes changes to the engine when there are enough of them or they are old enough.
async fn run_keeper<M: Machine>(group: Weak<RunningGroup<M>>) {
    let (mut is_full, mut ages) = (false, 0);
    loop {
        let Some(running) = group.upgrade() else { return };
        let (wake, age_max) = (running.checkpointer.wake.clone(), running.checkpointer.age_max());
        let age_max = if running.log.is_renewing() { RENEWAL_PAUSE } else { age_max };
        let renewal = running.log.next_renewal();
        drop(running);
        let is_woken = tokio::time::timeout(age_max, select(pin!(wake.notified()), pin!(renewal))).await.is_ok();
        let Some(running) = group.upgrade() else { return };
        ages += 1;
        if !is_woken && running.checkpointer.may_postpone(ages) && running.may_keep_log() {
            continue;
        }
        ages = 0;
        match running.save().await {
            Ok(()) => is_full = false,
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                if !mem::replace(&mut is_full, true) {
                    tracing::warn!(
                        group = running.group,
                        "not enough disk space for the storage engine; retrying until space is freed"
                    );
                }
                tokio::time::sleep(NO_ROOM_PAUSE).await;
            }
            // The engine is closed because the node is stopping.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return,
            Err(error) => return running.checkpointer.fail("write a checkpoint for the log in", &error),
        }
    }
}

/// The id of the last entry of this replica, whether it is still in the log or only in the applied state.
pub(super) fn last_id<M: Machine>(store: &LogStore, keeper: &Checkpointer<M>) -> io::Result<Option<LogId>> {
    Ok(store.last_log_id()?.max(keeper.applied_id()))
}

/// Allows a replica that was removed and has returned to become leader once it has everything it had before.
async fn catch_up<M: Machine>(group: Weak<RunningGroup<M>>, last: Option<LogId>, mut metrics: Metrics) {
    while metrics.changed().await.is_ok() {
        let Some(running) = group.upgrade() else { return };
        let store = LogStore::new(running.log.group(running.group));
        match last_id(&store, &running.checkpointer) {
            Ok(reached) if reached >= last => {
                running.has_all.store(true, Ordering::Relaxed);
                return running.let_lead(running.may_lead.load(Ordering::Relaxed));
            }
            Ok(_) => {}
            // The log has failed, and with it the node.
            Err(_) => return,
        }
    }
}

/// Ends the node if openraft ends by itself. This replica would not answer any more, but the others would still count
/// on it.
async fn watch_end<M: Machine>(group: Weak<RunningGroup<M>>, mut seldom_changed: ServerMetrics) {
    while seldom_changed.changed().await.is_ok() {}
    let Some(running) = group.upgrade() else { return };
    let why = running.metrics().running_state.clone();
    if !matches!(why, Err(Fatal::Stopped)) && running.log.is_open() {
        let why = why.err().unwrap_or(Fatal::Panicked);
        halt(&format!("Raft group {} stopped unexpectedly: {why}", running.group));
    }
}

impl<M: Machine> Group for RunningGroup<M> {
    fn raft(&self) -> &Core {
        &self.raft
    }

    fn reserve_log_space(&self, entries: &mut [LogEntry]) -> bool {
        if entries.is_empty() {
            return true;
        }
        let lengths: Vec<u64> = entries.iter().map(|entry| payload_bytes(entry) as u64).collect();
        let reserve = |spare_bytes| self.log.reserve(&lengths, spare_bytes);
        let spare_bytes = self.options.log_room_bytes_min;
        // Only the leader's append commits or replaces such an entry, so it may use the space that others leave.
        let room = reserve(spare_bytes).or_else(|| self.pins_log().then(|| reserve(spare_bytes / 4))?);
        let Some(room) = room else { return false };
        for entry in entries {
            if let EntryPayload::Normal(Proposal(bytes)) = &mut entry.payload {
                *bytes = room.held_by(std::mem::take(bytes));
            }
        }
        true
    }

    fn votes_for(&self, leader: &LeaderId) -> bool {
        self.votes_for(leader)
    }

    fn vote_history(&self) -> &VoteHistory {
        &self.vote_history
    }

    fn vote_refusal(&self, request: &VoteRequest<Types>) -> Option<VoteResponse<Types>> {
        self.checkpointer.tombstone().refusal(request, self.metrics().vote)
    }

    fn transfer_refusal(&self, request: &TransferLeaderRequest<Types>) -> Option<TransferLeaderError<Types>> {
        // The others are told, too, so that they vote at once.
        let is_heir = *request.to_node_id() == self.metrics().id;
        // openraft has no other word for it. The leader asks again for a moment, then the group elects one.
        let refusal = TransferLeaderError::LogNotFlushed { expected: request.last_log_id().copied(), actual: None };
        (is_heir && !self.may_lead.load(Ordering::Relaxed)).then_some(refusal)
    }

    fn incoming(&self) -> &Mutex<SnapshotReceiver> {
        &self.incoming
    }

    fn stage<'a>(&'a self, meta: &'a Position, file: &'a SnapshotFile) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.checkpointer.stage(meta, file))
    }

    fn unstage(&self) {
        self.checkpointer.unstage();
    }

    fn append_gate(&self) -> &Arc<RwLock<()>> {
        &self.append_gate
    }

    fn note_committed(&self, index: u64) {
        self.machine().note_committed(index);
    }

    fn add_to_trace(&self, told: &[u8]) {
        self.add_to_trace(told);
    }

    fn gone(self: Arc<Self>, node: NodeId) {
        if self.leader() == Some(node) {
            drop(spawn(async move { self.replace_leader(node).await }));
        }
    }
}

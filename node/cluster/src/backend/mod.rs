//! What gateways may ask of a region: the only interface between protocols and replication.

pub mod admit;
pub mod asking;
pub mod bulk;
pub mod caller;
pub mod formats;
pub mod json;
pub mod moving;
pub mod pages;
pub mod pauses;
pub mod programs;
pub(crate) mod shard_set;
pub(crate) mod striped;
pub mod subscribers;
pub mod turn;
pub mod user_sessions;

use admit::Admission;
use asking::{as_session, as_usage};
use bulk::{BulkOperation, BulkOutcome};
use caller::Caller;
use futures::future::{BoxFuture, FutureExt};
use pauses::Pauses;
use sojourn_consensus::shard::Notice;
use sojourn_core::{
    Answer, Command, Fields, Key, Kind, NamespaceId, NodeId, Outcome, Projection, Query, RegionId, ShardId, Slot,
    SlotTable, Stamp, View,
    admission::Presence,
    control::ControlState,
    lease::Connectivity,
    logins::EndCause,
    query::{Filter, Line},
    region::{Member, RegionCommand, RegionOutcome, RegionState},
    state::Usage,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};
use subscribers::Subscribers;
use tokio::sync::broadcast;
use tokio_util::sync::ReusableBoxFuture;
use turn::Turn;

/// Why a region could not answer in time. The write may or may not have happened, except where the variant says so.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// No leader of the shard was found, or it answered too late.
    #[error("shard {shard} has no leader that responds; try again in {retry_after_ms} ms")]
    NoLeader {
        /// The shard's number.
        shard: u32,
        /// When trying again makes sense.
        retry_after_ms: u64,
    },
    /// The region that orders the session's writes does not answer.
    #[error("region {} is needed for this request and is unreachable; try again in {retry_after_ms} ms", shown(*region, name))]
    HomeAway {
        /// The region's number.
        region: u16,
        /// Its name; empty if that is not known.
        name: String,
        /// When trying again makes sense.
        retry_after_ms: u64,
    },
    /// The write is on disk in its own region, but fewer other regions have logged it than its namespace requires.
    #[error(
        "the write is durable in its own region, but only {reached} other regions have acknowledged it, fewer than \
         a logout or the namespace's `ack` setting requires; try again in {retry_after_ms} ms to confirm it, and run \
         `sojourn doctor` if that fails"
    )]
    NotCopied {
        /// How many other regions have logged it.
        reached: u16,
        /// When trying again makes sense.
        retry_after_ms: u64,
    },
    /// No region may write the sessions of this home region now: the right to do so is changing hands, or it is not
    /// certain who has it.
    #[error(
        "the sessions of region {} currently have no primary that can accept writes; try again in {retry_after_ms} ms",
        shown(*region, name)
    )]
    NotActing {
        /// The region's number.
        region: u16,
        /// Its name; empty if that is not known.
        name: String,
        /// When trying again makes sense.
        retry_after_ms: u64,
    },
    /// A key has to move to another region for this request, and cannot while recent writes to it may be retried.
    #[error(
        "a key of this request has to move from region {name}, where it is being written; try again in {retry_after_ms} ms"
    )]
    InUse {
        /// The name of its primary.
        name: String,
        /// When trying again makes sense.
        retry_after_ms: u64,
    },
    /// A missing leader or primary, for a Redis client's write. That client has no request id, so it has to know whether it may repeat it.
    #[error("{cause} ({})", if *may_be_applied { "outcome unknown" } else { "not applied" })]
    WriteFailed {
        /// That error.
        cause: Underlying,
        /// Whether the write was sent to a shard.
        may_be_applied: bool,
    },
    /// There is no disk space for writes; nothing was written. Reads go on.
    #[error("a quorum of nodes is out of disk space: writes are rejected until space is freed")]
    DiskFull,
    /// The node has as many requests in flight as it accepts; nothing was written.
    #[error("the node has reached its limit of {requests_max} requests in flight; try again shortly")]
    Overloaded {
        /// The bound.
        requests_max: u64,
    },
    /// The node has not caught up with its shards yet.
    #[error("the node is starting: it is replaying its log")]
    Loading,
    /// The change concerns all regions, and the control group cannot agree on it now.
    #[error("{0}")]
    Undecided(String),
    /// The store from which the session moves could not do its part. A write may have reached one of the two stores; both
    /// are brought in line later.
    #[error("{reason}; try again in {retry_after_ms} ms")]
    OldStore {
        /// What that store said.
        reason: String,
        /// When trying again makes sense.
        retry_after_ms: u64,
    },
    /// The request was refused as a whole, with this reason; nothing was written.
    #[error("{0}")]
    Refused(String),
}

/// The error behind [`Unavailable::WriteFailed`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct Underlying(pub(crate) Box<Unavailable>);

impl Unavailable {
    /// [`Self::HomeAway`], with the name that `world` has for the region.
    pub fn home_away(region: RegionId, world: Option<&ControlState>) -> Self {
        Self::HomeAway { region: region.0, name: region_name(region, world), retry_after_ms: RETRY_AFTER_MS }
    }

    /// [`Self::NotActing`], likewise.
    pub fn not_acting(home: RegionId, world: Option<&ControlState>) -> Self {
        Self::NotActing { region: home.0, name: region_name(home, world), retry_after_ms: RETRY_AFTER_MS }
    }

    /// Whether a partition between regions can cause this error. A leader that waits for another region seems not to respond.
    pub(crate) fn may_be_partition(&self) -> bool {
        matches!(
            self,
            Self::HomeAway { .. }
                | Self::NotActing { .. }
                | Self::NotCopied { .. }
                | Self::NoLeader { .. }
                | Self::WriteFailed { .. }
        )
    }

    /// Adds to an outage's error whether the write may have been applied.
    pub(crate) fn of_write(self, may_be_applied: bool) -> Self {
        match self {
            Self::HomeAway { .. } | Self::NotActing { .. } | Self::NoLeader { .. } => {
                Self::WriteFailed { cause: Underlying(Box::new(self)), may_be_applied }
            }
            other => other,
        }
    }

    /// The error without what [`Self::WriteFailed`] adds.
    #[must_use]
    pub fn into_cause(self) -> Self {
        if let Self::WriteFailed { cause, .. } = self { *cause.0 } else { self }
    }

    /// The error of a command, of which the write that had this error was only a part.
    pub(crate) fn of_part(self) -> Self {
        if let Self::WriteFailed { cause, .. } = self {
            Self::WriteFailed { cause, may_be_applied: true }
        } else {
            self
        }
    }

    /// For a request of a migrating namespace that has to wait, and has changed nothing. The node that got it from the client tries
    /// again. All releases take this error to mean that.
    pub const POSTPONED: Self = Self::Overloaded { requests_max: 0 };

    /// [`Self::InUse`], likewise.
    pub fn in_use(region: RegionId, world: Option<&ControlState>) -> Self {
        Self::InUse { name: region_name(region, world), retry_after_ms: RETRY_AFTER_MS }
    }

    /// The region that is unreachable, if that is the cause.
    pub(crate) fn region(&self) -> Option<RegionId> {
        if let Self::HomeAway { region, .. } = self { Some(RegionId(*region)) } else { None }
    }
}

/// A region's name, or its number if `world` does not know it.
pub(crate) fn region_name(region: RegionId, world: Option<&ControlState>) -> String {
    world.and_then(|world| world.name_of(region)).map_or_else(|| region.0.to_string(), String::clone)
}

/// Errors from nodes of earlier builds have no name.
fn shown(region: u16, name: &str) -> String {
    if name.is_empty() { region.to_string() } else { name.to_owned() }
}

/// A read and the shard that it goes to. Reads of one session go to the shard of its slot.
#[derive(Clone, Debug, PartialEq)]
pub struct Read {
    /// The shard; `None` for the shard of the session's slot.
    pub shard: Option<ShardId>,
    /// The query.
    pub query: Query,
}

/// The leader and the replicas of each shard, as far as this node knows.
#[derive(Clone, Debug)]
pub struct Topology {
    /// The agreed state: members, slot table, namespaces.
    pub region: Arc<RegionState>,
    /// The node that answers.
    pub this_node: NodeId,
    /// The leader of the region's system group, if one is known.
    pub coordinator: Option<NodeId>,
    /// The leader of each shard, where one is known, and the nodes that hold it.
    pub shards: BTreeMap<ShardId, ShardPlace>,
    /// Where gRPC clients reach the other regions of the world, by the regions' names.
    pub elsewhere: BTreeMap<String, BTreeSet<String>>,
}

impl Topology {
    /// Which shard holds each slot.
    pub fn slots(&self) -> &SlotTable {
        &self.region.slots
    }

    /// The shard that holds a session.
    pub fn shard_of(&self, key: &Key) -> ShardId {
        self.slots().shard(key.slot())
    }

    /// The shards that hold slots.
    pub fn holding(&self) -> BTreeSet<ShardId> {
        holding(self.slots())
    }

    /// A read of `query` from each of them.
    pub fn of_all_shards(&self, query: &Query) -> Vec<Read> {
        self.holding().into_iter().map(|shard| Read { shard: Some(shard), query: query.clone() }).collect()
    }

    /// The member that leads `shard`, if known.
    pub fn leader(&self, shard: ShardId) -> Option<&Member> {
        let leader = self.shards.get(&shard)?.leader?;
        self.region.members.get(&leader)
    }
}

/// The shards that hold slots by this table.
pub fn holding(slots: &SlotTable) -> BTreeSet<ShardId> {
    slots.ranges().into_iter().map(|(_, _, shard)| shard).collect()
}

/// Where one shard's replicas are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardPlace {
    /// Its leader.
    pub leader: Option<NodeId>,
    /// The leader's Raft term.
    pub term: u64,
    /// Voters.
    pub voters: Vec<NodeId>,
    /// Replicas that do not vote (yet).
    pub learners: Vec<NodeId>,
    /// The index of the last entry that this node applied, if it holds the shard. Every [`Notice`] that was sent
    /// before is of this entry or an earlier one.
    pub applied: Option<u64>,
}

/// How long a request waits for a leader that answers nothing at all before it fails. Slow links between regions lengthen it.
pub const REQUEST_TIMEOUT: Duration = sojourn_core::timing::LEADER_SILENCE;

/// One result for each request, in order.
pub type Results<T> = Vec<Result<T, Unavailable>>;

/// The requests or results of one call. Most calls have one, which takes no allocation.
pub type Few<T> = smallvec::SmallVec<T, 1>;

/// A read in flight. Its memory is used again for the next one.
pub type Reading = ReusableBoxFuture<'static, Result<Answer, Unavailable>>;

/// Receives the result at a position of a batch before the batch has ended.
pub type Early<T> = Box<dyn Fn(usize, Result<T, Unavailable>) + Send + Sync>;

/// See [`Backend::hint`].
#[derive(Clone, Copy, Debug)]
pub struct Hint {
    /// Whether this region is its primary.
    pub is_local: bool,
    /// Whether its timeout is as short as that of a lock.
    pub is_brief: bool,
}

/// When callers should retry if no leader answered.
pub(crate) const RETRY_AFTER_MS: u64 = 500;

/// The pause between two attempts.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The format since which [`sojourn_core::Op::CopyIn`] is logged.
pub const COPY_IN_SINCE: u8 = 4;

/// The format since which there are lists.
pub const LISTS_SINCE: u8 = 7;
/// The format since which [`sojourn_core::Projection::LastUse`] is understood.
pub const LAST_USE_SINCE: u8 = 7;
/// The format since which there are [`sojourn_core::Op::Login`] and [`sojourn_core::Query::GetCopy`].
pub const LOGIN_SINCE: u8 = 7;
/// The format since which [`sojourn_core::Projection::Ranks`] is understood.
pub const RANKS_SINCE: u8 = 12;
/// The format since which there are [`sojourn_core::logins::LoginRules`] and the commands for a user's sessions.
pub const USER_SESSIONS_SINCE: u8 = 14;
/// The format since which revocations are counted by region.
pub(crate) const COUNTS_SINCE: u8 = 4;

/// How soon a region knows a revocation that any region has which it can reach. A region that does not answer holds
/// each comparison up for a few seconds.
pub(crate) const SPREAD_MS_MAX: u64 = 10_000;

/// A region, seen from one of its nodes. Answers for every slot by forwarding to leaders.
pub trait Backend: Send + Sync + 'static {
    /// Applies writes and returns one result each, in order. Writes that share a key take effect in the given order; without other
    /// regions, so do all writes to one shard. Requests without an origin get a request id. A leader that is busy is waited for; the
    /// call gives up [`REQUEST_TIMEOUT`] after a leader last answered anything.
    fn write(&self, commands: Vec<Command>) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>>;

    /// Linearizable reads; one result each, in order.
    fn read(&self, reads: Vec<Read>) -> BoxFuture<'static, Vec<Result<Answer, Unavailable>>>;

    /// As [`Self::write`]. While some writes wait for other regions, the results of the others may be passed to `early` too.
    fn write_reporting(&self, commands: Vec<Command>, _early: Early<Outcome>) -> BoxFuture<'static, Results<Outcome>> {
        self.write(commands)
    }

    /// The same for reads.
    fn read_reporting(&self, reads: Vec<Read>, _early: Early<Answer>) -> BoxFuture<'static, Results<Answer>> {
        self.read(reads)
    }

    /// As [`Self::read`], but the answers show all writes of a transaction or none.
    fn read_atomically(&self, reads: Vec<Read>) -> BoxFuture<'static, Results<Answer>> {
        self.read(reads)
    }

    /// Starts a single read in `call`.
    fn read_in(&self, read: Read, call: &mut Reading) {
        call.set(self.read_one(read.shard, read.query));
    }

    /// The same region for one connection's requests, if it treats them differently.
    fn for_caller(&self, _caller: Caller) -> Option<Arc<dyn Backend>> {
        None
    }

    /// That connection.
    fn caller(&self) -> Option<&Caller> {
        None
    }

    /// What this node's replica says about a key, if it has a record. It may be out of date.
    fn hint(&self, _key: &Key) -> Option<Hint> {
        None
    }

    /// Whether a key exists, as far as this node can tell without asking another.
    fn presence(&self, _key: &Key) -> Presence {
        Presence::Unknown
    }

    /// Why the session under a key has ended, while this region has its tombstone. It asks no other region.
    fn end_cause(&self, _key: Key) -> BoxFuture<'static, Option<EndCause>> {
        Box::pin(std::future::ready(None))
    }

    /// Names who runs the programs that other regions send.
    fn set_interpreter(&self, _interpreter: Weak<dyn programs::Interpreter>) {}

    /// One write.
    fn write_one(&self, command: Command) -> BoxFuture<'static, Result<Outcome, Unavailable>> {
        Box::pin(self.write(vec![command]).map(only))
    }

    /// One read: see [`Read`].
    fn read_one(&self, shard: Option<ShardId>, query: Query) -> BoxFuture<'static, Result<Answer, Unavailable>> {
        Box::pin(self.read(vec![Read { shard, query }]).map(only))
    }

    /// The session under a key, if there is one.
    fn read_session(
        &self,
        key: Key,
        projection: Projection,
    ) -> BoxFuture<'static, Result<Option<Box<View>>, Unavailable>> {
        Box::pin(self.read_one(None, Query::Get { key, projection }).map(as_session))
    }

    /// How many sessions of a namespace pass a filter, in all shards.
    fn count_sessions(&self, namespace: NamespaceId, filter: Filter) -> BoxFuture<'static, Result<Usage, Unavailable>> {
        let reads = self.topology().of_all_shards(&Query::Count { namespace, filter });
        Box::pin(self.read(reads).map(|answers| {
            answers.into_iter().try_fold(Usage::default(), |sum, answer| {
                let Usage { sessions, bytes } = as_usage(answer)?;
                Ok(Usage { sessions: sum.sessions + sessions, bytes: sum.bytes + bytes })
            })
        }))
    }

    /// Waits until no other node works out changes of a session in this slot, and this node has the next turn. For those who write
    /// what they have worked out only if the session is unchanged: without turns, whoever is beside the shard's leader always comes
    /// first. If another node leads the shard, it is asked only if `is_contended`.
    ///
    /// `None` if there is no turn to wait for. The caller goes on all the same.
    fn turn(&self, _slot: Slot, _is_contended: bool) -> BoxFuture<'static, Option<Turn>> {
        Box::pin(std::future::ready(None))
    }

    /// The fields of a session of this kind as its clients know them, if they are stored in another form. Reads and writes do
    /// this by themselves; others need it who come by fields on other ways.
    ///
    /// # Errors
    /// A key is missing, or does not open them.
    fn opened(&self, _key: &Key, _kind: Kind, fields: Fields) -> Result<Fields, Unavailable> {
        Ok(fields)
    }

    /// The version in which the region writes. An earlier one lacks some commands.
    fn written_format(&self) -> u8;

    /// The other regions of the world.
    fn other_regions(&self) -> Vec<RegionId>;

    /// Runs an operation on every shard of a region, this one or another.
    fn run_bulk_at(
        &self,
        region: RegionId,
        operation: BulkOperation,
    ) -> BoxFuture<'static, Result<BulkOutcome, Unavailable>>;

    /// [`user_sessions::in_this_region`] in another region.
    fn user_sessions_at(
        &self,
        _region: RegionId,
        _namespace: NamespaceId,
        _user: &[u8],
    ) -> BoxFuture<'static, Result<Vec<Line>, Unavailable>> {
        Box::pin(std::future::ready(Err(Unavailable::Loading)))
    }

    /// Ends a user's sessions in the store that the namespace moves from, and returns how many; 0 if it does not move.
    fn log_out_elsewhere(&self, _namespace: NamespaceId, _user: &[u8]) -> BoxFuture<'static, Result<u64, Unavailable>> {
        Box::pin(std::future::ready(Ok(0)))
    }

    /// For how long these regions may go on answering clients without knowing what all others know by now, in ms.
    /// `None` if there is no bound: they need no leases, or too few regions know.
    fn silent_within_ms(&self, regions: &[RegionId]) -> Option<u64>;

    /// What all regions have agreed on, as far as this node knows; `None` in a world of one region.
    fn world(&self) -> Option<Arc<ControlState>> {
        None
    }

    /// How many sessions a deadline has ended since this node started, in the shards of which it has a replica.
    fn expired_sessions(&self) -> u64 {
        0
    }

    /// The admit stage, which applies namespace policy while a protocol builds its commands.
    fn admission(&self) -> &Admission;

    /// Whether a node of the region has no memory for new sessions.
    fn is_memory_full(&self) -> bool {
        false
    }

    /// Whether the memory kept for short-lived keys is used up too.
    fn is_memory_exhausted(&self) -> bool {
        false
    }

    /// Changes the region's agreed state.
    fn change_region(&self, command: RegionCommand) -> BoxFuture<'static, Result<RegionOutcome, Unavailable>>;

    /// The leaders and replicas of all shards, as this node knows them now.
    fn topology(&self) -> Arc<Topology>;

    /// The region's agreed state as this node has applied it. Cheap: called for every batch of requests.
    fn region(&self) -> Arc<RegionState>;

    /// Changes and published messages from now on, in order per shard. A receiver that is too slow gets an error that
    /// it lagged.
    fn subscribe(&self) -> broadcast::Receiver<Arc<Notice>>;

    /// Whether a shard's sessions may be changing without a [`Notice`] here: for two seconds, this node could not confirm that its
    /// replica follows the shard's leader and all other primaries. Only for shards that hold slots.
    fn is_isolated(&self, _shard: ShardId) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }

    /// The pauses of this node's process.
    fn pauses(&self) -> Arc<Pauses> {
        Arc::default()
    }

    /// Whether this node reaches enough regions to hold a lease.
    fn connectivity(&self) -> Connectivity {
        Connectivity::Connected
    }

    /// Sends a message to the subscribers at all nodes, at most once; the message is not stored.
    fn publish(&self, namespace: NamespaceId, channel: bytes::Bytes, message: bytes::Bytes);

    /// Where this node's subscribers are counted.
    fn subscribers(&self) -> Arc<Subscribers>;

    /// How many subscribers each channel has on the nodes that [`Self::publish`] reaches.
    fn count_subscribers(&self, namespace: NamespaceId, channels: Vec<Box<[u8]>>) -> BoxFuture<'static, Vec<u64>>;

    /// This node's time in ms since the Unix epoch, as it would stamp a log entry.
    fn now_ms(&self) -> Stamp;

    /// 64 unguessable bits.
    fn random_u64(&self) -> u64;
}

/// The result of the only request of a call.
///
/// # Errors
/// That of the request.
pub fn only<T>(results: impl IntoIterator<Item = Result<T, Unavailable>>) -> Result<T, Unavailable> {
    results.into_iter().last().unwrap_or(Err(Unavailable::Loading))
}

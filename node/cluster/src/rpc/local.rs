//! The calls between the nodes of one region. Raft uses the numbers below 10.

use super::{
    Call,
    encoding::{Empty, ForRegion, FromLeader, Plain, Raw, ShardReads, ShardWrites, ToShard, Unversioned, Versioned},
    forwarding::WireResult,
    messages::{
        activity::NodeActivity,
        control,
        reports::{Erasure, ReplicaTrace},
        requests::OpenRequests,
        status::NodeStatus,
    },
};
use crate::backend::{
    admit::memory_full::MemoryPressure,
    moving::{MovingAnswer, MovingRequest},
};
use sojourn_consensus::raft::{NotTransferred, RebuildMark};
use sojourn_core::{
    Answer, Key, NamespaceId, NodeId, Outcome, Record, RegionId, ShardId, Slot,
    change_stream::Span,
    clock::Reading,
    duties::{CopiedUpTo, ShardReport},
    placement::GroupName,
    region::{RegionCommand, RegionOutcome},
};

/// Writes to a shard that the called node leads.
pub const WRITE: Call<ShardWrites, FromLeader<Vec<Outcome>>> = Call::new(10).timed();

/// Reads from a shard that the called node leads.
pub const READ: Call<ShardReads, FromLeader<Vec<Answer>>> = Call::new(11).timed();

/// A message for subscribers.
pub const PUBLISH: Call<Plain<Published>> = Call::new(12).untagged();

/// Changes the region's metadata, at the leader of the system group.
pub const CHANGE: Call<Versioned<RegionCommand>, FromLeader<RegionOutcome>> = Call::new(13);

/// A node's status.
pub const STATUS: Call<Empty, Versioned<NodeStatus>> = Call::new(14);

/// Has the leader of a group transfer its leadership.
pub const TRANSFER: Call<Plain<(GroupName, NodeId)>, Plain<Option<NotTransferred>>> = Call::new(15).untagged();

/// Asks the leader of a group whether the caller has been removed from it.
pub const IS_OUT: Call<Plain<GroupName>, Unversioned<FromLeader<bool>>> = Call::new(16).untagged();

/// The term and leader of a shard, as one of its replicas knows them.
pub const LEADER: Call<Plain<ShardId>, Plain<Option<(u64, NodeId)>>> = Call::new(17).untagged();

/// As [`WRITE`], for writes that must not be forwarded to another region.
pub const WRITE_AT_HOME: Call<ShardWrites, FromLeader<Vec<Outcome>>> = Call::new(18).timed();

/// A request to the control group.
pub const CONTROL: Call<Versioned<control::Question>, Versioned<control::Answer>> = Call::new(19);

/// The report of a shard's leader.
pub const SHARD_REPORT: Call<Plain<ShardId>, FromLeader<ShardReport>> = Call::new(21);

/// A page of a shard's unreplicated writes for one home region.
pub const CATCH_UP: Call<Plain<(ShardId, PageRequest)>, Unversioned<FromLeader<CatchUpPage>>> = Call::new(22).bulk();

/// The same in the groups in which this primary reconciles them.
pub const WRITE_GROUPS: Call<Versioned<((ShardId, RegionId), PageRequest)>, FromLeader<GroupPage>> =
    Call::new(96).since(14).bulk();

/// Which request origins are the called node's, each with the sequence number below which it retries nothing.
pub const SETTLED: Call<Plain<Vec<u64>>, Plain<Vec<(u64, u64)>>> = Call::new(23).untagged();

/// Replaces [`SETTLED`].
pub const OPEN_REQUESTS: Call<Versioned<Vec<u64>>, Versioned<Vec<OpenRequests>>> = Call::new(91).since(13);

/// A node's clocks.
pub const CLOCKS: Call<Empty, Plain<Reading>> = Call::new(24).untagged();

/// Requests of a migrating namespace, for the leader of their shard.
pub const MOVING: Call<ToShard<Versioned<Vec<MovingRequest>>>, FromLeader<Vec<WireResult<MovingAnswer>>>> =
    Call::new(25);

/// A request between the migration executors of two nodes.
pub const MOVER: Call<Raw, Raw> = Call::new(26).untagged();

/// The newest data format that a node supports.
pub const FORMAT: Call<Empty, Plain<u64>> = Call::new(27).untagged();

/// Has the leader of the system group switch the region to a data format.
pub const ADOPT_FORMAT: Call<Plain<u64>> = Call::new(28).untagged();

/// What a replica knows of a session.
pub const SESSION_TRACE: Call<Plain<(ShardId, Key)>, Versioned<Option<ReplicaTrace>>> = Call::new(29);

/// A node's request statistics.
pub const ACTIVITY: Call<Empty, Versioned<NodeActivity>> = Call::new(30);

/// Requests a slot's advisory lock under a number of the caller's. Answered when it is granted.
pub const TURN: Call<Plain<(u64, Slot)>> = Call::new(31).untagged();

/// Releases that lock, or stops waiting for it.
pub const TURN_ENDS: Call<Plain<u64>> = Call::new(32).untagged();

/// Has a node erase from its files what its shards have dropped.
pub const ERASE: Call<Plain<Erasure>> = Call::new(33).untagged();

/// As [`WRITE_AT_HOME`], for writes that another region has sent.
pub const WRITE_FOR: Call<ForRegion<ShardWrites>, FromLeader<Vec<Outcome>>> = Call::new(34).timed().since(12);

/// How many subscribers a node has on each channel.
pub const SUBSCRIBERS: Call<Plain<Channels>, Plain<Vec<u64>>> = Call::new(35).untagged();

/// Asks the leader of a group for the mark with which a node rebuilds its replica.
pub const REBUILD_MARK: Call<Plain<(GroupName, NodeId)>, Plain<RebuildMark>> = Call::new(36).since(12).untagged();

/// The caller has no memory for new sessions.
pub const MEMORY_FULL: Call<Empty> = Call::new(37).untagged();

/// As [`WRITE`], but commands that would wait for another region are refused as deferred.
pub const WRITE_IMMEDIATE: Call<ShardWrites, FromLeader<Vec<Outcome>>> = Call::new(38).timed().since(13);

/// As [`READ`], without the answers that would delay the others: see `propose/immediate.rs`.
pub const READ_IMMEDIATE: Call<ShardReads, FromLeader<Vec<Option<Answer>>>> = Call::new(39).since(13);

/// As [`MEMORY_FULL`], with a level.
pub const MEMORY_PRESSURE: Call<Versioned<MemoryPressure>> = Call::new(90).since(13);

/// A published message: namespace, channel, message.
pub type Published = (sojourn_core::NamespaceId, (Box<[u8]>, Box<[u8]>));

/// Records, and the last key that the page covers; `None` if it is the last page.
pub type CatchUpPage = (Vec<(Key, Record)>, Option<Key>);

/// What a page is requested for: the home region and the epoch under which others act for it, the position up to which
/// they have the writes, and the span of keys.
pub type PageRequest = ((RegionId, u32), (CopiedUpTo, Span));

/// Some groups, and the last key that the page covers.
pub type GroupPage = (Vec<sojourn_core::duties::WriteGroup>, Option<Key>);

/// A namespace and some of its channels.
pub type Channels = (NamespaceId, Vec<Box<[u8]>>);

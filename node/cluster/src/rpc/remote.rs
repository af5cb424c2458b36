//! The calls between nodes of different regions. Raft uses the numbers below 10, and the transport those from 240.

use super::{
    Call,
    encoding::{Checked, Compressed, Empty, Fallible, Numbered, Plain, Raw, Unversioned, Versioned},
    forwarding::WireResult,
    messages::{
        activity::RegionActivity,
        control,
        join::RegionLocation,
        replication::{
            CatchUpReply, CatchUpRequest, CopyReply, CopyRequest, DigestRequest, Digests, Expedite, Follow,
            FollowReply, Survey, Tick,
        },
        reports::{ErasureProgress, RegionFormats, RegionTrace},
        requests::OpenRequests,
        status::KeyMark,
    },
};
use crate::backend::bulk::{BulkOperation, BulkOutcome};
use sojourn_core::{
    Answer, Command, Key, NamespaceId, Outcome, Projection, RegionId, ShardId, Stamp,
    key_leases::Intent,
    query::{Line, RevocationPage, RevocationsOf},
};
use std::collections::BTreeMap;

/// Opens the replication stream of a shard.
pub const FOLLOW: Call<Versioned<Follow>, Plain<FollowReply>> = Call::new(30).bulk();

/// A page of a full resync.
pub const COPY: Call<Versioned<CopyRequest>, Compressed<CopyReply>> = Call::new(31).bulk();

/// A follower's acknowledgement and heartbeat.
pub const TICK: Call<Checked<Tick>> = Call::new(32).untagged();

/// A stream's number, and its next compressed batch.
pub const BATCH: Call<Numbered<Raw>> = Call::new(33).bulk().untagged();

/// The stream with this number has ended at its source.
pub const OVER: Call<Checked<u64>> = Call::new(34).bulk().untagged();

/// Writes sessions for which the called region is the primary.
pub const WRITE: Call<Versioned<Vec<Command>>, Versioned<Vec<WireResult<Outcome>>>> = Call::new(35).timed();

/// Reads such a session.
pub const READ: Call<Checked<(Key, Projection)>, Fallible<Answer>> = Call::new(36).timed();

/// Runs an operation on all shards of the called region.
pub const BULK: Call<Versioned<BulkOperation>, Fallible<BulkOutcome>> = Call::new(37);

/// A request to the control group.
pub const CONTROL: Call<Versioned<control::Question>, Versioned<control::Answer>> = Call::new(38);

/// Digests for anti-entropy; `None` if another node leads the shard.
pub const DIGESTS: Call<Checked<DigestRequest>, Unversioned<Compressed<Option<Digests>>>> =
    Call::new(44).bulk().untagged();

/// A page of what a shard holds of a home region's sessions.
pub const CATCH_UP: Call<Versioned<CatchUpRequest>, Compressed<CatchUpReply>> = Call::new(45).bulk();

/// [`SETTLED`](super::local::SETTLED) for all nodes of the called region.
pub const SETTLED: Call<Checked<Vec<u64>>, Versioned<Vec<(u64, u64)>>> = Call::new(46);

/// Replaces [`SETTLED`].
pub const OPEN_REQUESTS: Call<Versioned<Vec<u64>>, Versioned<Vec<OpenRequests>>> = Call::new(65).since(13);

/// Reports on all shards of a region, once their logs have passed a timestamp.
pub const SURVEY: Call<Checked<Stamp>, Compressed<Survey>> = Call::new(47).bulk();

/// A region's revocations: one page for each distinct state among its shards.
pub const REVOCATIONS: Call<Checked<RevocationsOf>, Fallible<Vec<RevocationPage>>> = Call::new(48);

/// The data formats that a region writes and supports.
pub const FORMATS: Call<Empty, Fallible<RegionFormats>> = Call::new(49);

/// Switches a region to a data format.
pub const ADOPT_FORMAT: Call<Checked<u64>, Fallible<bool>> = Call::new(50);

/// The encryption keys that every node of a region has.
pub const SEALING_KEYS: Call<Empty, Fallible<Vec<KeyMark>>> = Call::new(51);

/// What a region knows of a session.
pub const SESSION_TRACE: Call<Checked<Key>, Fallible<RegionTrace>> = Call::new(52).since(7);

/// A region's request statistics.
pub const ACTIVITY: Call<Empty, Versioned<RegionActivity>> = Call::new(53);

/// The fingerprints of the keys whose ids a region accepts.
pub const MINT_KEYS: Call<Empty, Versioned<Vec<u64>>> = Call::new(54);

/// Replaces [`BATCH`]. The second number is the batch's byte offset in the stream.
pub const BATCH_AT: Call<Numbered<Numbered<Raw>>> = Call::new(55).since(8).bulk().untagged();

/// Relays discovery: the called node asks a third region for its nodes.
pub const LOCATION: Call<Checked<RegionId>, Plain<Option<RegionLocation>>> = Call::new(56).untagged();

/// As [`READ`], with a request for a key lease.
pub const LEASE: Call<Checked<((Key, Projection), Intent)>, Fallible<Answer>> = Call::new(57).timed().since(12);

/// Has a region give up its lease on a key, or all its leases.
pub const RECALL: Call<Checked<Option<Key>>, Fallible<bool>> = Call::new(58).since(12);

/// A request between the migration executors of two regions.
pub const MOVER: Call<Raw, Raw> = Call::new(59).since(12).untagged();

/// A part of a large batch. The last part is sent as [`BATCH_AT`].
pub const BATCH_PART: Call<Numbered<Numbered<Raw>>> = Call::new(60).since(12).bulk().untagged();

/// As [`READ`], for the primary of an old store's region. The receiver cannot infer that: it may know another phase or primary.
pub const MIGRATING_READ: Call<Checked<(Key, Projection)>, Fallible<Answer>> = Call::new(61).timed().since(12);

/// The same for [`WRITE`].
pub const MIGRATING_WRITE: Call<Versioned<Vec<Command>>, Versioned<Vec<WireResult<Outcome>>>> =
    Call::new(62).timed().since(12);

/// The sender has become the leader of this shard.
pub const NEW_LEADER: Call<Versioned<ShardId>> = Call::new(63).since(13);

/// The sender's disk has stalled. Repeated while that lasts.
pub const DISK_STALLED: Call<Empty> = Call::new(64).since(13);

/// The sender has lost the other nodes of its region. Repeated while that lasts.
pub const ISOLATED: Call<Empty> = Call::new(95).since(14);

/// The called region's nodes and leaders.
pub const OWN_LOCATION: Call<Empty, Plain<RegionLocation>> = Call::new(100).since(14).untagged();

/// Logouts that overtake the backlog of their stream. Answers for each whether it is logged.
pub const EXPEDITE: Call<Versioned<Expedite>, Versioned<Vec<bool>>> = Call::new(101).since(14);

/// Sessions from a backup, for the region that was their home to create.
pub const RESTORE: Call<Versioned<Vec<Command>>, Versioned<Vec<WireResult<Outcome>>>> = Call::new(90).since(13);

/// The sessions of a user that a region holds, without their fields.
pub const USER_SESSIONS: Call<Versioned<(NamespaceId, Box<[u8]>)>, Fallible<Vec<Line>>> = Call::new(110).since(14);

/// The `user_path` by which a region has indexed each namespace.
pub const INDEXED_PATHS: Call<Empty, Versioned<BTreeMap<NamespaceId, String>>> = Call::new(91).since(13);

/// How far a region is with erasing a user, who is named as in revocations.
pub const ERASURE_PROGRESS: Call<Versioned<(NamespaceId, Box<[u8]>)>, Fallible<ErasureProgress>> =
    Call::new(92).since(13);

/// How many sessions of each namespace have their home in the called region.
pub const HOME_SESSIONS: Call<Empty, Versioned<Option<BTreeMap<NamespaceId, u64>>>> = Call::new(102).since(14);

/// The time of the node that answers.
pub const TIME: Call<Empty, Versioned<Stamp>> = Call::new(111).since(15);

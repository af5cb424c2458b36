//! What a write to a shard is answered with if it has no outcome.

use sojourn_core::RegionId;

/// Why a write has no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// This node is not the leader of the shard, or lost leadership before the outcome was known. Retry at the new
    /// leader with the same request ids.
    #[error("this node is not the shard's leader")]
    NotLeader,
    /// The log has no space; nothing was written.
    #[error("not enough disk space for the log")]
    NoRoom,
    /// Too many writes are waiting; nothing was written.
    #[error("too many writes are queued")]
    Overloaded,
    /// The write was routed by a phase of a store migration that this node is not in; nothing was written. From format 12 on.
    #[error("the namespace's store migration is changing its phase")]
    Postponed,
    /// The node is stopping.
    #[error("the shard is stopping")]
    Stopped,
    /// The region still writes for nodes of an earlier build, which do not know this command; nothing was written.
    #[error(
        "the region still uses an older data format: upgrade all nodes to this version, then run `sojourn cluster \
         upgrade finalize`"
    )]
    NotYet,
    /// The session's home region is another one and does not answer.
    #[error("the session's primary region is unreachable")]
    HomeAway(RegionId),
    /// The write was applied in this region, but not enough other regions have logged it in time.
    #[error("only {reached} other regions have acknowledged the write")]
    NotCopied {
        /// How many other regions have logged it.
        reached: u16,
    },
    /// This region may have lost the right to write for that home region, or no region has it now. If the write was
    /// proposed already, it may have been applied.
    #[error("the sessions of region {} currently have no primary that can accept writes", .0.0)]
    NotActing(RegionId),
}

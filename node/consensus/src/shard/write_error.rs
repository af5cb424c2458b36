//! What a write to a shard is answered with if it has no outcome.

use sojourn_core::RegionId;

/// Why a write has no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// This node is not the leader of the shard, or lost leadership before the outcome was known. Retry at the new
    /// leader with the same request ids.
    #[error("this node does not lead the shard")]
    NotLeader,
    /// The log has no space; nothing was written.
    #[error("no room in the log")]
    NoRoom,
    /// Too many writes are waiting; nothing was written.
    #[error("too many writes wait")]
    Overloaded,
    /// The node is stopping.
    #[error("the shard is stopping")]
    Stopped,
    /// The region still writes for nodes of an earlier build, which do not know this command; nothing was written.
    #[error(
        "the region still writes for nodes of an earlier build: bring all nodes to this one, then run `sojourn cluster upgrade finalize`"
    )]
    NotYet,
    /// The session's home region is another one and does not answer.
    #[error("the region that keeps the session does not answer")]
    HomeAway(RegionId),
    /// The write was applied in this region, but not enough other regions have logged it in time.
    #[error("only {reached} other regions have logged the write")]
    NotCopied {
        /// How many other regions have logged it.
        reached: u16,
    },
    /// This region may have lost the right to write for that home region, or no region has it now. If the write was
    /// proposed already, it may have been applied.
    #[error("nobody may write the sessions of region {} now", .0.0)]
    NotActing(RegionId),
}

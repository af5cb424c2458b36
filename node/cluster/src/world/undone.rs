//! What the duties of a region towards the world have in common: its shards log them, and what fails is tried again later.

use super::{control::NotAgreed, tombstone_collection::plan::Unfit};
use crate::region::{RegionNode, backend::Unavailable, remote::ForwardScope};
use sojourn_consensus::{peers::CallError, shard::WriteError};
use sojourn_core::{Command, Outcome, RegionId};
use sojourn_proto::wire::WireError;

/// Why a duty of this region is postponed to the next round.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Undone {
    #[error(transparent)]
    Shard(#[from] WriteError),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    NotAgreed(#[from] NotAgreed),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("invalid response: {0}")]
    Strange(#[from] WireError),
    #[error("no node of region {} is known to this node yet", .0.0)]
    Unknown(RegionId),
    #[error("region {} has not reached this step yet", .0.0)]
    NotYet(RegionId),
    #[error("unexpected response from a shard: {0:?}")]
    Refused(Outcome),
    #[error("the cluster or shard state changed concurrently with this step")]
    Overtaken,
    #[error("the cluster has not bootstrapped because its regions have not all connected yet")]
    NotFounded,
    #[error("this node knows region {}, but the cluster metadata does not list it", .0.0)]
    NotInWorld(RegionId),
    #[error("this region needs a full resync before it can collect tombstones")]
    LeftOut,
    #[error(transparent)]
    Unfit(#[from] Unfit),
    #[error("not all regions have received the changes that were sent before the round of tombstone collection began")]
    NotSpread,
}

/// Makes the shards of this region log commands. Returns how many sessions these concerned, as far as they count them.
pub(crate) async fn log_all(node: &RegionNode, commands: Vec<Command>) -> Result<i64, Undone> {
    let mut sessions = 0;
    for outcome in node.write_within(ForwardScope::Region, commands).await {
        match outcome? {
            Outcome::Count(count) => sessions += count,
            Outcome::Done => {}
            refused => return Err(Undone::Refused(refused)),
        }
    }
    Ok(sessions)
}

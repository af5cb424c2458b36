//! What the duties of a region towards the world have in common: its shards log them, and what fails is tried again later.

use super::NotAgreed;
use crate::{backend::Unavailable, pipeline::store::Store, routing::ForwardScope, rpc::RpcError};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{Command, Outcome, RegionId};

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
    Call(#[from] RpcError),

    #[error("no node of region {} is known to this node yet", .0.0)]
    Unknown(RegionId),
    #[error("region {} has not reached this step yet", .0.0)]
    NotYet(RegionId),
    #[error("unexpected response from a shard: {}", summary(.0))]
    Refused(Outcome),
    #[error("the cluster or shard state changed concurrently with this step")]
    Overtaken,
    #[error("the cluster has not bootstrapped because its regions have not all connected yet")]
    NotFounded,
    #[error("this node knows region {}, but the cluster metadata does not list it", .0.0)]
    NotInWorld(RegionId),
    #[error("this region needs a full resync before it can collect tombstones")]
    LeftOut,
    #[error("{0}")]
    Unfit(String),
    #[error("not all regions have received the changes that were sent before the round of tombstone collection began")]
    NotSpread,
}

/// Makes the shards of this region log commands. Returns how many sessions these concerned, as far as they count them.
pub(crate) async fn log_all(store: &Store, commands: Vec<Command>) -> Result<i64, Undone> {
    let mut sessions = 0;
    for outcome in store.write_within(ForwardScope::Region, commands).await {
        match outcome? {
            Outcome::Count(count) => sessions += count,
            Outcome::Done => {}
            refused => return Err(Undone::Refused(refused)),
        }
    }
    Ok(sessions)
}

/// Leaves out session ids and contents, because metrics show the error.
fn summary(outcome: &Outcome) -> String {
    if let Outcome::Refused(refusal) = outcome { refusal.to_string() } else { "the step was not applied".to_owned() }
}

//! Checks that a request to all shards has not missed an added one.
//!
//! A node's slot table can be outdated for as long as it is cut off from the system group's leader. So the shards themselves are
//! asked, which also keeps logouts independent of that group.

use super::{Backend, Unavailable, asking};
use sojourn_core::{ShardId, query::RevocationsOf};
use std::collections::BTreeSet;

/// The format since which shards can be added.
pub(crate) const GROWTH_SINCE: u8 = 14;

/// Whether no other shard than these can have served a slot before the call. One that does so later inherits what they had logged.
pub(crate) async fn is_complete(backend: &dyn Backend, shards: &BTreeSet<ShardId>) -> Result<bool, Unavailable> {
    if backend.written_format() < GROWTH_SINCE {
        return Ok(true);
    }
    let pages =
        asking::revocations(backend, &Vec::from_iter(shards.iter().copied()), &RevocationsOf::Recipients).await?;
    Ok(pages.iter().all(|page| page.recipients.is_subset(shards)))
}

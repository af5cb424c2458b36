//! Lists the sessions that this region's shards wrote for one home region and that other regions may lack. A region
//! that returns after a failover needs this to settle its own writes.

use crate::{
    host::Host,
    pipeline::store::Store,
    routing::write_groups::Unreplicated,
    rpc::{
        Handlers,
        local::{self, CatchUpPage, GroupPage, PageRequest},
    },
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{RegionId, ShardId, change_feed::FeedBounds, change_stream::Span, duties::WriteGroup};
use std::{sync::Arc, time::Duration};

pub use sojourn_core::duties::CopiedUpTo;

/// How long a shard's leader may take to answer with a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// The size of one page.
const PAGE: FeedBounds = FeedBounds { entries_max: 256, bytes_max: 512 << 10 };

pub(crate) fn serve(host: &Arc<Host>, handlers: &mut Handlers) {
    handlers.spawn(local::CATCH_UP, host, |host, (shard, wanted)| async move {
        Ok(catch_up_page_here(&host, shard, &wanted).await)
    });
    handlers.spawn(local::WRITE_GROUPS, host, |host, (route, wanted)| async move {
        Ok(group_page_here(&host, route, &wanted).await)
    });
}

/// As [`catch_up_page`], in groups for the primary `to`. A group can be on several pages.
pub(super) async fn group_page(
    store: &Store,
    (shard, to): (ShardId, RegionId),
    wanted: PageRequest,
) -> Result<GroupPage, WriteError> {
    if !store.host.peers.supports(local::WRITE_GROUPS) {
        let (home, (copied, span)) = wanted;
        let (records, until) = catch_up_page(store, shard, home, copied, span).await?;
        return Ok((records.into_iter().map(WriteGroup::of).collect(), until));
    }
    let lead = store.route.find_leader(shard).await.ok_or(WriteError::NotLeader)?;
    if lead.node == store.host.options.node {
        return group_page_here(&store.host, (shard, to), &wanted).await;
    }
    store.route.forward(local::WRITE_GROUPS, (shard, lead), &((shard, to), wanted), PAGE_TIMEOUT).await
}

async fn group_page_here(
    host: &Host,
    (shard, to): (ShardId, RegionId),
    wanted: &PageRequest,
) -> Result<GroupPage, WriteError> {
    let ((records, until), (home, (copied, _))) = (catch_up_page_here(host, shard, wanted).await?, wanted);
    let held = host.shards.get(shard).ok_or(WriteError::NotLeader)?;
    let unreplicated = Unreplicated { sessions: held.group.machine(), home: *home, copied: *copied };
    Ok((unreplicated.groups(records, to).await?, until))
}

/// A page of the sessions that one shard may have written for a home region before others came to act for it. Left
/// out are those that other regions have anyway, because they were last written before the given position.
///
/// # Errors
/// The shard's leader does not answer.
pub async fn catch_up_page(
    store: &Store,
    shard: ShardId,
    home: (RegionId, u32),
    told: CopiedUpTo,
    span: Span,
) -> Result<CatchUpPage, WriteError> {
    let wanted = (home, (told, span));
    let lead = store.route.find_leader(shard).await.ok_or(WriteError::NotLeader)?;
    if lead.node == store.host.options.node {
        return catch_up_page_here(&store.host, shard, &wanted).await;
    }
    store.route.forward(local::CATCH_UP, (shard, lead), &(shard, wanted), PAGE_TIMEOUT).await
}

/// As [`catch_up_page`], for a shard that this node leads.
///
/// # Errors
/// This node does not lead the shard.
pub(crate) async fn catch_up_page_here(
    host: &Host,
    shard: ShardId,
    (home, (told, span)): &PageRequest,
) -> Result<CatchUpPage, WriteError> {
    let held = host.shards.confirmed(shard).await?;
    let sessions = held.group.machine();
    let page = sessions.unsettled_page(*home, told.stamp, span, PAGE).await.map_err(|error| {
        tracing::error!(%error, "cannot read a session from the storage engine");
        WriteError::Stopped
    })?;
    let mut records = page.records;
    // Looked up after the page was read, so a session that changed in between counts as one that others lack.
    if let Some(changed) = sessions.changed_after(told.index) {
        records.retain(|(key, record)| told.excludes(key, record, &changed));
    }
    Ok((records.into_iter().map(|(key, record)| (key, Arc::unwrap_or_clone(record))).collect(), page.until))
}

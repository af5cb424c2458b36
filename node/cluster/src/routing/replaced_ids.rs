//! Finds a pinned session whose id another area still has a tombstone for.
//!
//! The primary of a tombstone decides about its id. But an area that cannot reach it has no replica that says so, and may create a
//! session. No stream brings that session here. So a tombstone from before an interruption answers only after the others were asked.

use super::{
    Deadline, SessionRouter,
    lookups::{OPTIONAL_TIMEOUT, Searched},
    rounds::SILENT_AFTER,
    view::is_partial,
    waits::WaitReason,
};
use crate::shards::Shard;
use futures::{
    future::FutureExt,
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_core::{Answer, Key, Life, Projection, RegionId, Stamp, State};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

impl SessionRouter {
    /// See [`sojourn_core::request_routing::ShardView::may_be_replaced`].
    pub(super) fn may_be_replaced(&self, held: &Shard, key: &Key, now: Stamp) -> bool {
        let pinned = |state: &State| state.is_partial(key.namespace()).then(|| state.record(key)).flatten();
        let Some(tombstone) = held.group.machine().audit(pinned).filter(|it| it.life != Life::Live) else {
            return false;
        };
        // It covers what was created before it. A lookup that has given up on this region may outlast the interruption.
        let uncovered = Duration::from_millis(now.saturating_sub(tombstone.incarnation.stamp)) + SILENT_AFTER;
        let copies = held.updated_staleness();
        let could_ask = |region| copies.as_ref().is_some_and(|it| it.has_been_fresh_for(region, key.slot(), uncovered));
        self.minted_in(key).is_none() && !self.replicating_regions().into_iter().all(could_ask)
    }

    /// Whether an answer shows a tombstone whose id another area can use again without knowing of it.
    pub(super) fn is_reusable_tombstone(&self, held: &Shard, key: &Key, answer: &Answer) -> bool {
        matches!(answer, Answer::Seen { view: None, .. }) && is_partial(held, key) && self.minted_in(key).is_none()
    }

    /// Asks the other regions for a live session that is later than the local tombstone. Such sessions are rare, so a region that does
    /// not answer in time only makes the result partial.
    pub(super) async fn find_replacement(
        &self,
        held: &Shard,
        key: &Key,
        projection: &Projection,
        deadline: Deadline,
    ) -> Searched {
        self.waits.count(WaitReason::Lookup);
        let ended = held.group.machine().record(key).map(|tombstone| tombstone.incarnation);
        let may_answer = |region: &RegionId| self.is_up(*region) || self.regions.unanswered_for(*region) < SILENT_AFTER;
        let ask =
            |region| self.regions.read(region, key.clone(), projection.clone(), deadline).map(move |it| (region, it));
        let mut pending = FuturesUnordered::from_iter(self.acting_regions().into_iter().filter(may_answer).map(ask));
        let (mut uncertain, until) = (self.replicating_regions(), Instant::now() + OPTIONAL_TIMEOUT);
        while let Ok(Some((region, answer))) = timeout_at(until, pending.next()).await {
            let is_replacement = match &answer {
                // An earlier session ends when the tombstone reaches it.
                Ok(Answer::Seen { view, .. }) => view.as_ref().is_some_and(|view| Some(view.incarnation) > ended),
                Ok(Answer::Withheld(_)) => true,
                Ok(Answer::EndedElsewhere(_)) => false,
                Ok(_) | Err(_) => continue,
            };
            if is_replacement {
                return Searched { found: answer.ok().map(|answer| (region, answer)), is_partial: false };
            }
            uncertain.retain(|other| *other != region);
        }
        Searched { found: None, is_partial: !uncertain.is_empty() }
    }
}

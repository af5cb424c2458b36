//! What depends on the run's consistency setting: see `docs/reference/consistency.md`.

use super::{Evidence, Nature};
use crate::{
    plan::{Losses, Staying},
    regions::{
        areas::area,
        history::{Asked, Call},
        reference::Change,
        samples::SAMPLE_EVERY,
    },
};
use sojourn_cluster::shards::staleness::LOST_AFTER;
use sojourn_core::{
    Key, RegionId,
    key_leases::LEASE_MS,
    policy::Consistency,
    timing::{PARTNER_SILENCE, RECONNECT},
};
use std::time::Duration;

/// How long a region is silent before lookups go on without it, under automatic failover.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// How long the result of a lookup or a remote read may be reused.
pub const KEY_LEASE: Duration = Duration::from_millis(LEASE_MS);

impl Evidence<'_> {
    fn is_configured(&self, at: Duration) -> bool {
        self.regions.samples.lock().configured_at.is_some_and(|since| since <= at)
    }

    /// Whether a read has to see every acknowledged write, in whichever region.
    pub fn is_strong(&self, call: &Call) -> bool {
        self.regions.plan.consistency() == Consistency::Strong && self.is_configured(call.invoked.at)
    }

    /// Whether logouts wait for another region, and lookups do not wait for a silent one.
    fn anticipates_failover(&self) -> bool {
        self.regions.plan.losses() == Losses::Automatic && self.regions.plan.consistency() != Consistency::Bounded
    }

    /// Whether a region served without a lease at some time from `from` to `to`.
    pub fn was_isolated(&self, region: RegionId, from: Duration, to: Duration) -> bool {
        let is_within = |at: Duration| from <= at + SAMPLE_EVERY && at <= to + SAMPLE_EVERY;
        self.regions.samples.lock().isolations.iter().any(|(at, of)| *of == region && is_within(*at))
    }

    /// The same during a call, in the default namespace.
    pub fn met_isolation(&self, region: RegionId, call: &Call) -> bool {
        !self.regions.plan.waits_for_others()
            && call.ended.is_some_and(|ended| self.was_isolated(region, call.invoked.at, ended.at))
    }

    /// Whether this delete is acknowledged only once it would survive a failover.
    pub fn confirms_logout(&self, key: &Key, delete: &Change) -> bool {
        let mut others = self.regions.all.iter().map(|world| world.seat.region).filter(|it| *it != delete.by.region);
        let has_successor =
            self.regions.plan.staying() == Staying::Never || others.any(|other| area(other) == area(delete.by.home));
        let session = self.reference.history(key).iter().rfind(|change| Some(change.rank()) == delete.base);
        self.anticipates_failover()
            && self.is_configured(delete.by.at)
            && has_successor
            && !self.was_isolated(delete.by.region, delete.by.at, delete.by.at + RECONNECT)
            && session.is_some_and(|session| session.lives() && !session.record.is_brief())
    }

    /// Whether a lookup may have gone on without the region that created a key, which had not replicated it to the caller's.
    pub fn is_only_in_silent_region(&self, call: &Call, key: &Key) -> bool {
        let has_token = matches!(call.asked, Asked::Read { token: Some(_), .. });
        let arrival = self.reference.arrivals.get(&(call.region, key.clone()));
        let has_arrived = arrival.is_some_and(|at| *at + SAMPLE_EVERY < call.invoked.at);
        let Some(ended) = call.ended else { return false };
        if has_token || has_arrived || matches!(self.nature(key), Some(Nature::Minted | Nature::Owned)) {
            return false;
        }
        let here = self.regions.all[call.region].seat.region;
        if self.was_isolated(here, call.invoked.at.saturating_sub(KEY_LEASE), ended.at) {
            return true;
        }
        let lost_after = if self.regions.sites().len() == 2 { PARTNER_SILENCE } else { LOST_AFTER };
        let silence = if self.anticipates_failover() { SILENT_AFTER } else { lost_after } - 2 * SAMPLE_EVERY;
        let looked_up = call.invoked.at.saturating_sub(KEY_LEASE + SAMPLE_EVERY)..=ended.at + SAMPLE_EVERY;
        let creations = || self.reference.history(key).iter().filter(|change| change.base.is_none());
        self.regions.samples.lock().lags.iter().any(|(at, region, from, lag)| {
            *region == call.region
                && *lag >= silence
                && looked_up.contains(at)
                && creations().any(|created| created.by.region == *from)
        })
    }
}

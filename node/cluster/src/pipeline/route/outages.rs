//! Which home regions cannot be served at the moment, but probably soon. Nobody waits for an outage that needs an operator.

use super::waiting_room::WaitingRoom;
use crate::{
    backend::Unavailable,
    health::{Health, RegionHealth},
    routing::rounds,
};
use sojourn_core::{
    RegionId,
    control::{ControlState, Phase, Region},
    request_routing::retry::Cause,
    timing::{HICCUP, KEY_LEASES, RECONNECT},
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// The cluster at one moment.
pub(super) struct Outages<'a> {
    pub here: RegionId,
    pub world: Arc<ControlState>,
    pub health: &'a Health,
    pub room: &'a WaitingRoom,
    /// Whether this region serves without a lease. No failover will bring it the sessions of the others then.
    pub is_isolated: bool,
}

impl Outages<'_> {
    /// Whether a home region is being handed over, or its primary would be. One that cannot commit may still answer reads.
    pub fn affect(&self, home: RegionId, needs_commits: bool) -> bool {
        let Some(home) = self.world.regions.get(&home) else { return false };
        if home.handover().is_some() {
            return !self.world.is_heirless(home) && self.since_last_change() < self.health.timing().outage();
        }
        home.holders().into_iter().any(|primary| match self.health_if_replaceable(primary) {
            Some(RegionHealth::Silent(time)) => time < self.health.timing().outage(),
            Some(RegionHealth::CannotCommit(time)) => needs_commits && time < self.health.timing().outage(),
            Some(RegionHealth::Up | RegionHealth::Unknown) | None => false,
        })
    }

    /// A region that has an outage. The key leases of one that has just fallen silent are waited out even if it is nobody's primary.
    pub fn any(&self) -> Option<RegionId> {
        let regions = || self.world.members().map(|region| region.id);
        let affected = regions().find(|region| self.affect(*region, true));
        affected.or_else(|| regions().find(|region| self.fell_silent_within(KEY_LEASES, *region)))
    }

    /// Whether all regions answer that are primaries, or are handing over.
    pub fn all_answer(&self) -> bool {
        let involved =
            |home: &Region| home.handover().map_or_else(|| home.holders(), |handover| handover.holders.clone());
        let mut regions = self.world.regions.values().flat_map(involved);
        regions.all(|region| region == self.here || self.health.region(region) == RegionHealth::Up)
    }

    /// Whether it is too early for any lookup to go on without a silent primary.
    pub fn block_lookups(&self) -> bool {
        let mut primaries = self.world.regions.values().flat_map(Region::holders);
        primaries.any(|primary| self.fell_silent_within(rounds::SILENT_AFTER, primary))
    }

    /// The only other region, if it has just fallen silent. Lookups will soon go on without it, although nobody fails it over.
    pub fn silent_partner(&self) -> Option<RegionId> {
        let partner = self.world.only_partner(self.here)?;
        (HICCUP / 2..RECONNECT).contains(&self.health.last_answer(partner)?.elapsed()).then_some(partner)
    }

    /// `has_met_outage` says that the request has waited for one, whose end its shard's leader may not know of yet.
    pub fn cause_of(&self, error: &Unavailable, has_met_outage: bool) -> Cause {
        let is_leased = self.world.has_grantors() && self.world.is_leased(self.here);
        let may_answer =
            |region| matches!(self.health_if_replaceable(region), Some(RegionHealth::Up | RegionHealth::Unknown));
        let is_transient = match *error {
            _ if !error.may_be_partition() => return Cause::Refusal,
            Unavailable::NotCopied { .. } if self.is_losing_partner() => true,
            Unavailable::NotCopied { reached, .. } => {
                let others = self.world.members().filter(|other| other.id != self.here);
                others.filter(|other| self.health.region(other.id) == RegionHealth::Up).count() > reached.into()
            }
            _ if has_met_outage || self.any().is_some() || self.are_settling() => return Cause::Outage,
            Unavailable::HomeAway { region, .. } if region == self.here.0 => is_leased,
            Unavailable::HomeAway { region, .. } => may_answer(RegionId(region)),
            // A node may become a shard's leader just before it gets its lease.
            Unavailable::NotActing { region, .. } => self.world.regions.get(&RegionId(region)).is_some_and(|home| {
                home.phase == Phase::Serving && is_leased
                    || home.awaits_writes_of(self.here) && home.handover().is_none()
            }),
            Unavailable::NoLeader { .. } => is_leased,
            _ => false,
        };
        if is_transient { Cause::Transient } else { Cause::Lasting }
    }

    /// The error of a request that is not sent, or not waited for, because of an outage of `home`.
    pub fn error(&self, home: RegionId) -> Unavailable {
        if home == self.here || self.world.regions.get(&home).is_some_and(|home| home.handover().is_some()) {
            Unavailable::not_acting(home, Some(&self.world))
        } else {
            Unavailable::home_away(home, Some(&self.world))
        }
    }

    /// Beside a witness, only the other region confirms logouts. If it does not, it is fenced, and then they need no confirmation.
    fn is_losing_partner(&self) -> bool {
        let is_pending = |other: &Region| other.id != self.here && (!other.is_replaced() || self.are_settling());
        self.world.witness().is_some() && self.world.is_leased(self.here) && self.world.members().any(is_pending)
    }

    /// Whether some shards or regions may not act on a completed failover yet.
    fn are_settling(&self) -> bool {
        self.world.last_change_of_hands > 0 && self.since_last_change() < 2 * HICCUP
    }

    /// Whether a new primary may still have to recall its predecessor's key leases.
    pub fn may_have_inherited_leases(&self) -> bool {
        self.world.last_change_of_hands > 0 && self.since_last_change() < KEY_LEASES
    }

    fn since_last_change(&self) -> Duration {
        let (mut last, latest) = (self.room.last_change.lock(), self.world.last_change_of_hands);
        last.take_if(|(change, _)| *change != latest);
        last.get_or_insert_with(|| (latest, Instant::now())).1.elapsed()
    }

    fn fell_silent_within(&self, limit: Duration, region: RegionId) -> bool {
        matches!(self.health_if_replaceable(region), Some(RegionHealth::Silent(time)) if time < limit)
    }

    /// `None` unless it is another region, which would be failed over without an operator.
    fn health_if_replaceable(&self, region: RegionId) -> Option<RegionHealth> {
        let is_replaceable =
            region != self.here && !self.is_isolated && self.world.has_grantors() && self.world.is_automatic(region);
        is_replaceable.then(|| self.health.region(region))
    }
}

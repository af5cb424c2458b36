//! Looks up an unknown key: all other regions are asked at once. In `strong` and `local` namespaces, one that is silent is left out if
//! a majority has answered.
//!
//! Regions that were failed over are asked too, since this node may not have heard of their failback yet. If none has a record of the
//! key, not even a replica, it is missing whoever is primary for what. So a failover does not delay new logins.

use super::{Deadline, SessionRouter, key_leases::take_lease, lookups::Searched, view::is_partial};
use crate::{backend::Unavailable, health::RegionHealth, shards::Shard};
use futures::{
    future::FutureExt,
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Key, Projection, RegionId,
    control::Phase,
    key_leases::{Granted, Intent, LEASE_MS, Ticket},
    policy::Consistency,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// How long a region must neither answer nor replicate before a lookup goes on without it.
pub(crate) const SILENT_AFTER: Duration = Duration::from_secs(2);

/// How long a lookup waits for a region that is nobody's primary. Leases count from their request, so after [`SILENT_AFTER`] the
/// others' would have ended, and no key could be created while that region answers probes but no lookups.
const REPLACED_WAIT: Duration = Duration::from_millis(LEASE_MS * 5 / 8);

/// How often a round checks whether it may stop waiting.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// A lookup in progress.
struct Round {
    began: Instant,
    has_seen: bool,
    /// The regions that are primary for some home region, as far as this node knows.
    acting: Vec<RegionId>,
    asked: Vec<RegionId>,
    answers: BTreeMap<RegionId, Result<Answer, Unavailable>>,
    /// The regions that have granted a lease, each with the rivals that it named.
    grants: BTreeMap<RegionId, BTreeSet<RegionId>>,
}

impl Round {
    fn add(&mut self, region: RegionId, mut answer: Result<Answer, Unavailable>) {
        self.grants.extend(answer.as_mut().ok().and_then(take_lease).map(|rivals| (region, rivals)));
        // A region that was failed over may not know that, and may have sessions that were deleted since.
        let answer = match answer {
            answer if self.acting.contains(&region) => answer,
            answer @ Ok(Answer::Seen { token: None, .. }) => answer,
            Ok(Answer::Seen { .. } | Answer::Withheld(_)) | Err(Unavailable::NotActing { .. }) => {
                Err(Unavailable::not_acting(region, None))
            }
            Ok(_) | Err(_) => Err(Unavailable::home_away(region, None)),
        };
        self.answers.insert(region, answer);
    }

    fn answered(&self) -> BTreeSet<RegionId> {
        self.answers.iter().filter(|(_, answer)| answer.is_ok()).map(|(region, _)| *region).collect()
    }
}

impl SessionRouter {
    /// As [`Self::search`], with a request for a lease if there is an `intent`.
    ///
    /// # Errors
    /// Also if a region has not granted a request with [`Intent::Create`].
    pub(super) async fn ask_everywhere(
        &self,
        held: &Shard,
        (key, projection): (&Key, &Projection),
        has_seen: bool,
        intent: Option<Intent>,
        deadline: Deadline,
    ) -> Result<Searched, WriteError> {
        let request = |intent| self.with_leases(held, |table, _, now_ms| (intent, table.request(key, now_ms)));
        let request = intent.map(request).transpose()?;
        // Other areas have no replicas, and a caller's token is evidence of a session. A migration prefers an error to a miss.
        let needs_primaries = has_seen || is_partial(held, key) || self.may_be_anywhere_in_migration(key);
        let orphaned = needs_primaries.then(|| self.orphaned(key));
        let mut round = self.run_round(held, (key, projection), has_seen, intent, deadline).await;
        let answered = round.answered();
        let answers = std::mem::take(&mut round.answers).into_iter().collect();
        let mut searched = self.evaluate(held, (key, projection), has_seen, (orphaned, answers), deadline).await?;
        searched.is_partial |= answered.len() < round.asked.len();
        match (request, &searched.found) {
            (Some((_, ticket)), Some((region, Answer::Seen { token, .. }))) => {
                let is_leased = token.is_some() && round.grants.get(region).is_some_and(BTreeSet::is_empty);
                let granted = is_leased.then_some(Granted::Fully);
                self.with_leases(held, |table, _, _| table.receive(key, ticket, *token, granted))?;
            }
            (Some(request), None) => self.take_absence_lease(held, key, request, (&round, &answered))?,
            (Some(_) | None, _) => {}
        }
        Ok(searched)
    }

    /// Collects answers. The errors of regions that may be left out are not among them.
    async fn run_round(
        &self,
        held: &Shard,
        (key, projection): (&Key, &Projection),
        has_seen: bool,
        intent: Option<Intent>,
        deadline: Deadline,
    ) -> Round {
        let (acting, asked) = (self.acting_regions(), self.replicating_regions());
        let ask = |region: RegionId| {
            let answer = match intent {
                Some(intent) => self.regions.lease(region, key.clone(), projection.clone(), intent, deadline),
                None => self.regions.read(region, key.clone(), projection.clone(), deadline),
            };
            answer.map(move |answer| (region, answer))
        };
        let mut pending = FuturesUnordered::from_iter(asked.iter().copied().map(ask));
        let (answers, grants) = Default::default();
        let mut round = Round { began: Instant::now(), has_seen, acting, asked, answers, grants };
        loop {
            let left_out = Vec::from_iter(
                round.asked.iter().copied().filter(|region| self.may_leave_out(held, key, &round, *region)),
            );
            if round.asked.iter().all(|region| round.answers.contains_key(region) || left_out.contains(region)) {
                round.answers.retain(|region, _| !left_out.contains(region));
                return round;
            }
            let Ok(Some((region, answer))) = timeout(CHECK_EVERY, pending.next()).await else { continue };
            round.add(region, answer);
            // Where no replica leads to a session, this is the usual way to it, and must not wait for regions further away.
            let is_found = matches!(
                round.answers.get(&region),
                Some(Ok(Answer::Seen { view: Some(_), .. } | Answer::Withheld(_)))
            );
            if is_found && is_partial(held, key) {
                round.answers.retain(|other, _| *other == region);
                return round;
            }
        }
    }

    fn may_leave_out(&self, held: &Shard, key: &Key, round: &Round, region: RegionId) -> bool {
        let Some(world) = self.world.borrow().clone() else { return false };
        let has_majority = self.is_majority(&world, round.answered().len() + 1);
        // A region that replicates is alive, and may only be waiting for a third one.
        let is_silent =
            || held.updated_staleness().is_some_and(|copies| copies.is_silent(region, key.slot(), SILENT_AFTER));
        let is_failed_over = world.regions.get(&region).is_some_and(|home| matches!(home.phase, Phase::Open(_)));
        let is_unreachable = match round.answers.get(&region) {
            Some(answer) => matches!(answer, Err(Unavailable::HomeAway { .. })),
            // The last node of a region without a quorum answers other calls, but no lookup.
            None if is_failed_over && has_majority && is_silent() => true,
            None if has_majority && !round.acting.contains(&region) && round.began.elapsed() >= REPLACED_WAIT => true,
            None => round.began.elapsed() >= SILENT_AFTER || !self.is_up(region),
        };
        if !is_unreachable {
            return false;
        }
        if self.leases.is_waived(key) && !round.has_seen && self.may_miss(key, region) {
            return true;
        }
        if !round.acting.contains(&region) {
            // Until its successor has caught up, a session may be known to it and to few others.
            let is_replaced = has_majority || world.regions.values().all(|home| home.handover().is_none());
            // Without a lease, this node's metadata may be of any age, and that region may be a primary again.
            return is_replaced && held.group.machine().vouches(&self.leases);
        }
        // Upgraded clusters rely on an error here, not on a miss.
        if self.consistency(key) == Consistency::Bounded {
            return false;
        }
        let has_majority = has_majority && world.is_leased(self.here);
        has_majority && is_silent() && !round.has_seen && !is_partial(held, key) && self.may_miss(key, region)
    }

    /// Whether so many regions are a majority, together with the witness if it answers. It cannot vouch for replicas that are behind.
    pub(super) fn is_majority(&self, world: &sojourn_core::control::ControlState, regions: usize) -> bool {
        // Without a lease, this region may have been failed over, and so be behind, without knowing it.
        let has_lease = || world.regions.values().any(|home| self.leases.is_valid(home.id, home.epoch));
        let is_current = || !world.is_behind(self.here) && (!world.is_leased(self.here) || has_lease());
        let has_witness = world.witness().is_some_and(|witness| self.is_up(witness.id)) && is_current();
        2 * (regions + usize::from(has_witness)) > world.sites().count()
    }

    pub(super) fn is_up(&self, region: RegionId) -> bool {
        self.regions.client().is_none_or(|client| client.directory.health.region(region) == RegionHealth::Up)
    }

    /// Ends a round in which no region had the key.
    fn take_absence_lease(
        &self,
        held: &Shard,
        key: &Key,
        (intent, ticket): (Intent, Ticket),
        (round, answered): (&Round, &BTreeSet<RegionId>),
    ) -> Result<(), WriteError> {
        // Isolation gives up the order of creations. A new leader would otherwise take every silent region for a rival.
        let is_waived = self.leases.is_waived(key);
        self.with_leases(held, |table, _, now_ms| {
            let mut rivals = if is_waived { BTreeSet::new() } else { table.rivals(key, now_ms) };
            rivals.extend(round.grants.values().flatten());
            // Any two majorities share a region, which knows of the other's reservation.
            if let Some(rival) =
                round.acting.iter().find(|region| !answered.contains(region) && rivals.contains(region))
            {
                return Err(WriteError::HomeAway(*rival));
            }
            if intent == Intent::Create {
                answered
                    .iter()
                    .filter(|region| round.grants.contains_key(region))
                    .for_each(|region| table.yielded(key, *region, ticket));
            }
            let refusing = answered.iter().find(|region| !round.grants.contains_key(region));
            let granted = if answered.len() == round.asked.len() { Granted::Fully } else { Granted::Partly };
            table.receive(key, ticket, None, refusing.is_none().then_some(granted));
            refusing.filter(|_| intent == Intent::Create).map_or(Ok(()), |region| Err(WriteError::HomeAway(*region)))
        })?
    }

    /// The other regions, except those that were forgotten or have to discard their data.
    pub(super) fn replicating_regions(&self) -> Vec<RegionId> {
        let mut regions = self.regions.regions();
        if let Some(world) = self.world.borrow().as_ref() {
            let is_primary = |id: &RegionId| world.regions.values().any(|home| home.holders().contains(id));
            regions.retain(|id| world.regions.get(id).is_none_or(|region| region.is_waited_for()) || is_primary(id));
        }
        regions
    }
}

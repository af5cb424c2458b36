//! How the right to act for a home region moves from one set of regions to another.
//!
//! `Serving → Fenced → Gathering → CatchingUp → Open → Returning → (the same once more) → Serving`. A fence draws a
//! new epoch and leaves no region with the right to act. Other regions get it only at the end, when
//!
//! 1. no region writes under an earlier epoch any more: each region that acted has said so, or its lease has been
//!    waited out, or an operator gave it up ([`Handover::unreleased`], [`ControlState::step`] on [`Step::Waited`]);
//! 2. the regions that answered have promised to accept nothing more that was written under an earlier epoch. This
//!    makes their answers a quorum against writes that wait for other regions, with or without leases, and keeps a
//!    session that is changing its home region from arriving where nobody looked. Answers given before the first
//!    condition was met therefore do not count;
//! 3. the named regions have everything that any of the regions that answered had, from whichever region
//!    ([`Handover::furthest`]).
//!
//! A failback is the same procedure with the home region as the only one named. It waits until the home region's own
//! orphaned writes are settled; otherwise they would survive as if they had just been written.

use super::{Cause, ControlRefusal, ControlState, Handover, Phase, Region, Report, Step, Successors, WayBack};
use crate::{
    ids::{RegionId, Stamp},
    lease::assumed_ms,
    reconciliation::Tally,
};
use std::collections::{BTreeMap, BTreeSet};

/// How fencing a region affects one home region.
enum FenceEffect {
    /// Not at all.
    None,
    /// The acting region is fenced: nobody may act until a successor is chosen, under a new epoch.
    Unseat,
    /// The home region has failed again while it was returning; others keep acting for it.
    LeaveAgain,
    /// A handover is in progress and can no longer count on the fenced region. The epoch stays.
    Forget,
}

impl ControlState {
    /// Whether some home region is being given back to itself.
    pub fn is_failing_back(&self) -> bool {
        self.regions.values().filter_map(Region::handover).any(|handover| handover.cause == Cause::Failback)
    }

    /// Whether a handover is in progress in which both sides take part, so that it takes only a few round trips.
    pub fn has_planned_handover(&self) -> bool {
        let mut causes = self.regions.values().filter_map(Region::handover).map(|handover| handover.cause);
        causes.any(|cause| matches!(cause, Cause::Failback | Cause::Operator { force: false }))
    }

    /// Whether a region takes its sessions back unreconciled, because an operator has given up all others. They reconcile with it
    /// instead, if they return.
    pub fn is_last_resort(&self, home: &Region) -> bool {
        let is_given_up = |other: &Region| {
            home.handover().is_some_and(|it| it.given_up.contains(&other.id) && !it.reports.contains_key(&other.id))
        };
        // Only entries of format 14 record incidents, so earlier logs replay as they did.
        !self.incidents.is_empty()
            && home.way_back == WayBack::Merge
            && self.members().filter(|other| other.id != home.id).all(is_given_up)
    }

    pub(super) fn fence(&mut self, lost: RegionId, cause: Cause, at: Stamp) -> Result<(), ControlRefusal> {
        let region = self.region(lost)?;
        // Only entries of format 13 set either, so earlier logs replay as they did.
        let tracks_failures = (self.has_grantors() || self.failover.automatic_failback) && !region.is_forgotten();
        // A region can fail during its failback, and an operator can turn an automatic failover into a lasting one.
        let is_news = tracks_failures && if cause == Cause::Lost { !region.away } else { region.failures.is_automatic };
        if cause == Cause::Failback || (cause == Cause::Lost && !self.may_fence(lost)) {
            return Err(ControlRefusal::NotAutomatic(lost));
        }
        let blows: Vec<(RegionId, FenceEffect)> =
            self.regions.values().map(|home| (home.id, home.blow(lost, cause))).collect();
        let unseated = blows.iter().filter(|(_, blow)| matches!(blow, FenceEffect::Unseat)).count();
        if !is_news && blows.iter().all(|(_, blow)| matches!(blow, FenceEffect::None)) {
            return Err(ControlRefusal::Phase(lost));
        }
        if u32::try_from(unseated).ok().and_then(|count| self.last_epoch.checked_add(count)).is_none() {
            return Err(ControlRefusal::EpochsExhausted);
        }
        if tracks_failures {
            self.region_mut(lost)?.note_fence(cause, at);
        }
        for (home, blow) in blows {
            match blow {
                FenceEffect::None => {}
                FenceEffect::Unseat => self.unseat(home, cause, at)?,
                FenceEffect::LeaveAgain => self.region_mut(home)?.leave_again(),
                FenceEffect::Forget => self.region_mut(home)?.forget(lost),
            }
            if cause == (Cause::Operator { force: true }) {
                self.region_mut(home)?.give_up(lost);
            }
        }
        self.region_mut(lost)?.away = true;
        self.note_behind(lost, cause);
        Ok(())
    }

    pub(super) fn fail_back(&mut self, home: RegionId, at: Stamp) -> Result<(), ControlRefusal> {
        let region = self.region(home)?;
        if !matches!(region.phase, Phase::Returning(_)) {
            return Err(ControlRefusal::Phase(home));
        }
        if !region.may_act_again() {
            return Err(ControlRefusal::NotReconciled(home));
        }
        self.unseat(home, Cause::Failback, at)
    }

    /// Takes the right to act for a home region from everybody and draws a new epoch.
    fn unseat(&mut self, home: RegionId, cause: Cause, since: Stamp) -> Result<(), ControlRefusal> {
        let epoch = self.draw()?;
        self.last_change_of_hands = self.version + 1;
        let region = self.region_mut(home)?;
        let handover = Handover {
            cause,
            since,
            holders: region.holders(),
            released: BTreeSet::new(),
            given_up: BTreeSet::new(),
            reports: BTreeMap::new(),
        };
        region.epoch = epoch;
        region.phase = Phase::Fenced(handover);
        if cause != Cause::Failback {
            // Results that were settled with the regions that acted until now have to be settled again with the next
            // ones.
            region.orphans = None;
        }
        Ok(())
    }

    /// Applies one step of a handover. Repeating a step is harmless or refused.
    pub(super) fn step(&mut self, home: RegionId, epoch: u32, step: Step) -> Result<(), ControlRefusal> {
        let region = self.region(home)?;
        if region.epoch != epoch {
            return Err(ControlRefusal::NotActing { home, epoch: region.epoch });
        }
        match step {
            Step::Waited { quiet_ms } => self.waited(home, quiet_ms)?,
            Step::Report { region, report } => {
                self.refuse_forgotten(region)?;
                // What a region has that returns by copy does not count.
                let counts = self.region(region)?.is_waited_for();
                self.region_mut(home)?.report(region, if counts { report } else { Report::new() })?;
            }
            Step::Name { successors } => self.name(home, successors)?,
            Step::Ready { region, reporters } => self.ready(home, region, &reporters)?,
            Step::Absorbed { from } => {
                let region = self.region_mut(home)?;
                if region.handover().is_some() || !region.unheard.remove(&from) {
                    return Err(ControlRefusal::Phase(home));
                }
            }
            Step::GoOn => {
                let region = self.region_mut(home)?;
                if region.handover().is_some() {
                    return Err(ControlRefusal::Phase(home));
                }
                region.unheard.clear();
            }
            Step::Return => {
                self.refuse_forgotten(home)?;
                self.region_mut(home)?.come_back()?;
            }
            Step::Settled { by, orphans } => {
                self.refuse_forgotten(by)?;
                self.region_mut(home)?.settled(by, orphans)?;
            }
            Step::Reconciled => self.region_mut(home)?.reconcile()?,
            Step::Emptied => {
                self.region_mut(home)?.empty()?;
                // Whoever collects tombstones without this region has to know that it is waited for again.
                self.last_change_of_hands = self.version + 1;
            }
            Step::Stray { by, under, acted } => self.take_in_stray(home, by, under, acted)?,
        }
        Ok(())
    }

    /// Confirms that no region writes under an earlier epoch any more.
    fn waited(&mut self, home: RegionId, quiet_ms: u64) -> Result<(), ControlRefusal> {
        let region = self.region(home)?;
        let Phase::Fenced(handover) = &region.phase else { return Err(ControlRefusal::Phase(home)) };
        let over = quiet_ms >= assumed_ms(region.lease_ms_max);
        let gone = |holder| handover.given_up.contains(&holder) || (over && self.is_leased(holder));
        if !handover.unreleased().all(gone) {
            return Err(ControlRefusal::MayStillWrite(home));
        }
        self.region_mut(home)?.gather();
        Ok(())
    }

    fn name(&mut self, home: RegionId, successors: Successors) -> Result<(), ControlRefusal> {
        let region = self.region(home)?;
        let Phase::Gathering(handover) = &region.phase else { return Err(ControlRefusal::Phase(home)) };
        let (answered, regions) = (handover.reports.len() as u64, self.members().count() as u64);
        if !self.has_enough_reports(handover) {
            return Err(ControlRefusal::NoQuorum { answered, regions });
        }
        let named = successors.regions();
        for heir in &named {
            let able = if *heir == home {
                (region.may_act_again() || self.is_last_resort(region)) && named.len() == 1
            } else {
                self.region(*heir)?.phase == Phase::Serving && self.may_succeed(home, *heir)
            };
            if !able || !handover.reports.contains_key(heir) || !self.will_have_logouts(*heir, handover) {
                return Err(ControlRefusal::NotAble(*heir));
            }
        }
        let handover = handover.clone();
        self.region_mut(home)?.phase = Phase::CatchingUp { handover, successors, ready: BTreeSet::new() };
        Ok(())
    }

    fn ready(&mut self, home: RegionId, who: RegionId, reporters: &BTreeSet<RegionId>) -> Result<(), ControlRefusal> {
        // A region that is not waited for has no write that the others lack: see `outrun`.
        let world: Vec<RegionId> =
            self.regions.values().filter(|region| region.is_waited_for()).map(|region| region.id).collect();
        // Grantors may have given the successor a longer lease while it caught up.
        let lease_ms = if self.has_grantors() { self.region(home)?.lease_ms_max } else { self.failover.granted_ms() };
        let told: Vec<RegionId> =
            self.regions.values().filter(|other| self.tells_the_cut(home, other)).map(|other| other.id).collect();
        let is_last_resort = self.is_last_resort(self.region(home)?);
        let region = self.region_mut(home)?;
        let Phase::CatchingUp { handover, successors, ready } = &mut region.phase else {
            return Err(ControlRefusal::Phase(home));
        };
        let named = successors.regions();
        if !named.contains(&who) {
            return Err(ControlRefusal::NotAble(who));
        }
        // The handover has gone back to gathering since this catch-up began, and another region has reported.
        if !reporters.is_empty() && !handover.reports.keys().all(|reporter| reporters.contains(reporter)) {
            return Err(ControlRefusal::Phase(home));
        }
        ready.insert(who);
        if *ready == named {
            let (handover, successors) = (handover.clone(), successors.clone());
            region.lease_ms_max = lease_ms;
            region.unheard.extend(handover.unheard(world.into_iter()));
            region.cut.extend(handover.gaps(|other| told.contains(&other)));
            region.leave_strays(&handover, &successors);
            region.diverged &= !is_last_resort;
            region.open(successors);
            // A forced failover of its successor may have cleared the mark.
            if !named.contains(&home) && !self.is_behind(home) {
                self.note_behind(home, Cause::Lost);
            }
            self.last_change_of_hands = self.version + 1;
        }
        Ok(())
    }
}

impl Region {
    fn blow(&self, lost: RegionId, cause: Cause) -> FenceEffect {
        match &self.phase {
            Phase::Serving if self.id == lost => FenceEffect::Unseat,
            Phase::Serving => FenceEffect::None,
            Phase::Open(successors) | Phase::Returning(successors) if successors.regions().contains(&lost) => {
                FenceEffect::Unseat
            }
            Phase::Open(_) => FenceEffect::None,
            Phase::Returning(_) if self.id == lost => FenceEffect::LeaveAgain,
            Phase::Returning(_) => FenceEffect::None,
            Phase::Fenced(handover) | Phase::Gathering(handover) | Phase::CatchingUp { handover, .. } => {
                let force = cause == (Cause::Operator { force: true });
                let counted_on = handover.reports.contains_key(&lost);
                let waited_for = force && handover.unreleased().any(|holder| holder == lost);
                if counted_on || waited_for { FenceEffect::Forget } else { FenceEffect::None }
            }
        }
    }

    pub(super) fn leave_again(&mut self) {
        if let Phase::Returning(successors) = &self.phase {
            self.phase = Phase::Open(successors.clone());
        }
    }

    /// No longer counts on the data that `lost` has. Its promises remain valid.
    fn forget(&mut self, lost: RegionId) {
        match &mut self.phase {
            Phase::Fenced(handover) | Phase::Gathering(handover) => {
                handover.reports.remove(&lost);
            }
            Phase::CatchingUp { handover, .. } => {
                handover.reports.remove(&lost);
                self.phase = Phase::Gathering(handover.clone());
            }
            Phase::Serving | Phase::Open(_) | Phase::Returning(_) => {}
        }
    }

    fn give_up(&mut self, lost: RegionId) {
        if let Phase::Fenced(handover) = &mut self.phase
            && handover.holders.contains(&lost)
        {
            handover.given_up.insert(lost);
        }
    }

    fn gather(&mut self) {
        if let Phase::Fenced(handover) = &self.phase {
            self.phase = Phase::Gathering(handover.clone());
        }
    }

    fn report(&mut self, region: RegionId, report: Report) -> Result<(), ControlRefusal> {
        match &mut self.phase {
            Phase::Fenced(handover) if handover.holders.contains(&region) => {
                handover.released.insert(region);
                handover.reports.insert(region, report);
                if handover.released == handover.holders {
                    self.gather();
                }
                Ok(())
            }
            Phase::Gathering(handover) => {
                if handover.holders.contains(&region) {
                    handover.released.insert(region);
                }
                handover.reports.insert(region, report);
                Ok(())
            }
            // While somebody may still write, an answer would not include the writes to come.
            Phase::Fenced(_) | Phase::Serving | Phase::CatchingUp { .. } | Phase::Open(_) | Phase::Returning(_) => {
                Err(ControlRefusal::Phase(self.id))
            }
        }
    }

    /// The named regions start to act.
    fn open(&mut self, successors: Successors) {
        if successors == Successors::one(self.id) {
            self.phase = Phase::Serving;
            self.away = false;
            self.forget_cuts();
        } else {
            self.phase = Phase::Open(successors);
            self.diverged = true;
        }
    }

    /// Regions that acted and have not reported their position may have written something that no other region has.
    /// Regions that act again have their own writes.
    fn leave_strays(&mut self, handover: &Handover, successors: &Successors) {
        let silent = handover.holders.iter().filter(|holder| !handover.reports.contains_key(holder));
        let home = self.id;
        self.lost_successors.extend(silent.filter(|holder| **holder != home).map(|holder| (*holder, None)));
        let acting = successors.regions();
        self.lost_successors.retain(|stray, _| !acting.contains(stray));
    }

    fn settled(&mut self, by: RegionId, orphans: Tally) -> Result<(), ControlRefusal> {
        if self.handover().is_some() || !self.is_unsettled(by) {
            return Err(ControlRefusal::Phase(self.id));
        }
        if by == self.id {
            // Only the first result counts: what was settled once is no longer there to be counted again.
            self.orphans.get_or_insert(orphans);
            return Ok(());
        }
        self.lost_successors.insert(by, Some(orphans));
        if self.phase == Phase::Serving {
            self.forget_cuts();
        }
        Ok(())
    }

    /// Once a home region acts for itself, its cuts matter only to regions that still have to settle writes they made
    /// after them.
    pub(super) fn forget_cuts(&mut self) {
        let strays = &self.lost_successors;
        self.cut.retain(|(region, _), _| strays.get(region) == Some(&None));
    }

    fn come_back(&mut self) -> Result<(), ControlRefusal> {
        match &self.phase {
            Phase::Open(successors) => {
                self.phase = Phase::Returning(successors.clone());
                self.away = false;
                Ok(())
            }
            Phase::Returning(_) => Ok(()),
            Phase::Serving | Phase::Fenced(_) | Phase::Gathering(_) | Phase::CatchingUp { .. } => {
                Err(ControlRefusal::Phase(self.id))
            }
        }
    }

    fn reconcile(&mut self) -> Result<(), ControlRefusal> {
        let is_settled = self.way_back == WayBack::Copying || (self.is_waited_for() && self.orphans.is_some());
        if !matches!(self.phase, Phase::Returning(_)) || !is_settled {
            return Err(ControlRefusal::Phase(self.id));
        }
        (self.diverged, self.way_back) = (false, WayBack::Merge);
        Ok(())
    }
}

//! Starts a failback only when it will be short.
//!
//! While a home region has no primary, the next one copies all that its streams have not brought. A returning region follows
//! the acting primary only after it has reconciled its writes, so at first that is everything written during the outage.

use super::{FIGURES_TIMEOUT, member::ControlMember, not_agreed::NotAgreed, surveys::ask_for_survey, undone::Undone};
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    pipeline::shard_report::follows_within,
};
use sojourn_core::{
    RegionId, ShardId,
    control::{ControlCommand, ControlState, Phase},
    duties::ShardReport,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// The most replication lag with which a failback starts, in ms.
const LAG_MS_MAX: u64 = 5_000;

/// How long a request for a failback waits for that.
const CATCH_UP_WAIT: Duration = Duration::from_secs(5);

/// The pause before the returning region is asked again.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// A region that has been silent for so long at the end of that wait is down, and does not merely lag. In ms.
const SILENT_MS_MAX: u64 = 4_000;

/// Undoes automatic failovers, while this node leads the control group.
pub(super) struct AutomaticFailback(pub Arc<ControlMember>);

impl Controller for AutomaticFailback {
    const NAME: &'static str = "automatic_failback";

    fn schedule(&self) -> Schedule {
        Schedule::every(Duration::from_secs(1))
    }

    async fn step(&mut self) -> StepResult {
        let (member, mut result) = (&self.0, Ok(()));
        let Some(group) = member.group().filter(|group| group.leading_term().is_some()) else {
            return Ok(Next::Scheduled);
        };
        let due = || member.due_failbacks(&group.machine().now());
        for region in due() {
            result = member.until_caught_up(region).await;
            if result.is_ok() && due().contains(&region) {
                member.propose_change(&group, ControlCommand::Failback { region, at: member.host.now_ms() }).await;
            }
        }
        result?;
        Ok(Next::Scheduled)
    }
}

impl super::Control {
    /// Whether a region has the recent writes of all other primaries.
    pub async fn has_all_replicas(&self, region: RegionId) -> bool {
        let Some(state) = self.member.known.latest() else { return false };
        let primaries =
            state.regions.values().flat_map(|home| home.holders()).filter(|other| *other != region).collect();
        self.member.shard_reports(region).await.is_ok_and(|shards| is_caught_up(&shards, &primaries))
    }
}

impl ControlMember {
    fn due_failbacks(&self, state: &ControlState) -> Vec<RegionId> {
        let mut due = self.liveness.lock().due_failbacks(state, self.now_ms());
        let hold_off_ms = |region: &RegionId| state.failback_hold_off_ms(state.regions.get(region)?);
        due.retain(|region| hold_off_ms(region).is_some_and(|ms| self.can_vouch_for(state, *region, ms)));
        due
    }

    /// Whether this node would have noticed an outage of `region` in the last `span_ms`. It always hears its own region, whose
    /// partitions look like outages of the others.
    pub(super) fn can_vouch_for(&self, state: &ControlState, region: RegionId, span_ms: u64) -> bool {
        let (liveness, now_ms) = (self.liveness.lock(), self.now_ms());
        let steady = state.sites().filter(|site| liveness.healthy_for_ms(*site, now_ms) >= Some(span_ms));
        region != self.here || 2 * steady.count() > state.sites().count()
    }

    /// Waits until a region that is ready for a failback has the recent writes of its acting primaries.
    pub(super) async fn until_caught_up(self: &Arc<Self>, region: RegionId) -> Result<(), NotAgreed> {
        let primaries = self.known.latest().map(|state| acting_primaries(&state, region)).unwrap_or_default();
        // The control group tells why it refuses.
        if primaries.is_empty() {
            return Ok(());
        }
        let Some(figures) = self.ask_figures(FIGURES_TIMEOUT).await else { return Err(NotAgreed::NoLeader) };
        // Waiting for a primary that is lost would only prolong the outage.
        let is_up = |primary: &RegionId| figures.silent_ms.get(primary).is_some_and(|ms| *ms <= LAG_MS_MAX);
        let primaries = BTreeSet::from_iter(primaries.into_iter().filter(is_up));
        let caught_up = async {
            while !self.shard_reports(region).await.is_ok_and(|shards| is_caught_up(&shards, &primaries)) {
                sleep(ASK_EVERY).await;
            }
        };
        if timeout(CATCH_UP_WAIT, caught_up).await.is_ok() {
            return Ok(());
        }
        let figures = self.ask_figures(FIGURES_TIMEOUT).await.ok_or(NotAgreed::NoLeader)?;
        let is_heard = figures.silent_ms.get(&region).is_some_and(|ms| *ms <= SILENT_MS_MAX);
        Err(if is_heard { NotAgreed::Lagging } else { NotAgreed::Unreachable })
    }

    pub(super) async fn shard_reports(&self, region: RegionId) -> Result<BTreeMap<ShardId, ShardReport>, Undone> {
        if region == self.here {
            return Ok(self.store.shard_reports().await?);
        }
        Ok(ask_for_survey(&self.peers, &self.directory, region, 0).await?.shards)
    }
}

/// The regions that a failback would replace; none if it would be refused.
fn acting_primaries(state: &ControlState, region: RegionId) -> BTreeSet<RegionId> {
    let home = state.regions.get(&region);
    let ready = home.filter(|home| matches!(home.phase, Phase::Returning(_)) && home.may_act_again());
    ready.map(|home| home.holders()).unwrap_or_default()
}

fn is_caught_up(shards: &BTreeMap<ShardId, ShardReport>, primaries: &BTreeSet<RegionId>) -> bool {
    shards.values().all(|shard| primaries.iter().all(|primary| follows_within(shard, *primary, LAG_MS_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{
        Slot, SlotSet,
        change_stream::{Progress, Source},
    };

    const EU: RegionId = RegionId(1);

    /// A region with one shard, which follows a shard of eu for each of these ages.
    fn following(ages_ms: &[Option<u64>]) -> BTreeMap<ShardId, ShardReport> {
        let mut report = ShardReport::default();
        for (shard, age_ms) in (0..).map(ShardId).zip(ages_ms) {
            let (source, slots) = (Source { region: EU, shard }, SlotSet::of_slots([Slot::default()]));
            report.followed.insert(source, Progress { slots, ..Progress::default() });
            report.ages_ms.extend(age_ms.map(|ms| (source, ms)));
        }
        [(ShardId(0), report)].into()
    }

    #[test]
    fn every_stream_from_an_acting_primary_must_be_current() {
        let has_caught_up = |ages_ms| is_caught_up(&following(ages_ms), &[EU].into());
        assert!(has_caught_up(&[Some(90), Some(LAG_MS_MAX)]));
        assert!(!has_caught_up(&[Some(90), Some(LAG_MS_MAX + 1)]));
        assert!(!has_caught_up(&[Some(90), None]), "a stream that has not resumed has no age");
        assert!(!has_caught_up(&[]));
        assert!(is_caught_up(&following(&[None]), &BTreeSet::new()), "a lost primary is not waited for");
    }
}

//! Measures how busy this node is. The leader of the system group also advises how many nodes the region should have:
//! see `sojourn_core::node_count`.

use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    status::{GroupStatus, MemberStatus, RegionStatus, Reporter},
};
use sojourn_core::{
    node_count::{Advisor, JUDGE_EVERY_MS, Situation},
    placement::{GroupName, plan_place},
};
use std::{sync::Arc, time::Duration};

/// Over how long a node's load is averaged.
const AVERAGE_OVER: Duration = Duration::from_secs(60);

/// A reading of two clocks: the time since boot, and the processor time that this process has used.
struct Reading {
    boot: Duration,
    spent: Duration,
}

/// What the leader of the system group remembers between judgements.
#[derive(Default)]
pub(crate) struct Judging {
    advisor: Advisor,
    /// When it judged last, or began to lead; judged at once if `None`.
    judged: Option<Duration>,
}

/// Measures the load, and advises on the number of nodes.
pub(crate) struct LoadMonitor {
    host: Arc<Host>,
    reporter: Arc<Reporter>,
    last: Option<Reading>,
    pub judging: Option<Judging>,
}

impl LoadMonitor {
    pub fn new(host: Arc<Host>, reporter: Arc<Reporter>) -> Self {
        Self { host, reporter, last: None, judging: None }
    }
}

impl Controller for LoadMonitor {
    const NAME: &'static str = "load_monitor";

    fn schedule(&self) -> Schedule {
        Schedule::every(AVERAGE_OVER)
    }

    async fn step(&mut self) -> StepResult {
        self.measure();
        self.judge().await;
        Ok(Next::Scheduled)
    }
}

impl LoadMonitor {
    fn measure(&mut self) {
        let Some(spent) = self.host.env.clock.processor_time() else { return };
        let now = Reading { boot: self.host.env.clock.boot(), spent };
        if let Some(last) = &self.last {
            let passed = now.boot.saturating_sub(last.boot).as_secs_f64() * self.host.env.clock.processors() as f64;
            let share = now.spent.saturating_sub(last.spent).as_secs_f64() / passed.max(f64::MIN_POSITIVE);
            self.reporter.load.lock().busy_permille = Some((share * 1_000.0).clamp(0.0, 1_000.0) as u16);
        }
        self.last = Some(now);
    }

    /// If this node leads the system group, and it is time: judges how many nodes the region should have.
    pub(crate) async fn judge(&mut self) {
        if !self.host.system.raft().is_leader() {
            self.judging = None;
            self.reporter.load.lock().advice = None;
            return;
        }
        let now = self.host.env.clock.boot();
        let judging = self.judging.get_or_insert(Judging { judged: Some(now), ..Judging::default() });
        let is_due = |judged| now.saturating_sub(judged) >= Duration::from_millis(JUDGE_EVERY_MS);
        if !judging.judged.is_none_or(is_due) {
            return;
        }
        judging.judged = Some(now);
        let advice = judging.advisor.judge(situation(&self.reporter.status().await));
        let before = self.reporter.load.lock().advice.replace(advice);
        if before.map(|told| told.wanted) != Some(advice.wanted) {
            let (nodes, wanted) = (advice.situation.nodes, advice.wanted);
            tracing::info!(nodes, wanted, reason = ?advice.reason, "recommended node count changed");
        }
    }
}

fn situation(status: &RegionStatus) -> Situation {
    let RegionStatus { region, members, groups, .. } = status;
    let stays = |member: &&MemberStatus| member.member.disk.is_some() && !member.member.draining;
    let staying = || members.values().filter(stays);
    let busy: Option<Vec<u64>> = staying().map(|member| member.node.as_ref()?.busy_permille.map(u64::from)).collect();
    let mean =
        |busy: Vec<u64>| u16::try_from(busy.iter().sum::<u64>() / (busy.len() as u64).max(1)).unwrap_or(u16::MAX);
    let ready = |member: &MemberStatus| member.node.as_ref().is_some_and(|node| node.ready);
    let rests = |(name, group): (&GroupName, &GroupStatus)| {
        let comes = *name != GroupName::System && !group.learners.is_empty();
        !comes && !group.changing && region.placement.get(name).is_none_or(|voters| *voters == group.voters)
    };
    let placed = plan_place(region, &region.placement.keys().copied().collect()).is_none();
    Situation {
        nodes: u32::try_from(staying().count()).unwrap_or(u32::MAX),
        replicas: region.replicas,
        busy_permille: busy.map(mean),
        settled: placed && members.values().all(ready) && groups.iter().all(rests),
    }
}

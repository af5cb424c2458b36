//! Compares what a healthy node reports to `region status` and `doctor` with the injected fault.

use super::{
    Run,
    finding::Symptom,
    scenario::{Fault, Node, REGIONS, seconds},
};
use sojourn_admin::api::{RegionStatus, Regions};
use sojourn_cluster::control::Figures;
use std::time::Duration;

/// How long the status may take to show that a node or region is silent.
const NOTICED_WITHIN: Duration = seconds(7);

/// How long the status may be unknown after a fault began or ended, for lack of a control group leader.
const CONTROL_ELECTION: Duration = seconds(20);

pub async fn watch(run: &Run) -> Option<()> {
    let here = run.scenario.healthy_region();
    let running = run.cluster.running(Node { region: here, machine: 0 })?;
    while run.pause(500..1_500).await {
        let (control, asked) = (running.control.clone()?, run.now());
        let view = running.life.spawn(async move { control.view().await }).await.ok()?;
        // For how long the fault had been active, if it still is.
        let outage = run.scenario.outage_before(asked).filter(|outage| run.now() < outage.end);
        let active_for = outage.map_or(Duration::ZERO, |outage| asked - outage.start);
        for region in Regions::new(REGIONS[here], view.here, Some(&view)).regions {
            let is_victim = usize::from(region.id) == run.scenario.victim.region && run.now() >= run.scenario.fault_at;
            let symptom = match run.scenario.failover_within().filter(|_| is_victim) {
                Some(within) => of_lost_region(run.scenario.fault, &region, active_for, within),
                None => of_healthy_region(run, &region),
            };
            if let Some(symptom) = symptom {
                run.report(
                    symptom,
                    format!("{} is {}, silent for {:?} ms", region.region, region.state(), region.silent_ms),
                );
            }
        }
        view.figures.inspect(|figures| check_voters(run, figures, active_for));
        run.ledger.count("status reports judged");
    }
    Some(())
}

fn of_healthy_region<'a>(run: &Run, region: &'a RegionStatus) -> Option<Symptom<'a>> {
    let mut changes =
        run.scenario.outages().flat_map(|outage| [outage.start, outage.end]).chain(run.scenario.second_fault_at);
    let may_be_electing =
        run.scenario.fault == Fault::Flapping || changes.any(|at| (at..at + CONTROL_ELECTION).contains(&run.now()));
    let is_planned = run.scenario.has_planned_failover && usize::from(region.id) == run.scenario.victim.region;
    match region.state() {
        _ if region.phase != "serving" => (!is_planned).then_some(Symptom::NeedlessFailover),
        "serving" => None,
        "unknown" if may_be_electing => None,
        state => Some(Symptom::WrongStatus(state)),
    }
}

fn of_lost_region(fault: Fault, region: &RegionStatus, active_for: Duration, within: Duration) -> Option<Symptom<'_>> {
    if active_for < within.max(NOTICED_WITHIN) {
        return None;
    }
    let is_heard = region.silent_ms.is_some_and(|ms| Duration::from_millis(ms) + seconds(2) < active_for);
    match region.state() {
        // It does come back for moments.
        "returning" if fault == Fault::Flapping => None,
        state @ ("serving" | "returning") => Some(Symptom::WrongStatus(state)),
        "unreachable" if fault == Fault::ShorterLease => Some(Symptom::LeaseOverrun),
        _ => (is_heard && !fault.is_partial()).then_some(Symptom::WrongReachability),
    }
}

fn check_voters(run: &Run, figures: &Figures, active_for: Duration) {
    let (scenario, victim) = (&run.scenario, run.scenario.victim.id());
    let second = scenario.second_fault_at.filter(|at| *at < run.now()).map(|_| scenario.second_victim().id());
    let is_wrong = match scenario.outage_before(run.now()) {
        None => figures.silent_voters.iter().any(|voter| Some(*voter) != second),
        Some(_) if matches!(scenario.fault, Fault::NodeKilled | Fault::NodeFrozen) && active_for > NOTICED_WITHIN => {
            figures.voters.contains(&victim) && !figures.silent_voters.contains(&victim)
        }
        Some(_) => false,
    };
    if is_wrong {
        run.report(Symptom::WrongReachability, format!("the silent voters are {:?}", figures.silent_voters));
    }
}

//! Injects a scenario's fault, and ends it.

use super::{
    Run,
    connection::Connection,
    request::{Home, Operation},
    scenario::{DELAY_MAX, Fault, NODES_PER_REGION, Node, REGIONS, seconds},
};
use crate::{faults, world::End};
use futures::future::join_all;
use sojourn_core::NodeId;
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, sleep_until};

pub async fn inject(run: &Arc<Run>) {
    let region = &run.cluster.regions[run.scenario.victim.region];
    for outage in run.scenario.outages() {
        run.until(outage.start).await;
        run.ledger.note(format_args!("FAULT {}", run.scenario.fault));
        begin(run, outage.end).await;
        if outage.end > run.scenario.end() {
            return;
        }
        run.until(outage.end).await;
        run.ledger.note(format_args!("HEAL"));
        run.cluster.wan.heal();
        run.cluster.set_delay(run.scenario.delay, run.scenario.far_region);
        run.cluster.wan.set_bandwidth(None);
        faults::calm(region);
        faults::switch_on(region, 300, &mut run.rng.lock());
    }
}

pub async fn inject_second(run: &Run) {
    let (Some(at), Node { region, machine }) = (run.scenario.second_fault_at, run.scenario.second_victim()) else {
        return;
    };
    run.until(at).await;
    run.ledger.note(format_args!("SECOND FAULT"));
    run.cluster.regions[region].end(machine, End::Process);
}

async fn begin(run: &Arc<Run>, until: Duration) {
    let Node { region, machine } = run.scenario.victim;
    let (region, machines) = (&run.cluster.regions[region], 0..NODES_PER_REGION);
    match run.scenario.fault {
        Fault::None => {}
        Fault::NodeKilled => {
            region.end(machine, End::Process);
        }
        Fault::NodeFrozen | Fault::NodePaused => region.stop(machine, true),
        Fault::NodeIsolated => (1..NODES_PER_REGION).for_each(|steps| cut_local_link(run, steps)),
        Fault::LocalLinkCut => cut_local_link(run, 1),
        Fault::CannotReceive => {
            let victim = run.scenario.victim.region;
            (0..REGIONS.len()).filter(|other| *other != victim).for_each(|other| cut(run, other, victim));
        }
        Fault::SlowDisks => {
            for machine in machines {
                region.disk(machine).set_sync_delay(Some(Arc::new(|_| Box::pin(sleep(seconds(5))))));
            }
        }
        Fault::Firewall => {
            Node::all_in(run.scenario.victim.region).for_each(|node| run.cluster.wan.forget_connections(node.id()))
        }
        Fault::Congestion => congest(run).await,
        Fault::DelayJump => run.cluster.set_delay(DELAY_MAX, run.scenario.far_region),
        Fault::BriefPause | Fault::RegionFrozen => machines.for_each(|machine| region.stop(machine, true)),
        Fault::BriefPartition | Fault::ShortOutage | Fault::RegionPartitioned => partition(run),
        Fault::LinkCut => cut_link(run, run.scenario.healthy_region()),
        Fault::LinkCutOneWay => cut(run, run.scenario.victim.region, run.scenario.healthy_region()),
        Fault::LinkFlapping => {
            while run.now() < until {
                cut_link(run, run.scenario.healthy_region());
                super::changes::note_cut(run);
                run.pause(500..2_500).await;
                run.cluster.wan.heal();
                run.pause(100..2_000).await;
            }
        }
        Fault::RegionKilled | Fault::RegionReturns | Fault::SecondDeath | Fault::ShorterLease => {
            region.end_all(End::Process);
        }
        Fault::NoQuorum => {
            // Any node may be the survivor, also the control group's leader.
            let survivor = run.random(machines.clone());
            for machine in machines.filter(|machine| *machine != survivor) {
                region.end(machine, End::Process);
            }
        }
        Fault::StalledDisks => {
            let until = run.began + until;
            for machine in machines {
                region.disk(machine).set_sync_delay(Some(Arc::new(move |_| Box::pin(sleep_until(until)))));
            }
        }
        Fault::Flapping => {
            while run.now() < until {
                partition(run);
                sleep(seconds(4)).await;
                run.cluster.wan.heal();
                sleep(seconds(2)).await;
            }
        }
    }
}

async fn congest(run: &Arc<Run>) {
    run.cluster.wan.set_bandwidth(Some(100_000));
    let region = run.scenario.victim.region;
    let write = async |number: u32| {
        sleep(number * Duration::from_millis(30)).await;
        // Compression halves it.
        let value = String::from_iter((0..2_500).map(|_| format!("{:08x}", run.random(0..1 << 32))));
        Connection::new(run, region)
            .send(Operation::Login, Home::In(region), &format!("SET bulk:{number} {value}"))
            .await
    };
    join_all((0..45).map(write)).await;
}

/// Cuts the link between the victim and the node so many steps after it.
fn cut_local_link(run: &Run, steps: usize) {
    let Node { region, machine } = run.scenario.victim;
    let [one, other] = [machine, (machine + steps) % NODES_PER_REGION].map(|machine| NodeId(machine as u64 + 1));
    run.cluster.regions[region].network.hush(one, other, true);
    run.cluster.regions[region].network.hush(other, one, true);
}

fn partition(run: &Run) {
    (0..REGIONS.len()).filter(|other| *other != run.scenario.victim.region).for_each(|other| cut_link(run, other));
}

/// Cuts the link between the victim's region and another.
fn cut_link(run: &Run, other: usize) {
    cut(run, run.scenario.victim.region, other);
    cut(run, other, run.scenario.victim.region);
}

/// Cuts one direction of a link. Silently, as on the internet: no connection is reset.
fn cut(run: &Run, from: usize, to: usize) {
    for sender in Node::all_in(from) {
        Node::all_in(to).for_each(|receiver| run.cluster.wan.hush(sender.id(), receiver.id(), true));
    }
}

//! Regions in three zones lose one of them.

use serde_json::{Value, json};
use sojourn_test_kit::{
    client::cli::entry,
    cluster::{Cluster, na},
    released, until_found,
};

const SESSIONS: usize = 120;

fn doctor(cluster: &Cluster) -> Value {
    cluster.shown_at(na(2) + 1, &["doctor", "--lasting", "1ms"])
}

fn until_zone_verdict(cluster: &Cluster, verdict: &str) {
    until_found(verdict, || doctor(cluster), |report| entry(&report["survives"], "loss", "zone")["verdict"] == verdict);
}

#[test]
fn a_drain_keeps_replicas_spread_and_a_killed_zone_stops_nothing() {
    let cluster = crate::spec("na", 4).set("region.spread", 4).flags(&["--zones", "3"]).dev();
    cluster.all(na(0), SESSIONS, "SET sess:{} v EX 3600", "+OK");
    until_zone_verdict(&cluster, "yes");
    let drained = cluster.done(&["cluster", "drain", "na-1", "--wait"]);
    assert!(drained.err.contains("5 replicas stay on na-1") && drained.err.contains("in its zone"), "{drained:?}");
    cluster.done(&["cluster", "drain", "na-1", "--undo"]);

    let killed = cluster.dev(&["kill", "na-a"]);
    assert!(killed.out.contains("na-0 is down") && killed.out.contains("na-3 is down"), "{killed:?}");
    cluster.all(na(1), SESSIONS, "EXPIRE sess:{} 3000", ":1");
    until_zone_verdict(&cluster, "no");
}

#[test]
fn an_upgraded_region_takes_zones_once_finalized_and_repairs_itself() -> anyhow::Result<()> {
    if !released::are_available() {
        return Ok(());
    }
    let scratch = tempfile::tempdir()?;
    let old = released::sojourn(released::FIFTH, scratch.path())?;
    let mut cluster = crate::spec("na", 4).set("region.spread", 4).program(old).serve();
    cluster.all(na(0), SESSIONS, "SET sess:{} v EX 3600", "+OK");
    cluster.done(&["cluster", "rebalance", "--pause"]);
    for (position, zone) in ["a", "a", "b", "c"].into_iter().enumerate() {
        let region = &mut cluster.regions_mut()[0];
        region.shut_down(position)?;
        region.set_program(position, crate::program().as_ref());
        region.configure(position, "node.zone", zone);
        region.start_node(position)?;
        region.wait_ready()?;
    }
    until_zone_verdict(&cluster, "unknown");

    cluster.done(&["cluster", "upgrade", "finalize"]);
    let warning = json!(
        "In na, losing zone a would stop 2 shards with 50% of the slots and the system group. Replicas have yet to move."
    );
    until_found(
        "the warning",
        || doctor(&cluster),
        |report| entry(&report["findings"], "kind", "zones")["problem"] == warning,
    );
    cluster.done(&["cluster", "rebalance", "--resume"]);
    until_zone_verdict(&cluster, "yes");

    let region = &mut cluster.regions_mut()[0];
    region.until("no joint configuration", std::time::Duration::from_secs(60), |status| {
        status.groups.iter().all(|group| !group.changing)
    })?;
    region.kill(0)?;
    region.kill(1)?;
    cluster.all(na(2), SESSIONS, "EXPIRE sess:{} 3000", ":1");
    Ok(())
}

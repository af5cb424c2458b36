//! `sojourn cluster add-shards` on real nodes.

use sojourn_test_kit::{
    client::cli::entry,
    cluster::{Cluster, eu, na},
    released, until_found,
};
use std::time::Duration;

const SESSIONS: usize = 200;
const GROW: [&str; 4] = ["cluster", "add-shards", "--total", "8"];

fn until_grown(cluster: &Cluster) -> anyhow::Result<()> {
    let region = &cluster.regions()[0];
    region
        .until("eight equal shards", Duration::from_secs(180), |status| {
            status.slot_moves.is_empty() && status.groups.iter().filter(|group| group.slots == Some(2_048)).count() == 8
        })
        .map(drop)
}

#[test]
#[ignore = "takes minutes: run by .ci/full"]
fn growth_outlives_its_coordinator_and_a_backup_meanwhile_is_complete() -> anyhow::Result<()> {
    let mut cluster = crate::spec("na", 3).set("region.spread", 4).serve();
    cluster.all(na(0), SESSIONS, "SET sess:{} v EX 3600", "+OK");
    cluster.run(&["cluster", "add-shards", "--total", "3"]).reports(1, &["has 4 shards", "cluster spread"]);
    assert!(cluster.done(&GROW).err.contains("CROSSSLOT"));

    let region = &mut cluster.regions_mut()[0];
    let status = region.until("the first slots to move", Duration::from_secs(60), |status| {
        status.groups[0].leader.is_some() && status.groups.iter().skip(5).any(|group| group.slots > Some(0))
    })?;
    let coordinator = region.nodes().iter().position(|node| Some(&node.name) == status.groups[0].leader.as_ref());
    let coordinator = coordinator.expect("a member");
    region.kill(coordinator)?;
    cluster.done(&GROW);
    let backup = cluster.data_dir.join("growing.sojourn").display().to_string();
    cluster.done(&["backup", &backup]);
    until_grown(&cluster)?;
    cluster.run(&["cluster", "add-shards", "--total", "9"]).reports(1, &["is down: start it"]);

    cluster.regions_mut()[0].start_node(coordinator)?;
    cluster.regions_mut()[0].wait_ready()?;
    cluster.all(na(coordinator.try_into()?), SESSIONS, "EXPIRE sess:{} 3000", ":1");
    assert!(cluster.done(&GROW).out.contains("already spread over 8"));

    let scratch = tempfile::tempdir()?;
    let kept = scratch.path().join("growing.sojourn");
    std::fs::copy(backup, &kept)?;
    drop(cluster);
    let other = crate::spec("na", 1).serve();
    other.done(&["restore", &kept.display().to_string(), "--accept-revived"]);
    other.all(na(0), SESSIONS, "EXISTS sess:{}", ":1");
    Ok(())
}

#[test]
fn a_region_grows_once_its_upgrade_is_finalized_and_then_fails_over() -> anyhow::Result<()> {
    if !released::are_available() {
        return Ok(());
    }
    let scratch = tempfile::tempdir()?;
    let old = released::sojourn(released::FIFTH, scratch.path())?;
    let mut cluster = crate::spec("na,eu,apac", 1).set("region.spread", 4).program(old).serve();
    cluster.all(na(0), SESSIONS, "SET kept:{} v EX 3600", "+OK");
    cluster.all(na(0), SESSIONS, "SET ended:{} v EX 3600", "+OK");
    for number in 0..3 {
        let region = &mut cluster.regions_mut()[number];
        region.shut_down(0)?;
        region.set_program(0, crate::program().as_ref());
        region.start_node(0)?;
        region.wait_ready()?;
        cluster.run(&GROW).reports(1, &["upgrade finalize"]);
    }
    until_found("the upgrade", || cluster.run(&["cluster", "upgrade", "finalize"]), |said| said.code == 0);
    cluster.done(&GROW);
    cluster.all(eu(0), SESSIONS, "SET remote:{} v EX 3600", "+OK");
    until_grown(&cluster)?;
    cluster.wait_for_count(na(0), 3 * SESSIONS);
    cluster.all(na(0), SESSIONS, "DEL ended:{}", ":1");

    cluster.regions_mut()[0].kill(0)?;
    let regions = || cluster.shown_at(eu(0) + 1, &["region", "status"]);
    until_found("the failover", regions, |status| entry(&status["regions"], "region", "na")["phase"] == "open");
    cluster.all(eu(0), SESSIONS, "EXISTS kept:{}", ":1");
    cluster.all(eu(0), SESSIONS, "EXISTS ended:{}", ":0");
    Ok(())
}

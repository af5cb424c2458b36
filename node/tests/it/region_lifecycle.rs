//! A region is added to a running cluster, and another one is retired.

use sojourn_test_kit::{
    client::cli::entry,
    cluster::{Cluster, Spec, eu, na},
    http_get, until,
};

const APAC: u16 = 200 + na(0);

#[test]
fn a_new_region_replaces_an_old_one_and_no_session_is_lost() -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(&Spec { unlisted: Some(2), ..crate::spec("na,eu,apac", 1) })?;
    cluster.regions_mut().iter_mut().try_for_each(|region| region.start_node(0))?;
    cluster.regions_mut()[..2].iter_mut().try_for_each(|region| region.wait_ready())?;
    cluster.all(na(0), 20, "SET old:{} kept EX 3600", "+OK");
    let is_unready = |cluster: &Cluster, region: usize, reason: &str| {
        http_get(cluster.regions()[region].first().http, "/readyz")
            .is_ok_and(|(status, text)| status == 503 && text.contains(reason))
    };
    until("apac says what it waits for", || is_unready(&cluster, 2, "sojourn region add"));

    let address = cluster.regions()[2].first().peers.to_string();
    assert!(
        cluster.done(&["region", "add", "apac", &address, "--dry-run"]).out.contains("1. Admit apac as region 2\n")
    );
    cluster.run(&["region", "add", "asia", &address]).reports(1, &["--id"]);
    cluster.run(&["region", "add", "asia", &address, "--id", "0"]).reports(1, &["called na"]);
    cluster.done(&["region", "add", "typo", &address, "--id", "7"]);
    assert!(cluster.done(&["region", "status"]).out.contains("typo: added as region 7"));
    assert!(cluster.done(&["region", "forget", "typo"]).out.contains("no longer admitted"));
    assert!(!cluster.done(&["region", "status"]).out.contains("typo"));
    for _repeated in 0..2 {
        assert!(cluster.done(&["region", "add", "apac", &address, "--wait"]).out.contains("apac has joined"));
    }
    assert!(cluster.regions()[2].first().is_ready());
    cluster.wait_for_count(APAC, 20);
    cluster.all(APAC, 20, "SET new:{} kept EX 3600", "+OK");

    // Its configuration still lacks apac.
    cluster.regions_mut()[0].kill(0)?;
    cluster.regions_mut()[0].start_node(0)?;
    cluster.regions_mut()[0].wait_ready()?;
    cluster.all(na(0), 20, "EXPIRE new:{} 7200", ":1");

    cluster.done(&["region", "policy", "--failover", "automatic"]);
    cluster.run(&["region", "forget", "na"]).reports(1, &["`sojourn region retire na`"]);
    for _repeated in 0..2 {
        assert!(cluster.done(&["region", "retire", "na"]).out.contains("na is retired"));
    }
    assert!(is_unready(&cluster, 0, "was removed"));
    cluster.regions_mut()[0].kill(0)?;
    cluster.all(APAC, 20, "EXPIRE old:{} 7200", ":1");
    cluster.done_at(eu(0) + 1, &["namespace", "create", "later"]);
    let status = cluster.shown_at(eu(0) + 1, &["region", "status"]);
    assert!(
        entry(&status["regions"], "region", "na")["phase"] == "forgotten" && status["failover"] == "operator",
        "{status}"
    );
    Ok(())
}

#[test]
fn namespaces_that_are_configured_during_the_bootstrap_get_its_defaults() -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(&crate::spec("na,eu", 1))?;
    cluster.regions_mut()[0].start_node(0)?;
    cluster.regions_mut()[0].wait_ready()?;
    cluster.regions_mut()[1].start_node(0)?;
    std::thread::scope(|scope| {
        let cluster = &cluster;
        for (action, name) in [("set", "default"), ("create", "shop")] {
            scope.spawn(move || {
                // It is refused if the bootstrap takes more than a few seconds.
                until("it is accepted", || cluster.run(&["namespace", action, name, "--idle-timeout", "2h"]).code == 0);
                let settings = || cluster.get(&format!("/v1/namespaces/{name}"))["settings"].clone();
                until("it is applied", || settings()["idle_timeout"] == "2h");
                assert_eq!(settings()["consistency"], "strong");
            });
        }
    });
    Ok(())
}

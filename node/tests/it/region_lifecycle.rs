//! A cluster grows from one region, a region is added to a running cluster, and another one is retired.

use sojourn_test_kit::{
    client::cli::entry,
    cluster::{Cluster, Spec, eu, na},
    http_get, released, until, until_found,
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

/// Lists the first `count` regions in the configuration of na.
fn list_regions(cluster: &mut Cluster, count: usize) {
    let listed = cluster.regions()[..count].iter().map(|region| format!("{}={}", region.name(), region.first().peers));
    let listed = Vec::from_iter(listed).join(",");
    cluster.regions_mut()[0].configure(0, "world.regions", &listed);
}

/// Starts na alone with `program`, and gives it the namespaces default, shop and db2.
fn start_alone(regions: &str, program: &std::path::Path) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::prepare(&crate::spec_with_defaults(regions, 1))?;
    list_regions(&mut cluster, 1);
    let region = &mut cluster.regions_mut()[0];
    region.set_program(0, program);
    region.start_node(0)?;
    region.wait_ready()?;
    cluster.done(&["namespace", "set", "default", "--framework", "express"]);
    cluster.done(&["namespace", "create", "shop", "--db", "1", "--framework", "django"]);
    assert_eq!(cluster.served_at(na(0), "SELECT 2"), "+OK");
    Ok(cluster)
}

fn grow(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.regions_mut()[0].shut_down(0)?;
    list_regions(cluster, cluster.regions().len());
    cluster.start_all()
}

/// The commands with which `doctor` would protect logouts.
fn advised(cluster: &Cluster) -> Vec<String> {
    let shown = cluster.shown_at(na(0) + 1, &["doctor"]);
    let commands = shown["notes"].as_array().expect("notes").iter().filter_map(|note| note["command"].as_str());
    commands.filter(|command| command.contains("namespace set")).map(str::to_owned).collect()
}

#[test]
fn a_cluster_that_grows_from_one_region_has_the_defaults_of_a_new_one() -> anyhow::Result<()> {
    let mut cluster = start_alone("na,eu,apac", crate::program().as_ref())?;
    grow(&mut cluster)?;
    let shown = |name| cluster.shown_at(eu(0) + 1, &["namespace", "show", name])["settings"].clone();
    until("eu has the namespaces of na", || shown("default")["fields"] == "auto" && shown("db2").is_object());
    cluster.done_at(eu(0) + 1, &["namespace", "create", "later"]);
    for name in ["default", "shop", "db2", "later"] {
        let settings = until_found(name, || shown(name), |settings| settings.is_object());
        assert_eq!(
            ["consistency", "logout_ack", "travel"].map(|name| &settings[name]),
            ["strong", "geo", "true"],
            "{name}"
        );
    }
    let regions = cluster.get("/v1/regions");
    assert!(regions["failover"] == "automatic" && regions["automatic_failback"] == true, "{regions}");
    assert_eq!(regions["lease_ms"], sojourn_core::lease::LEASE_MS_DEFAULT);
    assert_eq!(advised(&cluster), [""; 0]);

    assert_eq!(cluster.served_at(na(0), "SET session v EX 3600"), "+OK");
    cluster.regions_mut()[1..].iter_mut().try_for_each(|region| region.kill(0))?;
    let reply = cluster.redis_at(na(0), "DEL session");
    assert!(reply.starts_with('-'), "a logout that only na has was acknowledged: {reply}");
    Ok(())
}

#[test]
fn an_upgraded_region_keeps_its_settings_and_is_told_which_logouts_are_at_risk() -> anyhow::Result<()> {
    if !released::are_available() {
        return Ok(());
    }
    let scratch = tempfile::tempdir()?;
    let mut cluster = start_alone("na,eu", &released::sojourn(released::SIXTH, scratch.path())?)?;
    let region = &mut cluster.regions_mut()[0];
    region.shut_down(0)?;
    region.set_program(0, crate::program().as_ref());
    region.start_node(0)?;
    region.wait_ready()?;
    cluster.done(&["cluster", "upgrade", "finalize"]);
    let fixes = ["default", "shop", "db2"].map(|name| format!("sojourn namespace set {name} --consistency strong"));
    let fixes = fixes.each_ref().map(String::as_str);
    let add = ["region", "add", "apac", "127.0.0.1:1", "--dry-run"];
    cluster.run(&add).reports(1, &fixes);

    grow(&mut cluster)?;
    until_found("the cluster has bootstrapped", || cluster.run(&add), |said| said.code == 0).prints(0, &fixes);
    let commands = advised(&cluster);
    assert_eq!(commands.len(), 3, "{commands:?}");
    for command in commands {
        until_found(&command, || cluster.paste(&command, scratch.path()), |said| said.code == 0);
    }
    assert_eq!(advised(&cluster), [""; 0]);
    Ok(())
}

#[test]
#[ignore = "waits for two forced failovers: run by .ci/full"]
fn a_region_that_returns_is_ready_once_it_serves_and_is_refused_without_its_data() -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(&crate::spec("na,eu", 1))?;
    cluster.regions_mut().iter_mut().try_for_each(|region| region.start_node(0))?;
    cluster.regions_mut().iter_mut().try_for_each(|region| region.wait_ready())?;
    until("the cluster has bootstrapped", || cluster.get("/v1/regions")["regions"][1]["phase"] == "serving");
    assert_eq!(cluster.served_at(eu(0), "SET session kept EX 3600"), "+OK");
    cluster.wait_for_count(na(0), 1);
    let lose_eu = |cluster: &mut Cluster| {
        cluster.regions_mut()[1].kill(0)?;
        until("the quorum is lost", || cluster.get("/v1/regions")["control"].is_null());
        cluster.done(&["region", "failover", "eu", "--force", "--wait"]);
        anyhow::Ok(())
    };
    let (http, peers) = (cluster.regions()[1].first().http, cluster.regions()[1].first().peers.to_string());

    lose_eu(&mut cluster)?;
    cluster.regions_mut()[1].start_node(0)?;
    until("eu is ready", || http_get(http, "/readyz").is_ok_and(|(status, _)| status == 200));
    assert_eq!(cluster.redis_at(eu(0), "EXISTS session"), ":1");

    until("eu votes again", || cluster.get("/v1/regions")["control"]["voters"][1].is_object());
    lose_eu(&mut cluster)?;
    std::fs::remove_dir_all(cluster.regions()[1].first().data_dir())?;
    cluster.regions_mut()[1].start_node(0)?;
    let advice = "run `sojourn region forget eu` at a node of another region";
    cluster.run(&["region", "add", "eu", &peers, "--wait"]).reports(1, &[advice]);
    assert!(http_get(http, "/readyz").is_ok_and(|(status, text)| status == 503 && text.contains(advice)));
    for command in ["SET session late EX 3600", "SET new 1", "GET session"] {
        let reply = cluster.redis_at(eu(0), command);
        assert!(reply.starts_with("-CLUSTERDOWN"), "{command}: {reply}");
    }
    assert!(cluster.redis_at(na(0), "GET session").contains("kept"));
    let doctor = cluster.run(&["doctor"]).out;
    assert!(doctor.contains(advice) && !doctor.contains("is back"), "{doctor}");
    Ok(())
}

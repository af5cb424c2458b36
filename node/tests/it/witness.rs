//! Two regions and a witness, from its admission to its retirement.

use sojourn_test_kit::{
    cluster::{Cluster, Spec, eu, na},
    http_get, until,
};

#[test]
fn a_witness_makes_failover_automatic_and_holds_no_session() -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(&Spec { unlisted: Some(2), ..crate::spec("na,eu,tie", 1) })?;
    cluster.regions_mut()[2].configure(0, "region.witness", "true");
    cluster.regions_mut().iter_mut().try_for_each(|region| region.start_node(0))?;
    cluster.regions_mut()[..2].iter_mut().try_for_each(|region| region.wait_ready())?;
    let (http, peers) = (cluster.regions()[2].first().http, cluster.regions()[2].first().peers.to_string());
    let is_unready =
        |reason| http_get(http, "/readyz").is_ok_and(|(status, text)| status == 503 && text.contains(reason));
    until("it says what it waits for", || is_unready("region add --witness"));
    until("the cluster has bootstrapped", || cluster.get("/v1/regions")["regions"][1]["phase"] == "serving");

    cluster.done(&["region", "policy", "--lease", "5s"]);
    cluster.done(&["region", "add", "tie", &peers, "--id", "2", "--witness", "--wait"]);
    assert!(cluster.done(&["region", "status"]).out.contains("tie: witness"));
    let ok_to_stop = |cluster: &Cluster| cluster.run(&["cluster", "ok-to-stop", "--node", &http.to_string()]);
    let is_voting = || http_get(http, "/metrics").is_ok_and(|(_, text)| text.contains("\nsojourn_witness_voting 1\n"));
    until("it votes and can be spared", || is_voting() && ok_to_stop(&cluster).out.contains("tie can be stopped"));
    cluster.run(&["region", "add", "asia", &peers, "--id", "3"]).reports(1, &["region retire tie"]);
    assert!(cluster.regions()[2].first().connect().is_err());

    assert_eq!(cluster.served_at(eu(0), "MSET private-kept 1 private-ended 1"), "+OK");
    assert_eq!(cluster.served_at(na(0), "SET at-home 1"), "+OK");
    cluster.wait_for_count(na(0), 3);
    assert_eq!(cluster.redis_at(eu(0), "DEL private-ended"), ":1");
    cluster.regions_mut()[1].kill(0)?;
    assert_eq!(cluster.redis_at(na(0), "DEL at-home"), ":1", "a logout waits for the fence");
    until("eu is failed over", || cluster.get("/v1/regions")["regions"][1]["phase"] == "open");
    assert_eq!(cluster.served_at(na(0), "EXISTS private-kept private-ended"), ":1");
    assert_eq!(cluster.served_at(na(0), "DEL private-kept"), ":1");
    assert_eq!(cluster.get("/v1/regions")["witness"]["behind"][0], "eu");
    until("it is needed", || ok_to_stop(&cluster).err.contains("the control group would lose quorum"));
    cluster.run(&["region", "retire", "tie"]).reports(1, &["a region is down"]);
    cluster.regions_mut()[2].kill(0)?;
    until("the way out is named", || {
        cluster.get("/v1/status")["findings"].to_string().contains("needs the witness tie")
    });
    cluster.regions_mut()[2].start_node(0)?;

    cluster.regions_mut()[1].start_node(0)?;
    until("eu is back", || cluster.get("/v1/regions")["regions"][1]["phase"] != "open");
    cluster.done(&["region", "failback", "eu", "--wait"]);
    until("eu may take over again", || cluster.get("/v1/regions")["witness"]["behind"][0].is_null());
    assert_eq!(cluster.served_at(eu(0), "EXISTS private-kept"), ":0");
    let has_ids = |region: usize| {
        let data = cluster.regions()[region].first().data_dir();
        std::process::Command::new("grep").args(["-rq", "private-"]).arg(data).status().map(|status| status.success())
    };
    assert!(has_ids(0)? && !has_ids(2)?);

    cluster.done(&["region", "retire", "tie"]);
    assert_eq!(cluster.get("/v1/regions")["failover"], "operator");
    until("it says that it is retired", || is_unready("removed"));
    Ok(())
}

fn with_admitted_witness() -> anyhow::Result<Cluster> {
    let spec = crate::spec_with_defaults("na,eu,tie", 1).delays(&[("eu", "tie", 100)]);
    let mut cluster = Cluster::prepare(&Spec { unlisted: Some(2), ..spec })?;
    cluster.regions_mut()[2].configure(0, "region.witness", "true");
    cluster.regions_mut().iter_mut().try_for_each(|region| region.start_node(0))?;
    cluster.regions_mut()[..2].iter_mut().try_for_each(|region| region.wait_ready())?;
    until("the cluster has bootstrapped", || cluster.get("/v1/regions")["regions"][1]["phase"] == "serving");
    let peers = cluster.regions()[2].first().peers.to_string();
    cluster.done(&["region", "add", "tie", &peers, "--id", "2", "--witness", "--wait"]);
    Ok(cluster)
}

#[test]
#[ignore = "waits for two failovers: run by .ci/full"]
fn force_finishes_a_failover_that_was_begun_without_it() -> anyhow::Result<()> {
    let mut cluster = with_admitted_witness()?;
    assert_eq!(cluster.served_at(na(0), "SET session kept EX 3600"), "+OK");
    cluster.wait_for_count(eu(0), 1);

    cluster.regions_mut()[1].kill(0)?;
    until("eu is failed over", || cluster.get("/v1/regions")["regions"][1]["phase"] == "open");
    cluster.regions_mut()[0].kill(0)?;
    cluster.regions_mut()[1].start_node(0)?;
    let status = || cluster.shown_at(eu(0) + 1, &["region", "status"]);
    let are_all = |phase: &str| {
        status()["regions"].as_array().is_some_and(|regions| regions.iter().all(|region| region["phase"] == phase))
    };
    until("eu and the witness have a leader", || status()["control"].is_object());
    cluster.done_at(eu(0) + 1, &["region", "failover", "na"]);
    until("the failover waits, since eu is behind", || are_all("gathering"));

    cluster.done_at(eu(0) + 1, &["region", "failover", "na", "--force"]);
    until("eu has taken over", || status()["regions"][0]["phase"] == "open");
    assert_eq!(cluster.served_at(eu(0), "EXISTS session"), ":1");
    assert_eq!(cluster.served_at(eu(0), "SET own v EX 3600"), "+OK");
    Ok(())
}

#[test]
#[ignore = "waits for a failover and a lost quorum: run by .ci/full"]
fn the_last_region_can_go_on_without_a_witness_that_was_not_retired() -> anyhow::Result<()> {
    let mut cluster = with_admitted_witness()?;
    let http = cluster.regions()[2].first().http;
    assert_eq!(cluster.served_at(na(0), "SET session kept EX 3600"), "+OK");

    cluster.regions_mut()[1].kill(0)?;
    until("eu is failed over", || cluster.get("/v1/regions")["regions"][1]["phase"] == "open");
    assert!(cluster.done(&["region", "forget", "eu"]).out.contains("`sojourn region retire tie`"));
    until("stopping the witness is warned of", || {
        cluster.run(&["cluster", "ok-to-stop", "--node", &http.to_string()]).err.contains("all regions stop serving")
    });
    cluster.regions_mut()[2].kill(0)?;
    until("the way out is named", || {
        cluster.get("/v1/status")["findings"].to_string().contains("region failover eu --force")
    });
    assert!(cluster.done(&["region", "failover", "eu", "--force", "--dry-run"]).out.contains("a new control group"));
    cluster.done(&["region", "failover", "eu", "--force"]);
    assert_eq!(cluster.served_at(na(0), "EXISTS session"), ":1");
    cluster.done(&["region", "retire", "tie"]);
    assert_eq!(cluster.served_at(na(0), "SET other v EX 3600"), "+OK");
    Ok(())
}

#[test]
#[ignore = "waits for a failover: run by .ci/full"]
fn a_region_that_reaches_the_witness_first_misses_no_new_session() -> anyhow::Result<()> {
    let cluster = with_admitted_witness()?;
    assert_eq!(cluster.served_at(eu(0), "SET old user EX 3600"), "+OK");
    cluster.wait_for_count(na(0), 1);
    [0, 2].into_iter().try_for_each(|other| cluster.cut(1, other, false))?;
    until("eu is failed over", || cluster.get("/v1/regions")["regions"][1]["phase"] == "open");
    assert_eq!(cluster.served_at(na(0), "MSET new0 user new1 user new2 user new3 user"), "+OK");

    let lookups = Vec::from_iter((0..4).map(|number| cluster.send(eu(0), &format!("EXISTS new{number}\r\n"))));
    cluster.heal();
    cluster.cut(1, 0, false)?;
    until("eu knows of its failover", || {
        cluster.shown_at(eu(0) + 1, &["region", "status"])["regions"][1]["phase"] != "serving"
    });
    cluster.heal();
    for reply in lookups.into_iter().map(|mut lines| lines.next().expect("a reply")) {
        assert!(reply == ":1" || reply.starts_with('-'), "{reply}");
    }
    Ok(())
}

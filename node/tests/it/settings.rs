//! The settings file against real clusters.

use sojourn_test_kit::{
    Said,
    cluster::{Cluster, na},
    said, until,
};
use std::path::Path;

/// Runs `sojourn settings` with the passwords that an export refers to.
fn settings(cluster: &Cluster, arguments: &[&str], file: &Path) -> Said {
    let mut command = crate::sojourn();
    command.arg("settings").args(arguments).arg(file).args(["--node", &cluster.at(2)]);
    said(command.env("NAMESPACE_SHOP_PASSWORD", "secret").env("USER_WEB_PASSWORD", "another"))
}

fn two_regions() -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(&crate::spec("na,eu", 1))?;
    until("the cluster has bootstrapped", || cluster.get("/v1/regions")["regions"][1]["phase"] == "serving");
    Ok(cluster)
}

#[test]
fn an_export_applied_to_a_new_cluster_exports_the_same() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("settings.toml");
    let old = two_regions()?;
    old.done(&["region", "policy", "--lease", "20s", "--tombstones", "5000"]);
    old.done(&["region", "areas", "set", "all=na,eu"]);
    old.done(&["namespace", "create", "shop", "--password", "--db", "3", "--residency", "area", "--no-wait"]);
    old.done(&["namespace", "create", "blog", "--fields", "json", "--label-paths", "role=user.role"]);
    std::fs::write(&file, "[users.web]\npassword = { env = \"USER_WEB_PASSWORD\" }\ngrants = { blog = \"read\" }")?;
    settings(&old, &["apply"], &file).done();
    let exported = old.done(&["settings", "export"]).out;
    drop(old);

    let new = two_regions()?;
    std::fs::write(&file, format!("{exported}\n[namespaces.clash]\ndb = 3\n"))?;
    let clash = format!("settings.toml:{}: cannot create namespace clash", exported.lines().count() + 3);
    settings(&new, &["apply"], &file).reports(1, &[&clash, "shop already has database 3"]);
    assert_ne!(new.get("/v1/regions")["lease_ms"], 20_000);
    assert!(new.get("/v1/namespaces")["namespaces"][1].is_null(), "a mistake changes nothing");

    std::fs::write(&file, &exported)?;
    settings(&new, &["diff"], &file).says(3, &["create namespace shop", "-> 20s"]);
    settings(&new, &["apply", "--no-wait"], &file).says(0, &["Applied 5 changes"]);
    assert_eq!(new.done(&["settings", "export"]).out, exported);
    settings(&new, &["diff", "--prune"], &file).says(0, &["No changes"]);
    for login in ["AUTH shop secret", "AUTH web another"] {
        assert_eq!(new.served_at(na(0), login), "+OK");
    }
    Ok(())
}

#[test]
fn a_preview_counts_the_sessions_that_the_change_then_ends() -> anyhow::Result<()> {
    let cluster = Cluster::start(&crate::spec("na", 1))?;
    cluster.set_default(&[("fields", "json"), ("user_path", "user"), ("max_sessions_per_user", "9")]);
    for (key, user) in [("a", 1), ("b", 1), ("c", 1), ("d", 2)] {
        assert_eq!(cluster.served_at(na(0), &format!("SET {key} '{{\"user\":{user}}}'")), "+OK");
    }
    let limit = ["namespace", "set", "default", "--max-sessions-per-user", "1"];
    cluster.done(&[&limit[..], &["--dry-run"]].concat()).says(0, &["9 -> 1", "Ends 2 sessions"]);
    assert_eq!(cluster.get("/v1/namespaces/default")["settings"]["max_sessions_per_user"], "9");
    cluster.done(&limit).reports(0, &["Ends 2 sessions"]);
    until("they have ended", || cluster.served_at(na(0), "EXISTS a b c d") == ":2");
    Ok(())
}

//! A cluster is lost, and the backup job now runs against its replacement, which has the same configuration and cluster id.

use super::restore::{in_s3, object_names, s3_request, seaweedfs};
use crate::wire;
use serde_json::Value;
use sojourn_admin::api::{ClusterIdentity, ClusterMatch};
use sojourn_test_kit::{Said, cluster::Cluster, said, until_found, workspace};
use std::{fs, path::PathBuf, time::Duration};

/// The id of the cluster in [`released_backup`].
const CLUSTER_ID: &str = "422d7342d527f84ca89b1c5f430ccb96";

fn released_backup(commit: &str) -> PathBuf {
    workspace().join(format!("node/tests/released/{commit}-europe.sojourn"))
}

fn empty_cluster() -> Cluster {
    crate::spec("na", 1).set("region.world", CLUSTER_ID).serve()
}

async fn cluster_with_a_session() -> Cluster {
    let node = empty_cluster();
    wire::Client::connect(node.first().resp).await.expect("SET sess:1 kept EX 3600", "+OK").await;
    node
}

fn run(node: &Cluster, line: &str) -> Said {
    said(crate::sojourn().args(line.split(' ')).env("SOJOURN_NODE", node.first().http.to_string()))
}

/// The arguments of the command that `doctor` advises for backups; empty if they are healthy.
fn advice(run: impl Fn(&str) -> Said, flags: &str) -> String {
    let report: Value = serde_json::from_str(&run(&format!("doctor -o json --lasting 0ms {flags}")).out).expect("JSON");
    let finding = report["findings"].as_array().expect("findings").iter().find(|finding| finding["kind"] == "backup");
    finding.map_or("", |finding| finding["remedy"].as_str().expect("a fix")).trim_start_matches("sojourn ").to_owned()
}

/// Waits for advice that depends on the session count, which nodes refresh periodically.
fn advice_to(start: &str, run: impl Fn(&str) -> Said, flags: &str) -> String {
    until_found(start, || advice(&run, flags), |advice| advice.starts_with(start))
}

#[tokio::test]
async fn a_replacement_does_not_overwrite_the_lost_clusters_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let [file, link] = ["1.sojourn", "latest"].map(|name| directory.path().join(name).display().to_string());
    let (backup, check) = (format!("backup {file}"), format!("--backup {file}"));
    let lost = cluster_with_a_session().await;
    fs::write(&file, "").expect("written");
    for _night in 0..2 {
        run(&lost, &backup).done();
    }
    drop(lost);
    let only_copy = fs::read(&file).expect("read");
    std::os::unix::fs::symlink(&file, &link).expect("a link");

    let replacement = empty_cluster();
    let run = |line: &str| run(&replacement, line);
    run(&backup).reports(1, &["another cluster with the same `region.world`", "--overwrite"]);
    run(&format!("backup {link}")).reports(1, &["another cluster"]);
    assert_eq!(fs::read_dir(directory.path()).expect("read").count(), 2, "no partial file or copy is left");
    run(&format!("{} --accept-revived", advice_to("restore", run, &check))).reports(0, &["Restored 1 session"]);

    run(&backup).reports(1, &["another cluster"]);
    let elsewhere = advice_to("backup", run, &check);
    run(&elsewhere).done();
    assert_eq!(advice(run, &format!("{check} {}", elsewhere.split(' ').nth(1).expect("a file"))), "");
    assert_eq!(fs::read(&file).expect("read"), only_copy);

    run(&format!("{backup} --overwrite")).done();
    assert_eq!(advice(run, &check), "");
}

#[test]
fn a_backup_whose_cluster_is_unknown_is_kept_once() {
    let node = empty_cluster();
    let of_release = fs::read(released_backup("6ed93b8")).expect("read");
    for previous in [&of_release[..], &of_release[..40], b"SOJOURN\x63 of a later version"] {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("1.sojourn");
        let backup = format!("backup --quiet {}", file.display());
        fs::write(&file, previous).expect("written");
        run(&node, &backup).reports(0, &["may belong to another cluster", ".kept"]);
        assert_eq!(run(&node, &backup).err, "");
        let others = fs::read_dir(directory.path()).expect("read").flatten().filter(|entry| entry.path() != file);
        assert_eq!(Vec::from_iter(others.map(|entry| fs::read(entry.path()).expect("read"))), [previous]);

        fs::copy(released_backup("c9dcabc"), &file).expect("copied");
        run(&node, &backup).reports(1, &["backup of another cluster, started"]);
    }
}

#[test]
fn replacing_nodes_does_not_make_a_cluster_another_one() {
    let cluster = |parts: &str| ClusterIdentity {
        world: "7".to_owned(),
        fingerprints: parts.split(' ').map(str::to_owned).collect(),
    };
    let before = cluster("node-0-1=a node-0-2=b");
    assert_eq!(before.compare(&cluster("node-0-2=b node-0-3=c")), ClusterMatch::Same);
    assert_eq!(before.compare(&cluster("node-0-3=c node-0-4=d")), ClusterMatch::Unknown);
    assert_eq!(before.compare(&cluster("node-0-2=x node-0-3=c")), ClusterMatch::Different);
}

#[tokio::test]
#[ignore = "needs SeaweedFS: run by .ci/full"]
async fn a_replacement_neither_prunes_nor_overwrites_the_lost_clusters_objects() {
    const NIGHTLY: &str = "backup s3://sessions/p/ --keep 1";
    const CHECK: &str = "--backup s3://sessions/p/";
    let Some(server) = seaweedfs() else { return };
    let released = released_backup("6ed93b8").display().to_string();
    let upload = |key: &str| s3_request(&server, &["-T", &released], &format!("sessions/{key}")).done();
    upload("p/cluster-20200101T000000Z.sojourn");
    let lost = cluster_with_a_session().await;
    in_s3(&server, &lost.first().http.to_string(), "secret", NIGHTLY).done();
    drop(lost);
    let before = object_names(&server);
    assert_eq!(before.len(), 2, "the backup of an earlier version is not pruned");
    let url = format!("s3://sessions/{}", before[1]);

    let replacement = empty_cluster();
    let run = |line: &str| in_s3(&server, &replacement.first().http.to_string(), "secret", line);
    let restore = advice_to(&format!("restore {url} "), run, CHECK);
    run(&format!("backup {url}")).reports(1, &["another cluster", "--overwrite"]);
    for _night in 0..2 {
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        run(NIGHTLY).reports(0, &["skipped 2 backups", &url]);
        let after = object_names(&server);
        assert!(after.len() == 3 && after.starts_with(&before), "{after:?}");
    }
    run("restore s3://sessions/p/ --accept-revived").reports(1, &["name one backup", &url]);
    run(&format!("{restore} --accept-revived")).reports(0, &["Restored 1 session"]);

    upload("q");
    run("backup s3://sessions/q").reports(0, &["kept as s3://sessions/q."]);
    let kept = object_names(&server).pop().expect("a copy");
    assert!(run(&format!("backup verify s3://sessions/{kept}")).done().contains("665 sessions"));
    assert_eq!(advice(run, CHECK), "");
    let stale = advice(run, &format!("{CHECK} --backup-age 1ms,2ms"));
    assert!(stale.starts_with("backup s3://sessions/p/ "), "{stale}");
}

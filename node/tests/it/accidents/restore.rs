//! Sessions that were deleted by mistake, and backups in S3-compatible storage.

use super::follow_all;
use sojourn_test_kit::{
    Launch, Said,
    cluster::{Cluster, eu, na},
    free_ports, required, said,
    servers::Server,
    until,
};
use std::{fs, process::Command, thread::sleep, time::Duration};

fn one_node() -> Cluster {
    crate::spec("na", 1).dev()
}

#[test]
fn the_runbook_undoes_a_flushall() {
    let world = one_node();
    assert_eq!(world.answer_at(na(0), "SET sess:1 kept EX 3600"), "+OK");
    world.done(&["backup", &world.data_dir.join("1.sojourn").to_string_lossy()]);
    assert_eq!(world.answer_at(na(0), "FLUSHALL"), "+OK");
    follow_all(&world, "deleted.md");
    assert_eq!(world.answer_at(na(0), "GET sess:1"), "kept");
}

#[test]
fn a_restore_keeps_the_home_regions_that_exist() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("backup").display().to_string();
    let old = crate::spec("na,eu,apac", 1).dev();
    for (port, id) in [(na(0), "na"), (eu(0), "eu"), (eu(0) + 100, "apac")] {
        assert_eq!(old.answer_at(port, &format!("SET {id} 1 EX 3600")), "+OK");
    }
    old.wait_for_count(na(0), 3);
    old.done(&["backup", &file]);
    drop(old);
    // apac has the number that eu had.
    let new = crate::spec("na,apac", 1).serve();
    until("the dashboard lists the other region's node", || new.live(2)["remote_nodes"]["apac"][0] == "apac-0");
    new.run(&["restore", &file, "--accept-revived"]).reports(0, &["Restored 3 sessions"]);
    assert_eq!(["na", "eu", "apac"].map(|id| new.json(&["session", "get", id])["home"].clone()), ["na", "na", "apac"]);
}

/// SeaweedFS, where the user `backup` may use the bucket `sessions`.
pub fn seaweedfs() -> Option<Server> {
    let (program, first_port) = (required("weed")?, free_ports(7));
    let server = Server::start(|address, directory| {
        let users = r#"{"identities": [{"name": "backup", "actions": ["Admin"],
            "credentials": [{"accessKey": "backup", "secretKey": "secret"}]}]}"#;
        fs::write(directory.join("users.json"), users)?;
        let names = [
            "master.port",
            "master.port.grpc",
            "volume.port",
            "volume.port.grpc",
            "filer.port",
            "filer.port.grpc",
            "s3.port.grpc",
        ];
        let ports = (first_port..).zip(names).map(|(port, name)| format!("-{name}={port}"));
        Ok(Launch::new("seaweedfs", program.clone(), directory)
            .arguments([
                "server",
                "-ip=127.0.0.1",
                "-s3",
                "-s3.port.iceberg=0",
                "-master.volumeSizeLimitMB=64",
                "-volume.max=100",
            ])
            .arguments(ports.chain([format!("-s3.port={}", address.port())]))
            .arguments([
                format!("-dir={}", directory.display()),
                format!("-s3.config={}/users.json", directory.display()),
            ]))
    });
    let server = server.expect("it starts");
    until("the bucket is created", || s3_request(&server, &["-X", "PUT"], "sessions").code == 0);
    Some(server)
}

pub fn s3_request(server: &Server, curl_flags: &[&str], path: &str) -> Said {
    let signed = ["-sSf", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "backup:secret"];
    let payload = ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"];
    said(
        Command::new("curl")
            .args(signed)
            .args(payload)
            .args(curl_flags)
            .arg(format!("http://{}/{path}", server.address)),
    )
}

/// Runs a `sojourn` command against `node`, with `server` as its S3 endpoint.
pub fn in_s3(server: &Server, node: &str, secret: &str, line: &str) -> Said {
    let mut command = crate::sojourn();
    command.args(line.split(' ')).env_clear().env("SOJOURN_NODE", node);
    command.env("AWS_ENDPOINT_URL", format!("http://{}", server.address));
    said(command.env("AWS_ACCESS_KEY_ID", "backup").env("AWS_SECRET_ACCESS_KEY", secret))
}

pub fn object_names(server: &Server) -> Vec<String> {
    let listed = s3_request(server, &[], "sessions").done();
    Vec::from_iter(listed.split("<Key>").skip(1).filter_map(|rest| Some(rest.split_once('<')?.0.to_owned())))
}

#[test]
#[ignore = "needs SeaweedFS: run by .ci/full"]
fn backups_in_s3_are_named_pruned_checked_and_restored() {
    let Some(server) = seaweedfs() else { return };
    let world = one_node();
    let with_secret = |secret: &str, line: &str| in_s3(&server, &world.at(2), secret, line);
    let run = |line: &str| with_secret("secret", line);
    let names = || object_names(&server);
    let problems = || run("doctor --backup s3://sessions/nightly/").out;
    assert!(problems().contains("there is no backup under this prefix"));
    with_secret("wrong", "backup s3://sessions/nightly/")
        .reports(1, &["cannot write s3://sessions/nightly/", "AWS_SECRET_ACCESS_KEY"]);
    run("backup s3://sessions/nightly/one.sojourn --keep 2").reports(1, &["end the URL with a slash"]);
    run("backup s3://sessions/nightly/by-hand.sojourn").done();
    s3_request(&server, &["-X", "PUT"], "sessions/nightly/europe-20200101T000000Z.sojourn").done();
    for _ in 0..2 {
        run("backup s3://sessions/nightly/ --keep 2").done();
        sleep(Duration::from_millis(1_100));
    }
    let before = names();

    // More than one part, even compressed.
    let values = Vec::from_iter(
        (0..700).map(|_| String::from_iter((0..1_800).map(|_| format!("{:x}", rand::random::<u128>())))),
    );
    for (number, value) in values.iter().enumerate() {
        assert_eq!(world.answer_at(na(0), &format!("SET sess:{number} {value} EX 3600")), "+OK");
    }
    let said = run("backup s3://sessions/nightly/ --keep 2").err;
    let url = said.split_whitespace().find(|word| word.starts_with("s3://")).expect("a URL").trim_end_matches('.');
    let newest = url.trim_start_matches("s3://sessions/");
    assert_eq!(names(), [&before[0], &before[2], newest, &before[3]], "the oldest one with its label is gone");
    assert!(!problems().contains("backup was found") && !problems().contains("newest backup"), "{}", problems());

    assert_eq!(world.answer_at(na(0), "FLUSHALL"), "+OK");
    run("restore s3://sessions/nightly/ --undelete --accept-revived").reports(1, &["name one backup", url]);
    run(&format!("restore {url} --undelete --accept-revived")).done();
    assert_eq!(world.answer_at(na(0), "DBSIZE"), ":700");
    assert_eq!(world.answer_at(na(0), "GET sess:699"), values[699]);

    let unit = fs::read_to_string(sojourn_test_kit::workspace().join("deploy/systemd/sojourn-backup.service"))
        .expect("a unit");
    let script = unit.split_once("ExecStart=").and_then(|(_, rest)| rest.split('\'').nth(1)).expect("a script");
    let mut timer = Command::new("/bin/sh");
    timer.arg("-c").arg(script.replace("$$", "$").replace("/usr/bin/sojourn", &crate::program())).env_clear();
    timer.env("SOJOURN_NODE", world.at(2)).env("AWS_ENDPOINT_URL", format!("http://{}", server.address));
    timer.env("AWS_ACCESS_KEY_ID", "backup\n").env("AWS_SECRET_ACCESS_KEY", "secret\n");
    sojourn_test_kit::said(timer.env("BACKUP_URL", "s3://sessions/timer/")).done();
    assert!(names().iter().any(|name| name.starts_with("timer/cluster-")));
}

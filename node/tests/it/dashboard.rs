//! The dashboard in a real browser, before a real world of which nodes are killed.

use sojourn_test_kit::{required, said, until};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The files that click, and what they need of npm.
const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/browser");

#[test]
fn somebody_who_is_woken_sees_what_is_wrong_and_mends_it() {
    let [Some(node), Some(npm), Some(chromium)] = ["node", "npm", "chromium"].map(required) else { return };
    let scripts = installed(&npm);
    let world = crate::spec("na", 3).dev();
    world.set_default(&[("fields", "json"), ("user_path", "user")]);
    let mut client = redis::Client::open(("127.0.0.1", world.base_port + 1)).expect("an address");
    for (id, user) in [("a", "ada"), ("b", "ada"), ("c", "ada"), ("d", "<img src=x onerror=alert(1)>")] {
        let value = serde_json::json!({ "user": user }).to_string();
        until("it is kept", || {
            redis::cmd("SET").arg(id).arg(&value).arg("EX").arg(3_600).query::<()>(&mut client).is_ok()
        });
    }

    // Followers learn a moment later what a leader has acknowledged.
    until("all sessions are counted", || world.get("/v1/stats")["sessions"] == 4);
    let stats = world.get("/v1/stats");
    let own = &stats["nodes"]["na-0"];
    assert_eq!(own["operations"]["set"]["ok"], 4, "{stats}");
    assert!(stats["average_bytes"].as_u64() > Some(10) && own["writes"]["p99_ms"].is_f64(), "{stats}");
    until("the figures are in the history", || {
        let hour = world.get("/v1/stats/history?span=hour");
        hour["figures"]["sessions"].as_array().expect("values").contains(&4.0.into())
    });
    until("another node's memory and disk are in the history", || {
        let hour = world.get("/v1/stats/history?span=hour&nodes=na-1,unknown");
        let nodes = hour["nodes"].as_object().expect("nodes");
        let has_values =
            |name: &str| nodes["na-1"][name].as_array().expect("values").iter().any(|value| value.is_f64());
        nodes.keys().eq(["na-1"]) && has_values("memory_mib") && has_values("disk_percent")
    });

    let mut clicks = Command::new(node);
    clicks.arg(scripts.join("dashboard.mjs")).env("CHROMIUM", chromium).env("DATA_DIR", &world.data_dir);
    clicks.env("SOJOURN", crate::program()).env("PAGE", format!("http://127.0.0.1:{}", world.base_port + 2));
    eprint!("{}", said(&mut clicks).done());
}

/// Copies the scripts to where their packages may be put, and installs these if others are there.
fn installed(npm: &Path) -> PathBuf {
    let to = Path::new(env!("CARGO_TARGET_TMPDIR")).join("browser");
    fs::create_dir_all(&to).expect("a directory");
    for file in fs::read_dir(SCRIPTS).expect("the scripts") {
        let file = file.expect("a file").path();
        if let Some(name) = file.file_name().filter(|_| file.is_file()) {
            fs::copy(&file, to.join(name)).expect("copied");
        }
    }
    let [lock, stamp] = ["package-lock.json", "installed"].map(|name| to.join(name));
    let wanted = fs::read(lock).expect("the lock file");
    if fs::read(&stamp).is_ok_and(|installed| installed == wanted) {
        return to;
    }
    said(Command::new(npm).args(["ci", "--no-audit", "--no-fund"]).current_dir(&to)).done();
    fs::write(stamp, wanted).expect("written");
    to
}

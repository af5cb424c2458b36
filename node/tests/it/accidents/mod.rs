//! Production accidents on real processes. The way out of each is its runbook, whose commands are run as they are written.

mod corruption;
mod lost_quorum;
mod memory;
mod panics;
mod replacement;
mod restore;
mod stopping;

use rustix::process::{Pid, Signal, kill_process};
use sojourn_gateway::health::Figures;
use sojourn_test_kit::{Said, cluster::Cluster, http_get, until, workspace};
use std::fs;

/// A metric of a node of the first region; `None` while it does not tell.
fn metric(world: &Cluster, node: u16, name: &str) -> Option<f64> {
    let (_, text) = http_get(([127, 0, 0, 1], world.base_port + 10 * node + 2).into(), "/metrics").ok()?;
    Figures::parse(&text).sum(&format!("sojourn_{name}"))
}

/// Stops a node of the first region in order, so that it writes a checkpoint.
pub fn terminate(world: &Cluster, node: u16) {
    let pid = || {
        let nodes: serde_json::Value = serde_json::from_str(&world.dev(&["status", "-o", "json"]).out).expect("JSON");
        Pid::from_raw(nodes[usize::from(node)]["pid"].as_i64()?.try_into().ok()?)
    };
    kill_process(pid().expect("it runs"), Signal::TERM).expect("signalled");
    until("the node has stopped", || pid().is_none());
}

/// The commands in a runbook, without comments.
fn commands(page: &str) -> Vec<String> {
    let text = fs::read_to_string(workspace().join("docs/runbooks").join(page)).expect("a runbook");
    let lines = text.lines().filter_map(|line| line.strip_prefix("    "));
    lines.filter_map(|line| Some(line.split('#').next()?.trim().to_owned())).filter(|line| !line.is_empty()).collect()
}

/// Runs a runbook's command, with `na-0` as its `NODE`. `sojourn dev` stands in for systemd.
fn follow(world: &Cluster, command: &str) -> Said {
    let (data_dir, log) = (world.data_dir.join("na-0"), world.data_dir.join("na-0.log"));
    let line = match command.strip_prefix("ssh NODE ").unwrap_or(command) {
        "sudo systemctl stop sojourn" => format!("sojourn dev kill na-0 --data-dir {}", world.data_dir.display()),
        "sudo systemctl start sojourn" => format!("sojourn dev start na-0 --data-dir {}", world.data_dir.display()),
        line => line.trim_start_matches("sudo -u sojourn ").trim_start_matches("sudo ").to_owned(),
    };
    let line = line
        .replace("journalctl -u sojourn", &format!("cat {}", log.display()))
        .replace("/var/lib/sojourn", &data_dir.to_string_lossy())
        .replace("/var/backups/sojourn", &world.data_dir.to_string_lossy())
        .replace("127.0.0.1:7402", &world.at(2));
    world.paste(&format!("export SOJOURN_NODE={}; {line}", world.at(2)), &world.data_dir)
}

/// Runs all commands of a runbook, and returns what they print. Only `doctor` may fail, since it reports the accident.
fn follow_all(world: &Cluster, page: &str) -> String {
    let outputs = commands(page).into_iter().map(|command| {
        let said = follow(world, &command);
        assert!(said.code == 0 || command == "sojourn doctor", "{command}: {said:?}");
        said.out + &said.err
    });
    outputs.collect()
}

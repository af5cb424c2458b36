//! Hands a cluster's nodes to `sojourn dev`, and controls them through its commands.

use super::{Cluster, READY_TIMEOUT};
use crate::{Child, PATIENCE, Said, said, until, wait_until};
use anyhow::{Context, ensure};
use rustix::process::Signal;
use serde_json::Value;
use std::{fs, path::Path, process::Command};

/// The last line that `sojourn dev` prints when the cluster is ready.
const READY: &str = "Ctrl-C ends all of it.";

impl Cluster {
    /// Starts `sojourn dev` of this build on the cluster's ports and data, and waits until it is ready.
    ///
    /// # Errors
    /// It exits, or is not ready in time; the text has the end of its output.
    pub fn start_dev(&mut self, program: &Path) -> anyhow::Result<()> {
        let spec = &self.layout.spec;
        ensure!(
            spec.regions.iter().zip(["na", "eu", "apac"]).all(|(region, usual)| region == usual),
            "`sojourn dev` would use ports that are reserved for another test: begin with the regions na, eu, apac"
        );
        let mut launch = self.layout.launch("dev", "dev", &[]).arguments([
            format!("--base-port={}", self.base_port),
            format!("--data-dir={}", self.data_dir.display()),
            format!("--regions={}", spec.regions.join(",")),
            format!("--nodes={}", spec.nodes),
        ]);
        if !spec.delays.is_empty() {
            let delays = spec.delays.iter().map(|(one, other, delay)| format!("{one}-{other}={}ms", delay.as_millis()));
            launch = launch.arguments([format!("--wan-delay={}", Vec::from_iter(delays).join(","))]);
        }
        launch.program = program.to_owned();
        // The log also has the output of earlier starts.
        let log = launch.log();
        let starts = || fs::read_to_string(&log).unwrap_or_default().matches(READY).count();
        let (before, mut child) = (starts(), Child::start(launch)?);
        wait_until("`sojourn dev` to be ready", READY_TIMEOUT, || !child.is_running() || starts() > before)
            .with_context(|| child.tail())?;
        ensure!(child.is_running(), "`sojourn dev` exited:\n{}", child.tail());
        self.supervisor = Some(child);
        Ok(())
    }

    /// `sojourn dev <act>`.
    pub fn dev(&self, act: &[&str]) -> Said {
        said(Command::new(self.cli()).arg("dev").args(act).arg("--data-dir").arg(&self.data_dir))
    }

    /// The same for each node of a region of three.
    pub fn dev_all(&self, act: &str, region: &str) {
        (0..3).for_each(|node| drop(self.dev(&[act, &format!("{region}-{node}")]).done()));
    }

    /// The process ids of the nodes that `sojourn dev` runs.
    pub fn pids(&self) -> Vec<i32> {
        let nodes: Vec<Value> = serde_json::from_str(&self.dev(&["status", "-o", "json"]).out).expect("JSON");
        nodes.iter().filter_map(|node| node["pid"].as_i64()).map(|pid| i32::try_from(pid).expect("a pid")).collect()
    }

    /// Kills `sojourn dev`, and waits until its nodes have exited. The data stays.
    pub fn kill_dev(&mut self) {
        let pids = self.pids();
        self.supervisor = None;
        until("the nodes exit with their supervisor", || have_exited(&pids));
    }

    /// Sends Ctrl-C to `sojourn dev`, which must stop its nodes and then exit successfully. The data stays.
    pub fn interrupt_dev(&mut self) {
        let pids = self.pids();
        self.supervisor.take().expect("it runs").stop_with(Signal::INT, PATIENCE).expect("a clean exit");
        assert!(have_exited(&pids), "a node outlived Ctrl-C");
    }
}

fn have_exited(pids: &[i32]) -> bool {
    pids.iter().all(|pid| !Path::new(&format!("/proc/{pid}")).exists())
}

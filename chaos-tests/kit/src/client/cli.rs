//! Runs admin commands against a cluster.

use super::transient::is_transient;
use crate::{
    PATIENCE, Said,
    cluster::{Cluster, Region},
    said, until_found,
};
use serde_json::Value;
use std::{path::Path, process::Command, time::Instant};

impl Cluster {
    /// Runs `sojourn` with these arguments against this world.
    pub fn run(&self, arguments: &[&str]) -> Said {
        let nodes = [2, 12, 22].map(|port| self.at(port)).join(",");
        let mut command = Command::new(self.cli());
        command.args(arguments).env("SOJOURN_NODE", nodes).env("SOJOURN_NAMESPACE_PASSWORD", "secret");
        said(&mut command)
    }

    /// As [`Cluster::run`], for what must succeed. It is repeated after transient errors only.
    pub fn done(&self, arguments: &[&str]) -> Said {
        let began = Instant::now();
        loop {
            let said = self.run(arguments);
            if said.code == 0 {
                return said;
            }
            assert!(is_transient(&said.err) && began.elapsed() < PATIENCE, "{arguments:?}: {said:?}");
        }
    }

    /// As [`Cluster::done`], for what answers JSON.
    pub fn json(&self, arguments: &[&str]) -> Value {
        let said = self.done(&[arguments, &["-o", "json"]].concat());
        serde_json::from_str(&said.out).expect("JSON")
    }

    /// As [`Cluster::run`], at the node with this HTTP port.
    pub fn run_at(&self, port: u16, arguments: &[&str]) -> Said {
        self.run(&[arguments, &["--node", &self.at(port)]].concat())
    }

    /// As [`Cluster::done`], at the node with this HTTP port.
    pub fn done_at(&self, port: u16, arguments: &[&str]) -> Said {
        self.done(&[arguments, &["--node", &self.at(port)]].concat())
    }

    /// What the node with this HTTP port shows as JSON at present; null if it does not.
    pub fn shown_at(&self, port: u16, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.run_at(port, &[arguments, &["-o", "json"]].concat()).out).unwrap_or_default()
    }

    /// Changes settings of the default namespace, and waits until all nodes have heard of that.
    pub fn set_default(&self, settings: &[(&str, &str)]) {
        let flags =
            settings.iter().flat_map(|(name, value)| [format!("--{}", name.replace('_', "-")), value.to_string()]);
        let flags: Vec<String> = flags.collect();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        self.done(&[&["namespace", "set", "default"], &flags[..]].concat());
        for http in self.regions().iter().flat_map(Region::nodes).map(|node| node.http) {
            let shown = || self.shown_at(http.port() - self.base_port, &["namespace", "show", "default"]);
            let has_heard = |shown: &Value| settings.iter().all(|(name, value)| shown["settings"][*name] == *value);
            until_found(&format!("{http} has heard of the settings"), shown, has_heard);
        }
    }

    /// The exit code of `sojourn doctor` with these flags, and what it finds.
    pub fn findings(&self, flags: &[&str]) -> (i32, Vec<Value>) {
        let Said { code, out, err } = self.run(&[&["doctor", "--output=json"], flags].concat());
        let mut said: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}{err}"));
        (code, serde_json::from_value(said["findings"].take()).expect("a list"))
    }

    /// Pastes a line into a shell that stands in `directory`, and that finds `sojourn`.
    pub fn paste(&self, line: &str, directory: &Path) -> Said {
        let path = format!("{}:/usr/bin:/bin", self.cli().parent().expect("a directory").display());
        said(Command::new("/bin/sh").args(["-c", line]).current_dir(directory).env("PATH", path))
    }
}

/// The entry of a list that has this name under `key`; null if there is none.
pub fn entry<'a>(list: &'a Value, key: &str, name: &str) -> &'a Value {
    list.as_array().into_iter().flatten().find(|entry| entry[key] == name).unwrap_or(&Value::Null)
}

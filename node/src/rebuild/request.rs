//! Restarts the process for a rebuild. It keeps its process id, so this needs no service manager.

use super::RebuildNote;
use crate::config::NodeConfig;
use sojourn_cluster::{backend::Backend, node::RegionNode};
use std::{collections::BTreeSet, env, os::unix::process::CommandExt, process::Command};

/// The hidden flags of `sojourn serve` that carry a request.
const FLAG_PREFIX: &str = "--rebuild-";

/// What a process that has found corruption passes on to its successor.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct RebuildRequest {
    /// What is corrupt.
    #[arg(long = "rebuild-reason", hide = true, default_value = "")]
    pub reason: String,
    /// The peer addresses of other nodes. Without any, nothing is requested.
    #[arg(long = "rebuild-peer", hide = true)]
    pub peers: Vec<String>,
}

impl RebuildRequest {
    /// The request of a running node.
    pub fn of_running(node: &RegionNode, reason: &str) -> Self {
        let (region, this) = (node.store.region(), node.host.identity().2);
        let others = region.members.values().filter(|member| member.id != this);
        Self { reason: reason.to_owned(), peers: others.map(|member| member.addresses.peers.clone()).collect() }
    }

    /// The request of a node that has failed to start, with the peers of the `earlier` one.
    pub fn of_stopped(config: &NodeConfig, earlier: &Self, reason: &str) -> Self {
        let founders = config.founders.iter().map(|member| member.addresses.peers.clone());
        let noted = RebuildNote::read(&config.data_dir).members.into_values();
        let mut peers =
            BTreeSet::from_iter(founders.chain(noted).chain(config.join.clone()).chain(earlier.peers.clone()));
        peers.remove(&config.addresses_of(config.join.is_none().then(|| config.founder_id())).peers);
        Self { reason: reason.to_owned(), peers: peers.into_iter().collect() }
    }

    /// Replaces this process. Returns only if that is impossible or useless.
    pub fn restart(&self) {
        if self.peers.is_empty() {
            return;
        }
        tracing::warn!("restarting to rebuild this node from its peers");
        // The path is gone if a package upgrade has replaced the program.
        let program = env::current_exe().ok().filter(|path| path.exists()).unwrap_or_else(|| "/proc/self/exe".into());
        let mut arguments = env::args_os();
        let error = Command::new(program)
            .arg0(arguments.next().unwrap_or_default())
            .args(arguments.filter(|argument| !argument.to_string_lossy().starts_with(FLAG_PREFIX)))
            .arg(format!("{FLAG_PREFIX}reason={}", self.reason.replace('\0', "")))
            .args(self.peers.iter().map(|peer| format!("{FLAG_PREFIX}peer={peer}")))
            .exec();
        tracing::error!(%error, "cannot restart the process");
    }
}

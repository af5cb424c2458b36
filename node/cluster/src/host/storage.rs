//! A node's log and storage engine, which all its Raft groups share.

use super::{
    Host, NodeOptions,
    erasure::Erased,
    options::{control_group, founding_of, is_shard},
};
use sojourn_consensus::{
    peers::{RemoteRoster, Rpc},
    raft::{GroupOptions, GroupParts, RaftServer},
};
use sojourn_core::control::{Founding, GroupTiming};
use sojourn_storage::{
    engine::{Storage, blocking},
    env::Env,
    log::{GroupId, Log},
    scrub::scrub,
};
use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

/// See [`GroupOptions::commit_news_delay`]. Clients are answered by a shard's leader, so hardly anybody waits for
/// followers to apply an entry. From fifty entries a second on, no append is sent only to announce a commit.
const SHARD_COMMIT_NEWS_DELAY: Duration = Duration::from_millis(25);

/// What it takes to start, check and erase the replicas on a node.
pub struct LocalStorage {
    pub(crate) host: Arc<Host>,
    pub(crate) log: Log,
    pub(crate) engine: Storage,
    /// The Raft groups that the other nodes of this region can reach.
    pub(crate) inbox: Arc<RaftServer>,
    pub(crate) erased: Erased,
}

impl LocalStorage {
    /// The log that all groups of this node share, for metrics.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Reads all stored data once, slowly, to find corruption.
    ///
    /// # Errors
    /// It cannot be read.
    pub async fn scrub(&self) -> std::io::Result<()> {
        let (env, storage, log) = (&self.host.env, &self.engine, &self.log);
        let (own_env, engine, log) = (env.clone(), storage.engine().clone(), log.clone());
        blocking(env, "scrub", async move { scrub(&own_env, &*engine, &log).await }).await
    }

    /// What it takes to start the replica of a group on this node.
    pub(crate) fn parts(&self, group: GroupId) -> GroupParts {
        group_parts(&self.host.env, &self.log, &self.host.peers.rpc, &self.engine, &self.host.options, group)
    }

    /// The foundings of the control group of which this node's log has entries.
    pub(crate) fn control_foundings(&self) -> BTreeSet<Founding> {
        self.log.groups().into_iter().filter_map(founding_of).collect()
    }

    /// What it takes to start this node's replica of the control group, which reaches other regions over `rpc`.
    pub(crate) fn control_parts(&self, rpc: &Rpc, founding: Founding, timing: GroupTiming) -> GroupParts {
        let options = GroupOptions {
            heartbeat: Duration::from_millis(timing.heartbeat_ms()),
            election_min: Duration::from_millis(timing.election_ms_min()),
            election_max: Duration::from_millis(timing.election_ms_max()),
            confirm_timeout: Duration::from_millis(timing.confirm_ms()),
            ..self.host.options.group.clone()
        };
        let node = RemoteRoster::number(self.host.options.region, self.host.options.node);
        let rpc = rpc.with_own_region(self.host.options.region, &self.host.peers.rpc);
        GroupParts { node, rpc, options, ..self.parts(control_group(founding)) }
    }

    /// The file in which the node keeps the control group's state as it last knew it.
    pub fn control_file(&self) -> PathBuf {
        self.host.options.snapshots.with_file_name("control")
    }
}

pub(crate) fn group_parts(
    env: &Env,
    log: &Log,
    rpc: &Rpc,
    storage: &Storage,
    options: &NodeOptions,
    group: GroupId,
) -> GroupParts {
    // Other nodes act on the state of the other groups, so they should learn of a commit soon.
    let news_delay = if is_shard(group) { SHARD_COMMIT_NEWS_DELAY } else { options.group.commit_news_delay };
    GroupParts {
        node: options.node,
        group,
        log: log.clone(),
        rpc: rpc.clone(),
        env: env.clone(),
        engine: storage.engine().clone(),
        snapshots: options.snapshots.clone(),
        options: GroupOptions { commit_news_delay: news_delay, ..options.group.clone() },
    }
}

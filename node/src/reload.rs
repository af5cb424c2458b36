//! Reads the configuration of a running node again, whenever its file changes and on SIGHUP. The level of the log and the secret of the
//! world hold at once; the log names other keys that have changed, which wait for a restart.

use crate::{
    config::{Faults, Given, changed_keys},
    telemetry::set_levels,
};
use sojourn_cluster::{backend::Backend, node::RegionNode};
use sojourn_core::region::SaidKeys;
use sojourn_storage::env::WatchedFiles;

/// The keys that need no restart.
const AT_ONCE: [&str; 3] = ["log.level", "world.secret", "world.secret_before"];

/// Follows the configuration that a node was started with, for as long as it runs.
pub async fn follow(node: RegionNode, started: Given, mut watched: WatchedFiles) {
    let mut said = started.node().ok().and_then(|config| config.other_regions.mint_keys());
    loop {
        if watched.look().await
            && let Err(error) = read(&node, &started, &mut said)
        {
            tracing::error!(%error, "cannot reload the configuration; keeping the current one");
        }
    }
}

fn read(node: &RegionNode, started: &Given, said: &mut Option<SaidKeys>) -> Result<(), Faults> {
    let given = started.again()?;
    let config = given.node()?;
    set_levels(&config.log.level);
    let waiting: Vec<&str> = changed_keys(started, &given).filter(|key| !AT_ONCE.contains(key)).collect();
    if waiting.is_empty() {
        tracing::info!("configuration reloaded");
    } else {
        tracing::warn!(keys = waiting.join(","), "configuration reloaded; these keys need a restart to take effect");
    }
    // Where none is said any more, the region keeps the one that it has.
    let Some(keys) = config.other_regions.mint_keys().filter(|keys| said.as_ref() != Some(keys)) else { return Ok(()) };
    if keys.fit(&node.store.region()) {
        tracing::info!("`world.secret` reloaded");
    } else {
        tracing::error!(
            "the region uses a different `world.secret` and ignores the reloaded one: put the region's current secret \
             in `world.secret_before`, or this node will fail to restart"
        );
    }
    node.mint_keys.follow_secret(keys.clone());
    *said = Some(keys);
    Ok(())
}

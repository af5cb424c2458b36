//! Founds a region by logging the first entry of its system group.

use crate::region::node::Inner;
use sojourn_consensus::raft::encode_change;
use sojourn_core::{
    minted_ids::{MINT_KEY_BYTES, MintKey},
    region::RegionCommand,
};
use sojourn_storage::env::Env;
use std::{sync::Weak, time::Duration};

/// How often a founder checks whether it leads the system group and has to found the region.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Logs the founding of the region, once, at the founder that leads the system group first.
pub(crate) async fn run_bootstrap(node: Weak<Inner>) {
    while let Some(inner) = node.upgrade().filter(|inner| inner.region().world == 0) {
        if inner.system.raft().is_leader() {
            let options = &inner.options;
            let found = RegionCommand::Found {
                world: options.world,
                region: options.region,
                name: options.region_name.clone(),
                mint_key: options.mint_key.clone().unwrap_or_else(|| draw_mint_key(&inner.env)),
                shard_count: options.shard_count,
                spread: options.spread,
                replicas: options.replicas,
                members: options.founders.clone(),
            };
            // The agreed state shows whether this succeeded. A region that is founded now begins with the version of this build.
            if let Ok(found) = encode_change(inner.written().now(), &found) {
                let _again = inner.system.propose(found).await;
            }
        }
        let mut agreed = inner.system.machine().watch();
        drop(inner);
        let _changed = tokio::time::timeout(LOOK_EVERY, agreed.changed()).await;
    }
}

fn draw_mint_key(env: &Env) -> MintKey {
    let mut bytes = [0; MINT_KEY_BYTES];
    for chunk in bytes.chunks_mut(size_of::<u64>()) {
        chunk.copy_from_slice(&env.random.next_u64().to_le_bytes());
    }
    MintKey::new(bytes)
}

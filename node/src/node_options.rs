//! What the layers below are told of a node's configuration.

use crate::config::{NodeConfig, WorldSecret};
use sojourn_cluster::{host::NodeOptions, membership::identity::NodeIdentity};
use sojourn_consensus::{raft::GroupOptions, shard::ProposerOptions};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::{
    engine::{EngineKind, StorageOptions},
    env::Env,
};

/// How many bytes of changes a shard collects before the engine gets them. The engine merges what it gets with what it has, so
/// that a few large writes cost less than many small ones. Even if the disk is slow and every shard has to wait for it, the
/// changes take only a part of the node's memory.
fn unsaved_bytes_max(memory_bytes_max: u64) -> u64 {
    (memory_bytes_max / 128).clamp(16 << 20, 64 << 20)
}

/// The options of a node that knows its identity.
pub fn node_options(env: &Env, config: &NodeConfig, identity: &NodeIdentity, written: WrittenFormat) -> NodeOptions {
    let world = Some(identity.world).filter(|world| *world != 0).or(config.world);
    let memory_bytes_max = config.fields_memory_bytes();
    let is_witness = config.other_regions.is_witness;
    let (shard_count, spread) = if is_witness { (1, 1) } else { (config.shard_count, config.spread) };
    NodeOptions {
        world: world.unwrap_or_else(|| env.random.next_u128().max(1)),
        region: identity.region,
        region_name: identity.region_name.clone(),
        coordinates: config.coordinates_of(&identity.region_name),
        has_neighbours: !config.other_regions.neighbours.is_empty(),
        is_witness,
        is_followed: !config.other_regions.neighbours.is_empty(),
        node: identity.node,
        disk: identity.disk,
        addresses: config.addresses_of(Some(identity.node)),
        zone: config.zone.clone(),
        founder: identity.founder,
        founders: config.founders.clone(),
        mint_key: config.other_regions.secret.as_ref().map(WorldSecret::mint_key),
        shard_count,
        spread,
        replicas: config.replicas,
        storage: StorageOptions {
            kind: EngineKind::Fjall,
            directory: config.data_dir.join("engine"),
            memory_bytes_max,
        },
        snapshots: config.data_dir.join("snapshots"),
        group: GroupOptions { unsaved_bytes_max: unsaved_bytes_max(memory_bytes_max), ..GroupOptions::default() },
        proposer: ProposerOptions { written, ..ProposerOptions::default() },
    }
}

//! What a region does: which operations clients ask its nodes for, how long these take, and how many sessions its shards have.
//! Every node counts its own, and the one that is asked adds them up: see [`crate::status`].
//!
//! Percentiles cannot be added. So nodes tell how many calls took how long.

use sojourn_core::{NamespaceId, NodeId, ShardId, state::Usage};
use sojourn_proto::wire_struct;
use std::collections::BTreeMap;

/// Counts what a node does. Its gateways can.
pub trait ActivityCounter: Send + Sync + 'static {
    /// What the node does at present. Must not block.
    fn activity(&self) -> NodeActivity;
}

/// What a node does.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeActivity {
    /// What clients asked it for, by the kind of operation.
    pub operations: BTreeMap<String, OperationActivity>,
    /// The shards that it leads.
    pub shards: BTreeMap<ShardId, ShardActivity>,
    /// What only it knows of its health, in JSON that its gateways write and read. Empty before format 10.
    pub health: String,
}

/// Operations of one kind, or of several together.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OperationActivity {
    /// How many succeeded since the node started.
    pub ok: u64,
    /// How many were refused.
    pub refused: u64,
    /// How many the region could not answer.
    pub unavailable: u64,
    /// How many there are a second.
    pub per_s: f64,
    /// How long the calls of the last minute took: for each bucket its upper bound in µs, and how many calls are in it.
    /// The last one has no bound, which is [`u64::MAX`].
    pub times_us: BTreeMap<u64, u64>,
}

/// The sessions of a shard.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShardActivity {
    /// How many there are, by namespace.
    pub sessions: BTreeMap<NamespaceId, Usage>,
    /// How many are created a second, of those whose home is this region.
    pub created_per_s: f64,
    /// How many a deadline ends.
    pub expired_per_s: f64,
    /// How many are destroyed.
    pub destroyed_per_s: f64,
}

/// What all nodes of a region do together.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RegionActivity {
    /// All operations.
    pub operations: OperationActivity,
    /// The names of nodes that do not tell what they do, so that it is missing.
    pub silent: Vec<String>,
    /// The names of all its nodes, which other regions know by their numbers. Empty before format 10.
    pub names: BTreeMap<NodeId, String>,
    /// The versions of those that respond. Empty before format 13.
    pub versions: BTreeMap<NodeId, String>,
}

wire_struct!(NodeActivity { operations, shards, @10 health });
wire_struct!(OperationActivity { ok, refused, unavailable, per_s, times_us });
wire_struct!(ShardActivity { sessions, created_per_s, expired_per_s, destroyed_per_s });
wire_struct!(RegionActivity { operations, silent, @10 names, @13 versions });

impl OperationActivity {
    /// Adds other operations, or those of another node.
    pub fn add(&mut self, other: &Self) {
        let Self { ok, refused, unavailable, per_s, times_us } = other;
        self.ok += ok;
        self.refused += refused;
        self.unavailable += unavailable;
        self.per_s += per_s;
        for (bound, calls) in times_us {
            *self.times_us.entry(*bound).or_default() += calls;
        }
    }

    /// The time in ms within which this share of the calls was answered, as far as the buckets tell; `None` without calls.
    /// Calls are taken to be spread evenly over their bucket.
    pub fn within_ms(&self, share: f64) -> Option<f64> {
        let calls = self.times_us.values().sum::<u64>() as f64;
        let (mut lower_us, mut below) = (0, 0.0);
        for (&upper_us, &inside) in self.times_us.iter().filter(|_| calls > 0.0) {
            let inside = inside as f64;
            if inside > 0.0 && below + inside >= share * calls {
                let width_us = if upper_us == u64::MAX { 0 } else { upper_us - lower_us };
                let part = (share * calls - below) / inside;
                return Some((lower_us as f64 + width_us as f64 * part) / 1_000.0);
            }
            (lower_us, below) = (upper_us, below + inside);
        }
        None
    }
}

impl ShardActivity {
    /// How many bytes its sessions have.
    pub fn bytes(&self) -> u64 {
        self.sessions.values().map(|usage| usage.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calls(times_us: &[(u64, u64)]) -> OperationActivity {
        OperationActivity { per_s: 1.5, times_us: times_us.iter().copied().collect(), ..OperationActivity::default() }
    }

    #[test]
    fn latencies_of_several_nodes_are_those_of_all_their_calls() {
        let mut all = calls(&[(1_000, 50), (2_000, 0), (u64::MAX, 0)]);
        all.add(&calls(&[(1_000, 0), (2_000, 50), (u64::MAX, 0)]));
        assert_eq!((all.per_s, all.within_ms(0.5), all.within_ms(0.75)), (3.0, Some(1.0), Some(1.5)));
        assert_eq!(all.within_ms(1.0), Some(2.0));
        all.add(&calls(&[(u64::MAX, 900)]));
        assert_eq!(all.within_ms(0.5), Some(2.0), "longer than the last bound");
        assert_eq!(calls(&[(1_000, 0)]).within_ms(0.5), None);
    }
}

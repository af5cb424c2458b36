//! Zones: sets of a region's nodes that can fail together, and how exposed a Raft group is to the loss of one.

use crate::ids::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// With fewer zones, one of them always has at least half of a group's votes.
pub const ZONES_MIN: usize = 3;

/// The zone of each node that has reported one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones {
    /// Zone names.
    pub by_node: BTreeMap<NodeId, String>,
}

/// How far some voters are from surviving the loss of any zone; lower is better. Without zones, it depends only on their number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exposure {
    /// Voters that would have to move for every zone to hold a minority.
    pub excess: usize,
    /// Voters without a zone. They could be in any: a node joins first, and reports its zone afterwards.
    pub unknown: usize,
}

impl Exposure {
    /// Whether it is no worse in either respect.
    pub fn is_within(self, other: Self) -> bool {
        self.excess <= other.excess && self.unknown <= other.unknown
    }
}

impl Zones {
    /// The zone of a node.
    pub fn of(&self, node: NodeId) -> Option<&str> {
        self.by_node.get(&node).map(String::as_str)
    }

    /// How many of `others` are known to be in the zone of `node`.
    pub fn count_beside(&self, node: NodeId, others: &BTreeSet<NodeId>) -> usize {
        self.of(node).map_or(0, |zone| others.iter().filter(|other| self.of(**other) == Some(zone)).count())
    }

    /// The exposure of a group with these voters.
    pub fn exposure(&self, voters: &BTreeSet<NodeId>) -> Exposure {
        let mut counts = BTreeMap::<&str, usize>::new();
        for zone in voters.iter().filter_map(|voter| self.of(*voter)) {
            *counts.entry(zone).or_default() += 1;
        }
        let minority = (voters.len().saturating_sub(1) / 2).max(1);
        Exposure {
            excess: counts.values().map(|count| count.saturating_sub(minority)).sum(),
            unknown: voters.len() - counts.values().sum::<usize>(),
        }
    }

    /// Whether these voters are known to keep a majority, whichever zone is lost.
    pub fn is_safe(&self, voters: &BTreeSet<NodeId>) -> bool {
        voters.len() >= ZONES_MIN && self.exposure(voters) == Exposure::default()
    }
}

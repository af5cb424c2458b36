//! Advises how many nodes a region should have, judged by its load. It is advice for autoscalers; nothing here acts
//! on it.
//!
//! The advice follows the load slowly, one node at a time, and does not oscillate: it adds a node as soon as the
//! region is busy, removes one only after the region was idle several times in a row, and changes nothing while
//! replicas are being moved, since moving them is load too. Advice that was not followed is repeated as long as its
//! reason holds.

use crate::region::SHARDS_MAX;

/// The interval between judgements, in ms. Each uses the averages of the last minute.
pub const JUDGE_EVERY_MS: u64 = 300_000;

/// Above this CPU utilisation, in thousandths, the region needs another node.
pub const BUSY_PERMILLE: u16 = 700;

/// Below this CPU utilisation, in thousandths, the region counts as idle.
pub const IDLE_PERMILLE: u16 = 200;

/// How many judgements in a row must find the region idle before a node is removed.
pub const IDLE_TIMES: u32 = 5;

/// The state of a region at the time of a judgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Situation {
    /// Nodes that have joined and are not being drained.
    pub nodes: u32,
    /// The number of voters that each group should have; never fewer nodes than this are advised.
    pub replicas: u32,
    /// The average CPU utilisation of the nodes in the last minute, in thousandths; `None` if not all nodes have
    /// reported.
    pub busy_permille: Option<u16>,
    /// Whether all replicas are on the nodes planned for them and every node is ready.
    pub settled: bool,
}

/// The recommended number of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advice {
    /// How many nodes there should be.
    pub wanted: u32,
    /// The state that the advice is based on.
    pub situation: Situation,
    /// The reason for it.
    pub reason: Reason,
}

impl Advice {
    /// How many shards a region should have instead of `shards`, if the advised node would get no replica. Doubling them makes room
    /// for the next nodes too.
    pub fn shards_wanted(&self, shards: u32) -> Option<u32> {
        let needed = self.wanted.div_ceil(self.situation.replicas.max(1));
        (self.reason == Reason::Busy && shards < needed.min(SHARDS_MAX)).then(|| needed.max(2 * shards).min(SHARDS_MAX))
    }
}

/// Why a number of nodes is advised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// One more node: utilisation is above [`BUSY_PERMILLE`].
    Busy,
    /// One node fewer: utilisation was below [`IDLE_PERMILLE`] in [`IDLE_TIMES`] judgements in a row.
    Idle,
    /// No change.
    Steady,
    /// No change until replicas are on the nodes planned for them and all nodes have reported their load.
    Settling,
    /// As many nodes as each group has replicas: the minimum.
    Least,
}

/// The state that is kept between judgements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Advisor {
    nodes: u32,
    idle_times: u32,
}

impl Advisor {
    /// Gives the current advice; call this every [`JUDGE_EVERY_MS`].
    pub fn judge(&mut self, situation: Situation) -> Advice {
        let Situation { nodes, replicas, busy_permille, settled } = situation;
        let is_idle = settled && busy_permille.is_some_and(|busy| busy < IDLE_PERMILLE);
        // If the number of nodes changed, the earlier averages describe a region of another size.
        self.idle_times =
            if is_idle && nodes == self.nodes { self.idle_times.saturating_add(1) } else { u32::from(is_idle) };
        self.nodes = nodes;
        let (wanted, reason) = match busy_permille {
            _ if nodes < replicas => (replicas, Reason::Least),
            Some(_) | None if !settled => (nodes, Reason::Settling),
            None => (nodes, Reason::Settling),
            Some(busy) if busy > BUSY_PERMILLE => (nodes.saturating_add(1), Reason::Busy),
            Some(_) if self.idle_times < IDLE_TIMES => (nodes, Reason::Steady),
            Some(_) if nodes == replicas => (nodes, Reason::Least),
            Some(_) => (nodes - 1, Reason::Idle),
        };
        Advice { wanted, situation, reason }
    }
}

#[cfg(test)]
mod tests;

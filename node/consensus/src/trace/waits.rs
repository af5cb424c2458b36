//! For what a request has waited, at this node and at others.

use crate::peers::RemoteRoster;
use sojourn_core::NodeId;
use sojourn_proto::wire::{decode_all, encode};
use std::time::Duration;

/// Shorter waits are not noted.
pub const NOTED_MIN: Duration = Duration::from_millis(1);

/// How many different waits of one request are noted.
const WAITS_MAX: usize = 32;

/// For what a request may have to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// Fields of sessions that were on disk only.
    Disk = 1,
    /// A shard without a leader that is known.
    Leader = 2,
    /// Its turn among the writes of its shard.
    Turn = 3,
    /// The log, until the write was on the leader's own disk.
    Log = 4,
    /// A quorum of the shard's replicas.
    Quorum = 5,
    /// Another node of the region, beyond what that says that it has waited for itself.
    Node = 6,
    /// A node of another region, likewise.
    Region = 7,
    /// Other regions that had to log the write, too (`ack`).
    Copies = 8,
    /// The store from which the namespace moves.
    OldStore = 9,
    /// Room, because too many requests were under way.
    Room = 10,
}

impl Reason {
    /// All of them.
    pub const ALL: [Self; 10] = [
        Self::Disk,
        Self::Leader,
        Self::Turn,
        Self::Log,
        Self::Quorum,
        Self::Node,
        Self::Region,
        Self::Copies,
        Self::OldStore,
        Self::Room,
    ];

    /// A short name for programs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Leader => "leader",
            Self::Turn => "turn",
            Self::Log => "log",
            Self::Quorum => "quorum",
            Self::Node => "node",
            Self::Region => "region",
            Self::Copies => "copies",
            Self::OldStore => "old_store",
            Self::Room => "room",
        }
    }
}

/// A time for which a request has waited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    /// For what.
    pub reason: Reason,
    /// The node where it was, or that was waited for; `None` for the one that tells of it. The number of a node in another region
    /// includes that region: see [`RemoteRoster::number`].
    pub node: Option<NodeId>,
    /// How long.
    pub took: Duration,
}

/// The waits of one request. Together they are not longer than the request took: what was waited for at the same time shares it.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// Under load most requests have one.
    noted: smallvec::SmallVec<Wait, 1>,
    total: Duration,
}

impl Waits {
    /// How long all of them were.
    pub fn total(&self) -> Duration {
        self.total
    }

    /// Adds a wait of this length. `before` is [`Waits::total`] from when it began: what was noted since is a part of it.
    pub fn add(&mut self, wait: Wait, before: Duration) {
        let took = wait.took.saturating_sub(self.total.saturating_sub(before));
        if took < NOTED_MIN {
            return;
        }
        self.total += took;
        let has_room = self.noted.len() < WAITS_MAX;
        match self.noted.iter_mut().find(|noted| (noted.reason, noted.node) == (wait.reason, wait.node)) {
            Some(noted) => noted.took += took,
            None if has_room => self.noted.push(Wait { took, ..wait }),
            None => {}
        }
    }

    /// Adds what node `from` has told, which answered after `elapsed`. `before` is as with [`Waits::add`].
    pub fn hear(&mut self, from: NodeId, told: &[u8], elapsed: Duration, before: Duration) {
        // Another build may know reasons that this one does not.
        for (reason, node, took_us) in decode_all::<Vec<(u64, u64, u64)>>(told).unwrap_or_default() {
            let Some(reason) = Reason::ALL.into_iter().find(|known| *known as u64 == reason) else { continue };
            let left = elapsed.saturating_sub(self.total.saturating_sub(before));
            let took = Duration::from_micros(took_us).min(left);
            let node = Some(node).filter(|node| *node != 0).map(NodeId);
            self.add(Wait { reason, node: Some(seen_from_here(node, from)), took }, self.total);
        }
    }

    /// The bytes from which another node learns of them; `None` if there are none.
    pub fn told(&self) -> Option<Vec<u8>> {
        let line = |wait: &Wait| {
            let took_us = u64::try_from(wait.took.as_micros()).unwrap_or(u64::MAX);
            (wait.reason as u64, wait.node.map_or(0, |node| node.0), took_us)
        };
        (!self.noted.is_empty()).then(|| encode(&self.noted.iter().map(line).collect::<Vec<_>>()))
    }

    /// The longest ones first.
    pub fn into_sorted(mut self) -> Vec<Wait> {
        self.noted.sort_by_key(|wait| std::cmp::Reverse(wait.took));
        self.noted.into_vec()
    }
}

/// The node that `from` has named. Nodes of another region name those of their own without the region.
fn seen_from_here(node: Option<NodeId>, from: NodeId) -> NodeId {
    let Some(node) = node else { return from };
    match (RemoteRoster::region_of(from), RemoteRoster::region_of(node)) {
        (Some(region), None) => RemoteRoster::number(region, node),
        (Some(_) | None, _) => node,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::RegionId;

    const MS: Duration = Duration::from_millis(1);

    fn wait(reason: Reason, node: u64, ms: u32) -> Wait {
        Wait { reason, node: Some(node).filter(|node| *node != 0).map(NodeId), took: MS * ms }
    }

    #[test]
    fn what_a_wait_consists_of_does_not_count_twice() {
        let mut waits = Waits::default();
        waits.add(wait(Reason::Log, 0, 30), Duration::ZERO);
        waits.add(wait(Reason::Node, 2, 50), Duration::ZERO);
        let before = waits.total();
        waits.add(wait(Reason::Log, 0, 10), before);
        waits.add(wait(Reason::Quorum, 0, 10), before);
        assert_eq!(waits.total(), MS * 60, "the last two were at the same time");
        assert_eq!(waits.into_sorted(), [wait(Reason::Log, 0, 40), wait(Reason::Node, 2, 20)]);
    }

    #[test]
    fn another_node_tells_where_it_has_waited() {
        let (mut theirs, mut ours) = (Waits::default(), Waits::default());
        theirs.add(wait(Reason::Quorum, 0, 20), Duration::ZERO);
        let before = theirs.total();
        theirs.add(wait(Reason::Node, 3, 5), before);
        let (eu, told) = (RegionId(1), theirs.told().expect("two"));
        ours.hear(RemoteRoster::number(eu, NodeId(2)), &told, MS * 22, Duration::ZERO);
        let in_eu = |node: u64| Some(RemoteRoster::number(eu, NodeId(node)));
        let expected = [
            Wait { node: in_eu(2), ..wait(Reason::Quorum, 0, 20) },
            Wait { node: in_eu(3), ..wait(Reason::Node, 0, 2) },
        ];
        assert_eq!(ours.into_sorted(), expected, "not longer than the answer took");
        assert_eq!(Waits::default().told(), None);
    }

    #[test]
    fn what_is_not_understood_is_left_out() {
        let mut waits = Waits::default();
        waits.hear(NodeId(2), &encode(&vec![(99_u64, 0_u64, 50_000_u64)]), MS * 60, Duration::ZERO);
        waits.hear(NodeId(2), b"?", MS * 60, Duration::ZERO);
        assert_eq!(waits.into_sorted(), []);
    }
}

//! The status of a group as seen by one replica, for operators and for planning the group's membership.

use super::{Machine, RunningGroup};
use openraft::{Instant, ServerState};
use sojourn_core::NodeId;
use sojourn_proto::{wire_enum, wire_struct};
use std::collections::{BTreeMap, BTreeSet};

/// A follower that answered within this time counts as alive.
pub const SILENT_MS_MAX: u64 = 1_000;

/// A leader that most voters have not answered for longer than this has lost them. Elections take less.
const LOST_MS_MIN: u64 = 2_000;

/// A follower that lacks at most this many entries counts as caught up.
pub const BEHIND_ENTRIES_MAX: u64 = 1_000;

/// The role of a replica in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Orders the writes of the group.
    Leader,
    /// Has a vote and follows a leader.
    Follower,
    /// Requests votes to become leader.
    Candidate,
    /// Receives entries but has no vote.
    Learner,
    /// The replica has stopped.
    Stopped,
}

/// The status of a group as seen by one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupFigures {
    /// The node of this replica.
    pub node: NodeId,
    /// The role of this replica.
    pub role: Role,
    /// The leader, if this replica knows it.
    pub leader: Option<NodeId>,
    /// The current Raft term.
    pub term: u64,
    /// The voters; during a change of membership, both old and new ones.
    pub voters: BTreeSet<NodeId>,
    /// The replicas without a vote.
    pub learners: BTreeSet<NodeId>,
    /// The new set of voters while the group changes from one set to another.
    pub coming: Option<BTreeSet<NodeId>>,
    /// Whether the last change of membership is not committed yet.
    pub pending: bool,
    /// Index of the last log entry.
    pub last: Option<u64>,
    /// Index of the last committed entry.
    pub committed: Option<u64>,
    /// Index of the last applied entry.
    pub applied: Option<u64>,
    /// Index of the last entry in the newest snapshot.
    pub snapshot: Option<u64>,
    /// The other replicas as seen by the leader; empty if this replica is not the leader.
    pub followers: BTreeMap<NodeId, FollowerFigures>,
}

/// Another replica as seen by the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerFigures {
    /// Index of the last entry that this replica is known to have.
    pub matched: Option<u64>,
    /// How many entries it lacks.
    pub behind_entries: u64,
    /// Milliseconds since its last answer, less what is usual at its distance; `None` if it never answered.
    pub silent_ms: Option<u64>,
}

wire_enum!(Role { 0 => Leader, 1 => Follower, 2 => Candidate, 3 => Learner, 4 => Stopped });
wire_struct!(FollowerFigures { matched, behind_entries, silent_ms });
wire_struct!(GroupFigures {
    node,
    role,
    leader,
    term,
    voters,
    learners,
    coming,
    pending,
    last,
    committed,
    applied,
    snapshot,
    followers
});

impl FollowerFigures {
    /// Whether the replica answered recently.
    pub fn lives(&self) -> bool {
        self.silent_ms.is_some_and(|silent_ms| silent_ms <= SILENT_MS_MAX)
    }

    /// Whether the replica is alive and lacks few entries.
    pub fn is_caught_up(&self) -> bool {
        self.lives() && self.matched.is_some() && self.behind_entries <= BEHIND_ENTRIES_MAX
    }
}

impl GroupFigures {
    /// Whether a change of membership is in progress.
    pub fn changing(&self) -> bool {
        self.pending || self.coming.is_some()
    }

    /// Whether the group has a leader that most voters follow, as far as this replica knows. By Raft's rules a leader that has
    /// lost them goes on leading, and can neither read nor write.
    pub fn is_led(&self) -> bool {
        let others = self.voters.iter().filter(|voter| **voter != self.node);
        let silent_ms = others.map(|voter| self.followers.get(voter).and_then(|follower| follower.silent_ms));
        let silent_ms: Vec<Option<u64>> = silent_ms.collect();
        // Who has never answered may not have had the time, unless another one has been silent for that long.
        let leads_for_long = silent_ms.iter().flatten().any(|silent_ms| *silent_ms > LOST_MS_MIN);
        let is_lost = |silent_ms: &&Option<u64>| silent_ms.map_or(leads_for_long, |silent_ms| silent_ms > LOST_MS_MIN);
        let lost = silent_ms.iter().filter(is_lost).count();
        self.leader.is_some() && (self.role != Role::Leader || 2 * lost < self.voters.len())
    }

    /// Milliseconds since this leader last had answers from a quorum; `u64::MAX` if it never had.
    pub fn quorum_silent_ms(&self) -> u64 {
        let silent = |voter: &NodeId| match self.followers.get(voter) {
            _itself if *voter == self.node => 0,
            follower => follower.and_then(|follower| follower.silent_ms).unwrap_or(u64::MAX),
        };
        let mut silent_ms: Vec<u64> = self.voters.iter().map(silent).collect();
        silent_ms.sort_unstable();
        silent_ms.get(silent_ms.len() / 2).copied().unwrap_or(u64::MAX)
    }

    /// The voters that could take over from this leader, the most up-to-date one first. Empty if this replica is not
    /// the leader.
    pub fn transfer_candidates(&self) -> Vec<NodeId> {
        let fit =
            |(node, follower): &(&NodeId, &FollowerFigures)| self.voters.contains(node) && follower.is_caught_up();
        let mut heirs: Vec<_> = self.followers.iter().filter(fit).collect();
        heirs.sort_by_key(|(_, follower)| follower.behind_entries);
        heirs.into_iter().map(|(node, _)| *node).collect()
    }
}

impl<M: Machine> RunningGroup<M> {
    /// The leader, if this replica knows it. Cheap.
    pub fn leader(&self) -> Option<NodeId> {
        self.metrics().current_leader.map(NodeId)
    }

    /// The current term and its leader, if this replica knows it. Cheap.
    pub fn known_lead(&self) -> Option<(u64, NodeId)> {
        let metrics = self.metrics();
        metrics.current_leader.map(|leader| (metrics.current_term, NodeId(leader)))
    }

    /// The term in which this replica is the leader; `None` if it is not. Cheap.
    pub fn leading_term(&self) -> Option<u64> {
        let metrics = self.metrics();
        (metrics.current_leader == Some(metrics.id)).then_some(metrics.current_term)
    }

    /// The current status of the group as seen by this replica.
    pub fn figures(&self) -> GroupFigures {
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        let heartbeats = metrics.heartbeat.as_ref();
        let last = metrics.last_log_index;
        let follower = |(node, matched): (&u64, &Option<super::LogId>)| {
            let matched = matched.as_ref().map(|id| id.index);
            let heard = heartbeats.and_then(|heartbeats| heartbeats.get(node)).and_then(|at| at.as_ref());
            let figures = FollowerFigures {
                matched,
                behind_entries: last.map_or(0, |last| last + 1).saturating_sub(matched.map_or(0, |index| index + 1)),
                silent_ms: heard.map(|at| at.elapsed().saturating_sub(self.options.usual_silence()).as_millis() as u64),
            };
            (NodeId(*node), figures)
        };
        let others = metrics.replication.iter().flatten().filter(|(node, _)| **node != metrics.id);
        GroupFigures {
            node: NodeId(metrics.id),
            role: match metrics.state {
                ServerState::Leader => Role::Leader,
                ServerState::Follower => Role::Follower,
                ServerState::Candidate => Role::Candidate,
                ServerState::Learner => Role::Learner,
                ServerState::Shutdown => Role::Stopped,
            },
            leader: metrics.current_leader.map(NodeId),
            term: metrics.current_term,
            voters: membership.voter_ids().map(NodeId).collect(),
            learners: membership.non_write_voter_ids().map(NodeId).collect(),
            coming: match membership.get_joint_config().as_slice() {
                [_, .., coming] => Some(coming.iter().copied().map(NodeId).collect()),
                [] | [_] => None,
            },
            pending: metrics.committed_membership_config.log_id() != metrics.membership_config.log_id(),
            last,
            committed: metrics.local_committed.as_ref().map(|id| id.index),
            applied: metrics.last_applied.as_ref().map(|id| id.index),
            snapshot: metrics.snapshot.as_ref().map(|id| id.index),
            followers: others.map(follower).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A leader of three voters, and when the others last answered.
    fn leader(silent_ms: [Option<u64>; 2]) -> GroupFigures {
        let follower = |silent_ms| FollowerFigures { silent_ms, ..FollowerFigures::default() };
        GroupFigures {
            node: NodeId(1),
            role: Role::Leader,
            leader: Some(NodeId(1)),
            term: 1,
            voters: (1..=3).map(NodeId).collect(),
            learners: BTreeSet::new(),
            coming: None,
            pending: false,
            last: None,
            committed: None,
            applied: None,
            snapshot: None,
            followers: (2..).map(NodeId).zip(silent_ms.map(follower)).collect(),
        }
    }

    #[test]
    fn a_leader_that_has_lost_the_majority_leads_nobody() {
        assert!(leader([Some(0), Some(60_000)]).is_led());
        assert!(leader([None, Some(0)]).is_led() && leader([None, None]).is_led(), "it may have just begun");
        assert!(!leader([None, Some(60_000)]).is_led(), "one was down at the election, and the other one is now");
        assert!(!leader([Some(5_000), Some(60_000)]).is_led());
        let follower = GroupFigures { role: Role::Follower, followers: BTreeMap::new(), ..leader([None, None]) };
        assert!(follower.is_led(), "it hears the leader");
        assert!(!GroupFigures { leader: None, role: Role::Candidate, ..follower }.is_led());
    }
}

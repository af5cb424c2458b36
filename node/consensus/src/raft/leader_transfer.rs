//! Transferring the leadership of a group to another replica.

use super::{
    Machine, RunningGroup,
    calls::{self, Core},
    types::{LeaderId, LogId, Vote},
};
use openraft::{async_runtime::watch::WatchReceiver, raft::VoteRequest, vote::RaftLeaderId};
use sojourn_core::NodeId;
use sojourn_proto::wire_enum;
use sojourn_storage::env::spawn;
use std::time::Duration;

/// How long a transfer may take if the target is near. The old leader accepts no proposals meanwhile; after that, the
/// group elects a leader.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the request is repeated: the target refuses while it still lacks entries that are on their way.
const TELL_AGAIN_EVERY: Duration = Duration::from_millis(10);

/// Why leadership was not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotTransferred {
    /// This node does not lead the group.
    #[error("this node is no longer the group's leader: check the current leader and try again")]
    NotLeader,
    /// The target is not a voter.
    #[error("node {} is not a voter in the group: only a voter can become leader", .node.0)]
    NotVoter {
        /// The node.
        node: NodeId,
    },
    /// The target does not answer.
    #[error("node {} has not responded for {silent_ms} ms: start it, or choose another node", .node.0)]
    Silent {
        /// The node.
        node: NodeId,
        /// Milliseconds since its last answer; `u64::MAX` if it never answered.
        silent_ms: u64,
    },
    /// The target lacks too many entries.
    #[error("node {} is {behind_entries} entries behind: wait until it has caught up", .node.0)]
    Behind {
        /// The node.
        node: NodeId,
        /// How many entries it lacks.
        behind_entries: u64,
    },
    /// The target's clock is wrong.
    #[error("the clock of node {} differs from the other nodes' by {apart_ms} ms: correct it first", .node.0)]
    ClockOff {
        /// The node.
        node: NodeId,
        /// Milliseconds between its clock and those of the others.
        apart_ms: u64,
    },
    /// The target was asked but did not take over in time.
    #[error("node {} did not take over in time; the group will elect a leader automatically", .node.0)]
    TimedOut {
        /// The node.
        node: NodeId,
    },
}

wire_enum!(NotTransferred {
    0 => NotLeader,
    1 => NotVoter { node },
    2 => Silent { node, silent_ms },
    3 => Behind { node, behind_entries },
    4 => TimedOut { node },
    5 => ClockOff { node, apart_ms },
});

impl<M: Machine> RunningGroup<M> {
    /// Checks whether `to` could take over from this leader: it has to be a voter that is alive and caught up.
    ///
    /// # Errors
    /// The reason why it cannot.
    pub fn check_transfer_target(&self, to: NodeId) -> Result<(), NotTransferred> {
        let figures = self.figures();
        if figures.leader != Some(figures.node) {
            return Err(NotTransferred::NotLeader);
        }
        if !figures.voters.contains(&to) {
            return Err(NotTransferred::NotVoter { node: to });
        }
        let follower = figures.followers.get(&to).copied().unwrap_or_default();
        if !follower.lives() {
            return Err(NotTransferred::Silent { node: to, silent_ms: follower.silent_ms.unwrap_or(u64::MAX) });
        }
        if !follower.is_caught_up() {
            return Err(NotTransferred::Behind { node: to, behind_entries: follower.behind_entries });
        }
        Ok(())
    }

    /// Transfers leadership to `to` and waits until it has taken over. Does nothing if `to` is the leader already.
    ///
    /// # Errors
    /// The reason; leadership has not changed then. After [`NotTransferred::TimedOut`], however, any voter may become
    /// leader.
    pub async fn transfer_to(&self, to: NodeId) -> Result<(), NotTransferred> {
        if self.figures().leader == Some(to) {
            return Ok(());
        }
        self.check_transfer_target(to)?;
        let term = self.leading_term().ok_or(NotTransferred::NotLeader)?;
        // The target is asked, elected and heard of: as many round trips as `confirm_timeout` allows for.
        let patience = TAKE_OVER_TIMEOUT.max(self.options.confirm_timeout);
        // A task of its own, since whoever asks may not wait for that long.
        drop(spawn(step_down(self.raft().clone(), term, to, patience)));
        let mut metrics = self.raft().metrics();
        let taken_over = async {
            loop {
                if self.raft().trigger().transfer_leader(to.0).await.is_err() {
                    return Err(NotTransferred::NotLeader);
                }
                let changed = async {
                    while metrics.borrow_watched().current_leader != Some(to.0) {
                        if metrics.changed().await.is_err() {
                            return;
                        }
                    }
                };
                if tokio::time::timeout(TELL_AGAIN_EVERY, changed).await.is_ok() {
                    return Ok(());
                }
            }
        };
        tokio::time::timeout(patience, taken_over).await.unwrap_or(Err(NotTransferred::TimedOut { node: to }))
    }
}

/// Ends the lead of `term`, if it has not ended after a while.
///
/// A leader of openraft that has begun to hand over sends nothing any more, and never stands for election. If no other voter can be
/// elected, because it is down, lacks entries or has a wrong clock, the group would be without a leader for good. A vote for the heir in
/// the next term makes a follower of it. That elects nobody: the heir has to ask for the vote itself, with the log that it has.
pub(super) async fn step_down(raft: Core, term: u64, heir: NodeId, after: Duration) {
    tokio::time::sleep(after).await;
    let still_leads = raft.is_leader() && raft.metrics().borrow_watched().current_term == term;
    if still_leads {
        let last_log_id = Some(LogId::new(LeaderId::new(term + 1, heir.0), u64::MAX));
        let request = VoteRequest::new(Vote::new(term + 1, heir.0), last_log_id);
        let _stopping = calls::vote(&raft, request, true).await;
    }
}

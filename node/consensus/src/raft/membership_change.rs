//! Changes the membership of a group, one step at a time.

use super::{GroupFigures, Machine, NotTransferred, RunningGroup, calls};
use openraft::{ChangeMembers, EmptyNode, errors::RaftError};
use sojourn_core::{
    NodeId,
    placement::{GroupView, Step},
};
use std::{collections::BTreeSet, io};

/// Why a step was not done. The planner continues by planning again from the group's actual state.
#[derive(Debug, thiserror::Error)]
pub enum NotChanged {
    /// This node cannot do it, or not now.
    #[error("{0}")]
    NotNow(String),
    /// Leadership could not be transferred.
    #[error(transparent)]
    NotTransferred(#[from] NotTransferred),
    /// The group has stopped.
    #[error("the group has stopped: {0}")]
    Stopped(io::Error),
}

impl GroupFigures {
    /// What the planner needs to know about the group; `None` if this replica is not the leader.
    pub fn view(&self) -> Option<GroupView> {
        if self.leader != Some(self.node) {
            return None;
        }
        let followers = |test: fn(&super::FollowerFigures) -> bool| -> BTreeSet<NodeId> {
            let fit = self.followers.iter().filter(|(_, follower)| test(follower)).map(|(node, _)| *node);
            fit.chain([self.node]).collect()
        };
        Some(GroupView {
            leader: self.node,
            voters: self.voters.clone(),
            coming: self.coming.clone(),
            learners: self.learners.clone(),
            pending: self.pending,
            alive: followers(super::FollowerFigures::lives),
            caught_up: followers(super::FollowerFigures::is_caught_up),
        })
    }
}

impl<M: Machine> RunningGroup<M> {
    /// Performs one step and waits until it is committed.
    ///
    /// # Errors
    /// The reason. The step may still be completed, by this leader or the next one.
    pub async fn change(&self, step: Step) -> Result<(), NotChanged> {
        let change = match step {
            Step::AddLearner(node) => ChangeMembers::AddNodes([(node.0, EmptyNode {})].into()),
            // openraft would remove it, let it lead for a while longer, and then fail an assertion at its next change.
            Step::RemoveLearner(node) if node == self.figures().node => {
                return Err(NotChanged::NotNow(
                    "leadership must be transferred before the leader can be removed".to_owned(),
                ));
            }
            Step::RemoveLearner(node) => ChangeMembers::RemoveNodes([node.0].into()),
            Step::ChangeVoters(voters) => {
                ChangeMembers::ReplaceAllVoters(voters.into_iter().map(|node| node.0).collect())
            }
            Step::Transfer(node) => return Ok(self.transfer_to(node).await?),
        };
        // A voter that is removed first stays as a learner, so that it learns of the change. A separate step removes
        // the learner.
        match calls::change_membership(self.raft(), change).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(error)) => Err(NotChanged::NotNow(error.to_string())),
            Err(RaftError::Fatal(error)) => Err(NotChanged::Stopped(io::Error::other(error))),
        }
    }
}

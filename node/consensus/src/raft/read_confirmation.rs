//! Confirms that this node is still the leader before it answers a linearizable read.
//!
//! Raft's ReadIndex requires that a quorum acknowledges the leader. openraft does that with a heartbeat that passes
//! through the Raft core of every replica, which costs more than the rest of the read. Less proof is enough: that no
//! quorum had voted for a later leader when the read arrived. A replica's vote is in its log before the candidate
//! learns of it, so a replica can answer this from its log at once.
//!
//! Why this is enough: any two quorums share a replica. If every replica of one quorum *now* still has its vote for
//! this leader, a later leader can only be elected after now. So everything acknowledged until now was acknowledged
//! by this leader or an earlier one. Once this state machine has applied an entry of the leader's own term, it
//! contains all of that.
//!
//! A read that another voter forwards carries that voter's vote. In a group of three voters that is already a quorum.
//!
//! A follower may apply an entry before its leader does, and tell watchers of it. So a read also waits for the entries
//! that followers were told to be committed: otherwise a watcher could read an older value than it was told of.

use super::{
    Machine, RunningGroup, Vote,
    network::service,
    types::{LeaderId, Types, decode, encode},
};
use crate::peers::Lane;
use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};
use openraft::{ServerState, metrics::RaftMetrics, vote::RaftLeaderId};
use parking_lot::Mutex;
use sojourn_core::NodeId;
use std::{collections::BTreeSet, io, time::Duration};
use tokio::time::{Instant, sleep};

/// How long the first replicas may take to answer before the others are asked too.
pub(super) const HEDGE_DELAY: Duration = Duration::from_millis(20);

/// How long a read waits for a quorum, or for this node to apply what is committed.
const CONFIRM_PATIENCE: Duration = Duration::from_secs(1);

/// How long it waits before it asks again.
const CONFIRM_PAUSE: Duration = Duration::from_millis(10);

/// This node's leadership, as far as others can confirm it.
pub(super) struct Lead {
    pub vote: Vote,
    pub others: Vec<NodeId>,
    /// Whether this node has a vote of its own.
    pub votes: bool,
    /// How many of the others are needed for a quorum, together with this node if it has a vote.
    pub needed: usize,
}

/// Notes a voter as late when a question to it ends too late. That to a frozen voter ends by being dropped, once another has answered.
struct Question<'a> {
    late: &'a Mutex<BTreeSet<NodeId>>,
    node: NodeId,
    asked: Instant,
}

impl Drop for Question<'_> {
    fn drop(&mut self) {
        if self.asked.elapsed() >= HEDGE_DELAY {
            self.late.lock().insert(self.node);
        }
    }
}

impl<M: Machine> RunningGroup<M> {
    /// Waits until this state machine contains everything that was acknowledged before the call, and everything that
    /// followers may have shown; `false` if this node is not the leader, or finds no quorum for a while.
    ///
    /// # Errors
    /// The group has stopped.
    pub async fn confirm_read(&self) -> io::Result<bool> {
        let shown = self.checkpointer.pace.told();
        self.note_own_lead();
        if self.confirms_by_position
            && let Some(last) = self.entry_under_way()
        {
            return Ok(self.is_confirmed_by_votes().await || self.has_applied(last).await);
        }
        // The votes are not enough as long as this leader is new and has applied nothing yet, or a quorum is
        // unreachable.
        let until = Instant::now() + CONFIRM_PATIENCE;
        while !self.is_confirmed_by_votes().await {
            let is_leader = {
                let metrics = self.metrics();
                metrics.running_state.clone().map_err(io::Error::other)?;
                metrics.state == ServerState::Leader
            };
            if !is_leader || Instant::now() >= until {
                return Ok(false);
            }
            sleep(CONFIRM_PAUSE).await;
        }
        Ok(self.has_applied(shown).await)
    }

    /// Waits until this state machine contains every entry that followers may have applied already; `false` if that
    /// takes too long.
    pub async fn has_applied_what_is_shown(&self) -> bool {
        self.has_applied(self.checkpointer.pace.told()).await
    }

    /// Waits until this leader has applied all entries of earlier leaders; `false` if this node does not lead, or no longer.
    pub async fn has_applied_earlier_terms(&self) -> bool {
        let Some(term) = self.leading_term() else { return false };
        let has_applied = || self.checkpointer.applied_id().is_some_and(|id| id.leader_id.term >= term);
        if !has_applied() {
            let is_over = |metrics: &RaftMetrics<Types>| {
                has_applied() || (metrics.current_leader, metrics.current_term) != (Some(metrics.id), term)
            };
            let _stopped = self.raft().wait(None).metrics(is_over, "the entries of earlier terms").await;
        }
        has_applied() && self.leading_term() == Some(term)
    }

    async fn has_applied(&self, shown: u64) -> bool {
        let has_applied = || self.checkpointer.applied_id().is_some_and(|id| id.index >= shown);
        if shown == 0 || has_applied() {
            return true;
        }
        // Boxed, as each read would carry the room for it.
        Box::pin(self.raft().wait(Some(CONFIRM_PATIENCE)).applied_index_at_least(Some(shown), "a read")).await.is_ok()
    }

    /// The last entry of this leader, if it is not applied yet. Its commit is no confirmation: the answers may be older than the read.
    fn entry_under_way(&self) -> Option<u64> {
        let (last, applied) = (self.metrics().last_log_index, self.checkpointer.applied_id().map(|id| id.index));
        last.filter(|_| last > applied && !self.leads().is_empty())
    }

    /// This node's own confirmation counts in its [`VoteHistory`](super::vote_history::VoteHistory) too.
    fn note_own_lead(&self) {
        let metrics = self.metrics();
        if metrics.state == ServerState::Leader {
            self.vote_history.note(metrics.vote.leader_id());
        }
    }

    async fn is_confirmed_by_votes(&self) -> bool {
        let leads = self.leads();
        for lead in &leads {
            if !self.is_confirmed_by_voters(lead).await {
                return false;
            }
        }
        !leads.is_empty()
    }

    async fn is_confirmed_by_voters(&self, lead: &Lead) -> bool {
        let (mut others, needed) = (lead.others.clone(), lead.needed);
        let Ok(question) = encode(&lead.vote) else { return false };
        if others.len() > needed {
            let late = self.late.lock();
            others.sort_by_key(|node| late.contains(node));
        }
        let mut waiting = others.into_iter();
        let mut asked: FuturesUnordered<_> =
            waiting.by_ref().take(needed).map(|node| self.ask_vote(node, &question)).collect();
        let hedge = sleep(HEDGE_DELAY);
        tokio::pin!(hedge);
        let mut confirmed = 0;
        while confirmed < needed {
            tokio::select! {
                biased;
                Some(agrees) = asked.next() => match agrees {
                    true => confirmed += 1,
                    false => asked.extend(waiting.next().map(|node| self.ask_vote(node, &question))),
                },
                () = &mut hedge, if !asked.is_empty() => {
                    // A deposed leader must not wait for a frozen replica.
                    if !self.votes_for(lead.vote.leader_id()) {
                        return false;
                    }
                    hedge.as_mut().reset(Instant::now() + HEDGE_DELAY);
                    asked.extend(waiting.by_ref().map(|node| self.ask_vote(node, &question)));
                }
                else => return false,
            }
        }
        true
    }

    /// This replica's vote as stored in its log, for [`RunningGroup::is_confirmed_by`].
    pub fn vote(&self) -> Option<Bytes> {
        self.log.group(self.group).vote()
    }

    /// Whether this node is the leader and its vote together with `vote`, which `node` read from its own log, makes a
    /// quorum. A read that arrived before `node` read its vote needs no other confirmation.
    pub fn is_confirmed_by(&self, node: NodeId, vote: &[u8]) -> bool {
        let Some(Lead { vote: own, others, needed, .. }) = self.lead() else { return false };
        needed <= 1
            && others.contains(&node)
            && decode::<Vote>(vote).is_ok_and(|vote| vote.leader_id() == own.leader_id())
    }

    /// This node's leadership in a group with one set of voters, this node among them; else as [`Self::leads`].
    pub(super) fn lead(&self) -> Option<Lead> {
        let [lead] = <[Lead; 1]>::try_from(self.leads()).ok()?;
        lead.votes.then_some(lead)
    }

    /// This node's leadership, for each set of voters that has to confirm it: two during a change of voters. None
    /// unless its state machine has applied an entry of its own term and its log has no later vote.
    fn leads(&self) -> Vec<Lead> {
        let metrics = self.metrics();
        let leader = metrics.vote.leader_id();
        let has_applied = self.checkpointer.applied_id().is_some_and(|id| id.leader_id == leader.to_committed());
        let leads = metrics.state == ServerState::Leader && metrics.vote.is_committed();
        if !leads || !has_applied || !self.votes_for(leader) {
            return Vec::new();
        }
        let sets = metrics.membership_config.membership().get_joint_config().iter();
        let lead = |voters: &BTreeSet<u64>| {
            let votes = voters.contains(&metrics.id);
            let others = voters.iter().filter(|node| **node != metrics.id).map(|node| NodeId(*node)).collect();
            Lead { vote: metrics.vote, others, votes, needed: voters.len() / 2 + usize::from(!votes) }
        };
        sets.map(lead).collect()
    }

    /// Asks `node` whether its last vote is still for this node.
    async fn ask_vote(&self, node: NodeId, question: &[u8]) -> bool {
        let group = self.group.to_le_bytes();
        let call = self.rpc.call(node, Lane::Fast, service::CONFIRM, &[&group, question], self.options.confirm_timeout);
        let _question = Question { late: &self.late, node, asked: Instant::now() };
        let answer = call.await;
        let mut late = self.late.lock();
        if answer.is_err() {
            late.insert(node);
        } else if !late.is_empty() {
            late.remove(&node);
        }
        answer.is_ok_and(|answer| answer[..] == [1])
    }

    /// Whether the last vote in this replica's log is for `leader`, so that it has not voted for a later one.
    pub(super) fn votes_for(&self, leader: &LeaderId) -> bool {
        self.vote().is_some_and(|vote| decode::<Vote>(&vote).is_ok_and(|vote| vote.leader_id() == leader))
    }
}

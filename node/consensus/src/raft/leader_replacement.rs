//! Replaces a leader whose process has ended sooner than one that is only silent.
//!
//! A silent leader may go on in a moment: its machine is busy, or the network stalls. So its followers protect it for a
//! while, by refusing votes to others. A process that has ended does not lead when it is started again (see `options`), and
//! its machine says at once that it has ended, see [`Inbound::Gone`](crate::peers::Inbound::Gone). A follower that hears
//! this protects it no longer, and asks for votes when it is its turn, without waiting for its election timeout.
//!
//! That harms no leader that lives, whatever else may refuse connections. A follower answers its leader over a connection
//! of its own, so if it is refused, it cannot acknowledge anything either. And the next leader needs a majority of voters
//! that do not protect the present one: a voter first asks whether it would win, and changes nothing if not. But a follower
//! that was wrong loses patience with that leader sooner from then on: openraft protects it again only in its next term.
//!
//! Reads are confirmed by votes and not by this protection, see `read_confirmation`. Nor does it matter to what a leader
//! has granted for a time, see `vote_history`.

use super::{
    Machine, RunningGroup, calls,
    types::{Types, Vote},
};
use openraft::raft::TransferLeaderRequest;
use sojourn_core::NodeId;
use std::time::Duration;

/// How long the first voter waits before it asks for votes, so that the others have noticed too. Each further one waits that
/// much longer: usually there is a new leader by then, unless the one before lacked entries.
const TURN: Duration = Duration::from_millis(20);

impl<M: Machine> RunningGroup<M> {
    /// Looks for another leader if `gone` leads, a node whose process has ended or that is known to be unfit.
    pub async fn replace_leader(&self, gone: NodeId) {
        let Some((term, leader)) = self.known_lead().filter(|(_, leader)| *leader == gone) else { return };
        let vote = Vote::new_committed(term, leader.0);
        // What a leader says that hands over, to those who do not succeed it: openraft has no other word for it.
        let request = TransferLeaderRequest::<Types>::new(vote, leader.0, None);
        let _stopping = calls::take_over(self.raft(), request).await;
        let Some(turn) = self.turn(gone) else { return };
        tokio::time::sleep(TURN * turn).await;
        // Not by the metrics, which lag while a vote is saved. A voter would then stand against its own candidate, a term later.
        let is_undecided = calls::current_vote(self.raft()).await.is_ok_and(|now| now == vote);
        if self.may_be_elected() && is_undecided {
            let _stopping = self.raft().trigger().elect(true).await;
        }
    }

    /// When this voter asks for votes, from 1 on; `None` if it has none itself. Groups differ in that, so that several nodes
    /// share what one has led.
    fn turn(&self, gone: NodeId) -> Option<u32> {
        let metrics = self.metrics();
        let voters = metrics.membership_config.membership().voter_ids();
        let heirs: Vec<u64> = voters.filter(|voter| *voter != gone.0).collect();
        let position = heirs.iter().position(|heir| *heir == metrics.id)?;
        u32::try_from((position + self.id() as usize) % heirs.len() + 1).ok()
    }
}

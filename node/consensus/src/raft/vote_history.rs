//! Determines until when earlier leaders can have been confirmed.
//!
//! When a leader grants something for a limited time, such as a lease, it first has a quorum confirm that it still
//! leads ([`RunningGroup::confirm_read`]). The next leader has to wait until such grants have expired. It need not
//! count from its own election, because each replica remembers when it last confirmed a leader, and a replica that
//! votes for the new leader no longer confirms earlier ones. Any quorum shares a replica with every quorum that
//! confirmed an earlier leader. So no earlier leader was confirmed after the latest time that a quorum remembers.
//!
//! Votes that forwarded reads carry ([`RunningGroup::is_confirmed_by`]) are not remembered here, so nothing that is
//! granted for a time may be based on them.

use super::{
    Machine, RunningGroup,
    network::service,
    read_confirmation::Lead,
    types::{LeaderId, encode},
};
use crate::peers::Lane;
use futures::{StreamExt, stream::FuturesUnordered};
use openraft::vote::RaftLeaderId;
use parking_lot::Mutex;
use sojourn_storage::env::Clock;
use std::{sync::Arc, time::Duration};

/// Which leaders a replica has confirmed, and when, according to its boot clock.
pub struct VoteHistory {
    clock: Arc<dyn Clock>,
    helped: Mutex<Helped>,
}

/// When the latest leader, and when any earlier one, was last confirmed.
struct Helped {
    latest: Option<(u64, u64)>,
    latest_at: Duration,
    earlier_at: Duration,
}

fn rank(leader: &LeaderId) -> (u64, u64) {
    (leader.term(), *leader.node_id())
}

impl VoteHistory {
    /// The history of a replica that starts now. Confirmations before its start are unknown, so the latest possible
    /// time is assumed, which is now.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let now = clock.boot();
        Self { clock, helped: Mutex::new(Helped { latest: None, latest_at: now, earlier_at: now }) }
    }

    /// Records a confirmation. Must be called before this replica checks whether it confirms `leader`.
    pub fn note(&self, leader: &LeaderId) {
        let (leader, now) = (rank(leader), self.clock.boot());
        let mut helped = self.helped.lock();
        if helped.latest.is_none_or(|latest| latest < leader) {
            helped.earlier_at = helped.earlier_at.max(helped.latest_at);
            (helped.latest, helped.latest_at) = (Some(leader), now);
        } else if helped.latest == Some(leader) {
            helped.latest_at = now;
        } else {
            helped.earlier_at = now;
        }
    }

    /// How long ago this replica last confirmed any leader.
    fn since_any_leader(&self) -> Duration {
        let now = self.clock.boot();
        let helped = self.helped.lock();
        now.saturating_sub(helped.latest_at.max(helped.earlier_at))
    }

    /// How long ago this replica last confirmed a leader before `leader`; `None` if it has confirmed a later one.
    pub fn since_earlier_leader(&self, leader: &LeaderId) -> Option<Duration> {
        let (leader, now) = (rank(leader), self.clock.boot());
        let helped = self.helped.lock();
        let last = match helped.latest {
            Some(latest) if latest > leader => return None,
            Some(latest) if latest == leader => helped.earlier_at,
            Some(_) | None => helped.earlier_at.max(helped.latest_at),
        };
        Some(now.saturating_sub(last))
    }
}

impl<M: Machine> RunningGroup<M> {
    /// For how long this replica has not heard from any leader; counted from its start at most.
    pub fn since_any_leader(&self) -> Duration {
        self.vote_history.since_any_leader()
    }

    /// For how long no earlier leader can have been confirmed, according to a quorum. `None` if this node is not the
    /// leader or cannot find out.
    pub async fn quorum_since_earlier_leader(&self) -> Option<Duration> {
        let Lead { vote, others, needed, .. } = self.lead()?;
        let question = encode(&vote).ok()?;
        let group = self.group.to_le_bytes();
        let mut asked: FuturesUnordered<_> = others
            .into_iter()
            .map(|node| {
                self.rpc.call(node, Lane::Fast, service::SUPPORT, &[&group, &question], self.options.confirm_timeout)
            })
            .collect();
        let mut shortest = self.vote_history.since_earlier_leader(vote.leader_id())?;
        let mut missing = needed;
        while missing > 0 {
            let answer = asked.next().await?;
            if let Ok(Ok(quiet_ms)) = answer.as_deref().map(<[u8; 8]>::try_from) {
                shortest = shortest.min(Duration::from_millis(u64::from_le_bytes(quiet_ms)));
                missing -= 1;
            }
        }
        Some(shortest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};
    use sojourn_storage::env::simulated::ManualClock;

    fn leader(term: u64, node: u64) -> LeaderId {
        LeaderId::new(term, node)
    }

    #[test]
    fn what_a_replica_did_for_others_is_remembered_apart_from_what_it_does_for_a_leader() {
        let clock = Arc::new(ManualClock::default());
        let support = VoteHistory::new(clock.clone());
        let quiet_ms = |term, node| support.since_earlier_leader(&leader(term, node)).map(|quiet| quiet.as_millis());
        clock.pass(5);
        assert_eq!(quiet_ms(1, 1), Some(5), "what it did before it started is not known");
        support.note(&leader(1, 1));
        clock.pass(2);
        assert_eq!((quiet_ms(1, 1), quiet_ms(2, 2)), (Some(7), Some(2)));
        support.note(&leader(2, 2));
        clock.pass(3);
        support.note(&leader(2, 2));
        assert_eq!((quiet_ms(1, 1), quiet_ms(2, 2), quiet_ms(3, 1)), (None, Some(5), Some(0)));
        support.note(&leader(1, 1));
        assert_eq!(quiet_ms(2, 2), Some(0), "one who was deposed and does not know it still asks");
    }

    /// A replica and its current vote.
    struct Voter {
        support: VoteHistory,
        vote: (u64, u64),
    }

    #[derive(Clone, Copy, Debug)]
    enum Act {
        /// A candidate asks some replicas for their votes.
        Elect { by: u64, whom: u8 },
        /// The leader elected `back` elections ago asks some replicas whether it still leads.
        Confirm { back: usize, whom: u8 },
        /// A replica restarts and remembers only its vote.
        Restart { which: usize },
        /// Time passes.
        Pass { ms: u64 },
    }

    /// A set of replicas, as bits. Mostly a majority, because otherwise nothing would ever be decided.
    fn any_whom() -> impl Strategy<Value = u8> {
        prop_oneof![2 => Just(0b1_1111), 1 => Just(0b111), 1 => Just(0b1_1100), 1 => any::<u8>()]
    }

    fn any_act() -> impl Strategy<Value = Act> {
        prop_oneof![
            1 => (0_u64..5, any_whom()).prop_map(|(by, whom)| Act::Elect { by, whom }),
            3 => (0_usize..3, any_whom()).prop_map(|(back, whom)| Act::Confirm { back, whom }),
            1 => (0_usize..5).prop_map(|which| Act::Restart { which }),
            2 => (1_u64..50).prop_map(|ms| Act::Pass { ms }),
        ]
    }

    proptest! {
        /// No earlier leader was confirmed after the time that a quorum of the current leader's voters remembers.
        #[test]
        fn a_quorum_remembers_every_confirmation(acts in vec(any_act(), 1..80), answering in any_whom()) {
            let clock = Arc::new(ManualClock::default());
            let voter = |_| Voter { support: VoteHistory::new(clock.clone()), vote: (0, 0) };
            let mut voters: Vec<Voter> = (0..5).map(voter).collect();
            let (mut elected, mut confirmed): (Vec<(u64, u64)>, Vec<((u64, u64), u64)>) = (Vec::new(), Vec::new());
            let now_ms = || clock.boot_ms();
            let is_asked = |whom: u8, at: usize| whom & (1 << at) != 0;
            for (term, act) in (1_u64..).zip(acts) {
                match act {
                    Act::Elect { by, whom } => {
                        let asked = voters.iter_mut().enumerate().filter(|(at, _)| is_asked(whom, *at));
                        if asked.map(|(_, voter)| voter.vote = (term, by)).count() > 2 {
                            elected.push((term, by));
                        }
                    }
                    Act::Confirm { back, whom } => {
                        let Some(lead) = elected.iter().rev().nth(back).copied() else { continue };
                        let asked = voters.iter().enumerate().filter(|(at, _)| is_asked(whom, *at));
                        let agree = asked.filter(|(_, voter)| {
                            voter.support.note(&leader(lead.0, lead.1));
                            voter.vote == lead
                        });
                        if agree.count() > 2 {
                            confirmed.push((lead, now_ms()));
                        }
                    }
                    Act::Restart { which } => voters[which].support = VoteHistory::new(clock.clone()),
                    Act::Pass { ms } => clock.pass(ms),
                }
                let Some(lead) = elected.last().copied() else { continue };
                let own = |voter: &&Voter| voter.vote == lead;
                let answers = voters.iter().enumerate().filter(|(at, _)| is_asked(answering, *at)).map(|(_, voter)| voter);
                let quiet: Vec<_> =
                    answers.filter(own).map(|voter| voter.support.since_earlier_leader(&leader(lead.0, lead.1))).collect();
                let (true, Some(quiet)) = (quiet.len() > 2, quiet.into_iter().flatten().min()) else { continue };
                let before_ms = now_ms() - u64::try_from(quiet.as_millis()).unwrap_or_default();
                let late = confirmed.iter().find(|((of, _), at_ms)| *of < lead.0 && *at_ms > before_ms);
                prop_assert!(late.is_none(), "{late:?} after {before_ms}");
            }
        }
    }
}

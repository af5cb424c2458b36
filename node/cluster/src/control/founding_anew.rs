//! Goes on without the regions that are lost, if the control group has lost its quorum with them and a person says so:
//! see [`sojourn_core::control::Founding`].
//!
//! The delegate of the region that was asked does it. It looks for the latest state among the regions that answer, and
//! keeps what follows from it on its disk, under a higher number. Everything else follows from that state, also after a
//! crash: the node leaves its old group and founds a new one, in which it votes alone at first. Its number reaches all
//! others together with the state, like any change, and they join. Each founding has its own Raft group, so whatever an
//! old voter still sends or promises concerns the old group alone.

use super::{member::ControlMember, not_agreed::NotAgreed};
use crate::rpc::messages::control::{Answer, Logged, Question};
use futures::future::join_all;
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{NodeId, RegionId, control::ControlState};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// How long the voter of another region may take to say what it has.
const HELD_TIMEOUT: Duration = Duration::from_secs(2);

/// How long it may take until the new group has its first state.
const FOUND_TIMEOUT: Duration = Duration::from_secs(8);

/// What the regions that answer have of the old group.
struct Survivors {
    /// The regions.
    regions: BTreeSet<RegionId>,
    /// Those of the old group's voters that could still elect a leader.
    voters: BTreeSet<NodeId>,
    /// The latest state.
    state: Option<ControlState>,
}

impl ControlMember {
    /// Has this region's delegate found the control group anew.
    pub(crate) async fn have_founded_anew(self: &Arc<Self>) -> Result<(), NotAgreed> {
        let delegate = self.host.region().delegate.ok_or(NotAgreed::NotFounded)?;
        let voter = RemoteRoster::number(self.here, delegate.voter);
        let patience = self.patience(HELD_TIMEOUT + FOUND_TIMEOUT, 2);
        match self.ask(voter, &Question::FoundAnew, patience).await {
            Some(Answer::FoundedAnew) => Ok(()),
            Some(Answer::HasQuorum) => Err(NotAgreed::HasQuorum),
            Some(Answer::Refused { refusal }) => Err(NotAgreed::Refused(refusal)),
            Some(_) | None => Err(NotAgreed::NoLeader),
        }
    }

    /// Founds the control group anew, unless it has a leader or could elect one.
    pub(crate) async fn found_anew(self: &Arc<Self>) -> Answer {
        let _one_after_the_other = self.founding_anew.lock().await;
        if let Some(group) = self.group().filter(|group| group.leading_term().is_some())
            && self.is_confirmed(&group).await
        {
            return Answer::FoundedAnew;
        }
        let old = self.group().map(|group| group.figures().voters).unwrap_or_default();
        let Survivors { regions, voters, state } = self.survivors(&old).await;
        if 2 * voters.intersection(&old).count() > old.len() {
            return Answer::HasQuorum;
        }
        let Some(state) = state else { return Answer::NotLeader { leader: None } };
        let state = match state.founded_anew(self.here, self.host.identity().2, &regions) {
            Ok(state) => Arc::new(state),
            Err(refusal) => return Answer::Refused { refusal },
        };
        tracing::warn!(
            target: "audit",
            founding = state.founding().number(),
            answering = ?regions,
            "forced quorum recovery: the control group has lost its quorum and is being recreated without the \
             unreachable regions, as an operator requested"
        );
        let (heard, version) = (self.known.heard(), state.version);
        self.known.learn(state, self.mark());
        match tokio::time::timeout(FOUND_TIMEOUT, heard.later_than(version)).await {
            Ok(_) => Answer::FoundedAnew,
            // It is founded as soon as this node can write to its disk.
            Err(_) => Answer::NotLeader { leader: None },
        }
    }

    /// Asks the `old` voters and all other replicas, this one included, what they have of the control group.
    async fn survivors(self: &Arc<Self>, old: &BTreeSet<NodeId>) -> Survivors {
        let asked: BTreeSet<NodeId> = self.voters().into_iter().chain(old.iter().copied()).chain([self.this]).collect();
        let patience = self.patience(HELD_TIMEOUT, 2);
        let answers = join_all(asked.iter().map(|voter| self.ask(*voter, &Question::Held, patience))).await;
        let (mut regions, mut voters) = (BTreeSet::new(), BTreeSet::new());
        let (mut latest_logged, mut latest_known): (Option<Logged>, Option<Box<ControlState>>) = (None, None);
        for (voter, answer) in asked.into_iter().zip(answers) {
            let Some(Answer::Held { logged, known }) = answer else { continue };
            regions.extend(RemoteRoster::region_of(voter));
            if logged.is_some() {
                voters.insert(voter);
            }
            let rank = |logged: &Logged| (logged.state.founding(), logged.last);
            latest_logged = latest_logged.into_iter().chain(logged).max_by_key(rank);
            latest_known = latest_known.into_iter().chain(known).max_by_key(|known| known.version);
        }
        // The last log has everything that was agreed on, unless its last readers survived and its voters did not.
        let logged = latest_logged.map(|logged| logged.state);
        let state = logged
            .into_iter()
            .chain(latest_known)
            .reduce(|logged, known| if known.version > logged.version { known } else { logged });
        Survivors { regions, voters, state: state.map(|state| *state) }
    }

    /// What this node has of the control group.
    pub(crate) async fn held(&self) -> Answer {
        let logged = match self.group() {
            Some(group) => group.logged_state().await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read this node's control group log");
                None
            }),
            None => None,
        };
        let logged = logged.filter(|(_, state)| state.world != 0);
        Answer::Held {
            logged: logged.map(|(last, state)| Logged { last, state: Box::new(state) }),
            known: self.known.latest().map(|state| Box::new(ControlState::clone(&state))),
        }
    }
}

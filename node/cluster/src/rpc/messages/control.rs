//! The messages about the control group, between nodes of one region and of different regions.

use sojourn_consensus::raft::{LogPosition, RebuildMark};
use sojourn_core::{
    NodeId, RegionId,
    control::{ControlCommand, ControlOutcome, ControlRefusal, ControlState, Grant},
    lease::{GrantReport, LeaseRequest},
};
use sojourn_proto::{wire_enum, wire_struct};
use std::collections::{BTreeMap, BTreeSet};

/// A question. Nodes are identified by the numbers that they have between regions.
#[derive(Clone, Debug, PartialEq)]
pub enum Question {
    /// Whether the node could found the world together with others. Asked before the world is founded.
    Census,
    /// Asks for the state once its version is higher than `seen`. If there is none for a while, the answer comes
    /// without it.
    Watch {
        /// The version that the caller knows.
        seen: u64,
    },
    /// Proposes a change.
    Propose {
        /// The change.
        command: ControlCommand,
    },
    /// Asks for what the caller's region needs to write the sessions of a home region.
    Renew {
        /// The home region.
        home: RegionId,
        /// The epoch under which the caller's region acts for it.
        epoch: u32,
        /// The version of the state that the caller knows.
        seen: u64,
    },
    /// Asks for the status of the group.
    Figures,
    /// Asks for nothing but an answer, which shows how far the node is.
    Distance,
    /// Asks what the node has of the group, to go on from it.
    Held,
    /// Asks the voter of the caller's own region to found the group anew.
    FoundAnew,
    /// Asks what a node has to start an empty replica with.
    RebuildMark {
        /// The node.
        node: NodeId,
    },
    /// Asks a grantor for leases.
    Lease {
        /// The request.
        request: LeaseRequest,
    },
    /// Asks a grantor what it has granted.
    Poll {
        /// A committed version, which the grantor has to respect from now on.
        version: u64,
    },
    /// Asks the leader for the current version, confirmed by a quorum.
    Version,
}

/// An answer.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To [`Question::Census`].
    Census {
        /// Whether the node is the voter of its region.
        speaks: bool,
        /// Whether it knows of a founded world.
        knows: bool,
    },
    /// To [`Question::Watch`].
    News {
        /// The state, if there is a later one.
        state: Option<Box<ControlState>>,
    },
    /// To [`Question::Propose`].
    Changed {
        /// The result of the change.
        outcome: ControlOutcome,
    },
    /// To [`Question::Renew`]: the region may write.
    Granted {
        /// A lease, or that none is needed.
        grant: Grant,
    },
    /// To [`Question::Renew`]: the region may not write.
    Refused {
        /// The reason.
        refusal: ControlRefusal,
    },
    /// To [`Question::Figures`].
    Figures {
        /// The status.
        figures: Figures,
    },
    /// Another node leads the group.
    NotLeader {
        /// The leader, if the node knows it.
        leader: Option<NodeId>,
    },
    /// To [`Question::Distance`].
    Distance {
        /// The longest round trip from the node to another region, in ms; 0 if it knows none.
        longest_ms: u64,
    },
    /// To [`Question::Held`].
    Held {
        /// What its replica has, if it has one.
        logged: Option<Logged>,
        /// The latest state that it was told.
        known: Option<Box<ControlState>>,
    },
    /// To [`Question::FoundAnew`]: the group has a leader.
    FoundedAnew,
    /// To [`Question::FoundAnew`]: most voters answer, so they can elect a leader.
    HasQuorum,
    /// To [`Question::RebuildMark`].
    RebuildMark {
        /// `None` if the group cannot do without that replica now.
        mark: Option<RebuildMark>,
    },
    /// To [`Question::Lease`]. A refusal is [`Answer::News`], with the grantor's state if that is later.
    Leased,
    /// To [`Question::Poll`].
    Polled {
        /// The grantor's leases.
        report: GrantReport,
    },
    /// To [`Question::Version`].
    Version {
        /// The version.
        version: u64,
    },
}

/// What a replica of the group has.
#[derive(Clone, Debug, PartialEq)]
pub struct Logged {
    /// The position of its last entry.
    pub last: LogPosition,
    /// The state with all entries, whether they are known to be committed or not.
    pub state: Box<ControlState>,
}

/// The status of the control group, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The leader.
    pub leader: NodeId,
    /// Its term.
    pub term: u64,
    /// The nodes that vote.
    pub voters: BTreeSet<NodeId>,
    /// The nodes that have a replica but no vote.
    pub learners: BTreeSet<NodeId>,
    /// How long ago each region gave a sign of life, in ms. Regions that never did are missing.
    pub silent_ms: BTreeMap<RegionId, u64>,
    /// The voters that do not answer the leader.
    pub silent_voters: BTreeSet<NodeId>,
    /// The regions whose nodes keep asking to join as new ones, because they have started without their data.
    pub without_data: BTreeSet<RegionId>,
}

wire_enum!(Question {
    0 => Census,
    1 => Watch { seen },
    2 => Propose { command },
    3 => Renew { home, epoch, seen },
    4 => Figures,
    5 => Distance,
    6 => Held,
    7 => FoundAnew,
    8 => RebuildMark { node },
    @13 80 => Lease { request },
    @13 81 => Poll { version },
    @13 82 => Version,
});
wire_enum!(Answer {
    0 => Census { speaks, knows },
    1 => News { state },
    2 => Changed { outcome },
    3 => Granted { grant },
    4 => Refused { refusal },
    5 => Figures { figures },
    6 => NotLeader { leader },
    7 => Distance { longest_ms },
    8 => Held { logged, known },
    9 => FoundedAnew,
    10 => HasQuorum,
    11 => RebuildMark { mark },
    @13 80 => Leased,
    @13 81 => Polled { report },
    @13 82 => Version { version },
});
wire_struct!(Logged { last, state });
wire_struct!(Figures { leader, term, voters, learners, silent_ms, @9 silent_voters, @15 without_data });

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use sojourn_proto::wire::{decode_all, encode};

    #[test]
    fn what_is_asked_and_answered_arrives() {
        let command = ControlCommand::Found { world: 7, consistency: Default::default(), rehoming: false };
        for question in [
            Question::Census,
            Question::Watch { seen: 300 },
            Question::Propose { command },
            Question::Renew { home: RegionId(1), epoch: 4, seen: 9 },
            Question::Figures,
            Question::Distance,
            Question::Held,
            Question::FoundAnew,
        ] {
            assert_eq!(decode_all(&encode(&question)), Ok(question));
        }
        let news = Answer::News { state: Some(Box::default()) };
        assert_eq!(decode_all(&encode(&news)), Ok(news));
        let logged = Logged { last: (3, (300, 9)), state: Box::default() };
        let held = Answer::Held { logged: Some(logged), known: None };
        assert_eq!(decode_all(&encode(&held)), Ok(held));
    }

    proptest! {
        #[test]
        fn noise_is_never_a_panic(noise in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _outcome = decode_all::<Question>(&noise);
            let _outcome = decode_all::<Answer>(&noise);
        }
    }
}

//! How a node joins a region that exists, and what else nodes ask of a region of which they are no members. Founders begin in
//! `founding`.

use super::identity::NodeIdentity;
use crate::region::{
    RegionNode,
    node::{Ended, shard_of},
};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use sojourn_consensus::{
    peers::{Enquiry, NoAnswer, Service},
    raft::RebuildMark,
};
use sojourn_core::{
    NamespaceId, NodeId, RegionId, ShardId, Slot,
    region::{Addresses, Member, RegionCommand, RegionOutcome, RegionState},
    routing::Coordinates,
};
use sojourn_proto::{
    wire::{decode_all, encode},
    wire_enum, wire_struct,
};
use std::{collections::BTreeMap, time::Duration};

/// How long to wait before everybody is asked again.
pub(super) const ASK_AGAIN_EVERY: Duration = Duration::from_millis(100);

/// How long a member that does not answer delays the start of another.
const STANDING_TIMEOUT: Duration = Duration::from_millis(500);

/// What a node asks before it is a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinQuestion {
    /// Whether the region exists.
    Who {
        /// The region's name.
        region: String,
    },
    /// A founder with an empty disk asks to be admitted to a region that exists already.
    Admit {
        /// The region's name.
        region: String,
        /// Its number.
        node: NodeId,
        /// Its disk.
        disk: u128,
    },
    /// A new node asks to become a member.
    Join {
        /// The region's name, if the node expects a certain one.
        region: Option<String>,
        /// Its name.
        name: String,
        /// Where to reach it.
        addresses: Addresses,
        /// Its disk.
        disk: u128,
    },
    /// A node asks whether it was removed, as nobody may have told it.
    Standing {
        /// Its world.
        world: u128,
        /// Its number.
        node: NodeId,
    },
    /// A node of another region asks for this region's [`RegionLocation`].
    Whereabouts,
    /// A member whose files are corrupt has stopped its replicas, and asks what it has to start new ones with.
    Rebuild {
        /// Its number.
        node: NodeId,
        /// Its disk.
        disk: u128,
    },
}

/// What other regions know about a region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionLocation {
    /// The world.
    pub world: u128,
    /// The region's number and name.
    pub region: (RegionId, String),
    /// Where it is on the globe, if configured.
    pub coordinates: Option<Coordinates>,
    /// The names of its namespaces.
    pub namespaces: BTreeMap<NamespaceId, String>,
    /// The addresses at which its nodes listen for other nodes.
    pub nodes: BTreeMap<NodeId, String>,
    /// Which shard holds which slots, from first to last.
    pub slots: Vec<((Slot, Slot), ShardId)>,
    /// The leader of each shard, as far as the answering node knows.
    pub leaders: BTreeMap<ShardId, NodeId>,
    /// The node that votes for the region in the control group, once one is chosen.
    pub voter: Option<NodeId>,
    /// The version of the control group's state that the answering node knows; 0 if it knows none.
    pub control: u64,
}

/// The answer to a [`JoinQuestion`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinAnswer {
    /// The answering node does not know of any founding.
    Unfounded,
    /// The region exists.
    Founded,
    /// The node is admitted.
    Welcome {
        /// Its number.
        node: NodeId,
        /// The world.
        world: u128,
        /// The region's number and name.
        region: (RegionId, String),
        /// The region's members.
        members: Vec<Member>,
    },
    /// The region refuses.
    Refused {
        /// The reason, for the operator.
        reason: String,
    },
    /// The region cannot agree on anything at the moment; ask again later.
    Later {
        /// Why.
        reason: String,
    },
    /// The node was removed from the region.
    Removed,
    /// The answer to [`JoinQuestion::Whereabouts`].
    Whereabouts(RegionLocation),
    /// The answer to [`JoinQuestion::Rebuild`].
    Marks {
        /// One for each group.
        marks: Vec<RebuildMark>,
        /// The region's members.
        members: Vec<Member>,
    },
}

wire_struct!(RegionLocation { world, region, coordinates, namespaces, nodes, slots, leaders, voter, control });
wire_enum!(JoinQuestion {
    0 => Who { region },
    1 => Admit { region, node, disk },
    2 => Join { region, name, addresses, disk },
    3 => Standing { world, node },
    4 => Whereabouts,
    5 => Rebuild { node, disk },
});
wire_enum!(JoinAnswer {
    0 => Unfounded,
    1 => Founded,
    2 => Welcome { node, world, region, members },
    3 => Refused { reason },
    4 => Later { reason },
    5 => Removed,
    6 => Whereabouts[whereabouts],
    7 => Marks { marks, members },
});

/// Why a node cannot enter the region. The texts say what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The region refuses it.
    #[error("{region} rejected this node: {reason}")]
    Refused {
        /// The region, or who answered for it.
        region: String,
        /// Why.
        reason: String,
    },
    /// The member to join does not answer.
    #[error("{0}; check that `--join` is the peer address of a running member")]
    NoAnswer(NoAnswer),
    /// The address answers, but not as a member of a region does.
    #[error("{address} sent an invalid response to the join request: check that it runs the same version of Sojourn")]
    Strange {
        /// The address.
        address: String,
    },
    /// There is no region to join yet.
    #[error("{address} is not a member of a region yet: `--join` only works with a region that has been bootstrapped")]
    Unfounded {
        /// The address.
        address: String,
    },
}

// Without `#[from]`, which would make it the source as well, and so have it said twice.
impl From<NoAnswer> for JoinError {
    fn from(error: NoAnswer) -> Self {
        Self::NoAnswer(error)
    }
}

/// Asks `address` again and again until the answer is not "later".
pub(super) async fn ask(
    enquiry: &dyn Enquiry,
    address: &str,
    question: &JoinQuestion,
) -> Result<JoinAnswer, JoinError> {
    loop {
        let bytes = enquiry.ask(address.to_owned(), Bytes::from(encode(question))).await?;
        match decode_all(&bytes) {
            Ok(JoinAnswer::Later { reason }) => {
                tracing::info!(address, reason, "the region cannot commit the join request yet; retrying");
                tokio::time::sleep(ASK_AGAIN_EVERY * 10).await;
            }
            Ok(answer) => return Ok(answer),
            Err(_) => return Err(JoinError::Strange { address: address.to_owned() }),
        }
    }
}

/// Joins the region that the member at `address` belongs to.
///
/// # Errors
/// See [`JoinError`].
pub async fn join(
    enquiry: &dyn Enquiry,
    address: &str,
    question: JoinQuestion,
    disk: u128,
) -> Result<(NodeIdentity, Vec<Member>), JoinError> {
    match ask(enquiry, address, &question).await? {
        JoinAnswer::Welcome { node, world, region, members } => Ok((as_member(node, disk, world, region), members)),
        JoinAnswer::Refused { reason } => Err(JoinError::Refused { region: address.to_owned(), reason }),
        JoinAnswer::Unfounded => Err(JoinError::Unfounded { address: address.to_owned() }),
        JoinAnswer::Founded
        | JoinAnswer::Removed
        | JoinAnswer::Whereabouts(_)
        | JoinAnswer::Marks { .. }
        | JoinAnswer::Later { .. } => Err(JoinError::Strange { address: address.to_owned() }),
    }
}

pub(super) fn as_member(
    node: NodeId,
    disk: u128,
    world: u128,
    (region, region_name): (RegionId, String),
) -> NodeIdentity {
    NodeIdentity { world, region, region_name, node, disk, founder: false }
}

/// Answers questions to a node that is not in the region yet.
pub struct NotJoinedYet;

impl Service for NotJoinedYet {
    fn handle(&self, _from: NodeId, _service: u8, _body: Bytes, reply: sojourn_consensus::peers::Reply) {
        reply.refuse("the node is starting");
    }

    fn asked(&self, _question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        Box::pin(std::future::ready(Some(encode(&JoinAnswer::Unfounded))))
    }
}

impl RegionNode {
    /// Asks all members that answer quickly whether this node was removed. After `sojourn recover`, former members may still have a
    /// quorum among themselves, so this has to precede their first client.
    ///
    /// # Errors
    /// It was.
    pub async fn check_membership(&self) -> Result<(), Ended> {
        let region = self.host.region();
        self.host.rpc.learn(&region);
        let others = region.members.keys().filter(|node| **node != self.host.options.node);
        let asked = others.map(|peer| tokio::time::timeout(STANDING_TIMEOUT, self.is_removed(region.world, *peer)));
        if join_all(asked).await.contains(&Ok(true)) { Err(Ended::Removed) } else { Ok(()) }
    }

    /// Answers a [`JoinQuestion`] to a node that runs as part of a region.
    pub(crate) async fn answer_stranger(&self, question: &[u8]) -> Vec<u8> {
        encode(&match decode_all(question) {
            Ok(question) => self.answer_question(question).await,
            Err(error) => JoinAnswer::Refused { reason: error.to_string() },
        })
    }

    fn whereabouts(&self, region: &RegionState) -> RegionLocation {
        let nodes = region.members.iter().map(|(id, member)| (*id, member.addresses.peers.clone())).collect();
        let slots = region.slots.ranges().into_iter();
        let slots = slots.filter_map(|(first, last, shard)| Some(((Slot::new(first)?, Slot::new(last)?), shard)));
        let shards = region.placement.keys().copied().filter_map(shard_of);
        let leaders = shards.filter_map(|shard| Some((shard, self.route.leader(shard)?))).collect();
        let name = (region.region, region.name.clone());
        let namespaces = region.namespaces.iter().map(|(id, namespace)| (*id, namespace.name.clone())).collect();
        RegionLocation {
            world: region.world,
            region: name,
            coordinates: self.host.options.coordinates,
            namespaces,
            nodes,
            slots: slots.collect(),
            leaders,
            voter: region.delegate.map(|delegate| delegate.voter),
            control: self.control_version(),
        }
    }

    /// Whether `peer` says that this node was removed from the region.
    pub(crate) fn is_removed(&self, world: u128, peer: NodeId) -> impl Future<Output = bool> + Send + use<> {
        let question = JoinQuestion::Standing { world, node: self.host.options.node };
        let asked = self.host.rpc.ask(peer, Bytes::from(encode(&question)));
        async move {
            let answer = asked.await.ok().and_then(|bytes| decode_all(&bytes).ok());
            answer == Some(JoinAnswer::Removed)
        }
    }

    async fn answer_question(&self, question: JoinQuestion) -> JoinAnswer {
        let region = self.host.region();
        if region.world == 0 {
            return JoinAnswer::Unfounded;
        }
        let (asked_for, command) = match question {
            JoinQuestion::Who { region: name } => (Some(name), None),
            JoinQuestion::Admit { region: name, node, disk } => {
                (Some(name), Some((node, RegionCommand::AdmitMember { id: node, disk })))
            }
            JoinQuestion::Join { region: name, name: node_name, addresses, disk } => {
                let command = RegionCommand::AddMember { name: node_name, addresses, disk: Some(disk) };
                (name, Some((NodeId(0), command)))
            }
            JoinQuestion::Standing { world, node } if world == region.world && region.has_removed(node) => {
                return JoinAnswer::Removed;
            }
            JoinQuestion::Standing { .. } => (None, None),
            JoinQuestion::Rebuild { node, disk } => return self.answer_rebuild(node, disk).await,
            JoinQuestion::Whereabouts => return JoinAnswer::Whereabouts(self.whereabouts(&region)),
        };
        if let Some(name) = asked_for.filter(|name| *name != region.name) {
            return JoinAnswer::Refused { reason: format!("this is region {:?}, not {name:?}", region.name) };
        }
        let Some((node, command)) = command else { return JoinAnswer::Founded };
        let node = match self.change(command).await {
            Ok(RegionOutcome::Node(node)) => node,
            Ok(RegionOutcome::Done | RegionOutcome::Namespace(_) | RegionOutcome::SlotMove(_)) => node,
            Ok(RegionOutcome::Refused(refusal)) => return JoinAnswer::Refused { reason: refusal.to_string() },
            Err(error) => return JoinAnswer::Later { reason: error.to_string() },
        };
        let members = region.members.values().cloned().collect();
        JoinAnswer::Welcome { node, world: region.world, region: (region.region, region.name.clone()), members }
    }
}

//! How a node joins a region that exists, and what else nodes ask of a region of which they are no members. Founders begin in
//! `bootstrap`.

use super::{Membership, identity::NodeIdentity};
use crate::{
    host::{Ended, Host, options::shard_of},
    rpc::messages::join::{JoinAnswer, JoinQuestion, RegionLocation},
};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use sojourn_consensus::peers::{Enquiry, NoAnswer, Service};
use sojourn_core::{
    NodeId, RegionId, Slot,
    region::{Member, RegionCommand, RegionOutcome, RegionState},
};
use sojourn_proto::wire::{decode_all, encode};
use std::time::Duration;

/// How long to wait before everybody is asked again.
pub(super) const ASK_AGAIN_EVERY: Duration = Duration::from_millis(100);

/// How long a member that does not answer delays the start of another.
const STANDING_TIMEOUT: Duration = Duration::from_millis(500);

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

impl Membership {
    /// Asks all members that answer quickly whether this node was removed. After `sojourn recover`, former members may still have a
    /// quorum among themselves, so this has to precede their first client.
    ///
    /// # Errors
    /// It was.
    pub async fn check_membership(&self) -> Result<(), Ended> {
        let region = self.host.region();
        self.host.peers.rpc.learn(&region);
        let others = region.members.keys().filter(|node| **node != self.host.options.node);
        let asked =
            others.map(|peer| tokio::time::timeout(STANDING_TIMEOUT, is_removed(&self.host, region.world, *peer)));
        if join_all(asked).await.contains(&Ok(true)) { Err(Ended::Removed) } else { Ok(()) }
    }

    /// Answers a [`JoinQuestion`] to a node that runs as part of a region.
    pub(crate) async fn answer_stranger(&self, question: &[u8]) -> Vec<u8> {
        encode(&match decode_all(question) {
            Ok(question) => self.answer_question(question).await,
            Err(error) => JoinAnswer::Refused { reason: error.to_string() },
        })
    }

    pub(super) fn whereabouts(&self, region: &RegionState) -> RegionLocation {
        let nodes = region.members.iter().map(|(id, member)| (*id, member.addresses.peers.clone())).collect();
        let slots = region.slots.ranges().into_iter().filter(|_| !self.host.options.is_witness);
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
            control: self.metadata.control().map_or(0, |control| control.version()),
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
        let node = match self.metadata.change(command).await {
            Ok(RegionOutcome::Node(node)) => node,
            Ok(RegionOutcome::Done | RegionOutcome::Namespace(_) | RegionOutcome::SlotMove(_)) => node,
            Ok(RegionOutcome::Refused(refusal)) => return JoinAnswer::Refused { reason: refusal.to_string() },
            Err(error) => return JoinAnswer::Later { reason: error.to_string() },
        };
        let members = region.members.values().cloned().collect();
        JoinAnswer::Welcome { node, world: region.world, region: (region.region, region.name.clone()), members }
    }
}

/// Whether `peer` says that this node was removed from the region.
pub(crate) fn is_removed(host: &Host, world: u128, peer: NodeId) -> impl Future<Output = bool> + Send + use<> {
    let question = JoinQuestion::Standing { world, node: host.options.node };
    let asked = host.peers.rpc.ask(peer, Bytes::from(encode(&question)));
    async move {
        let answer = asked.await.ok().and_then(|bytes| decode_all(&bytes).ok());
        answer == Some(JoinAnswer::Removed)
    }
}

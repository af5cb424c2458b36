//! The members of this node's region: their addresses, and which nodes may connect to this one.

use super::LinkHealth;
use parking_lot::Mutex;
use sojourn_core::{
    NodeId,
    region::{Member, RegionState},
};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::Notify;

/// What this node knows about its peers; updated as the region changes.
#[derive(Default)]
pub struct Roster {
    known: Mutex<RosterState>,
    outdated: Notify,
    /// The state of the links to them.
    pub links: Arc<LinkHealth>,
}

#[derive(Default)]
struct RosterState {
    /// The world's id; 0 until the region is bootstrapped, and until then any node may connect.
    world: u128,
    members: BTreeMap<NodeId, Entry>,
    /// Nodes from this one on have joined after the state that was learnt, if at all.
    next_node: NodeId,
}

struct Entry {
    address: String,
    disk: Option<u128>,
}

/// Why a connection is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownPeer {
    /// The caller belongs to another world.
    #[error(
        "the caller belongs to cluster {theirs:032x}, but this node belongs to {ours:032x}: check the addresses in \
         both configurations; a node can only change clusters with an empty data directory"
    )]
    World {
        /// The caller's world.
        theirs: u128,
        /// This node's world.
        ours: u128,
    },
    /// The caller is not a member of the region, or no longer.
    #[error(
        "node {} is not a member of the region: if it was removed, start it with an empty data directory and `--join`", .0.0
    )]
    NoMember(NodeId),
    /// The caller may have joined while this node was away.
    #[error("node {} is not a member as far as this peer knows; the peer is asking the members that it knows", .0.0)]
    NotKnownYet(NodeId),
    /// The caller was a member with another disk.
    #[error(
        "node {} was registered with another data directory. If it has lost its disk, it must not vote under its old \
         identity: run `sojourn cluster remove-node {} --force`, then start it with an empty data directory and \
         `--join`", .0.0, .0.0
    )]
    DiskChanged(NodeId),
}

impl Roster {
    /// A roster for a node of this world; 0 if the world is not known yet.
    pub fn new(world: u128) -> Self {
        Self { known: Mutex::new(RosterState { world, ..RosterState::default() }), ..Self::default() }
    }

    /// Sets the address (`host:port`) at which `node` listens for peers, before the region's state provides it.
    pub fn expect(&self, node: NodeId, address: String) {
        self.known.lock().members.insert(node, Entry { address, disk: None });
    }

    /// Adds those of another node's `members` that have joined after this node's state.
    pub fn expect_later(&self, members: impl IntoIterator<Item = (NodeId, String)>) {
        let known = &mut *self.known.lock();
        let later = members.into_iter().filter(|(node, _)| *node >= known.next_node);
        known.members.extend(later.map(|(node, address)| (node, Entry { address, disk: None })));
    }

    /// Whether this node's state is from before `node` joined.
    pub fn predates(&self, node: NodeId) -> bool {
        node >= self.known.lock().next_node
    }

    /// Waits until a caller was refused who may be such a later member. Returns the addresses of the known members.
    pub async fn until_outdated(&self) -> Vec<String> {
        self.outdated.notified().await;
        self.known.lock().members.values().map(|entry| entry.address.clone()).collect()
    }

    /// Adopts the members of the region's agreed state, if the region is bootstrapped. Later members stay: a node that catches up
    /// passes through old states.
    pub fn learn(&self, region: &RegionState) {
        if region.world == 0 {
            return;
        }
        let entry = |member: &Member| Entry { address: member.addresses.peers.clone(), disk: member.disk };
        let (mut known, next_node) = (self.known.lock(), NodeId(region.next_node));
        let mut members = known.members.split_off(&next_node);
        members.extend(region.members.iter().map(|(id, member)| (*id, entry(member))));
        *known = RosterState { world: region.world, members, next_node };
    }

    /// The world's id; 0 if it is not known yet.
    pub fn world(&self) -> u128 {
        self.known.lock().world
    }

    /// The address at which `node` listens for peers.
    pub fn address(&self, node: NodeId) -> Option<String> {
        self.known.lock().members.get(&node).map(|entry| entry.address.clone())
    }

    /// Checks whether a caller may connect. A caller with world 0 is one of the region's first nodes that has not
    /// learnt yet that the region is bootstrapped.
    ///
    /// # Errors
    /// Why the caller is refused.
    pub fn check(&self, node: NodeId, world: u128, disk: u128) -> Result<(), UnknownPeer> {
        let known = self.known.lock();
        if known.world != 0 && world != 0 && world != known.world {
            return Err(UnknownPeer::World { theirs: world, ours: known.world });
        }
        match known.members.get(&node) {
            None if known.world == 0 => Ok(()),
            None if node >= known.next_node => {
                self.outdated.notify_one();
                Err(UnknownPeer::NotKnownYet(node))
            }
            None => Err(UnknownPeer::NoMember(node)),
            Some(Entry { disk: Some(expected), .. }) if *expected != disk => Err(UnknownPeer::DiskChanged(node)),
            Some(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::region::Addresses;

    #[test]
    fn a_caller_must_be_of_the_world_a_member_and_on_its_own_disk() {
        let roster = Roster::new(0);
        roster.expect(NodeId(1), "a:1".to_owned());
        assert_eq!(roster.check(NodeId(2), 9, 2), Ok(()), "before the founding nobody is a stranger");
        let member = |id, disk| {
            let addresses = Addresses { peers: format!("b:{id}"), ..Addresses::default() };
            (NodeId(id), Member { id: NodeId(id), name: String::new(), addresses, draining: false, disk })
        };
        let members = [member(1, Some(11)), member(2, None)].into();
        roster.learn(&RegionState { world: 7, members, next_node: 4, ..RegionState::default() });
        assert_eq!(roster.address(NodeId(1)), Some("b:1".to_owned()));
        assert_eq!(roster.check(NodeId(1), 7, 11), Ok(()));
        assert_eq!(roster.check(NodeId(1), 0, 11), Ok(()), "a founder that has not heard yet");
        assert_eq!(roster.check(NodeId(2), 7, 22), Ok(()), "a member that nobody has seen yet");
        assert_eq!(roster.check(NodeId(1), 7, 12), Err(UnknownPeer::DiskChanged(NodeId(1))));
        assert_eq!(roster.check(NodeId(3), 7, 33), Err(UnknownPeer::NoMember(NodeId(3))));
        assert_eq!(roster.check(NodeId(1), 8, 11), Err(UnknownPeer::World { theirs: 8, ours: 7 }));
    }

    #[test]
    fn later_members_are_accepted_until_a_state_has_removed_them() {
        let roster = Roster::new(7);
        let learn = |next_node| roster.learn(&RegionState { world: 7, next_node, ..RegionState::default() });
        let accepted = || [3, 5].map(|node| roster.check(NodeId(node), 7, 1).is_ok());
        learn(4);
        assert_eq!(accepted(), [false, false]);
        roster.expect_later([3, 5].map(|node| (NodeId(node), String::new())));
        assert_eq!(accepted(), [false, true]);
        learn(5);
        assert_eq!(accepted(), [false, true]);
        learn(6);
        assert_eq!(accepted(), [false, false]);
    }
}

//! The members of this node's region: their addresses, and which nodes may connect to this one.

use parking_lot::Mutex;
use sojourn_core::{
    NodeId,
    region::{Member, RegionState},
};
use std::collections::BTreeMap;

/// What this node knows about its peers; updated as the region changes.
#[derive(Default)]
pub struct Roster {
    known: Mutex<RosterState>,
}

#[derive(Default)]
struct RosterState {
    /// The world's id; 0 until the region is bootstrapped, and until then any node may connect.
    world: u128,
    members: BTreeMap<NodeId, Entry>,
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
        Self { known: Mutex::new(RosterState { world, members: BTreeMap::new() }) }
    }

    /// Sets the address (`host:port`) at which `node` listens for peers, before the region's state provides it.
    pub fn expect(&self, node: NodeId, address: String) {
        self.known.lock().members.insert(node, Entry { address, disk: None });
    }

    /// Adopts the members of the region's agreed state, if the region is bootstrapped.
    pub fn learn(&self, region: &RegionState) {
        if region.world == 0 {
            return;
        }
        let entry = |member: &Member| Entry { address: member.addresses.peers.clone(), disk: member.disk };
        let members = region.members.iter().map(|(id, member)| (*id, entry(member))).collect();
        *self.known.lock() = RosterState { world: region.world, members };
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
        roster.learn(&RegionState { world: 7, members, ..RegionState::default() });
        assert_eq!(roster.address(NodeId(1)), Some("b:1".to_owned()));
        assert_eq!(roster.check(NodeId(1), 7, 11), Ok(()));
        assert_eq!(roster.check(NodeId(1), 0, 11), Ok(()), "a founder that has not heard yet");
        assert_eq!(roster.check(NodeId(2), 7, 22), Ok(()), "a member that nobody has seen yet");
        assert_eq!(roster.check(NodeId(1), 7, 12), Err(UnknownPeer::DiskChanged(NodeId(1))));
        assert_eq!(roster.check(NodeId(3), 7, 33), Err(UnknownPeer::NoMember(NodeId(3))));
        assert_eq!(roster.check(NodeId(1), 8, 11), Err(UnknownPeer::World { theirs: 8, ours: 7 }));
    }
}

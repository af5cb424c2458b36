//! The nodes of the other regions: their addresses, and which of them may connect to this node.
//!
//! Between regions, a node is addressed by a number that includes its region. So the same [`super::Rpc`] works within
//! a region and between regions, only over another [`super::Network`].

use super::{LinkHealth, LinkState};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sojourn_core::{NodeId, RegionId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// A relay is reported once it has lasted so long. A busy machine causes shorter ones.
const RELAY_REPORTED_AFTER: Duration = Duration::from_secs(2);

/// Who a node is to nodes of other regions; sent and checked on every connection between regions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteIdentity {
    /// The world's id; nodes of other worlds are refused.
    pub world: u128,
    /// The region's number.
    pub region: u16,
    /// The region's name.
    pub region_name: String,
    /// The node's number in its region.
    pub node: u64,
}

/// What this node knows about the nodes of other regions.
#[derive(Default)]
pub struct RemoteRoster {
    /// The other regions' names.
    names: Mutex<BTreeMap<RegionId, String>>,
    known: Mutex<RosterState>,
    /// Bytes sent and received, by region.
    traffic: Mutex<BTreeMap<RegionId, Traffic>>,
    /// The state of the links to their nodes.
    pub links: Arc<LinkHealth>,
}

/// Bytes exchanged between this node and the nodes of one region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Sent by this node.
    pub sent_bytes: u64,
    /// Received by this node.
    pub received_bytes: u64,
}

#[derive(Default)]
struct RosterState {
    /// The identity of this node; `None` while it is starting.
    identity: Option<RemoteIdentity>,
    addresses: BTreeMap<NodeId, String>,
}

/// Why a connection from another region is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownRemote {
    /// This node does not know its own identity yet.
    #[error("the node is starting")]
    Starting,
    /// The caller belongs to another world.
    #[error(
        "the caller belongs to cluster {theirs:032x}, but this node belongs to {ours:032x}: all regions of a cluster \
         must have the same `region.world`"
    )]
    World {
        /// The caller's world.
        theirs: u128,
        /// This node's world.
        ours: u128,
    },
    /// The caller claims the number or the name of this region.
    #[error(
        "the caller claims to be from another region, but {}:{name} is this node's region: give each region of the \
         cluster a unique `region.id` and `region.name`", id.0
    )]
    SameRegion {
        /// The number.
        id: RegionId,
        /// The name.
        name: String,
    },
    /// The configuration of this node does not list the caller's region.
    #[error(
        "the caller belongs to region {}:{name}, which is not in this node's `world.regions`: correct the \
         configuration of the caller or of this node, or admit a new region with `sojourn region add`", id.0
    )]
    UnknownRegion {
        /// The number.
        id: RegionId,
        /// The name.
        name: String,
    },
}

/// The number of a node within its region takes this many bits; the region's number is above them.
const NODES_BITS: u32 = 48;

impl RemoteRoster {
    /// A roster for a world that has these other regions.
    pub fn new(names: BTreeMap<RegionId, String>) -> Self {
        Self { names: names.into(), ..Self::default() }
    }

    /// Replaces the regions whose nodes may connect.
    pub fn set_names(&self, names: BTreeMap<RegionId, String>) {
        *self.names.lock() = names;
    }

    /// The number under which nodes of other regions address this node.
    pub fn number(region: RegionId, node: NodeId) -> NodeId {
        NodeId((u64::from(region.0) + 1) << NODES_BITS | node.0)
    }

    /// The region that is encoded in such a number; `None` for a number that is valid within a region only.
    pub fn region_of(number: NodeId) -> Option<RegionId> {
        u16::try_from((number.0 >> NODES_BITS).checked_sub(1)?).ok().map(RegionId)
    }

    /// The node's number within its region.
    pub fn node_of(number: NodeId) -> NodeId {
        NodeId(number.0 & ((1 << NODES_BITS) - 1))
    }

    /// Sets the identity of this node.
    pub fn introduce(&self, identity: RemoteIdentity) {
        self.known.lock().identity = Some(identity);
    }

    /// The identity of this node, if it is known yet.
    pub fn identity(&self) -> Option<RemoteIdentity> {
        self.known.lock().identity.clone()
    }

    /// Replaces the known addresses of a region's nodes. They are the addresses at which the nodes accept other
    /// regions.
    pub fn learn(&self, region: RegionId, nodes: &BTreeMap<NodeId, String>) {
        let addresses = &mut self.known.lock().addresses;
        addresses.retain(|number, _| Self::region_of(*number) != Some(region));
        addresses.extend(nodes.iter().map(|(node, address)| (Self::number(region, *node), address.clone())));
    }

    /// The address of the node with this number.
    pub fn address(&self, number: NodeId) -> Option<String> {
        self.known.lock().addresses.get(&number).cloned()
    }

    /// Counts traffic with a node.
    pub fn count(&self, number: NodeId, Traffic { sent_bytes, received_bytes }: Traffic) {
        let Some(region) = Self::region_of(number) else { return };
        let mut traffic = self.traffic.lock();
        let known = traffic.entry(region).or_default();
        known.sent_bytes += sent_bytes;
        known.received_bytes += received_bytes;
    }

    /// The traffic with each region since this node started.
    pub fn traffic(&self) -> BTreeMap<RegionId, Traffic> {
        self.traffic.lock().clone()
    }

    /// The regions that have nodes which are not reached directly, each with the region that relays.
    pub fn relays(&self) -> BTreeMap<RegionId, RegionId> {
        let regions = |(peer, link): (&NodeId, &LinkState)| {
            let (relay, _) = link.relay.filter(|(_, since)| since.elapsed() >= RELAY_REPORTED_AFTER)?;
            Self::region_of(*peer).zip(Self::region_of(relay))
        };
        self.links.with(|links| links.iter().filter_map(regions).collect())
    }

    /// Checks a caller and returns its number.
    ///
    /// # Errors
    /// Why the caller is refused.
    pub fn check(&self, caller: &RemoteIdentity) -> Result<NodeId, UnknownRemote> {
        let known = self.known.lock();
        let this = known.identity.as_ref().ok_or(UnknownRemote::Starting)?;
        if caller.world != this.world {
            return Err(UnknownRemote::World { theirs: caller.world, ours: this.world });
        }
        let (id, name) = (RegionId(caller.region), caller.region_name.clone());
        if caller.region == this.region || caller.region_name == this.region_name {
            return Err(UnknownRemote::SameRegion { id, name });
        }
        if self.names.lock().get(&id) != Some(&name) {
            return Err(UnknownRemote::UnknownRegion { id, name });
        }
        Ok(Self::number(id, NodeId(caller.node)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(world: u128, region: u16, name: &str) -> RemoteIdentity {
        RemoteIdentity { world, region, region_name: name.to_owned(), node: 5 }
    }

    #[test]
    fn a_caller_must_be_of_the_world_and_of_a_region_that_is_listed() {
        let roster = RemoteRoster::new([(RegionId(1), "eu".to_owned())].into());
        let eu = identity(7, 1, "eu");
        assert_eq!(roster.check(&eu), Err(UnknownRemote::Starting));
        roster.introduce(identity(7, 0, "na"));
        let number = roster.check(&eu).expect("welcome");
        assert_eq!(RemoteRoster::region_of(number), Some(RegionId(1)));
        assert_eq!(number, RemoteRoster::number(RegionId(1), NodeId(5)));
        assert_eq!(RemoteRoster::node_of(number), NodeId(5));
        let same = |id, name: &str| Err(UnknownRemote::SameRegion { id: RegionId(id), name: name.to_owned() });
        assert_eq!(roster.check(&identity(8, 1, "eu")), Err(UnknownRemote::World { theirs: 8, ours: 7 }));
        assert_eq!(roster.check(&identity(7, 0, "eu")), same(0, "eu"));
        assert_eq!(roster.check(&identity(7, 1, "na")), same(1, "na"));
        let unknown = Err(UnknownRemote::UnknownRegion { id: RegionId(2), name: "apac".to_owned() });
        assert_eq!(roster.check(&identity(7, 2, "apac")), unknown);
    }

    #[test]
    fn traffic_is_counted_for_each_region() {
        let roster = RemoteRoster::default();
        let sent = |sent_bytes| Traffic { sent_bytes, ..Traffic::default() };
        roster.count(RemoteRoster::number(RegionId(1), NodeId(5)), sent(10));
        roster.count(RemoteRoster::number(RegionId(1), NodeId(6)), Traffic { received_bytes: 7, ..sent(1) });
        roster.count(NodeId(3), sent(99));
        let expected = Traffic { sent_bytes: 11, received_bytes: 7 };
        assert_eq!(roster.traffic(), [(RegionId(1), expected)].into());
    }

    #[test]
    fn addresses_of_a_region_replace_those_that_were_known() {
        let roster = RemoteRoster::default();
        let at = |node, text: &str| (NodeId(node), text.to_owned());
        roster.learn(RegionId(1), &[at(1, "a"), at(2, "b")].into());
        roster.learn(RegionId(2), &[at(1, "c")].into());
        roster.learn(RegionId(1), &[at(3, "d")].into());
        let address = |region, node| roster.address(RemoteRoster::number(RegionId(region), NodeId(node)));
        assert_eq!((address(1, 1), address(1, 3)), (None, Some("d".to_owned())));
        assert_eq!(address(2, 1), Some("c".to_owned()));
    }
}

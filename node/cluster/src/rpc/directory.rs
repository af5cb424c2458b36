//! The nodes of the other regions and the leaders of their shards.

use super::{
    Handlers,
    messages::join::{JoinAnswer, JoinQuestion, RegionLocation},
    new_leaders::NewLeaders,
    remote,
};
use crate::{
    geo::home_choice::{Region, Regions},
    health::{Health, Problem},
};
use bytes::Bytes;
use futures::{
    future::FutureExt,
    stream::{FuturesUnordered, StreamExt},
};
use parking_lot::Mutex;
use sojourn_consensus::peers::{Enquiry, RemoteRoster};
use sojourn_core::{
    NamespaceId, NodeId, RegionId, ShardId, Slot,
    change_stream::Source,
    control::{ControlState, Phase},
    region::RegionState,
};
use sojourn_proto::wire::{decode_all, encode};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::timeout;

/// How long a node may take to answer before the next one is asked too. While a lost machine is waited for, requests still go to it
/// as the leader of its shards.
const HEDGE_AFTER: Duration = Duration::from_secs(1);

/// Another region, as configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Neighbour {
    /// Its name.
    pub name: String,
    /// Peer addresses of some of its nodes. They are asked for the addresses of the others.
    pub entrances: Vec<String>,
}

/// What a node knows of the other regions.
pub struct RegionDirectory {
    own: Region,
    configured: BTreeMap<RegionId, Neighbour>,
    /// Those, and the regions that only the cluster metadata has.
    neighbours: Mutex<BTreeMap<RegionId, Neighbour>>,
    roster: Arc<RemoteRoster>,
    pub(crate) health: Health,
    pub(crate) new_leaders: NewLeaders,
    known: Mutex<BTreeMap<RegionId, Arc<RegionLocation>>>,
    /// All regions in the form that the choice of a home region needs.
    regions: Mutex<Arc<[Region]>>,
    /// The latest state of the control group that this node knows.
    agreed: Mutex<Option<Arc<ControlState>>>,
    /// What was wrong with a region's latest answer, kept so that it is logged only once.
    complaints: Mutex<BTreeMap<RegionId, String>>,
}

impl RegionDirectory {
    pub(crate) fn new(own: Region, neighbours: BTreeMap<RegionId, Neighbour>, roster: Arc<RemoteRoster>) -> Self {
        let regions = Mutex::new(regions(&own, &neighbours, &BTreeMap::new(), None));
        let (known, agreed, complaints) = Default::default();
        Self {
            own,
            configured: neighbours.clone(),
            neighbours: neighbours.into(),
            health: Health::new(roster.clone()),
            roster,
            new_leaders: NewLeaders::default(),
            known,
            regions,
            agreed,
            complaints,
        }
    }

    pub(crate) fn serve_remote(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.on(remote::NEW_LEADER, self, |directory, shard, reply| {
            directory.new_leaders.note(Source { region: reply.region(), shard }, reply.from)
        });
        for (notice, problem) in [(remote::DISK_STALLED, Problem::DiskStalled), (remote::ISOLATED, Problem::Isolated)] {
            handlers.on(notice, self, move |directory, (), reply| directory.health.note_problem(reply.from, problem));
        }
    }

    /// The other regions that requests have to consider: not those that were removed, or are only admitted.
    pub fn others(&self) -> Vec<RegionId> {
        let mut others = self.contacts();
        if let Some(world) = self.control_state() {
            others.retain(|id| !world.is_witness(*id));
            others.retain(|id| world.regions.get(id).map_or(self.configured.contains_key(id), |it| !it.is_forgotten()));
        }
        others
    }

    /// The other regions and the witness.
    pub(crate) fn sites(&self) -> Vec<RegionId> {
        let witness = self.control_state().and_then(|world| Some(world.witness()?.id));
        self.others().into_iter().chain(witness.filter(|id| *id != self.own.id)).collect()
    }

    /// All regions that may connect to this node.
    pub(crate) fn contacts(&self) -> Vec<RegionId> {
        self.neighbours.lock().keys().copied().collect()
    }

    fn neighbour(&self, region: RegionId) -> Option<Neighbour> {
        self.neighbours.lock().get(&region).cloned()
    }

    /// The other regions whose change streams this region follows: not those that have to return by copy, nor those
    /// that are forgotten. They may tell of sessions whose tombstones were dropped.
    pub(crate) fn followed(&self) -> Vec<RegionId> {
        let agreed = self.agreed.lock().clone();
        let is_barred = |region: &RegionId| {
            agreed.as_ref().and_then(|world| world.regions.get(region)).is_some_and(|region| !region.is_waited_for())
        };
        self.others().into_iter().filter(|region| !is_barred(region)).collect()
    }

    /// The names of the regions that have never given a valid answer, each with what was wrong with the one they
    /// gave.
    pub(crate) fn unreached(&self) -> Vec<(String, Option<String>)> {
        let (known, complaints) = (self.known.lock(), self.complaints.lock());
        let unmet = self.configured.iter().filter(|(region, _)| !known.contains_key(region));
        unmet.map(|(region, neighbour)| (neighbour.name.clone(), complaints.get(region).cloned())).collect()
    }

    /// The nodes, slots and leaders of a region, if it has answered.
    pub fn location(&self, region: RegionId) -> Option<Arc<RegionLocation>> {
        self.known.lock().get(&region).cloned()
    }

    /// The number of the node that votes for a region in the control group, if the region has named one.
    pub(crate) fn voter(&self, region: RegionId) -> Option<NodeId> {
        Some(RemoteRoster::number(region, self.location(region)?.voter?))
    }

    /// The same for all other regions.
    pub(crate) fn voters(&self) -> Vec<NodeId> {
        self.contacts().into_iter().filter_map(|region| self.voter(region)).collect()
    }

    /// The numbers of a region's nodes. The leader of the shard that holds `slot` comes first, and unhealthy nodes last.
    pub(crate) fn nodes_for(&self, region: RegionId, slot: Slot) -> Vec<NodeId> {
        let Some(known) = self.location(region) else { return Vec::new() };
        let leader = known.shard(slot).and_then(|shard| known.leaders.get(&shard)).copied();
        let others = known.nodes.keys().copied().filter(|node| Some(*node) != leader);
        let mut nodes = Vec::from_iter(leader.into_iter().chain(others).map(|node| RemoteRoster::number(region, node)));
        let announced = known.shard(slot).and_then(|shard| self.new_leaders.recent(Source { region, shard }));
        nodes.sort_by_cached_key(|node| (self.health.is_avoided(*node), Some(*node) != announced));
        nodes
    }

    /// Asks the known nodes of a region, then its configured addresses, one after the other. Returns whether one gave
    /// a valid answer.
    pub(crate) async fn ask(&self, region: RegionId, enquiry: &dyn Enquiry, ours: &RegionState) -> bool {
        let Some(neighbour) = self.neighbour(region) else { return false };
        let known = self.location(region);
        let mut nodes = Vec::from_iter(known.iter().flat_map(|known| &known.nodes));
        nodes.sort_by_cached_key(|(node, _)| self.health.is_avoided(RemoteRoster::number(region, **node)));
        let nodes = nodes.into_iter().map(|(_, address)| address);
        let mut addresses = Vec::from_iter(nodes.chain(&neighbour.entrances)).into_iter();
        let question = Bytes::from(encode(&JoinQuestion::Whereabouts));
        let mut pending = FuturesUnordered::new();
        loop {
            if let Some(address) = addresses.next() {
                pending.push(enquiry.ask(address.clone(), question.clone()).map(move |answer| (address, answer)));
            }
            let (address, bytes) = match timeout(HEDGE_AFTER, pending.next()).await {
                Ok(Some((address, Ok(bytes)))) => (address, bytes),
                Ok(None) => return false,
                Ok(Some((_, Err(_)))) | Err(_) => continue,
            };
            match decode_all(&bytes) {
                Ok(JoinAnswer::Whereabouts(told)) => {
                    if self.believe(region, address, told, ours) {
                        return true;
                    }
                }
                // The node has not joined its region yet.
                Ok(_) => {}
                Err(error) => {
                    self.complain(region, address, format!("its response is not that of a Sojourn node ({error})"))
                }
            }
        }
    }

    /// Takes in what `teller` says of a region, if that fits this one. Returns whether it does.
    pub(crate) fn believe(&self, region: RegionId, teller: &str, told: RegionLocation, ours: &RegionState) -> bool {
        let Some(neighbour) = self.neighbour(region) else { return false };
        let checked = self.check(region, &neighbour, &told, ours);
        checked.map(|()| self.learn(region, told)).map_err(|complaint| self.complain(region, teller, complaint)).is_ok()
    }

    fn check(
        &self,
        region: RegionId,
        neighbour: &Neighbour,
        told: &RegionLocation,
        ours: &RegionState,
    ) -> Result<(), String> {
        let world = self.roster.identity().map_or(0, |identity| identity.world);
        if told.world != world {
            return Err(format!(
                "it belongs to cluster {:032x}, but this node belongs to {world:032x}: all regions of a cluster must \
                 have the same `region.world`",
                told.world
            ));
        }
        if told.region != (region, neighbour.name.clone()) {
            return Err(format!(
                "it belongs to region {}:{}, but `world.regions` specifies {}:{}: correct the address or the region",
                told.region.0.0, told.region.1, region.0, neighbour.name
            ));
        }
        if told.slots.is_empty() && self.others().contains(&region) {
            return Err(
                "it is a witness: remove it from `world.regions`, and run `sojourn region add --witness`".into()
            );
        }
        let differs = |(id, name): &(&NamespaceId, &String)| {
            ours.namespaces.get(*id).is_some_and(|namespace| namespace.name != **name)
        };
        if let Some((id, name)) = told.namespaces.iter().find(differs) {
            return Err(format!(
                "its namespace {} is called {name}, but a different namespace has that number in this region. Start \
                 one of the two regions without `world.regions`, drop the namespace there with `sojourn namespace \
                 drop`, which deletes its sessions, and create it again",
                id.0
            ));
        }
        Ok(())
    }

    fn learn(&self, region: RegionId, location: RegionLocation) {
        self.roster.learn(region, &location.nodes);
        self.health.set_nodes(region, location.nodes.keys().map(|node| RemoteRoster::number(region, *node)).collect());
        self.complaints.lock().remove(&region);
        let mut known = self.known.lock();
        let earlier = known.get(&region);
        // Keep the same `Arc` while nothing changes: others compare it by address.
        if earlier.is_some_and(|earlier| **earlier == location) {
            return;
        }
        if earlier.is_none() {
            tracing::info!(region = region.0, "connected to another region");
        }
        known.insert(region, Arc::new(location));
        self.note(&known);
    }

    /// The numbers of all known nodes of other regions.
    pub(crate) fn nodes(&self) -> BTreeSet<NodeId> {
        let known = self.known.lock();
        let nodes = known.iter().flat_map(|(region, known)| known.nodes.keys().map(move |node| (*region, *node)));
        nodes.map(|(region, node)| RemoteRoster::number(region, node)).collect()
    }

    /// Takes over a new state of the control group, and notes which regions take no new sessions.
    pub(crate) fn update_control_state(&self, world: Arc<ControlState>) {
        let known = self.known.lock();
        let joined = world.regions.values().map(|region| (region.id, &region.name, &region.entrances));
        let admitted = world.admitted.iter().map(|(id, region)| (*id, &region.name, &region.entrances));
        let witnesses = world.witnesses.iter().map(|witness| (witness.id, &witness.name, &witness.entrances));
        let mut neighbours = self.configured.clone();
        for (id, name, entrances) in joined.chain(admitted).chain(witnesses).filter(|(id, ..)| *id != self.own.id) {
            neighbours
                .entry(id)
                .or_insert_with(|| Neighbour { name: name.clone(), entrances: entrances.iter().cloned().collect() });
        }
        self.roster.set_names(neighbours.iter().map(|(id, neighbour)| (*id, neighbour.name.clone())).collect());
        self.health.set_lease(world.failover.lease_ms);
        *self.agreed.lock() = Some(world);
        *self.neighbours.lock() = neighbours;
        self.note(&known);
    }

    /// The latest state of the control group that this node knows.
    pub(crate) fn control_state(&self) -> Option<Arc<ControlState>> {
        self.agreed.lock().clone()
    }

    fn note(&self, known: &BTreeMap<RegionId, Arc<RegionLocation>>) {
        let now = regions(&self.own, &self.neighbours.lock(), known, self.agreed.lock().as_deref());
        let mut regions = self.regions.lock();
        // Keep the same `Arc` while nothing changes: others compare it by address.
        if *regions != now {
            *regions = now;
        }
    }

    fn complain(&self, region: RegionId, address: &str, complaint: String) {
        let mut complaints = self.complaints.lock();
        if complaints.get(&region) != Some(&complaint) {
            tracing::error!(
                region = region.0,
                address,
                reason = complaint,
                "rejected a peer configured for another region"
            );
            complaints.insert(region, complaint);
        }
    }
}

/// All regions. Those that have not answered yet, are being drained or do not write for themselves take no new
/// sessions.
fn regions(
    own: &Region,
    neighbours: &BTreeMap<RegionId, Neighbour>,
    known: &BTreeMap<RegionId, Arc<RegionLocation>>,
    world: Option<&ControlState>,
) -> Arc<[Region]> {
    let is_open = |id: &RegionId| {
        let agreed = world.and_then(|world| world.regions.get(id));
        world.is_none_or(|world| !world.admitted.contains_key(id))
            && agreed.is_none_or(|region| region.phase == Phase::Serving && !region.draining)
    };
    let others = neighbours.iter().filter(|(id, _)| world.is_none_or(|world| !world.is_witness(**id)));
    let others = others.map(|(id, Neighbour { name, .. })| {
        let met = known.get(id);
        let coordinates = met.and_then(|met| met.coordinates);
        Region { id: *id, name: name.clone(), coordinates, open: met.is_some() && is_open(id) }
    });
    let own = Region { open: own.open && is_open(&own.id), ..own.clone() };
    others.chain([own]).collect()
}

impl Regions for RegionDirectory {
    fn regions(&self) -> Arc<[Region]> {
        self.regions.lock().clone()
    }

    fn own(&self) -> RegionId {
        self.own.id
    }
}

impl RegionLocation {
    /// The shard that holds a slot.
    pub fn shard(&self, slot: Slot) -> Option<ShardId> {
        let range = self.slots.iter().find(|((first, last), _)| (*first..=*last).contains(&slot));
        range.map(|(_, shard)| *shard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{backend::Backend, tests::World};
    use futures::future::{BoxFuture, pending, ready};
    use sojourn_consensus::peers::NoAnswer;

    const EU: RegionId = RegionId(1);

    struct OneFrozen;

    impl Enquiry for OneFrozen {
        fn ask(&self, address: String, _: Bytes) -> BoxFuture<'static, Result<Bytes, NoAnswer>> {
            let (world, coordinates, namespaces, nodes, leaders, voter, control) = Default::default();
            let slots = vec![(Default::default(), ShardId(0))];
            let region = (EU, "eu".to_owned());
            let location =
                RegionLocation { world, region, coordinates, namespaces, nodes, slots, leaders, voter, control };
            let answer = encode(&JoinAnswer::Whereabouts(location));
            if address == "frozen" { pending().boxed() } else { ready(Ok(answer.into())).boxed() }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_node_does_not_hide_the_leaders_of_its_region() {
        let ours = World::founded(85, 1).await.node(1).store.region();
        let own = Region { id: RegionId(0), name: "na".to_owned(), coordinates: None, open: true };
        let eu = Neighbour { name: "eu".to_owned(), entrances: vec!["frozen".to_owned(), "healthy".to_owned()] };
        let directory = RegionDirectory::new(own, [(EU, eu)].into(), Arc::new(RemoteRoster::new(Default::default())));
        assert_eq!(timeout(2 * HEDGE_AFTER, directory.ask(EU, &OneFrozen, &ours)).await, Ok(true));
    }
}

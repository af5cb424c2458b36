//! The nodes that a client may ask, region by region, and their connections.

use crate::{
    answering::Answering,
    error::Tried,
    link::Link,
    map::order,
    pipeline::Pipeline,
    region::{Contact, MAP_AGE_MAX, Region},
    regions::{Standing, rank, smoothed},
};
use parking_lot::Mutex;
use sojourn_core::Slot;
use sojourn_proto::sessions::{MESSAGE_BYTES_MAX, v1, v1::sessions_client::SessionsClient};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};
use tonic::{
    Request,
    transport::{self, Channel, ClientTlsConfig, Endpoint},
};

/// How long a region is put last after another one did what it did not do.
const PUT_OFF_FOR: Duration = Duration::from_secs(10);

/// How long a region stays first after it has asked for that, whatever its round trip.
const STAY_FOR: Duration = Duration::from_secs(10);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const PING_EVERY: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The addresses, topologies and connections that a client works with.
pub(crate) struct Nodes {
    /// The addresses that the application configured.
    given: Vec<String>,
    /// How to speak TLS; `None` for connections without it.
    tls: Option<ClientTlsConfig>,
    /// Whether to use regions of which only others have told.
    follows_told: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The regions that are known or were told of, in the order in which the application configured their first addresses.
    regions: Vec<Region>,
    /// Configured addresses of which it is not known yet to which region they belong.
    strangers: BTreeMap<String, Contact>,
    links: HashMap<String, Link>,
    pipelines: HashMap<String, Arc<Pipeline>>,
    answering: Answering,
    turn: usize,
}

/// Whom to ask for a topology: these addresses, until one answers.
pub(crate) struct Inquiry {
    pub addresses: Vec<String>,
    of: Subject,
}

enum Subject {
    Region(String),
    Stranger(String),
    /// A node of which it is not known whether it answers.
    Doubted(String),
}

impl Inquiry {
    /// How long to wait for each answer, where calls wait for `try_time`. That a node does not answer must be known before a call
    /// has waited for it in vain.
    pub fn time(&self, try_time: Duration) -> Duration {
        match self.of {
            Subject::Region(_) | Subject::Stranger(_) => try_time,
            Subject::Doubted(_) => try_time / 2,
        }
    }
}

impl State {
    fn region_of(&self, address: &str) -> Option<&Region> {
        self.regions.iter().find(|region| region.has(address))
    }

    /// Has all nodes in the region of this one asked whether they answer: the region may be gone as a whole.
    fn doubt_region_of(&mut self, address: &str) {
        let nodes = self.region_of(address).map(|region| region.addresses(0));
        self.answering.doubt(nodes.unwrap_or_default());
    }

    /// The regions that have ever answered, best first.
    fn ranked(&self) -> impl Iterator<Item = &Region> {
        let standing =
            |region: &Region| Standing { is_away: region.is_away(&self.answering), round_trip: region.round_trip };
        let mut ranked = rank(&self.regions.iter().map(standing).collect::<Vec<_>>());
        ranked.sort_by_key(|at| !self.regions[*at].keeps_clients(&self.answering));
        ranked.into_iter().map(|at| &self.regions[at]).filter(|region| region.is_met)
    }
}

impl Nodes {
    /// Starts from the configured addresses alone. Nobody asks them for the topology until [`Nodes::on_connected`],
    /// since connecting does. `follows_told` says whether to use other regions than those of these addresses.
    pub fn new(given: Vec<String>, tls: Option<ClientTlsConfig>, follows_told: bool) -> Self {
        let strangers = given.iter().map(|address| (address.clone(), Contact::closed())).collect();
        Self { given, tls, follows_told, state: Mutex::new(State { strangers, ..State::default() }) }
    }

    /// Has calls to a given address go this way.
    pub fn link(&self, address: &str, link: Link) {
        self.state.lock().links.insert(address.to_owned(), link);
    }

    /// Lets the addresses be asked that have not said yet to which region they belong.
    pub fn on_connected(&self) {
        self.state.lock().strangers.values_mut().for_each(|contact| *contact = Contact::default());
    }

    /// The addresses to ask for a session in `slot`, or for anything without one, best first: nodes of the best region,
    /// its leader of the slot before the others, which take turns; then the next region. Regions that are named in `left`
    /// come last, and after all of them the nodes that do not answer.
    pub fn order(&self, slot: Option<Slot>, left: &[String]) -> Vec<String> {
        let mut state = self.state.lock();
        state.turn = state.turn.wrapping_add(1);
        let state = &*state;
        let mut regions: Vec<&Region> = state.ranked().collect();
        regions.sort_by_key(|region| left.contains(&region.name));
        let mut nodes: Vec<String> = Vec::new();
        for region in regions {
            let leader = slot.and_then(|slot| region.map.leader(slot));
            nodes.extend(order(leader, region.addresses(state.turn)));
        }
        let strangers: Vec<String> = self.given.iter().filter(|given| !nodes.contains(given)).cloned().collect();
        nodes.extend(strangers);
        nodes.sort_by_cached_key(|address| state.answering.place(address));
        nodes
    }

    /// The first of [`Nodes::order`]. It is nearly always the leader of the slot, and then no others have to be looked at.
    pub fn first(&self, slot: Option<Slot>, left: &[String]) -> Option<String> {
        let leader = slot.filter(|_| left.is_empty()).and_then(|slot| self.ready_leader(slot));
        leader.or_else(|| self.order(slot, left).into_iter().next())
    }

    /// The leader of a slot in the best region, if it answers: nobody comes before it.
    fn ready_leader(&self, slot: Slot) -> Option<String> {
        let mut state = self.state.lock();
        let leader = state.ranked().next()?.map.leader(slot)?.to_owned();
        if state.answering.place(&leader) != (false, None) {
            return None;
        }
        // Not before: `order` begins the next turn itself. By two turns at a time, half of four nodes would never be asked.
        state.turn = state.turn.wrapping_add(1);
        Some(leader)
    }

    /// The name of the region that is asked first, if one is known.
    pub fn region(&self) -> Option<String> {
        self.state.lock().ranked().next().map(|region| region.name.clone())
    }

    /// The names of the regions in which any node answers.
    #[cfg(feature = "axum")]
    pub fn answering_regions(&self) -> Vec<String> {
        let state = self.state.lock();
        let answers = |region: &&Region| region.addresses(0).iter().any(|node| state.answering.is_heard(node));
        state.regions.iter().filter(answers).map(|region| region.name.clone()).collect()
    }

    /// The name of the region that a node belongs to, if that is known.
    pub fn region_of(&self, address: &str) -> Option<String> {
        self.state.lock().region_of(address).map(|region| region.name.clone())
    }

    /// The gRPC client for a node. It connects on first use; an invalid address fails like a node that is down.
    pub fn client(&self, address: &str) -> Result<SessionsClient<Link>, Tried> {
        self.client_of(&mut self.state.lock(), address)
    }

    fn client_of(&self, state: &mut State, address: &str) -> Result<SessionsClient<Link>, Tried> {
        let link = match state.links.get(address) {
            Some(link) => link.clone(),
            None => {
                let link = Link::Node(self.channel(address).map_err(|error| Tried::unreachable(error.to_string()))?);
                state.links.insert(address.to_owned(), link.clone());
                link
            }
        };
        let client = SessionsClient::new(link);
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    fn channel(&self, address: &str) -> Result<Channel, transport::Error> {
        let endpoint = match self.tls.clone() {
            Some(tls) => Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls)?,
            None => Endpoint::from_shared(format!("http://{address}"))?,
        };
        let endpoint = endpoint.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true);
        Ok(endpoint.http2_keep_alive_interval(PING_EVERY).keep_alive_timeout(PING_TIMEOUT).connect_lazy())
    }

    /// The stream of calls to a node. If there is none, or it has ended, one is begun, with the metadata of `request`.
    pub fn pipeline(&self, address: &str, request: impl FnOnce() -> Request<()>) -> Result<Arc<Pipeline>, Tried> {
        let mut state = self.state.lock();
        if let Some(pipeline) = state.pipelines.get(address).filter(|pipeline| !pipeline.is_over()) {
            return Ok(pipeline.clone());
        }
        let client = self.client_of(&mut state, address)?;
        let pipeline = Arc::new(Pipeline::begin(client, request()));
        state.pipelines.insert(address.to_owned(), pipeline.clone());
        Ok(pipeline)
    }

    /// Notes that a node did not answer: it is asked last until it does, and its region is looked into.
    pub fn on_silence(&self, address: &str) {
        let mut state = self.state.lock();
        if state.answering.on_silence(address) {
            state.doubt_region_of(address);
        }
    }

    /// Notes that somebody has waited for a node in vain, but not for as long as it may take.
    pub fn on_doubt(&self, address: &str) {
        self.state.lock().doubt_region_of(address);
    }

    /// Notes that a node did what it was asked for, so that it is no longer asked last.
    pub fn on_answer(&self, address: &str) {
        self.state.lock().answering.on_answer(address);
    }

    /// Notes that a node said something, even if it was a refusal.
    pub fn on_word(&self, address: &str) {
        self.state.lock().answering.on_word(address);
    }

    /// Notes that this node's region is reconnecting and has writes that others lack. It is busy then, and may seem farther than they.
    pub fn on_told_to_stay(&self, address: &str) {
        let State { regions, answering, .. } = &mut *self.state.lock();
        // When all links are down, every region says so.
        if !regions.iter().any(|other| !other.has(address) && other.keeps_clients(answering))
            && let Some(region) = regions.iter_mut().find(|region| region.has(address))
        {
            region.stay_until = Some(Instant::now() + STAY_FOR);
        }
    }

    /// Notes that a leader in the region of this node has changed, so that the topology is refreshed. A region that is
    /// away is asked in its own time.
    pub fn on_new_leader(&self, address: &str) {
        let mut state = self.state.lock();
        let State { regions, answering, .. } = &mut *state;
        if let Some(region) = regions.iter_mut().find(|region| region.has(address) && !region.is_away(answering)) {
            region.contact.asked_at = None;
        }
    }

    /// Notes that a node did what the regions that are named in `left` did not do in time: they are asked last for a while.
    pub fn did_better(&self, address: &str, left: &[String]) {
        let until = Instant::now() + PUT_OFF_FOR;
        for region in &mut self.state.lock().regions {
            if left.contains(&region.name) && !region.has(address) {
                region.put_off_until = Some(until);
            }
        }
    }

    /// Whom the caller should ask for a topology now. It must call [`Nodes::asked`] after each inquiry.
    pub fn due(&self) -> Vec<Inquiry> {
        let mut state = self.state.lock();
        // Calls go to the nodes of the nearest region once they have answered.
        let nearest = state.ranked().take(1).flat_map(|region| region.map.addresses());
        let unheard: Vec<String> = nearest.filter(|node| !state.answering.is_heard(node)).map(str::to_owned).collect();
        let State { regions, strangers, answering, turn, .. } = &mut *state;
        answering.doubt(unheard);
        let mut due = Vec::new();
        for region in regions {
            let every = region.asked_every(answering);
            if region.contact.begin(every) {
                due.push(Inquiry {
                    addresses: region.asked(*turn, answering),
                    of: Subject::Region(region.name.clone()),
                });
            }
        }
        for (address, contact) in strangers {
            if contact.begin(MAP_AGE_MAX) {
                due.push(Inquiry { addresses: vec![address.clone()], of: Subject::Stranger(address.clone()) });
            }
        }
        let doubted = answering.due().into_iter();
        due.extend(doubted.map(|node| Inquiry { addresses: vec![node.clone()], of: Subject::Doubted(node) }));
        due
    }

    /// Ends an inquiry, whether there was an answer or not.
    pub fn asked(&self, inquiry: &Inquiry) {
        let mut state = self.state.lock();
        let State { regions, strangers, answering, .. } = &mut *state;
        let contact = match &inquiry.of {
            Subject::Region(name) => {
                regions.iter_mut().find(|region| region.name == *name).map(|region| &mut region.contact)
            }
            Subject::Stranger(address) => strangers.get_mut(address),
            Subject::Doubted(node) => answering.contact(node),
        };
        if let Some(contact) = contact {
            contact.end();
        }
    }

    /// Applies a topology. `from` is the node that told it and how long that took. Drops connections to nodes that no
    /// region lists any more.
    pub fn learn(&self, topology: &v1::TopologyResponse, from: Option<(&str, Duration)>) {
        let mut state = self.state.lock();
        let State { regions, strangers, links, pipelines, answering, .. } = &mut *state;
        if let Some((address, _)) = from {
            answering.on_word(address);
        }
        let told = topology.regions.iter().filter(|_| self.follows_told);
        let names = told.clone().map(|region| &region.name).chain([&topology.region]);
        for name in names {
            if !regions.iter().any(|region| region.name == *name) {
                regions.push(Region { name: name.clone(), ..Region::default() });
            }
        }
        for v1::Region { name, addresses } in told {
            let known = regions.iter_mut().filter(|region| region.name == *name);
            known.for_each(|region| region.told.clone_from(addresses));
        }
        for region in regions.iter_mut() {
            let is_this = region.name == topology.region;
            if is_this {
                region.map.learn(topology);
                region.is_met = true;
            }
            let Some((address, round_trip)) = from else { continue };
            region.entrances.remove(address);
            if is_this {
                region.round_trip = Some(smoothed(region.round_trip, round_trip));
                if !region.has(address) {
                    region.entrances.insert(address.to_owned());
                }
            }
        }
        let first = |region: &Region| self.given.iter().position(|given| region.has(given)).unwrap_or(usize::MAX);
        regions.sort_by_key(first);
        let is_listed = |address: &str| regions.iter().any(|region| region.has(address));
        strangers.retain(|address, _| !is_listed(address));
        let is_known = |address: &str| is_listed(address) || self.given.iter().any(|given| given == address);
        answering.retain(is_known);
        links.retain(|address, _| is_known(address));
        pipelines.retain(|address, _| is_known(address));
    }

    /// How many nodes can be asked.
    pub fn count(&self) -> usize {
        let state = self.state.lock();
        let met = state.regions.iter().filter(|region| region.is_met);
        let known = met.map(|region| region.map.addresses().count() + region.entrances.len());
        known.sum::<usize>() + state.strangers.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tells of a region with two nodes, and that `from` took so long to say it.
    fn learn_from(nodes: &Nodes, region: &str, (from, round_trip_ms): (&str, u64)) {
        let node = |id: u64| v1::Node { id, address: format!("{region}{id}"), ..Default::default() };
        let (region, listed) = (region.to_owned(), vec![node(1), node(2)]);
        let topology = v1::TopologyResponse { region, nodes: listed, ..Default::default() };
        nodes.learn(&topology, Some((from, Duration::from_millis(round_trip_ms))));
    }

    fn learn(nodes: &Nodes, region: &str, round_trip_ms: u64) {
        learn_from(nodes, region, (format!("{region}1").as_str(), round_trip_ms));
    }

    /// Two regions, all of whose nodes answer.
    fn known() -> Nodes {
        let nodes = Nodes::new(["eu1", "na1", "far"].map(str::to_owned).into(), None, true);
        learn(&nodes, "eu", 80);
        learn(&nodes, "na", 1);
        ["eu2", "na2"].iter().for_each(|node| nodes.on_answer(node));
        nodes
    }

    fn first(nodes: &Nodes) -> String {
        nodes.order(None, &[])[0][..2].to_owned()
    }

    /// Whom to ask for topologies, and notes that they were asked.
    fn asked(nodes: &Nodes) -> Vec<String> {
        let due = nodes.due();
        due.iter().for_each(|inquiry| nodes.asked(inquiry));
        due.into_iter().map(|inquiry| inquiry.addresses.join(" ")).collect()
    }

    #[test]
    fn the_nearest_region_is_asked_until_all_its_nodes_fail_and_again_once_one_answers() {
        let nodes = known();
        assert_eq!((first(&nodes), nodes.region(), nodes.count()), ("na".into(), Some("na".into()), 5));
        nodes.on_silence("na1");
        assert_eq!((&*nodes.order(None, &[])[0], &*nodes.order(None, &[])[4]), ("na2", "na1"));
        nodes.on_silence("na2");
        assert_eq!((first(&nodes), nodes.region()), ("eu".into(), Some("eu".into())));
        nodes.on_answer("na1");
        assert_eq!((&*nodes.order(None, &[])[0], &*nodes.order(None, &[])[4]), ("na1", "na2"));
    }

    #[test]
    fn a_reconnecting_region_stays_first_while_it_answers_however_slowly() {
        let first_after_slow_answers = |nodes: &Nodes| {
            (0..50).for_each(|_| learn(nodes, "na", 500));
            first(nodes)
        };
        assert_eq!(first_after_slow_answers(&known()), "eu");
        let nodes = known();
        ["na1", "eu1"].iter().for_each(|node| nodes.on_told_to_stay(node));
        assert_eq!(first_after_slow_answers(&nodes), "na");
        ["na1", "na2"].iter().for_each(|node| nodes.on_silence(node));
        assert_eq!(first(&nodes), "eu");
    }

    #[test]
    fn the_leader_of_a_slot_is_asked_as_long_as_it_answers() {
        let (nodes, slot) = (known(), Slot::new(7));
        let asked = [(); 2].map(|()| nodes.first(slot, &[]));
        assert_ne!(asked[0], asked[1], "nodes take turns while nobody knows the leader");
        let node = |id: u64| v1::Node { id, address: format!("na{id}"), ..Default::default() };
        let topology = v1::TopologyResponse {
            region: "na".to_owned(),
            nodes: vec![node(1), node(2)],
            slots: vec![v1::SlotRange { first: 0, last: 16_383, shard: 0 }],
            shards: vec![v1::Shard { id: 0, leader: Some(2), term: 1 }],
            ..Default::default()
        };
        nodes.learn(&topology, None);
        let first = |left: &[String]| nodes.first(slot, left).expect("somebody");
        assert_eq!([first(&[]), first(&[])], ["na2", "na2"]);
        assert!(first(&["na".to_owned()]).starts_with("eu"));
        nodes.on_silence("na2");
        assert_eq!(first(&[]), "na1");
    }

    #[test]
    fn every_given_address_has_its_turn_however_long_the_others_take() {
        let nodes = Nodes::new(["a", "b", "c"].map(str::to_owned).into(), None, true);
        for address in ["a", "b", "c", "a"] {
            assert_eq!(nodes.order(None, &[])[0], address);
            nodes.on_silence(address);
        }
    }

    #[test]
    fn once_a_node_is_silent_all_of_its_region_are_asked_whether_they_answer() {
        let nodes = known();
        assert_eq!(asked(&nodes).len(), 2, "the regions for their topologies");
        for doubt in [Nodes::on_silence, Nodes::on_doubt] {
            doubt(&nodes, "na1");
            let due = nodes.due();
            assert_eq!(due.iter().map(|inquiry| &*inquiry.addresses[0]).collect::<Vec<_>>(), ["na1", "na2"]);
            assert_eq!(due[0].time(Duration::from_secs(2)), Duration::from_secs(1));
            ["na1", "na2"].iter().for_each(|node| nodes.on_answer(node));
        }
        assert!(asked(&nodes).is_empty());
    }

    #[test]
    fn nodes_that_cannot_be_reached_cost_no_call_its_time() {
        let nodes = Nodes::new(vec!["balancer".to_owned()], None, true);
        learn_from(&nodes, "na", ("balancer", 1));
        assert_eq!(asked(&nodes)[1..], ["na1", "na2"]);
        for _ in 0..3 {
            assert_eq!((&*nodes.order(None, &[])[0], nodes.region()), ("balancer", Some("na".into())));
            nodes.on_silence("na1");
        }
        nodes.on_answer("na2");
        assert_eq!(nodes.order(None, &[])[..2], ["na2", "balancer"]);
    }

    #[test]
    fn a_region_that_others_tell_of_is_used_once_it_has_answered() {
        let region = |name: &str| v1::Region { name: name.to_owned(), addresses: vec![format!("{name}1")] };
        let regions = vec![region("eu"), region("far")];
        let topology = v1::TopologyResponse { region: "na".into(), regions, ..Default::default() };
        let given = || vec!["na1".to_owned()];
        let alone = Nodes::new(given(), None, false);
        alone.learn(&topology, None);
        assert_eq!(alone.due().len(), 1);

        let nodes = Nodes::new(given(), None, true);
        nodes.learn(&topology, Some(("na1", Duration::from_millis(80))));
        assert_eq!((nodes.order(None, &[]), nodes.count()), (vec!["na1".to_owned()], 1));
        assert_eq!(asked(&nodes), ["na1", "eu1", "far1"]);
        learn(&nodes, "eu", 1);
        assert_eq!((first(&nodes), nodes.region()), ("eu".into(), Some("eu".into())), "it is nearer");
        nodes.on_silence("eu1");
        nodes.on_silence("eu2");
        assert_eq!(first(&nodes), "na");
    }

    #[test]
    fn a_region_that_did_less_than_another_one_is_put_off() {
        let (nodes, left) = (known(), ["na".to_owned()]);
        assert!(nodes.order(None, &left)[0].starts_with("eu"));
        nodes.did_better("na1", &left);
        assert_eq!(first(&nodes), "na", "it has done it after all");
        nodes.did_better("eu1", &left);
        assert_eq!(first(&nodes), "eu");
        assert!(nodes.order(None, &left)[0].starts_with("eu"), "also for whoever has left it before");
    }

    #[test]
    fn regions_and_unknown_addresses_are_asked_in_their_time() {
        let nodes = known();
        assert_eq!(asked(&nodes).len(), 2, "connecting asks the unknown one");
        nodes.on_connected();
        assert_eq!(asked(&nodes), ["far"]);
        nodes.on_new_leader("na2");
        assert_eq!((asked(&nodes).len(), asked(&nodes).len()), (1, 0));
        let topology = v1::TopologyResponse { region: "apac".into(), ..Default::default() };
        nodes.learn(&topology, Some(("far", Duration::from_millis(150))));
        assert_eq!(
            (asked(&nodes), nodes.region_of("far")),
            (vec!["far".into()], Some("apac".into())),
            "its own region"
        );
    }
}

//! The simulated network: frames are delayed, lost and stalled according to the seed, and connections can be cut in
//! one direction.

use super::{
    Enquiry, FRAMES_IN_FLIGHT_MAX, Inbound, Lane, Network, NoAnswer, Receiver,
    tcp::{RETRY_MAX, RETRY_MIN},
};
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sojourn_core::NodeId;
use sojourn_storage::env::{Life, simulated_u64, spawn};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    sync::{Notify, mpsc},
    time::Instant,
};

/// The delays and losses of a simulated network.
#[derive(Clone, Debug)]
pub struct Weather {
    /// The shortest delay in microseconds.
    pub delay_us_min: u64,
    /// The longest delay in microseconds, unless a frame is stalled.
    pub delay_us_max: u64,
    /// One frame in so many is lost and breaks its connection; 0 for none.
    pub lose_one_in: u64,
    /// One frame in so many takes twenty times as long; 0 for none. Frames of one lane still arrive in order.
    pub stall_one_in: u64,
}

impl Default for Weather {
    fn default() -> Self {
        Self { delay_us_min: 50, delay_us_max: 500, lose_one_in: 0, stall_one_in: 0 }
    }
}

#[derive(Default)]
struct State {
    /// How many frames can be in flight on a link, if several.
    window: Option<usize>,
    weather: Weather,
    receivers: BTreeMap<NodeId, Arc<dyn Receiver>>,
    cut: BTreeSet<(NodeId, NodeId)>,
    hushed: BTreeSet<(NodeId, NodeId)>,
    /// All links, each with its destination and a signal that is triggered when that node ends.
    ways: Vec<(NodeId, Weak<Notify>)>,
    connections: BTreeMap<ConnectionId, Connection>,
    /// The connections whose frames vanish until they are redialled.
    dead: BTreeSet<ConnectionId>,
    /// The links on which a frame above [`MTU_BYTES`] kills its connection.
    black_holes: BTreeSet<(NodeId, NodeId)>,
    bytes_per_s: Option<u32>,
    extra_delays: BTreeMap<(NodeId, NodeId), Duration>,
    frames_sent: u64,
    enquiries: u64,
}

/// The sender, the receiver and the lane.
type ConnectionId = (NodeId, NodeId, Lane);

struct Connection {
    /// That of the sending node.
    receiver: Arc<dyn Receiver>,
    /// Dropping it cancels the redial.
    redial: Option<Arc<()>>,
}

const MTU_BYTES: usize = 1_200;

/// How often a redial tries to connect.
const REDIAL_EVERY: Duration = Duration::from_millis(200);

/// How long frames wait on a silent link (see [`SimulatedNetwork::hush`]) before the connection breaks.
const SILENT_MAX: Duration = Duration::from_secs(6);

/// How many frames can be in flight on a link of a far network.
const FRAMES_ON_FAR_WAY_MAX: usize = 64;

/// How often a waiting frame checks whether its link works again.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// A network that all nodes of a simulation share. Cheap to clone.
#[derive(Clone, Default)]
pub struct SimulatedNetwork {
    state: Arc<Mutex<State>>,
}

impl SimulatedNetwork {
    /// A network with long delays, as between regions: several frames are in flight at once, instead of each waiting
    /// until the one before has arrived.
    pub fn far() -> Self {
        Self::with_window(FRAMES_ON_FAR_WAY_MAX)
    }

    /// The same with room for this many frames on each link, whatever their size.
    pub fn with_window(frames: usize) -> Self {
        let network = Self::default();
        network.state.lock().window = Some(frames);
        network
    }

    /// The network as seen by one node.
    pub fn node(&self, node: NodeId) -> SimulatedNode {
        SimulatedNode { network: self.clone(), node }
    }

    /// Delivers frames for `node` to `receiver` from now on; `None` while the node is down. When a node goes down all
    /// connections to it end, including idle ones.
    pub fn attach(&self, node: NodeId, receiver: Option<Arc<dyn Receiver>>) {
        let mut state = self.state.lock();
        match receiver {
            Some(receiver) => {
                state.receivers.insert(node, receiver);
            }
            None => {
                state.receivers.remove(&node);
                state.ways.retain(|(_, ended)| ended.strong_count() > 0);
                let ways = state.ways.iter().filter(|(to, _)| *to == node);
                ways.filter_map(|(_, ended)| ended.upgrade()).for_each(|ended| ended.notify_one());
            }
        }
    }

    /// Cuts or repairs the link from one node to another; the opposite direction is not affected.
    pub fn cut(&self, from: NodeId, to: NodeId, cut: bool) {
        mark(&mut self.state.lock().cut, (from, to), cut);
    }

    /// Silences or repairs a link without an error on either side: frames wait, and arrive late if the link is
    /// repaired in time.
    pub fn hush(&self, from: NodeId, to: NodeId, hushed: bool) {
        mark(&mut self.state.lock().hushed, (from, to), hushed);
    }

    /// Silently kills the open connections from and to a node, as a firewall does that restarts.
    pub fn forget_connections(&self, node: NodeId) {
        let State { connections, dead, .. } = &mut *self.state.lock();
        dead.extend(connections.keys().filter(|(from, to, _)| *from == node || *to == node));
    }

    /// Makes a link drop large packets. TCP never gets past one, so its connection is dead from then on.
    pub fn drop_large_packets(&self, from: NodeId, to: NodeId) {
        self.state.lock().black_holes.insert((from, to));
    }

    /// Adds to the delay of one link, in one direction. [`Self::heal`] keeps it.
    pub fn set_extra_delay(&self, from: NodeId, to: NodeId, delay: Duration) {
        self.state.lock().extra_delays.insert((from, to), delay);
    }

    /// Limits each connection of a far network.
    pub fn set_bandwidth(&self, bytes_per_s: Option<u32>) {
        self.state.lock().bytes_per_s = bytes_per_s;
    }

    /// How many frames all nodes have sent.
    pub fn frames_sent(&self) -> u64 {
        self.state.lock().frames_sent
    }

    /// How many questions all nodes have asked, each on a connection of its own.
    pub fn enquiries(&self) -> u64 {
        self.state.lock().enquiries
    }

    fn swallows(&self, id: ConnectionId, frame: &Bytes) -> bool {
        let mut state = self.state.lock();
        state.frames_sent += 1;
        if frame.len() > MTU_BYTES && state.black_holes.contains(&(id.0, id.1)) {
            state.dead.insert(id);
        }
        state.dead.contains(&id)
    }

    /// Replaces a connection, which takes two round trips once the peer is reachable.
    async fn redial(self, (from, to, lane): ConnectionId, wanted: Weak<()>, receiver: Arc<dyn Receiver>) {
        while wanted.strong_count() > 0 && !(self.answers(from, to) && self.receiver(from, to).is_some()) {
            tokio::time::sleep(REDIAL_EVERY).await;
        }
        let handshake = Duration::from_micros(4 * self.state.lock().weather.delay_us_max);
        tokio::time::sleep(handshake).await;
        if wanted.strong_count() > 0 {
            self.state.lock().dead.remove(&(from, to, lane));
            receiver.receive(Inbound::Reconnected { to, lane });
        }
    }

    /// Repairs all links.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.cut.clear();
        state.hushed.clear();
        state.black_holes.clear();
    }

    /// Waits while a link is silent. Returns whether it was repaired in time.
    async fn speaks(&self, from: NodeId, to: NodeId) -> bool {
        let waiting = async {
            while self.state.lock().hushed.contains(&(from, to)) {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        tokio::time::timeout(SILENT_MAX, waiting).await.is_ok()
    }

    /// Whether one node's attempt to connect to another one gets any answer.
    fn answers(&self, from: NodeId, to: NodeId) -> bool {
        let state = self.state.lock();
        [(from, to), (to, from)].iter().all(|way| !state.cut.contains(way) && !state.hushed.contains(way))
    }

    /// Changes delays and losses.
    pub fn set_weather(&self, weather: Weather) {
        self.state.lock().weather = weather;
    }

    /// The delay of the next frame; `None` if it is lost.
    fn fate(&self, from: NodeId, to: NodeId) -> Option<Duration> {
        let state = self.state.lock();
        let Weather { delay_us_min, delay_us_max, lose_one_in, stall_one_in } = state.weather;
        let one_in = |chance: u64| chance != 0 && simulated_u64().unwrap_or(1).is_multiple_of(chance);
        if state.cut.contains(&(from, to)) || one_in(lose_one_in) {
            return None;
        }
        let spread = delay_us_max.saturating_sub(delay_us_min) + 1;
        let delay_us = delay_us_min + simulated_u64().unwrap_or(0) % spread;
        let extra = state.extra_delays.get(&(from, to)).copied().unwrap_or_default();
        Some(extra + Duration::from_micros(if one_in(stall_one_in) { delay_us * 20 } else { delay_us }))
    }

    fn receiver(&self, from: NodeId, to: NodeId) -> Option<Arc<dyn Receiver>> {
        let state = self.state.lock();
        if state.cut.contains(&(from, to)) { None } else { state.receivers.get(&to).cloned() }
    }
}

fn mark(links: &mut BTreeSet<(NodeId, NodeId)>, link: (NodeId, NodeId), is_marked: bool) {
    let _has_changed = if is_marked { links.insert(link) } else { links.remove(&link) };
}

/// A receiver that runs as part of a simulated node: it is delayed while the node is stopped, and never runs once the
/// node has ended.
pub struct Living {
    /// The node.
    pub life: Life,
    /// Handles the events.
    pub receiver: Arc<dyn Receiver>,
}

impl Receiver for Living {
    fn receive(&self, inbound: Inbound) {
        let receiver = self.receiver.clone();
        self.life.enter(move || receiver.receive(inbound));
    }

    fn asked(&self, question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        let receiver = self.receiver.clone();
        // Nobody answers for a node that has ended.
        let answer = self.life.spawn(async move { receiver.asked(question).await });
        Box::pin(async move { answer.await.ok().flatten() })
    }
}

/// A one-way link between two nodes.
struct SimulatedLink {
    network: SimulatedNetwork,
    from: NodeId,
    to: NodeId,
    lane: Lane,
    /// The receiver of the sending node; it is told when the connection breaks.
    receiver: Arc<dyn Receiver>,
    /// Triggered when the destination node ends.
    ended: Arc<Notify>,
}

/// What happens next on a link.
enum Next {
    Frame(Bytes),
    /// The connection ends.
    End,
}

impl SimulatedLink {
    /// Waits for the next frame or the end of the connection; `None` once the sender is dropped.
    async fn next(&self, frames: &mut mpsc::Receiver<Bytes>) -> Option<Next> {
        loop {
            let frame = tokio::select! {
                biased;
                () = self.ended.notified() => return Some(Next::End),
                frame = frames.recv() => frame?,
            };
            if !self.network.swallows((self.from, self.to, self.lane), &frame) {
                return Some(Next::Frame(frame));
            }
        }
    }

    /// When a frame sent now would arrive; `None` if it is lost.
    fn due(&self) -> Option<Instant> {
        self.network.fate(self.from, self.to).map(|delay| Instant::now() + delay)
    }

    async fn deliver(&self, due: Option<Instant>, next: Next) {
        let Self { network, from, to, lane, receiver, ended: _ } = self;
        if matches!(next, Next::End) && *lane == Lane::Fast {
            self.connect_again();
        }
        let arrived = match due {
            None => None,
            Some(due) => {
                tokio::time::sleep_until(due).await;
                if network.speaks(*from, *to).await { network.receiver(*from, *to) } else { None }
            }
        };
        match (next, arrived) {
            (Next::Frame(bytes), Some(there)) => there.receive(Inbound::Frame { from: *from, lane: *lane, bytes }),
            (Next::Frame(_), None) | (Next::End, _) => {
                receiver.receive(Inbound::Lost { to: *to, lane: *lane });
                let there = network.state.lock().receivers.get(to).cloned();
                if let Some(there) = there {
                    there.receive(Inbound::Ended { from: *from, lane: *lane });
                }
            }
        }
    }

    /// Connects again after the destination has ended, as over TCP, and reports each refusal.
    fn connect_again(&self) {
        let (network, from, to) = (self.network.clone(), self.from, self.to);
        let (receiver, link) = (self.receiver.clone(), Arc::downgrade(&self.ended));
        let pauses = std::iter::successors(Some(RETRY_MIN), |pause| Some((*pause * 2).min(RETRY_MAX)));
        drop(spawn(async move {
            for pause in pauses {
                tokio::time::sleep(pause).await;
                if link.strong_count() == 0 || network.state.lock().receivers.contains_key(&to) {
                    return;
                }
                if network.answers(from, to) {
                    receiver.receive(Inbound::Gone { peer: to });
                }
            }
        }));
    }

    /// Carries several frames at the same time; they still arrive in order.
    async fn carry_together(self, mut frames: mpsc::Receiver<Bytes>, window: usize) {
        let (departed, mut arriving) = mpsc::channel(window);
        let departing = async {
            while let Some(next) = self.next(&mut frames).await {
                let bytes_per_s = self.network.state.lock().bytes_per_s;
                if let (Next::Frame(frame), Some(bytes_per_s)) = (&next, bytes_per_s) {
                    tokio::time::sleep(Duration::from_secs(frame.len() as u64) / bytes_per_s).await;
                }
                let due = self.due();
                // The receiving half lives as long as this future, so sending cannot fail.
                let _arrives = departed.send((due, next)).await;
            }
            drop(departed);
        };
        let arriving = async {
            while let Some((due, next)) = arriving.recv().await {
                self.deliver(due, next).await;
            }
        };
        futures::future::join(departing, arriving).await;
    }
}

/// A node's access to a [`SimulatedNetwork`].
pub struct SimulatedNode {
    network: SimulatedNetwork,
    node: NodeId,
}

impl Network for SimulatedNode {
    fn open(&self, peer: NodeId, lane: Lane, receiver: Arc<dyn Receiver>) -> mpsc::Sender<Bytes> {
        let (sender, mut frames) = mpsc::channel::<Bytes>(FRAMES_IN_FLIGHT_MAX);
        let ended = Arc::new(Notify::new());
        let window = {
            let mut state = self.network.state.lock();
            state.ways.push((peer, Arc::downgrade(&ended)));
            state.connections.insert((self.node, peer, lane), Connection { receiver: receiver.clone(), redial: None });
            state.dead.remove(&(self.node, peer, lane));
            state.window
        };
        let way = SimulatedLink { network: self.network.clone(), from: self.node, to: peer, lane, receiver, ended };
        drop(spawn(async move {
            if let Some(window) = window {
                return way.carry_together(frames, window).await;
            }
            while let Some(next) = way.next(&mut frames).await {
                let due = way.due();
                way.deliver(due, next).await;
            }
        }));
        sender
    }

    fn redial(&self, peer: NodeId, lane: Lane, is_wanted: bool) {
        let id = (self.node, peer, lane);
        if let Some(Connection { receiver, redial }) = self.network.state.lock().connections.get_mut(&id) {
            *redial = is_wanted.then(Arc::default);
            if let Some(wanted) = redial {
                drop(spawn(self.network.clone().redial(id, Arc::downgrade(wanted), receiver.clone())));
            }
        }
    }

    fn ask(&self, peer: NodeId, question: Bytes) -> BoxFuture<'static, Result<Bytes, NoAnswer>> {
        Enquiry::ask(self, peer.0.to_string(), question)
    }
}

impl Enquiry for SimulatedNode {
    /// Asks a node; its address is its number.
    fn ask(&self, address: String, question: Bytes) -> BoxFuture<'static, Result<Bytes, NoAnswer>> {
        let (network, node) = (self.network.clone(), self.node);
        network.state.lock().enquiries += 1;
        Box::pin(async move {
            let peer = address.parse().map(NodeId).ok();
            let asked = async {
                let peer = peer?;
                tokio::time::sleep(network.fate(node, peer)?).await;
                if !network.speaks(node, peer).await || !network.speaks(peer, node).await {
                    return None;
                }
                let answer = network.receiver(node, peer)?.asked(question).await?;
                tokio::time::sleep(network.fate(peer, node)?).await;
                Some(Bytes::from(answer))
            };
            asked.await.ok_or(NoAnswer { address, reason: "it is down or cut off".to_owned() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::{CallError, Reply, Rpc, RpcOptions, Service};
    use sojourn_storage::env::{
        Env, simulate,
        simulated::{SimulatedDisk, VirtualEnv},
    };

    /// Reports lost connections to the test.
    struct Ears(mpsc::UnboundedSender<(NodeId, Lane)>);

    impl Receiver for Ears {
        fn receive(&self, inbound: Inbound) {
            if let Inbound::Lost { to, lane } = inbound {
                self.0.send((to, lane)).unwrap();
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_on_which_nothing_is_sent_ends_with_the_process_at_its_other_end() {
        for network in [SimulatedNetwork::default(), SimulatedNetwork::far()] {
            let (told, mut lost) = mpsc::unbounded_channel();
            let ears: Arc<dyn Receiver> = Arc::new(Ears(told));
            let [own, ends, stays] = [1, 2, 3].map(NodeId);
            for node in [own, ends, stays] {
                network.attach(node, Some(ears.clone()));
            }
            let _ways = [ends, stays].map(|peer| network.node(own).open(peer, Lane::Bulk, ears.clone()));
            network.attach(ends, None);
            let told = tokio::time::timeout(SILENT_MAX, lost.recv()).await;
            assert_eq!(told, Ok(Some((ends, Lane::Bulk))));
            let more = tokio::time::timeout(SILENT_MAX, lost.recv()).await;
            assert!(more.is_err(), "only that one, and once: {more:?}");
        }
    }

    fn start(network: &SimulatedNetwork, env: &Env, node: NodeId, options: RpcOptions) -> Rpc {
        let rpc = Rpc::new(env.clone(), Arc::new(network.node(node)), options);
        network.attach(node, Some(rpc.receiver()));
        rpc
    }

    /// Passes requests to the test, which answers them later.
    struct Later(mpsc::UnboundedSender<Reply>);

    impl Service for Later {
        fn handle(&self, _from: NodeId, _service: u8, _body: Bytes, reply: Reply) {
            self.0.send(reply).expect("the test waits");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_to_a_call_of_the_life_before_is_not_taken_for_another() {
        simulate(1);
        let (network, wait) = (SimulatedNetwork::default(), Duration::from_secs(1));
        let env = VirtualEnv::on(&SimulatedDisk::new(1));
        let start = |node| start(&network, &env, node, RpcOptions::default());
        let [asking, asked] = [1, 2].map(NodeId);
        let (later, mut replies) = mpsc::unbounded_channel();
        let other = start(asked);
        other.serve(Arc::new(Later(later)));
        let before = start(asking);
        let _nobody_waits = tokio::time::timeout(wait, before.call(asked, Lane::Fast, 1, &[b"old"], wait * 2)).await;
        drop(before);
        let now = start(asking);
        let call = now.call(asked, Lane::Fast, 1, &[b"new"], wait);
        let (old, new) = (replies.recv().await.expect("asked"), replies.recv().await.expect("asked"));
        old.send(&[b"old"]);
        new.send(&[b"new"]);
        assert_eq!(call.await.as_deref(), Ok(&b"new"[..]));
        // A call whose answer is lost on the way fails early instead of waiting for its timeout.
        let call = now.call(asked, Lane::Fast, 1, &[b"newer"], SILENT_MAX * 100);
        let reply = replies.recv().await.expect("asked");
        network.cut(asked, asking, true);
        reply.send(&[b"lost"]);
        assert_eq!(tokio::time::timeout(SILENT_MAX, call).await, Ok(Err(CallError::Unreachable(asked.0))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_whose_answer_finds_no_room_is_told_at_once() {
        simulate(2);
        let network = SimulatedNetwork::default();
        let env = VirtualEnv::on(&SimulatedDisk::new(1));
        let start = |node| start(&network, &env, node, RpcOptions { outbox_bytes_max: 100, ..RpcOptions::default() });
        let (later, mut replies) = mpsc::unbounded_channel();
        let [asking, asked] = [1, 2].map(NodeId).map(start);
        asked.serve(Arc::new(Later(later)));
        let call = asking.call(NodeId(2), Lane::Fast, 1, &[b"much"], SILENT_MAX * 100);
        replies.recv().await.expect("asked").send(&[&[0; 101]]);
        let answer = tokio::time::timeout(SILENT_MAX, call).await;
        assert!(matches!(answer, Ok(Err(CallError::Refused(_)))), "{answer:?}");
        // The address of node 3 leads to node 2, which must not vote for both.
        network.attach(NodeId(3), Some(asked.receiver()));
        let call = asking.call(NodeId(3), Lane::Fast, 1, &[b"vote"], Duration::from_secs(1));
        replies.recv().await.expect("asked").send(&[b"yes"]);
        assert_eq!(call.await, Err(CallError::TimedOut(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_waits_while_a_large_answer_is_made_but_not_for_ever() {
        simulate(4);
        let (network, env) = (SimulatedNetwork::default(), VirtualEnv::on(&SimulatedDisk::new(1)));
        let [asking, asked] = [1, 2].map(|node| start(&network, &env, NodeId(node), RpcOptions::default()));
        let (later, mut replies) = mpsc::unbounded_channel();
        asked.serve(Arc::new(Later(later)));
        for (seconds, expected) in [(20, Ok(Bytes::new())), (100, Err(CallError::TimedOut(2)))] {
            let call = asking.writing(12).call(NodeId(2), Lane::Bulk, 1, &[], Duration::from_secs(3));
            let answer = async {
                let reply = replies.recv().await.expect("asked");
                reply.keep_waiting(tokio::time::sleep(Duration::from_secs(seconds))).await;
                reply.send(&[]);
            };
            assert_eq!(tokio::join!(call, answer).0, expected);
        }
    }

    /// Answers each request with its body, twice over.
    struct Doubles;

    impl Service for Doubles {
        fn handle(&self, _from: NodeId, _service: u8, body: Bytes, reply: Reply) {
            reply.send(&[&body, &body]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn messages_beyond_all_limits_get_through_in_pages() {
        simulate(3);
        let (network, env) = (SimulatedNetwork::default(), VirtualEnv::on(&SimulatedDisk::new(1)));
        let start = |node| start(&network, &env, node, RpcOptions { outbox_bytes_max: 1_000, page_bytes: 100 });
        let [asking, asked] = [1, 2].map(NodeId).map(start);
        asked.serve(Arc::new(Doubles));
        let (body, timeout) = (Vec::from_iter((0..100_001_u32).map(|at| (at % 251) as u8)), Duration::from_millis(20));
        let call = |version| asking.writing(version).call(NodeId(2), Lane::Fast, 1, &[&body], timeout);
        let began = tokio::time::Instant::now();
        assert!(call(12).await == Ok(body.repeat(2).into()));
        assert!(began.elapsed() > 2 * timeout, "the timeout applies to each page");
        assert!(matches!(call(11).await, Err(CallError::Overloaded { .. })), "earlier builds know no pages");
        let interrupted = async {
            tokio::time::sleep(timeout / 2).await;
            network.hush(NodeId(1), NodeId(2), true);
        };
        assert_eq!(tokio::join!(call(12), interrupted).0, Err(CallError::TimedOut(2)));
    }
}

//! Requests and answers on top of the frames of a [`Network`].

use super::{
    FRAMES_IN_FLIGHT_MAX, Inbound, Lane, LinkHealth, LinkState, Network, NoAnswer, Receiver, Reply, Throttle,
    frame::{self, Kind, Message},
    links::{LinkOptions, Links},
    pages::{Inbox, PAGE, PAGED, PAGES_AT_ONCE, PAGES_SINCE, Transfer, WORKING},
    peer_clocks::{self, PeerClocks, Transit},
    pending_calls::PendingCalls,
    remote_roster::RemoteRoster,
    send_queue::{SendQueue, send_frames},
};
use crate::trace::{self, TraceContext, Tracer};
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sojourn_core::{NodeId, RegionId, region::RegionState};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::env::Env;
use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

/// Why a call got no answer. The other side may have executed it, except for `Overloaded`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// There was no connection, or it broke during the call.
    #[error("node {0} cannot be reached")]
    Unreachable(u64),
    /// No answer before the timeout.
    #[error("node {0} did not answer in time")]
    TimedOut(u64),
    /// Too many bytes wait to be sent to that node already; this call was not sent.
    #[error("the send queue to node {node} is full (more than {outbox_bytes_max} bytes)")]
    Overloaded {
        /// The peer.
        node: u64,
        /// The limit.
        outbox_bytes_max: usize,
    },
    /// The other side refused; this is its reason.
    #[error("{0}")]
    Refused(String),
}

/// Limits for the calls of one node.
#[derive(Clone, Debug)]
pub struct RpcOptions {
    /// The most bytes that may wait to be sent, per peer and lane.
    pub outbox_bytes_max: usize,
    /// The size of the pages in which large messages are sent.
    pub page_bytes: usize,
}

impl Default for RpcOptions {
    fn default() -> Self {
        Self { outbox_bytes_max: 64 << 20, page_bytes: 1 << 20 }
    }
}

/// Handles requests from other nodes. Called in order of arrival per peer and lane; must not block.
pub trait Service: Send + Sync + 'static {
    /// Handles one request. `reply` may be used now or later. For a notice, whatever is sent through `reply` is
    /// discarded.
    fn handle(&self, from: NodeId, service: u8, body: Bytes, reply: Reply);

    /// The outgoing connection to a peer broke.
    fn lost(&self, _peer: NodeId) {}

    /// A peer's process has ended, see [`Inbound::Gone`].
    fn gone(&self, _peer: NodeId) {}

    /// Answers a question from a node that may not be a member yet.
    fn asked(&self, _question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        Box::pin(std::future::ready(None))
    }
}

/// Sends and receives calls for one node. Cheap to clone.
#[derive(Clone)]
pub struct Rpc {
    inner: Arc<Inner>,
    /// See [`Rpc::writing`].
    version: Option<u8>,
    /// See [`Rpc::with_own_region`].
    own_region: Option<(RegionId, Arc<Inner>)>,
}

/// The number of the notice that says in which version the following messages of a frame are written. It is no service's,
/// so earlier builds ignore the notice; they take part only where everybody writes their version.
const WRITTEN_IN: u8 = 254;

/// Likewise: to which trace the next request of the frame belongs.
const TRACED: u8 = 253;

/// Likewise: for what the request has waited that the next message of the frame answers.
pub const WAITED: u8 = 252;

/// How long the pages of a request may take. A repeated write has to arrive while its first answer is remembered.
const UPLOAD_TIME_MAX: Duration = Duration::from_secs(30);

/// How often other transfers can extend the timeout of a bulk call. Its answer may never come, while they never end.
const EXTENSIONS_MAX: u32 = 100;

struct Inner {
    env: Env,
    network: Arc<dyn Network>,
    links: OnceLock<Arc<Links>>,
    options: RpcOptions,
    service: Mutex<Option<Arc<dyn Service>>>,
    send_queues: Mutex<HashMap<(NodeId, Lane), Arc<SendQueue>>>,
    calls: PendingCalls,
    pages: Inbox,
    clocks: PeerClocks,
    bulk: Arc<Throttle>,
    tracer: OnceLock<Tracer>,
}

impl Rpc {
    /// Makes calls over `network`. Requests from other nodes are refused until [`Rpc::serve`].
    pub fn new(env: Env, network: Arc<dyn Network>, options: RpcOptions) -> Self {
        let inner = Inner {
            calls: PendingCalls::new(env.random.next_u64()),
            pages: Inbox::default(),
            clocks: PeerClocks::new(env.clock.clone()),
            bulk: Arc::new(Throttle::new(env.clone())),
            env,
            network,
            links: OnceLock::new(),
            options,
            service: Mutex::default(),
            send_queues: Mutex::default(),
            tracer: OnceLock::new(),
        };
        Self { inner: Arc::new(inner), version: None, own_region: None }
    }

    /// The same with the [link layer](super::links) in between.
    pub fn over_links(env: Env, network: Arc<dyn Network>, options: RpcOptions, links: LinkOptions) -> Self {
        let rpc = Self::new(env.clone(), network.clone(), options);
        let _first = rpc.inner.links.set(Links::start(env, network, rpc.receiver(), links));
        rpc
    }

    /// Lets the link layer use what the region's data format allows.
    pub fn follow_format(&self, written: &WrittenFormat) {
        let _first = self.inner.links.get().map(|links| links.written.set(written.clone()));
    }

    /// What the link layer knows.
    pub fn links(&self) -> Option<&LinkHealth> {
        Some(&self.inner.links.get()?.options.health)
    }

    /// The link to a peer that has answered.
    pub fn link(&self, peer: NodeId) -> Option<LinkState> {
        self.links()?.with(|links| links.get(&peer).copied())
    }

    /// Whether bulk data to or from a peer has made progress `within` this time. A message that is late may be queued behind it.
    pub fn is_transferring(&self, peer: NodeId, within: Duration) -> bool {
        self.inner.is_transferring(peer, within)
    }

    /// How many bytes wait for the connection to a peer.
    pub fn queued_bytes(&self, peer: NodeId, lane: Lane) -> usize {
        self.inner.send_queues.lock().get(&(peer, lane)).map_or(0, |queue| queue.outbox.lock().frame.len())
    }

    /// The same for messages that are written in a certain version. Others look alike in all versions that are spoken.
    pub fn writing(&self, version: u8) -> Self {
        Self { version: Some(version), ..self.clone() }
    }

    /// This `Rpc` between regions, which also reaches the nodes of this node's own `region`, over `within`. The network
    /// between regions has no link to them.
    #[must_use]
    pub fn with_own_region(&self, region: RegionId, within: &Self) -> Self {
        Self { own_region: Some((region, within.inner.clone())), ..self.clone() }
    }

    /// The `Rpc` and the number by which a node is reached, if it belongs to this node's own region.
    fn within_region(&self, node: NodeId) -> Option<(Self, NodeId)> {
        let (_, inner) =
            self.own_region.as_ref().filter(|(region, _)| RemoteRoster::region_of(node) == Some(*region))?;
        Some((Self { inner: inner.clone(), version: self.version, own_region: None }, RemoteRoster::node_of(node)))
    }

    /// Follows the requests of other nodes from now on, see [`Reply::served`].
    pub fn follow_with(&self, tracer: Tracer) {
        // Called once, before the node serves anybody.
        let _first = self.inner.tracer.set(tracer);
    }

    pub(crate) fn tracer(&self) -> Option<&Tracer> {
        self.inner.tracer.get()
    }

    /// Handles requests from other nodes with `service` from now on.
    pub fn serve(&self, service: Arc<dyn Service>) {
        *self.inner.service.lock() = Some(service);
    }

    /// The rate limit for snapshots and for entries that learners catch up on.
    pub fn bulk(&self) -> &Arc<Throttle> {
        &self.inner.bulk
    }

    /// The receiver for the network's events.
    pub fn receiver(&self) -> Arc<dyn Receiver> {
        match self.inner.links.get() {
            Some(links) => links.receiver(),
            None => Arc::new(WeakReceiver(Arc::downgrade(&self.inner))),
        }
    }

    /// Sends a request to `to` and waits at most `timeout` for the answer. The request is queued before this method
    /// returns its future, so calls arrive in the order in which they were made.
    ///
    /// With [`Rpc::writing`], a large request or answer is sent in pages. Then other calls may overtake it, and the call times out
    /// only when no page has got through for `timeout`. Nor does a call on the bulk lane time out while [`Rpc::is_transferring`].
    pub fn call(
        &self,
        to: NodeId,
        lane: Lane,
        service: u8,
        parts: &[&[u8]],
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + use<> {
        self.call_within(to, lane, service, parts, move || timeout)
    }

    /// As [`Rpc::call`], with a timeout that may grow during the call.
    pub fn call_within<T: Fn() -> Duration + Send>(
        &self,
        to: NodeId,
        lane: Lane,
        service: u8,
        parts: &[&[u8]],
        timeout: T,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + use<T> {
        let within = self.within_region(to);
        let (rpc, to) = within.as_ref().map_or((self, to), |(rpc, node)| (rpc, *node));
        let (call, mut answered) = rpc.inner.calls.begin(to, lane);
        let waiting = trace::Call::begin(to);
        let context = waiting.context().map(TraceContext::to_bytes);
        let about = context.as_ref().map(|context| (TRACED, &context[..]));
        if rpc.needs_pages(rpc.version, parts) {
            rpc.post_in_pages((to, lane), (Kind::Request, call, service), parts);
        } else if !rpc.post(about, (to, lane), (Kind::Request, call, service), parts) {
            let outbox_bytes_max = rpc.inner.options.outbox_bytes_max;
            rpc.inner.calls.finish((to, call), (Err(CallError::Overloaded { node: to.0, outbox_bytes_max }), None));
        }
        let guard = CallGuard { inner: Arc::downgrade(&rpc.inner), call };
        async move {
            let (mut silence, mut extensions) = (Duration::ZERO, 0..EXTENSIONS_MAX);
            let mut has_advanced = |inner: Arc<Inner>, limit| {
                inner.calls.has_advanced(call)
                    || lane == Lane::Bulk && inner.is_transferring(to, limit) && extensions.next().is_some()
            };
            let result = loop {
                let limit = timeout();
                let result = tokio::time::timeout(limit.saturating_sub(silence), &mut answered).await;
                silence = match result {
                    Err(_) if guard.inner.upgrade().is_some_and(|inner| has_advanced(inner, limit)) => Duration::ZERO,
                    Err(_) if timeout() > limit => limit,
                    result => break result,
                };
            };
            drop(guard);
            match result {
                Ok(Ok((answer, waited))) => {
                    waiting.hear(waited.as_deref());
                    answer
                }
                Ok(Err(_)) => Err(CallError::Unreachable(to.0)),
                Err(_) => Err(CallError::TimedOut(to.0)),
            }
        }
    }

    /// Sends a message to `to` that gets no answer.
    pub fn notify(&self, to: NodeId, lane: Lane, service: u8, parts: &[&[u8]]) {
        let within = self.within_region(to);
        let (rpc, to) = within.as_ref().map_or((self, to), |(rpc, node)| (rpc, *node));
        rpc.post(None, (to, lane), (Kind::Notice, 0, service), parts);
    }

    /// Asks `to` a question that it answers even if this node is no longer a member, see [`Network::ask`].
    pub fn ask(&self, to: NodeId, question: Bytes) -> BoxFuture<'static, Result<Bytes, NoAnswer>> {
        self.inner.network.ask(to, question)
    }

    pub(super) fn page_bytes(&self) -> usize {
        self.inner.options.page_bytes
    }

    /// Whether a message is large, and its receiver understands pages.
    pub(super) fn needs_pages(&self, version: Option<u8>, parts: &[&[u8]]) -> bool {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        length > PAGES_AT_ONCE * self.page_bytes() && version.is_some_and(|version| version >= PAGES_SINCE)
    }

    /// Sends a request or an answer in the background, page by page.
    pub(super) fn post_in_pages(&self, (to, lane): (NodeId, Lane), message: (Kind, u64, u8), parts: &[&[u8]]) {
        let (rpc, body, (kind, call, _)) = (self.clone(), Bytes::from(parts.concat()), message);
        let transfer = Transfer { peer: to, call, is_answer: matches!(kind, Kind::Answer) };
        let until = self.inner.env.clock.boot() + UPLOAD_TIME_MAX;
        self.inner.env.spawn("peers-pages", async move {
            let (Inner { env, calls, .. }, length) = (&*rpc.inner, (body.len() as u64).to_le_bytes());
            // The receiver of an answer refuses its pages once the caller has given up.
            let goes_on = || transfer.is_answer || env.clock.boot() < until && calls.advance(to, call);
            let error = match transfer.send(&rpc, lane, body, goes_on).await {
                Ok(()) if rpc.post(Some((PAGED, &length)), (to, lane), message, &[]) => return,
                Ok(()) => CallError::Overloaded { node: to.0, outbox_bytes_max: rpc.inner.options.outbox_bytes_max },
                Err(error) => error,
            };
            if transfer.is_answer {
                rpc.post(None, (to, lane), (Kind::Failure, call, 0), &[error.to_string().as_bytes()]);
            } else {
                calls.finish((to, call), (Err(error), None));
            }
        });
    }

    /// Queues a message, perhaps with a notice about it right before it. Returns whether there was room.
    pub(super) fn post(
        &self,
        about: Option<(u8, &[u8])>,
        (to, lane): (NodeId, Lane),
        (kind, call, service): (Kind, u64, u8),
        parts: &[&[u8]],
    ) -> bool {
        let way = self.send_queue(to, lane);
        let mut outbox = way.outbox.lock();
        let length: usize = parts.iter().map(|part| part.len()).sum();
        // Refusals are short, and there are no more of them than requests.
        let is_bounded = !matches!(kind, Kind::Failure);
        if is_bounded && outbox.frame.len() + length > self.inner.options.outbox_bytes_max {
            return false;
        }
        let was_empty = outbox.frame.is_empty();
        if was_empty {
            let expected = outbox.expected_bytes;
            outbox.frame.reserve(expected);
        }
        if was_empty && lane == Lane::Fast {
            let [own, theirs] = self.inner.clocks.head(to);
            frame::put(&mut outbox.frame, Kind::Notice, 0, peer_clocks::HEAD, &[&own, &theirs]);
        }
        if let Some(version) = self.version.filter(|version| outbox.version != Some(*version)) {
            frame::put(&mut outbox.frame, Kind::Notice, 0, WRITTEN_IN, &[&[version]]);
            outbox.version = Some(version);
        }
        if let Some((number, notice)) = about {
            frame::put(&mut outbox.frame, Kind::Notice, 0, number, &[notice]);
        }
        frame::put(&mut outbox.frame, kind, call, service, parts);
        outbox.has_requests |= matches!(kind, Kind::Request | Kind::Notice);
        drop(outbox);
        if was_empty {
            way.filled.notify_one();
        }
        true
    }

    fn send_queue(&self, to: NodeId, lane: Lane) -> Arc<SendQueue> {
        let mut ways = self.inner.send_queues.lock();
        if let Some(way) = ways.get(&(to, lane)) {
            return way.clone();
        }
        if let Some(links) = self.inner.links.get() {
            return ways.entry((to, lane)).or_insert(links.open(to, lane)).clone();
        }
        let way = Arc::new(SendQueue::default());
        ways.insert((to, lane), way.clone());
        let frames = self.inner.network.open(to, lane, self.receiver());
        debug_assert!(frames.max_capacity() <= FRAMES_IN_FLIGHT_MAX);
        self.inner.env.spawn("peers-send", send_frames(Arc::downgrade(&way), frames));
        way
    }

    /// Opens the connections to a node before anything is sent, and keeps them open, so that the first call does not
    /// have to wait.
    pub fn keep_open(&self, to: NodeId) {
        for lane in Lane::ALL {
            drop(self.send_queue(to, lane));
        }
    }

    /// Passes the region's members to the network, and closes connections to nodes that are no longer members.
    pub fn learn(&self, region: &RegionState) {
        if region.world == 0 {
            return;
        }
        self.inner.network.learn(region);
        let ways: Vec<NodeId> = self.inner.send_queues.lock().keys().map(|(peer, _)| *peer).collect();
        for peer in ways.into_iter().filter(|peer| !region.members.contains_key(peer)) {
            self.forget(peer);
        }
    }

    /// Closes the connections to a node that left the region; pending calls to it fail.
    pub fn forget(&self, peer: NodeId) {
        self.inner.clocks.forget(peer);
        let mut queues = self.inner.send_queues.lock();
        self.inner.links.get().inspect(|links| links.close(peer));
        for lane in Lane::ALL {
            if let Some(way) = queues.remove(&(peer, lane)) {
                way.filled.notify_one();
            }
            self.inner.calls.fail(peer, lane);
        }
    }
}

/// Removes a pending call when its caller drops the future.
struct CallGuard {
    inner: Weak<Inner>,
    call: u64,
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        if let Some(inner) = self.inner.upgrade() {
            inner.calls.give_up(self.call);
        }
    }
}

struct WeakReceiver(Weak<Inner>);

impl Receiver for WeakReceiver {
    fn asked(&self, question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        let service = self.0.upgrade().and_then(|inner| inner.service.lock().clone());
        service.map_or_else(|| Box::pin(std::future::ready(None)) as BoxFuture<'static, _>, |it| it.asked(question))
    }

    fn receive(&self, inbound: Inbound) {
        let Some(inner) = self.0.upgrade() else { return };
        match inbound {
            Inbound::Lost { to, lane } => {
                inner.calls.fail(to, lane);
                let service = inner.service.lock().clone();
                if let (Some(service), Lane::Fast) = (service, lane) {
                    service.lost(to);
                }
            }
            Inbound::Gone { peer } => {
                let service = inner.service.lock().clone();
                if let Some(service) = service {
                    service.gone(peer);
                }
            }
            // Only the link layer redials.
            Inbound::Reconnected { .. } => {}
            Inbound::Ended { from, lane } => inner.calls.fail(from, lane),
            Inbound::Frame { from, lane, bytes } => inner.dispatch(from, lane, bytes),
        }
    }
}

impl Inner {
    fn is_transferring(&self, peer: NodeId, within: Duration) -> bool {
        self.links.get().and_then(|links| links.transferred(peer)).is_some_and(|at| at.elapsed() < within)
    }

    fn receive_page(&self, from: NodeId, page: Bytes, reply: Reply) {
        let is_taken = Transfer::of_page(from, page).is_some_and(|(transfer, offset, bytes)| {
            let is_awaited = !transfer.is_answer || self.calls.advance(from, transfer.call);
            is_awaited && self.pages.add(&self.env, transfer, offset, &bytes)
        });
        if is_taken { reply.send(&[]) } else { reply.refuse("the page belongs to no message that is awaited") }
    }

    fn dispatch(self: &Arc<Self>, from: NodeId, lane: Lane, mut bytes: Bytes) {
        let service = self.service.lock().clone();
        let rpc = Rpc { inner: self.clone(), version: None, own_region: None };
        // Earlier versions do not say.
        let (mut transit, mut version) = (Transit::default(), None);
        let (mut asked, mut waited, mut paged) = (None, None, None::<Bytes>);
        let body_of = |paged: Option<Bytes>, (call, is_answer), body| match paged {
            Some(notice) => self.pages.take(Transfer { peer: from, call, is_answer }, &notice),
            None => Some(body),
        };
        loop {
            match frame::take(&mut bytes) {
                Ok(None) => return,
                Ok(Some(Message::Answer { call, body })) => {
                    let body = body_of(paged.take(), (call, true), body).ok_or(CallError::Unreachable(from.0));
                    self.calls.finish((from, call), (body, waited.take()));
                }
                Ok(Some(Message::Failure { call, body })) => {
                    let reason = String::from_utf8_lossy(&body).into_owned();
                    self.calls.finish((from, call), (Err(CallError::Refused(reason)), None));
                }
                Ok(Some(Message::Request { call, service: number, body })) => {
                    let asked = asked.take();
                    let reply = Reply { rpc: Some(rpc.clone()), to: from, lane, call, transit, version, asked };
                    match (&service, body_of(paged.take(), (call, false), body)) {
                        (_, None) => reply.refuse("pages of the request are missing"),
                        (_, Some(page)) if number == PAGE => self.receive_page(from, page, reply),
                        (Some(service), Some(body)) => service.handle(from, number, body, reply),
                        (None, _) => reply.refuse("the node is starting"),
                    }
                }
                Ok(Some(Message::Notice { service: peer_clocks::HEAD, body })) => {
                    transit = self.clocks.transit(from, &body);
                }
                Ok(Some(Message::Notice { service: WRITTEN_IN, body })) => version = body.first().copied(),
                Ok(Some(Message::Notice { service: TRACED, body })) => asked = TraceContext::of_bytes(&body),
                Ok(Some(Message::Notice { service: WORKING, body })) => {
                    let _is_pending =
                        body.first_chunk().map(|call| self.calls.advance(from, u64::from_le_bytes(*call)));
                }
                Ok(Some(Message::Notice { service: PAGED, body })) => paged = Some(body),
                Ok(Some(Message::Notice { service: WAITED, body })) => waited = Some(body),
                Ok(Some(Message::Notice { service: number, body })) => {
                    let reply = Reply { rpc: None, to: from, lane, call: 0, transit, version, asked: None };
                    if let Some(service) = &service {
                        service.handle(from, number, body, reply);
                    }
                }
                Err(frame::Malformed) => {
                    tracing::warn!(
                        from = from.0,
                        "dropped a malformed frame from a peer; check that both nodes run the same version"
                    );
                    return;
                }
            }
        }
    }
}

//! Follows one source for one shard of this node: takes a full copy of what it missed, then applies batches as they
//! come.

use super::{
    digest_schedule,
    followers::{Event, Followers},
    sender::StreamBounds,
    shedding::Shedding,
    urgency::Urgency,
};
use crate::{
    host::{Host, led_shards::LeaderShard},
    rpc::{
        Peers, RpcError,
        compression::Unpacker,
        directory::RegionDirectory,
        messages::replication::{Batch, CopyReply, CopyRequest, Digests, Follow, FollowReply, OUTBOX_SINCE, Tick},
        remote,
    },
    shards::staleness::Staleness,
};
use futures::{
    future::BoxFuture,
    stream::{FuturesOrdered, FuturesUnordered, StreamExt},
};
use sojourn_consensus::{peers::RemoteRoster, shard::WriteError};
use sojourn_core::{
    Bug, Key, NamespaceId, NodeId, Outcome, Record, Refusal, RegionId, Slot, SlotSet, State,
    change_feed::FeedCursor,
    change_stream::{Absorbed, Copying, Piece, Progress, Source, Span},
    policy::Consistency,
    state::{HomeEpochs, Receipt},
    stream_admission::{
        StreamBlocked, accepted_homes, check_not_fenced, cleared_homes, must_await_fetch, unreconciled_homes,
        vouched_homes,
    },
};
use sojourn_proto::wire::decode_in;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval_at, timeout, timeout_at},
};

/// How often a follower sends a tick, which asks the source how far it is: on every second beat of its node.
pub(super) const TICK_EVERY: Duration = Duration::from_millis(240);

/// After this time without a batch or other bulk data, the follower looks for the source's leader again.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// The pause before a source is followed again after an error.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The pause before a source is followed again that has ended its stream, or whose shared slots have changed.
const RESUME_PAUSE: Duration = Duration::from_millis(20);

/// The pause before a source is followed again after it sent records that this shard must not apply until one of the two
/// regions has reconciled its writes.
const BARRED_PAUSE: Duration = Duration::from_secs(1);

/// How long a source may take to start a stream or to send a page, while no bulk data arrives.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Bytes that one source may send before they are logged here.
const WINDOW_BYTES: u64 = 4 << 20;

/// The cursor is logged after this many entries of a source even if none of them changed anything here.
const IDLE_ENTRIES_MAX: u64 = 10_000;

/// The follower of one source for one shard.
pub(crate) struct Follower {
    pub(crate) led: LeaderShard,
    pub(crate) source: Source,
    pub(crate) host: Arc<Host>,
    /// Counts the replicas that anti-entropy has repaired.
    pub(crate) repaired: Arc<AtomicU64>,
    pub(crate) copies: Arc<Staleness>,
    pub(crate) directory: Arc<RegionDirectory>,
    pub(crate) peers: Peers,
    pub(crate) followers: Arc<Followers>,
    pub(crate) bounds: StreamBounds,
    /// The number of the latest stream; each new one gets the next number.
    pub(crate) stream: u64,
    /// How often each slot is compared with the source.
    pub(crate) compare_every: Duration,
    /// The source's leader as another node has just named it. It is asked first, because the region directory may not
    /// know it yet.
    pub(crate) leader: Option<NodeId>,
    /// How many nodes in a row were not the source's leader. The directory may go on naming the wrong one.
    pub(crate) misses: usize,
    /// The sessions whose edits after this cursor did not fit their replicas.
    pub(crate) missing_bases: (Option<FeedCursor>, BTreeSet<Key>),
}

/// Why a stream has ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Ended {
    #[error("this node has not discovered any node of the source region yet")]
    Unknown,
    #[error("the source node is not the shard's leader")]
    NotLeader,
    #[error("the source shard has a new leader")]
    Replaced,
    #[error(transparent)]
    Call(#[from] RpcError),
    #[error("invalid message from the source: {0}")]
    Strange(#[from] sojourn_proto::wire::WireError),
    #[error("not enough memory for another stream: {0}")]
    NoMemory(std::io::Error),
    #[error("gap in the replication stream: a batch is missing")]
    Gap,
    #[error("the source closed the stream")]
    Over,
    #[error("timed out waiting for the source")]
    Silent,
    #[error("this node cannot commit the changes: {0}")]
    Here(#[from] WriteError),
    #[error("another node leads this shard")]
    Superseded,
    #[error("this shard's slots have changed")]
    Turned,
    #[error("the source has taken over a home region, and may not have fetched this region's replicas yet")]
    NotFetched,
    #[error("the region now writes another format")]
    Upgraded,
    #[error("the edits of {} sessions do not fit their replicas", .0.len())]
    MissingBase(Vec<Key>),
    #[error("the source's changes were rejected: {0}")]
    Barred(Refusal),
    #[error("the source is the primary for a home region for which this shard is still the primary")]
    Fenced,
    #[error("the source is the primary for region {}, and this region must first reconcile its own writes for that region", .0.0)]
    Unsettled(RegionId),
}

/// A batch that has been applied here.
struct TakenIn {
    /// As sent, which is how the window counts.
    bytes: u64,
    /// Its share of [`StreamBounds::logging_bytes_max`].
    logged_bytes: usize,
    /// The source's index at the end of the batch.
    index: u64,
    echo_ms: Option<u64>,
    is_awaited: bool,
    /// The last index of the source's feed when it sent the batch.
    end_index: u64,
    /// See [`Follower::vouched_homes`].
    homes: BTreeSet<RegionId>,
    /// See [`Batch::old_stores`].
    old_stores: BTreeSet<NamespaceId>,
}

impl Follower {
    pub(crate) async fn run(mut self) {
        let (directory, source) = (self.directory.clone(), self.source);
        while self.led.leads() {
            let node = self.source_node();
            let asked = node.as_ref().ok().copied();
            let replaced = async { while Some(directory.new_leaders.next(source).await) == asked {} };
            let ended = tokio::select! {
                biased;
                () = replaced => Ended::Replaced,
                Err(ended) = async { self.follow(node?).await } => ended,
            };
            let Source { region, shard } = self.source;
            tracing::debug!(region = region.0, shard = shard.0, reason = %ended, "replication stream ended");
            self.misses = if matches!(ended, Ended::NotLeader) { self.misses.wrapping_add(1) } else { 0 };
            let pause = match ended {
                Ended::Barred(_) | Ended::NoMemory(_) => BARRED_PAUSE,
                // Usually some slots have moved. Resume quickly: the age of the replicas is unknown in between.
                Ended::Turned | Ended::Over | Ended::Upgraded | Ended::Replaced => RESUME_PAUSE,
                Ended::MissingBase(keys) => {
                    // The next stream may divide the changes otherwise, and reveal more such sessions.
                    self.whole_after(self.led.sessions().progress(self.source).cursor).extend(keys);
                    RESUME_PAUSE
                }
                _failed => RETRY_PAUSE,
            };
            if let Ok(leader) = timeout(pause, directory.new_leaders.next(source)).await {
                self.leader = Some(leader);
            }
        }
    }

    /// The sessions that a stream from this cursor has to send whole.
    fn whole_after(&mut self, cursor: Option<FeedCursor>) -> &mut BTreeSet<Key> {
        if self.missing_bases.0 != cursor {
            self.missing_bases = (cursor, BTreeSet::new());
        }
        &mut self.missing_bases.1
    }

    /// Follows the source on one node until something goes wrong.
    async fn follow(&mut self, node: NodeId) -> Result<std::convert::Infallible, Ended> {
        let progress = self.led.sessions().progress(self.source);
        if let Some(Copying { begin, after, slots, .. }) = progress.copying {
            self.copy(node, begin, (after, &slots)).await?;
        }
        loop {
            let (slots, turned) = self.led.sessions().served(&self.host.region().slots);
            let (Progress { cursor, slots: stands, .. }, residency) =
                self.led.sessions().audit(|state| (state.progress(self.source), state.residency().version));
            self.stream = self.stream.wrapping_add(1);
            // Register the stream before asking for it: its first batch may arrive before the answer.
            let (events, mut arrivals) = mpsc::unbounded_channel();
            self.followers.streams.lock().insert((node, self.stream), events);
            let _listening = Listening { followers: self.followers.clone(), key: (node, self.stream) };
            let (stream, shard) = (self.stream, self.source.shard);
            let (cursor_slots, whole) = (stands.clone(), self.whole_after(cursor).clone());
            let follow =
                Follow { stream, shard, slots, cursor, cursor_slots, window_bytes: WINDOW_BYTES, residency, whole };
            let version = self.host.written().now();
            match self.peers.call_in(version, remote::FOLLOW, node, &follow, CALL_TIMEOUT).await? {
                FollowReply::CopyFirst { begin, slots } => drop(self.copy(node, begin, (None, &slots)).await?),
                FollowReply::Bounded { slots } => {
                    self.change_slots(node, (cursor.unwrap_or_default(), &stands), slots).await?
                }
                FollowReply::NotLeader { leader } => {
                    self.leader = leader.map(|leader| RemoteRoster::number(self.source.region, leader));
                    return Err(Ended::NotLeader);
                }
                FollowReply::Streaming => {
                    let slots = (&stands, turned);
                    return self.listen((node, version), cursor.unwrap_or_default(), slots, &mut arrivals).await;
                }
            }
        }
    }

    /// Continues from a cursor although the source now shares other slots with this shard: drops the slots that it no
    /// longer covers, and copies those for which the cursor is not valid.
    async fn change_slots(
        &self,
        node: NodeId,
        (cursor, stands): (FeedCursor, &SlotSet),
        slots: SlotSet,
    ) -> Result<(), Ended> {
        let lacking = slots.without(stands);
        if stands.common(&slots) != *stands {
            self.copies.lose(self.source);
            self.absorb(0, HomeEpochs::new(), (Piece::Bounded { slots }, Vec::new()), Urgency::Awaited).await?;
        }
        if !lacking.is_empty() {
            self.copy(node, cursor, (None, &lacking)).await?;
        }
        Ok(())
    }

    /// The source's leader, or else a node that may know it.
    fn source_node(&mut self) -> Result<NodeId, Ended> {
        let named = self.leader.take().filter(|leader| !self.directory.health.is_avoided(*leader));
        let known = || {
            let location = self.directory.location(self.source.region)?;
            let theirs = location.slots.iter().find(|(_, shard)| *shard == self.source.shard);
            let first = theirs.map_or_else(Slot::default, |((first, _), _)| *first);
            let nodes = self.directory.nodes_for(self.source.region, first);
            nodes.get(self.misses.checked_rem(nodes.len())?).copied()
        };
        named.or_else(known).ok_or(Ended::Unknown)
    }

    /// Copies these slots page by page, starting after the key `after`. Returns how many replicas that changed.
    pub(crate) async fn copy(
        &self,
        node: NodeId,
        begin: FeedCursor,
        (mut after, slots): (Option<Key>, &SlotSet),
    ) -> Result<u64, Ended> {
        let mut changed = 0;
        // A copy of a few slots, which keeps the cursor, does not show how far the other slots are.
        let is_whole = self.led.sessions().progress(self.source).cursor != Some(begin);
        loop {
            let mut span = Span { after: after.clone(), until: None, slots: slots.clone() };
            span.until = self.led.sessions().copy_reach(&span, self.bounds.page_reach);
            let (asked, residency) = self.led.sessions().audit(|state| (state.last_stamp(), state.residency().version));
            let copy = CopyRequest { shard: self.source.shard, begin, span, residency };
            let reply = self.peers.call(remote::COPY, node, &copy, CALL_TIMEOUT).await?;
            let CopyReply::Page { as_of, slots, until, homes, records, elsewhere, held, receipts } = reply else {
                // The next stream starts another copy.
                return if matches!(reply, CopyReply::BeginAnew) { Ok(changed) } else { Err(Ended::NotLeader) };
            };
            if self.lacks_memory_for(&records) {
                return Err(Ended::NoMemory(std::io::ErrorKind::OutOfMemory.into()));
            }
            let span = Span { until: until.clone(), slots, ..copy.span };
            let homes = self.accepted_homes(homes)?;
            let world = self.directory.control_state();
            if must_await_fetch(world.as_deref(), self.host.here(), &homes) {
                return Err(Ended::NotFetched);
            }
            let believed = homes.clone();
            let as_of = if is_whole { as_of } else { 0 };
            let piece = Piece::Page { asked, begin, span, homes, replaces: false, records, elsewhere, held };
            changed += self.absorb(as_of, believed, (piece, receipts), Urgency::Awaited).await?;
            let Some(until) = until else { return Ok(changed) };
            after = Some(until);
        }
    }

    /// Logs a piece of a stream. Returns how many replicas it changed.
    pub(super) fn absorb(
        &self,
        as_of: u64,
        believed: HomeEpochs,
        (piece, receipts): (Piece, Vec<Receipt>),
        urgency: Urgency,
    ) -> BoxFuture<'static, Result<u64, Ended>> {
        let world = self.directory.control_state();
        let (world, source, here) = (world.as_deref(), self.source, self.host.here());
        let has_outbox = self.host.written().now() >= OUTBOX_SINCE;
        let believed = if has_outbox { cleared_homes(world, here, source.region, believed) } else { believed };
        let admit = |state: &State| {
            check_not_fenced(state, world, piece.records()).map_err(|_| Ended::Fenced)?;
            let unreconciled = unreconciled_homes(state.rights(), world, here);
            state.admit(Absorbed { source, as_of, believed, unreconciled, piece, receipts }).map_err(Ended::Barred)
        };
        let absorbed = match self.led.sessions().audit(admit) {
            Ok(absorbed) => absorbed,
            Err(ended) => return Box::pin(std::future::ready(Err(ended))),
        };
        let (absorbed, rest) =
            if self.host.env().planted_bugs.has(Bug::CursorApartFromData) { apart(absorbed) } else { (absorbed, None) };
        let led = self.led.clone();
        let absorbing = led.absorb(absorbed, urgency.delay_max());
        Box::pin(async move {
            let mut outcome = absorbing.await?;
            if let Some(rest) = rest {
                outcome = led.absorb(rest, urgency.delay_max()).await?;
            }
            match outcome {
                Outcome::Count(count) => Ok(count.unsigned_abs()),
                Outcome::Refused(Refusal::MissingBase { keys }) => Err(Ended::MissingBase(keys)),
                // Another leader has logged other pieces meanwhile, or a tombstone collection finished while a page
                // was on its way.
                _superseded => Err(Ended::Superseded),
            }
        })
    }

    /// Whether this region reads a replica only with a lease from its home region, which is the source.
    fn asks_primary(&self, key: &Key, record: &Record) -> bool {
        record.home == self.source.region
            && self.host.router.get().is_some_and(|router| router.consistency(key) == Consistency::Strong)
    }

    /// See [`accepted_homes`].
    pub(super) fn accepted_homes(&self, acts: HomeEpochs) -> Result<HomeEpochs, Ended> {
        let accept =
            |state: &State| accepted_homes(state, self.directory.control_state().as_deref(), self.source.region, acts);
        self.led.sessions().audit(accept).map_err(|blocked| match blocked {
            StreamBlocked::Fenced => Ended::Fenced,
            StreamBlocked::Unreconciled(home) => Ended::Unsettled(home),
        })
    }

    /// See [`vouched_homes`].
    fn vouched_homes(&self, acts: &HomeEpochs) -> BTreeSet<RegionId> {
        if self.host.env().planted_bugs.has(Bug::MissedFailbacksUnnoticed) {
            return acts.keys().copied().collect();
        }
        let world = self.directory.control_state();
        self.led.sessions().audit(|state| vouched_homes(state, world.as_deref(), acts))
    }

    /// Applies batches as they come, and reports progress to the source.
    async fn listen(
        &self,
        (node, version): (NodeId, u8),
        begin: FeedCursor,
        (slots, turned): (&SlotSet, u64),
        arrivals: &mut mpsc::UnboundedReceiver<Event>,
    ) -> Result<std::convert::Infallible, Ended> {
        // The ticks of all streams of this node fall together, so that they share packets. The first is due at once.
        let phase =
            Duration::from_nanos((self.followers.started().elapsed().as_nanos() % TICK_EVERY.as_nanos()) as u64);
        let mut ticks = interval_at(Instant::now() - phase, TICK_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut taking: FuturesOrdered<BoxFuture<'static, Result<TakenIn, Ended>>> = FuturesOrdered::new();
        // The end of the last batch that came, the cursor that the log has once all pieces are in, and the bytes and
        // the index that are logged already.
        let (mut told, mut logged, mut taken_bytes, mut logged_index) = (begin, begin, 0, begin.index);
        self.copies.hold(self.source, begin);
        let tick = |taken_bytes, logged_index, ping_ms| {
            let tick = Tick { stream: self.stream, taken_bytes, logged_index, ping_ms };
            self.peers.notify(remote::TICK, node, &tick);
        };
        let (mut unpacker, mut parts) = (Unpacker::new().map_err(Ended::NoMemory)?, Vec::new());
        let mut logging_bytes = 0;
        let (mut shedding, mut last_urgency) = (Shedding::default(), Urgency::Normal);
        let mut silent_at = Instant::now() + SILENCE_MAX;
        let pause = digest_schedule::pause(self.compare_every);
        // Streams start comparing at different times, to spread the load.
        let (mut turn, begin_comparing) =
            (self.stream, Instant::now() + pause.mul_f64(self.stream as f64 / u64::MAX as f64));
        let mut comparing = interval_at(begin_comparing, pause);
        comparing.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut asking, mut digests, mut suspects) = (FuturesUnordered::new(), None::<Digests>, BTreeSet::new());
        let mut frozen = std::pin::pin!(self.directory.health.until_down(node));
        loop {
            if let Some(Digests { homes, slots, .. }) =
                digests.take_if(|of| taking.is_empty() && of.index <= told.index)
            {
                // The digests may include an entry that the source had not sent yet, so only a slot that differs
                // twice in a row is repaired.
                let differing = self.differing(&homes, &slots).await;
                let (sure, unsure) = differing.into_iter().partition(|slot| suspects.contains(slot));
                suspects = unsure;
                self.repair(node, logged, sure).await?;
                if !suspects.is_empty() {
                    asking.push(self.digests(node, suspects.iter().map(|slot| (*slot, *slot)).collect()));
                }
            }
            tokio::select! {
                biased;
                Some(taken) = taking.next(), if !taking.is_empty() => {
                    let TakenIn { bytes, logged_bytes, index, echo_ms, is_awaited, end_index, homes, old_stores } = taken?;
                    logging_bytes -= logged_bytes;
                    taken_bytes += bytes;
                    logged_index = index;
                    self.copies.hold(self.source, FeedCursor { index, ..begin });
                    // The source waits for room in the window whenever it has much to send.
                    if is_awaited || bytes >= WINDOW_BYTES / 64 {
                        tick(taken_bytes, logged_index, None);
                    }
                    self.copies.fall_behind(self.source, end_index.max(told.index).saturating_sub(index));
                    if let Some(echo_ms) = echo_ms {
                        self.copies.hear(self.source, slots, (homes, old_stores), Duration::from_millis(echo_ms));
                    }
                }
                Some(answer) = asking.next(), if !asking.is_empty() => digests = answer,
                _ = comparing.tick(), if asking.is_empty() && digests.is_none() => {
                    turn = turn.wrapping_add(1);
                    asking.push(self.digests(node, digest_schedule::part(slots, turn)));
                }
                _ = ticks.tick() => {
                    if self.led.sessions().turned() != turned {
                        return Err(Ended::Turned);
                    }
                    if self.host.written().now() != version {
                        return Err(Ended::Upgraded);
                    }
                    let ping_ms = self.host.env().clock.boot_ms();
                    tick(taken_bytes, logged_index, Some(ping_ms));
                }
                // What has arrived is logged first: the source may never send it again.
                () = &mut frozen, if arrivals.is_empty() => return Err(Ended::Silent),
                event = timeout_at(silent_at, arrivals.recv()), if logging_bytes < self.bounds.logging_bytes_max() => {
                    let event = match event {
                        // A new stream would only queue behind the same bytes.
                        Err(_) if self.peers.rpc.is_transferring(node, SILENCE_MAX) => {
                            silent_at = Instant::now() + SILENCE_MAX;
                            continue;
                        }
                        Ok(Some(Event::Expedite(call))) => {
                            self.log_expedited(call.0, (told, slots), call.1);
                            continue;
                        }
                        event => event.map_err(|_| Ended::Silent)?.ok_or(Ended::Over)?,
                    };
                    let Event::Batch { offset, body, is_part } = event else {
                        while let Some(taken) = taking.next().await {
                            taken?;
                        }
                        if told != logged {
                            // The source continues from this cursor with other slots, so the cursor must be in the
                            // log.
                            self.absorb(0, HomeEpochs::new(), (no_changes(logged, told), Vec::new()), Urgency::Awaited).await?;
                        }
                        return Err(Ended::Over);
                    };
                    silent_at = Instant::now() + SILENCE_MAX;
                    // Before it is unpacked: it may refer to bytes of the batch that is missing, and would be given others.
                    if offset.is_some_and(|offset| !unpacker.is_next(offset)) {
                        return Err(Ended::Gap);
                    }
                    parts.push(unpacker.unpack(&body)?);
                    if is_part {
                        taken_bytes += body.len() as u64;
                        tick(taken_bytes, logged_index, None);
                        continue;
                    }
                    let logged_bytes = parts.iter().map(|part| part.len()).sum();
                    let Batch { after, next, as_of, echo_ms, end_index, is_awaited, acts, records, edits, old_stores, turned, receipts } =
                        decode_in(version, &std::mem::take(&mut parts).concat())?;
                    let acts = self.accepted_homes(acts)?;
                    if let Some(piece) = shedding.deletions(self, logged, &records)? {
                        if !piece.records().is_empty() {
                            self.absorb(0, acts, (piece, receipts), Urgency::Normal).await?;
                        }
                        taken_bytes += body.len() as u64;
                        continue;
                    }
                    if after != told {
                        return Err(Ended::Gap);
                    }
                    told = next;
                    let (bytes, index, homes) = (body.len() as u64, next.index, self.vouched_homes(&acts));
                    logging_bytes += logged_bytes;
                    let taken = TakenIn { bytes, logged_bytes, index, echo_ms, is_awaited, end_index, homes, old_stores };
                    let urgency = match (is_awaited, echo_ms) {
                        (true, _) => Urgency::Awaited,
                        (false, None) if turned.is_empty() => Urgency::of(&records, &edits, |key, record| self.asks_primary(key, record)),
                        (false, _) => Urgency::Normal,
                    };
                    // Confirmations and echoes count in order, so even a batch without changes hurries the touches before it.
                    let follows_touches = std::mem::replace(&mut last_urgency, urgency) == Urgency::Touches && !taking.is_empty();
                    if records.is_empty() && turned.is_empty() && !follows_touches && next.index < logged.index + IDLE_ENTRIES_MAX {
                        taking.push_back(Box::pin(std::future::ready(Ok(taken))));
                    } else {
                        let piece = Piece::Changes { after: logged, next, records, edits, turned };
                        let absorbing = self.absorb(as_of, acts, (piece, receipts), urgency);
                        logged = next;
                        taking.push_back(Box::pin(async move { absorbing.await.map(|_changed| taken) }));
                    }
                }
            }
        }
    }
}

/// A piece that only advances the cursor.
fn no_changes(after: FeedCursor, next: FeedCursor) -> Piece {
    Piece::Changes { after, next, records: Vec::new(), edits: BTreeMap::new(), turned: SlotSet::default() }
}

/// The planted bug: splits a piece into its cursor and its changes, to be logged one after the other.
fn apart(absorbed: Absorbed) -> (Absorbed, Option<Absorbed>) {
    match absorbed.piece.clone() {
        Piece::Changes { after, next, records, edits, turned } if !records.is_empty() => {
            let cursor = no_changes(after, next);
            let changes = Piece::Changes { after: next, next, records, edits, turned };
            (Absorbed { piece: cursor, ..absorbed.clone() }, Some(Absorbed { piece: changes, ..absorbed }))
        }
        _other => (absorbed, None),
    }
}

/// Removes the stream's queue when it is dropped.
struct Listening {
    followers: Arc<Followers>,
    key: (NodeId, u64),
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.followers.streams.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests;

//! The sending side of change streams: sends what a shard's leader changes to the regions that follow it.
//!
//! A stream sends as the feed grows, within the window that its follower grants. If a session changed several times,
//! a batch contains only its latest record, or for a large session the changed fields. A stream ends when its node no longer leads the shard, when the feed no
//! longer reaches back to the cursor, or when the follower is silent. The follower then starts another one.

use super::{
    digest_schedule::{runs, slots_at_once},
    expedite::Expediter,
    latest::{Latest, SentReceipts},
};
use crate::{
    backend::moving::FENCED_MIGRATION_SINCE,
    host::{Host, led_shards::LeaderShard},
    pipeline::route::ShardRouter,
    rpc::{
        Handlers, Peers, Responder,
        compression::Packer,
        encoding::{Compressed, Encoding, Plain, Unversioned},
        messages::replication::{
            Batch, CatchUpReply, CatchUpRequest, CopyReply, CopyRequest, DigestRequest, Digests, EDITS_SINCE, Follow,
            FollowReply, Tick,
        },
        remote,
    },
    shards::geo_acks::GeoAcks,
};
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_consensus::{peers::Lane, shard::Leases};
use sojourn_core::{
    Effect, Key, NodeId, Record, RegionId, ShardId, Slot, SlotSet, State,
    change_feed::{FeedAnswer as Fed, FeedBounds, FeedCursor},
    change_stream::{CopyPage, HeldPage, Span},
    session::Edit,
    state::HomeEpochs,
};
use sojourn_proto::wire::{Wire, Writer};
use sojourn_storage::{
    engine::blocking,
    env::{Env, spawn},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Notify,
    task::yield_now,
    time::{Instant, sleep, sleep_until},
};

/// The pause between two batches of a stream. Changes that come meanwhile share a batch.
const BATCH_PAUSE: Duration = Duration::from_millis(16);

/// After this time without a ping, a follower counts as gone.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// While so many bytes wait for the connection, a stream has only one batch in flight. The backlog stays in the feed, so a stream that
/// ends leaves little behind.
const QUEUED_BYTES_MAX: usize = 512 << 10;

/// How much is sent at a time. Simulations use small values, since they have few sessions.
#[derive(Clone, Copy, Debug)]
pub struct StreamBounds {
    /// The most that a batch holds: log entries, each of at least one write, and roughly this many bytes of sessions.
    pub batch: FeedBounds,
    /// The most that a page of a full copy holds.
    pub page: FeedBounds,
    /// The most records of the following shard that a page may cover, so that applying the page does not take long.
    pub page_reach: usize,
    /// The size of the parts in which a large batch or page is sent.
    pub part_bytes: usize,
}

impl Default for StreamBounds {
    fn default() -> Self {
        Self {
            batch: FeedBounds { entries_max: 4_096, bytes_max: 512 << 10 },
            page: FeedBounds { entries_max: 512, bytes_max: 512 << 10 },
            page_reach: 1_024,
            part_bytes: 1 << 20,
        }
    }
}

impl StreamBounds {
    /// While a follower has so many bytes on their way into its log, further batches wait. Its window is sized for the WAN: in the
    /// shard's queue, all of it would stand before the requests of that region's own users.
    pub(super) fn logging_bytes_max(&self) -> usize {
        self.batch.bytes_max as usize / 2
    }

    fn is_very_large(&self, record: &Record) -> bool {
        record.body_bytes() > 2 * self.part_bytes as u64
    }

    fn has_very_large(&self, records: &[(Key, Record)]) -> bool {
        records.iter().any(|(_, record)| self.is_very_large(record))
    }
}

/// The most streams that a node sends. It sends one for each of its shards to each shard of another region that
/// follows it.
const STREAMS_MAX: usize = 65_536;

const BARRED: &str =
    "the caller's region must discard its data for a full resync before it can replicate from other regions";

/// The streams that this node sends.
pub(crate) struct StreamSender {
    host: Arc<Host>,
    route: Arc<ShardRouter>,
    peers: Peers,
    bounds: StreamBounds,
    streams: Mutex<BTreeMap<(NodeId, u64), Arc<Stream>>>,
}

/// What a follower has reported about its stream.
#[derive(Default)]
struct FollowerProgress {
    taken_bytes: u64,
    logged_index: u64,
    /// The latest ping, until the sending task takes it.
    ping_ms: Option<u64>,
    ended: bool,
}

struct Stream {
    heard: Mutex<FollowerProgress>,
    told: Notify,
    to: RegionId,
    slots: SlotSet,
    acks: Arc<GeoAcks>,
}

impl Stream {
    fn hear(&self, change: impl FnOnce(&mut FollowerProgress)) {
        change(&mut self.heard.lock());
        self.told.notify_one();
    }
}

impl StreamSender {
    pub fn new(host: Arc<Host>, route: Arc<ShardRouter>, peers: Peers, bounds: StreamBounds) -> Arc<Self> {
        Arc::new(Self { host, route, peers, bounds, streams: Mutex::default() })
    }

    /// `is_barred` tells whether a region needs a full resync before it may follow.
    pub fn serve_remote(
        self: &Arc<Self>,
        handlers: &mut Handlers,
        is_barred: impl Fn(RegionId) -> bool + Send + Sync + 'static,
    ) {
        handlers.on(remote::FOLLOW, self, move |sender, follow, reply| {
            if is_barred(reply.region()) { reply.refuse(BARRED) } else { sender.follow(follow, reply) }
        });
        handlers.on(remote::COPY, self, Self::copy);
        handlers.on(remote::CATCH_UP, self, Self::catch_up_page);
        handlers.on(remote::DIGESTS, self, Self::digests);
        handlers.on(remote::TICK, self, |sender, tick, reply| sender.tick(reply.from, &tick));
        handlers.on_lost(self, |sender, peer| sender.lose(peer));
    }

    fn led(&self, shard: ShardId) -> Option<LeaderShard> {
        self.host.led().into_iter().find(|led| led.shard == shard)
    }

    /// How many bytes of changes each shard keeps for followers that are behind: together a quarter of what sessions may take.
    fn backlog_bytes_max(&self) -> u64 {
        self.host.options.storage.memory_bytes_max / 4 / self.host.led().len().max(1) as u64
    }

    /// Starts a stream, if this node leads the shard and the shard's feed reaches back to the follower's cursor.
    fn follow(self: &Arc<Self>, follow: Follow, reply: Responder<Plain<FollowReply>>) {
        let (to, from, version) = (reply.region(), reply.from, reply.version);
        let Some(led) = self.led(follow.shard) else {
            return reply.send(&FollowReply::NotLeader { leader: self.route.leader(follow.shard) });
        };
        let sources = self.clone();
        drop(spawn(async move {
            if !led.confirm().await {
                return reply.send(&FollowReply::NotLeader { leader: None });
            }
            if led.sessions().residency().version != follow.residency {
                return reply.refuse("the two shards have different versions of the data residency rules");
            }
            // Read the end of the feed before the slots: a copy is read later still, and each page names the slots
            // that it covers.
            let begin = led.sessions().feed_end();
            let (served, turned) = led.sessions().served(&sources.host.region().slots);
            let slots = served.common(&follow.slots);
            let reaches = |cursor: &FeedCursor| led.sessions().reaches(*cursor);
            let backlog_bytes_max = sources.backlog_bytes_max();
            let Some(cursor) = follow.cursor.filter(reaches) else {
                led.sessions().keep_changes_for(begin.index, begin.index, backlog_bytes_max);
                return reply.send(&FollowReply::CopyFirst { begin, slots });
            };
            // If the shard's slots changed after the cursor, the follower is first sent the changes up to that point.
            if cursor.index >= turned && slots != follow.cursor_slots {
                return reply.send(&FollowReply::Bounded { slots });
            }
            let acks = led.acks().clone();
            let Ok(packer) = Packer::new() else { return reply.refuse("not enough memory for another stream") };
            let slots = follow.cursor_slots.clone();
            led.sessions().keep_changes_for(follow.stream, cursor.index, backlog_bytes_max);
            let heard = Mutex::new(FollowerProgress { logged_index: cursor.index, ..FollowerProgress::default() });
            let stream = Arc::new(Stream { heard, told: Notify::new(), to, slots, acks: acks.clone() });
            let key = (from, follow.stream);
            {
                let mut streams = sources.streams.lock();
                if streams.len() >= STREAMS_MAX {
                    return reply.refuse("the node has reached its limit of outgoing replication streams");
                }
                // The follower has given up its previous stream, which would go on filling the link.
                for (_, old) in streams.range((from, 0)..=(from, u64::MAX)) {
                    if Arc::ptr_eq(&old.acks, &acks) && old.slots == stream.slots && !old.slots.is_empty() {
                        old.hear(|heard| heard.ended = true);
                    }
                }
                streams.insert(key, stream.clone());
            }
            // The follower has logged everything up to its cursor.
            acks.hear(key, to, &stream.slots, cursor.index);
            reply.send(&FollowReply::Streaming);
            let sending = Sending {
                to: from,
                follow,
                version,
                led,
                leases: sources.host.leases().clone(),
                stream,
                bounds: sources.bounds,
                backlog_bytes_max,
                cursor,
                turned: if cursor.index < turned { 0 } else { turned },
                began: begin.index,
                told: cursor,
                sent_bytes: 0,
                packer,
                unsent: Bytes::new(),
                due: None,
                receipts: SentReceipts::default(),
            };
            sending.run(&sources.peers).await;
            sources.streams.lock().remove(&key);
            acks.lose(key);
            sources.peers.notify(remote::OVER, key.0, &key.1);
        }));
    }

    /// Answers a request for a page of a full copy.
    fn copy(self: &Arc<Self>, copy: CopyRequest, reply: Responder<Compressed<CopyReply>>) {
        let to = reply.region();
        let (led, bounds, host) = (self.led(copy.shard), self.bounds, self.host.clone());
        if let Some(led) = &led {
            led.sessions().keep_changes_for(copy.begin.index, copy.begin.index, self.backlog_bytes_max());
        }
        drop(spawn(async move {
            let copied = match led {
                Some(led) if led.confirm().await => {
                    reply.raw.keep_waiting(page(&host, &led, (to, copy), bounds.page)).await
                }
                Some(_) | None => CopyReply::NotLeader,
            };
            let is_large = matches!(&copied, CopyReply::Page { records, .. } if bounds.has_very_large(records));
            send_page(host.env(), reply, copied, is_large).await;
        }));
    }

    /// Answers a request for what a shard holds of a home region's sessions.
    fn catch_up_page(self: &Arc<Self>, wanted: CatchUpRequest, reply: Responder<Compressed<CatchUpReply>>) {
        let to = reply.region();
        let (led, bounds, env) = (self.led(wanted.shard), self.bounds, self.host.env().clone());
        drop(spawn(async move {
            let held = match led {
                Some(led) if led.confirm().await => reply.raw.keep_waiting(held_page(&led, to, &wanted, bounds)).await,
                Some(_) | None => CatchUpReply::NotLeader,
            };
            let is_large = matches!(&held, CatchUpReply::Page { records, .. } if bounds.has_very_large(records));
            send_page(&env, reply, held, is_large).await;
        }));
    }

    /// Answers a request for digests.
    fn digests(self: &Arc<Self>, of: DigestRequest, reply: Responder<Unversioned<Compressed<Option<Digests>>>>) {
        let to = reply.region();
        let (led, held) = (self.led(of.shard), self.host.region().slots.count(of.shard));
        drop(spawn(async move {
            let digests = match led {
                Some(led) => digests(&led, to, &of.slots, held).await,
                None => None,
            };
            reply.send(&digests);
        }));
    }

    /// Records what a follower reports.
    pub fn tick(&self, from: NodeId, tick: &Tick) {
        let key = (from, tick.stream);
        // Keep the lock until the end: otherwise the progress of a stream that ends now could be recorded after its
        // removal.
        let streams = self.streams.lock();
        if let Some(stream) = streams.get(&key) {
            stream.acks.hear(key, stream.to, &stream.slots, tick.logged_index);
            stream.hear(|heard| {
                (heard.taken_bytes, heard.logged_index) = (tick.taken_bytes, tick.logged_index);
                heard.ping_ms = tick.ping_ms.or(heard.ping_ms);
            });
        } else {
            // The news of its end was lost with the connection that ended it.
            self.peers.notify(remote::OVER, from, &tick.stream);
        }
    }

    /// Ends the streams to a node that cannot be reached.
    pub fn lose(&self, peer: NodeId) {
        let streams = self.streams.lock();
        let theirs = streams.iter().filter(|((to, _), _)| *to == peer);
        theirs.for_each(|(_, stream)| stream.hear(|heard| heard.ended = true));
    }
}

/// Answers with a page. Compressing a very large one would hold up other tasks, so it gets a thread.
async fn send_page<A: Encoding>(env: &Env, reply: Responder<A>, page: A::Value, is_large: bool) {
    let version = reply.version;
    let pack = async move { A::encode(version, &page).map_err(io::Error::other) };
    match if is_large { reply.raw.keep_waiting(blocking(env, "pack-page", pack)).await } else { pack.await } {
        Ok(bytes) => reply.raw.send(&[&bytes]),
        Err(error) => reply.refuse(&error.to_string()),
    }
}

async fn held_page(
    led: &LeaderShard,
    to: RegionId,
    CatchUpRequest { shard: _, home, epoch, since, span, residency, may_abridge }: &CatchUpRequest,
    bounds: StreamBounds,
) -> CatchUpReply {
    let sessions = led.sessions();
    let serves = |state: &State| span.slots.iter().all(|(first, last)| state.serves_all(*first, *last));
    if sessions.audit(|state| state.promised(*home) < *epoch || !serves(state)) {
        return CatchUpReply::NotYet;
    }
    let is_alike = || sessions.residency().version == *residency;
    if !is_alike() {
        return CatchUpReply::NotYet;
    }
    match sessions.held_page((*home, to), *since, span, bounds.page).await {
        Ok(_) if !is_alike() => CatchUpReply::NotYet,
        Ok(HeldPage { records, until }) => {
            let mut edits = BTreeMap::new();
            // Requests wait for a failover, and streams have usually brought these fields already.
            let abridged = |(key, record): (Key, Arc<Record>)| {
                let is_abridged = *may_abridge && record.is_large() && bounds.is_very_large(&record);
                let Some(fields) = record.fields().filter(|_| is_abridged) else {
                    return (key, Arc::unwrap_or_clone(record));
                };
                edits.insert(key.clone(), Edit::of(fields, []));
                (key, record.head())
            };
            let records = Vec::from_iter(records.into_iter().map(abridged));
            let receipts = sessions.audit(|state| state.receipts_for(to, &records, |_| true));
            if edits.is_empty() {
                CatchUpReply::Page { records, until, receipts }
            } else {
                CatchUpReply::Abridged { records, edits, until, receipts }
            }
        }
        Err(error) => {
            tracing::error!(%error, "cannot read a session from the storage engine");
            CatchUpReply::NotLeader
        }
    }
}

async fn page(
    host: &Host,
    led: &LeaderShard,
    (to, CopyRequest { shard: _, begin, span, residency }): (RegionId, CopyRequest),
    bounds: FeedBounds,
) -> CopyReply {
    let sessions = led.sessions();
    if !sessions.reaches(begin) {
        return CopyReply::BeginAnew;
    }
    let as_of = sessions.last_stamp();
    let (served, turned) = sessions.served(&host.region().slots);
    let slots = served.common(&span.slots);
    // Looked at after `turned`, which moves with every other rule.
    if sessions.residency().version != residency {
        return CopyReply::NotLeader;
    }
    let copied = sessions.copy_page(to, &Span { slots: slots.clone(), ..span }, bounds).await;
    // A slot that the shard released meanwhile would look empty.
    if sessions.turned() != turned {
        return CopyReply::BeginAnew;
    }
    match copied {
        Ok(CopyPage { homes, records, elsewhere, held, until }) => {
            let records = Vec::from_iter(records.into_iter().map(|(key, record)| (key, Arc::unwrap_or_clone(record))));
            let receipts = sessions.audit(|state| state.receipts_for(to, &records, |_| true));
            CopyReply::Page { as_of, slots, until, homes, records, elsewhere, held, receipts }
        }
        Err(error) => {
            tracing::error!(%error, "cannot read a session from the storage engine");
            CopyReply::NotLeader
        }
    }
}

/// Digests of these slots of a shard that has `held` slots, a few at a time, so that other requests to the shard do not
/// wait long.
async fn digests(led: &LeaderShard, to: RegionId, slots: &[(Slot, Slot)], held: u32) -> Option<Digests> {
    let mut digests = Vec::new();
    for run in runs(slots, slots_at_once(led.sessions().audit(State::record_count), held)) {
        digests.extend(led.sessions().digests(to, run.0, run.1));
        yield_now().await;
    }
    // The feed may not contain the last applied entry yet. `confirm` waits until it contains everything that was
    // acknowledged before now.
    let homes = led.sessions().audit(State::acts);
    led.confirm().await.then(|| Digests { index: led.sessions().feed_end().index, homes, slots: digests })
}

/// A running stream.
struct Sending {
    to: NodeId,
    follow: Follow,
    /// The version of the follower's request, in which batches are written.
    version: u8,
    led: LeaderShard,
    leases: Arc<Leases>,
    stream: Arc<Stream>,
    bounds: StreamBounds,
    backlog_bytes_max: u64,
    /// Everything up to here was sent, or does not concern the follower.
    cursor: FeedCursor,
    /// The index of the last entry that changed which slots the shard serves; 0 if that came after the cursor.
    turned: u64,
    /// The end of the feed when the stream began.
    began: u64,
    /// The end of the last batch that was sent.
    told: FeedCursor,
    sent_bytes: u64,
    packer: Packer,
    /// The rest of a batch that is sent in parts.
    unsent: Bytes,
    /// The first ping that is not echoed yet, and the index up to which everything must be sent before it is.
    due: Option<(u64, u64)>,
    receipts: SentReceipts,
}

impl Sending {
    async fn run(mut self, peers: &Peers) {
        let mut silent_at = Instant::now() + SILENCE_MAX;
        let mut expediter = Expediter::new(self.to, self.stream.to);
        while Instant::now() < silent_at {
            let led = self.led.clone();
            let fed = led.sessions().fed();
            tokio::pin!(fed);
            fed.as_mut().enable();
            let Some((window, was_told)) = self.process_progress().await else { return };
            if was_told {
                silent_at = Instant::now() + SILENCE_MAX;
            }
            let in_flight = self.follow.window_bytes - window;
            let is_blocked = in_flight > 0 && peers.rpc.queued_bytes(self.to, Lane::Bulk) >= QUEUED_BYTES_MAX;
            let window = if is_blocked { 0 } else { window };
            let has_backlog = is_blocked || in_flight >= QUEUED_BYTES_MAX as u64;
            if has_backlog {
                expediter.note_backlog();
                *led.acks().backlog_seen.lock() = Some(Instant::now());
            }
            let logged_index = self.stream.heard.lock().logged_index;
            expediter.send_overdue(peers, &led, &self.follow, logged_index);
            let wake_at =
                if has_backlog { Instant::now() + BATCH_PAUSE } else { expediter.next_due().unwrap_or(silent_at) };
            let is_due = if self.unsent.is_empty() {
                let Some(batch) = self.next_batch(window).await else { return };
                if let Some(batch) = batch {
                    let mut plain = Writer::new(self.version);
                    batch.put(&mut plain);
                    self.unsent = plain.into_bytes().into();
                }
                !self.unsent.is_empty()
            } else {
                window > 0
            };
            if !is_due {
                tokio::select! {
                    biased;
                    () = fed => {}
                    () = self.stream.told.notified() => {}
                    () = sleep_until(wake_at) => {}
                }
            } else if self.send_part(peers).is_ok() {
                sleep(BATCH_PAUSE).await;
            } else {
                return;
            }
        }
    }

    /// Sends the next part of the batch, which is mostly all of it.
    fn send_part(&mut self, peers: &Peers) -> io::Result<()> {
        let is_part = self.version >= remote::BATCH_PART.first_format && self.unsent.len() > self.bounds.part_bytes;
        let part =
            if is_part { self.unsent.split_to(self.bounds.part_bytes) } else { std::mem::take(&mut self.unsent) };
        let bytes = Bytes::from(self.packer.pack(&part)?);
        let (stream, offset) = (self.follow.stream, self.sent_bytes);
        self.sent_bytes += bytes.len() as u64;
        if is_part {
            peers.notify(remote::BATCH_PART, self.to, &(stream, (offset, bytes)));
        } else if peers.supports(remote::BATCH_AT) {
            peers.notify(remote::BATCH_AT, self.to, &(stream, (offset, bytes)));
        } else {
            peers.notify(remote::BATCH, self.to, &(stream, bytes));
        }
        Ok(())
    }

    /// Processes what the follower has reported. Returns how many bytes may be sent now, and whether the follower has
    /// sent a ping; none if the stream is over.
    async fn process_progress(&mut self) -> Option<(u64, bool)> {
        let (ping, taken_bytes, logged_index) = {
            let mut heard = self.stream.heard.lock();
            if heard.ended {
                return None;
            }
            (heard.ping_ms.take(), heard.taken_bytes, heard.logged_index)
        };
        if let Some(ping) = ping {
            if !self.led.confirm().await {
                return None;
            }
            // Echo it only if nobody else can have written: neither another region nor the shard that may serve some
            // of these slots now.
            let sessions = self.led.sessions();
            let vouches = sessions.turned() == self.turned && sessions.vouches(&self.leases);
            // An earlier ping stays due. Otherwise a follower that is behind would hear of none until it has caught up.
            self.due = vouches.then(|| self.due.unwrap_or((ping, sessions.feed_end().index)));
            sessions.keep_changes_for(self.follow.stream, logged_index, self.backlog_bytes_max);
        }
        let window = self.follow.window_bytes.saturating_sub(self.sent_bytes.saturating_sub(taken_bytes));
        Some((window, ping.is_some()))
    }

    /// The next batch, if there is anything to send. The outer `None` ends the stream: the feed does not reach back
    /// to the cursor, or the shard serves other slots now.
    ///
    /// Much of the feed may not concern a follower that shares few slots. That part is skipped without a pause,
    /// because the follower gives up after a short silence.
    async fn next_batch(&mut self, window_bytes: u64) -> Option<Option<Batch>> {
        loop {
            let before = self.cursor;
            let batch = self.read_on(window_bytes).await?;
            if batch.is_some() || self.cursor == before {
                return Some(batch);
            }
            yield_now().await;
        }
    }

    /// The fence that the shard has logged while this stream had changes to send, and its epochs until then. Those changes go under
    /// these epochs, as they would have a moment earlier. Otherwise every follower would refuse the stream until the handover ends.
    /// One that has promised still does, and its next stream claims only the present epochs.
    fn unsent_fence(&self) -> Option<(u64, HomeEpochs)> {
        self.led.sessions().last_fence().filter(|(fence, _)| *fence > self.began.max(self.cursor.index))
    }

    /// The same for as much of the feed as one batch may hold.
    async fn read_on(&mut self, window_bytes: u64) -> Option<Option<Batch>> {
        let sessions = self.led.sessions().clone();
        let turned = sessions.turned();
        if turned != self.turned && self.told.index >= turned {
            // The follower starts another stream, for the slots that the shard serves now.
            return None;
        }
        let (mut as_of, (here, mut acts)) = (0, sessions.audit(|state| (state.region(), state.acts())));
        let mut is_before_fence = false;
        let (mut latest, mut residency) = (Latest::default(), sessions.residency());
        if window_bytes > 0 {
            let FeedBounds { bytes_max, entries_max } = self.bounds.batch;
            let bounds = FeedBounds { bytes_max: window_bytes.min(bytes_max), entries_max };
            match sessions.follow(self.cursor, bounds).await {
                Ok(Fed::Changes { mut entries, mut next }) => {
                    if let Some((fence, acted)) = self.unsent_fence() {
                        entries.retain(|entry| entry.index <= fence);
                        (next.index, acts, is_before_fence) = (next.index.min(fence), acted, true);
                    }
                    self.cursor = next;
                    as_of = entries.last().map_or(0, |entry| entry.stamp);
                    residency = sessions.residency();
                    let between = (here, self.stream.to);
                    if residency.version != self.follow.residency {
                        return None;
                    }
                    for effect in entries.into_iter().flat_map(|entry| entry.effects) {
                        let Effect { key, record, .. } = &effect;
                        if self.stream.slots.contains(key.slot()) && residency.tells(between, key, record) {
                            latest.add(effect);
                        }
                    }
                }
                Ok(Fed::CursorTooOld) => return None,
                Err(error) => {
                    tracing::error!(%error, "cannot read a session from the storage engine");
                    return None;
                }
            }
        }
        let has_edits = self.version >= EDITS_SINCE;
        let under = |key: &Key, record: &Record| residency.told_under(self.stream.to, key, record);
        let (records, edits) = latest.finish(under, |key| !has_edits || self.follow.whole.remove(key));
        // An echo vouches for the batch's epochs as of its ping, which may have come after the fence.
        let echo_ms =
            self.due.take_if(|(_, index)| *index <= self.cursor.index && !is_before_fence).map(|(ping, _)| ping);
        let (after, next) = (self.told, self.cursor);
        let is_awaited = after != next && self.led.acks().are_awaited();
        let ends = turned != self.turned && next.index >= turned;
        if records.is_empty() && echo_ms.is_none() && !is_awaited && !ends {
            return Some(None);
        }
        self.told = next;
        let turned = sessions.turns(after.index, next.index).common(&self.follow.slots);
        let end_index = sessions.feed_end().index;
        let old_stores = if self.version >= FENCED_MIGRATION_SINCE { self.led.old_stores() } else { BTreeSet::new() };
        Some(Some(Batch {
            receipts: sessions.audit(|state| self.receipts.next(state, self.stream.to, &records)),
            after,
            next,
            as_of,
            echo_ms,
            end_index,
            is_awaited,
            acts,
            records,
            edits,
            old_stores,
            turned,
        }))
    }
}

#[cfg(test)]
mod tests;

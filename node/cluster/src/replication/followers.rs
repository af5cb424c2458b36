//! The receiving side of change streams: the leader of a shard follows the shards of other regions.
//!
//! What arrives goes through this shard's own log, with the cursor in the same entry as the changes. So the next
//! leader continues there, and a change that arrives twice has no effect.
//!
//! Each tick carries this node's boot clock, and the source echoes it once it has sent everything that was committed
//! when the tick arrived. When the echo comes, this shard has all of that, so the age of its replicas is known by
//! this node's own clock.

use super::{
    follower::{Follower, TICK_EVERY},
    sender::StreamBounds,
};
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    rpc::{
        Handlers, Peers, Responder,
        directory::RegionDirectory,
        encoding::Versioned,
        messages::{join::RegionLocation, replication::Expedite},
        remote,
    },
    shards::staleness::Staleness,
};
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_consensus::peers::Rpc;
use sojourn_core::{NodeId, RegionId, ShardId, Slot, SlotTable, State, change_stream::Source, region::RegionState};
use sojourn_storage::env::{next_beat, spawn};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock, atomic::AtomicU64},
    time::Duration,
};
use tokio::{sync::mpsc, task::AbortHandle, time::Instant};

/// How often a node checks which shards it leads, and so which sources it has to follow.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The streams that this node receives.
#[derive(Default)]
pub(crate) struct Followers {
    /// By source node and stream number. The queues are unbounded, but each stream's window limits what can be in
    /// them.
    pub(crate) streams: Mutex<BTreeMap<(NodeId, u64), mpsc::UnboundedSender<Event>>>,
    started: OnceLock<Instant>,
}

/// What a source sends on a stream.
pub(crate) enum Event {
    Batch {
        /// How many bytes the batches before it have. Regions that write an earlier format than 8 do not say.
        offset: Option<u64>,
        body: Bytes,
        /// Whether more of the batch follows.
        is_part: bool,
    },
    Expedite(Box<(Expedite, Responder<Versioned<Vec<bool>>>)>),
    Over,
}

impl Followers {
    /// When the first stream began, or the beat before that.
    pub fn started(&self) -> Instant {
        *self.started.get_or_init(|| next_beat(TICK_EVERY) - TICK_EVERY)
    }

    pub fn serve_remote(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.on(remote::BATCH, self, |followers, (stream, body), reply| {
            followers.tell(reply.from, stream, Event::Batch { offset: None, body, is_part: false })
        });
        for (call, is_part) in [(remote::BATCH_AT, false), (remote::BATCH_PART, true)] {
            handlers.on(call, self, move |followers, (stream, (offset, body)), reply| {
                followers.tell(reply.from, stream, Event::Batch { offset: Some(offset), body, is_part })
            });
        }
        handlers.on(remote::EXPEDITE, self, |followers, expedite, reply| {
            followers.tell(reply.from, expedite.stream, Event::Expedite(Box::new((expedite, reply))))
        });
        handlers.on(remote::OVER, self, |followers, stream, reply| followers.tell(reply.from, stream, Event::Over));
        handlers.on_lost(self, |followers, peer| followers.streams.lock().retain(|(from, _), _| *from != peer));
    }

    fn tell(&self, from: NodeId, stream: u64, event: Event) {
        if let Some(events) = self.streams.lock().get(&(from, stream)) {
            // The follower has given the stream up.
            let _gone = events.send(event);
        }
    }
}

/// A running follower: the shard that this node leads, the term that it leads in, and the source.
type Task = (ShardId, u64, Source);

/// Runs a follower for every source of every shard that this node leads.
pub(crate) struct Replication {
    pub host: Arc<Host>,
    pub directory: Arc<RegionDirectory>,
    pub peers: Peers,
    pub followers: Arc<Followers>,
    pub repaired: Arc<AtomicU64>,
    pub bounds: StreamBounds,
    pub compare_every: Duration,
    pub streams: RunningStreams,
}

/// What [`Replication`] remembers between steps.
#[derive(Default)]
pub(crate) struct RunningStreams {
    running: BTreeMap<Task, (AbortHandle, Arc<Staleness>)>,
    known: BTreeMap<(ShardId, u64), Arc<Staleness>>,
    seen: Option<(Vec<(ShardId, u64)>, ByAddress<RegionState>, Vec<ByAddress<RegionLocation>>, BTreeSet<Source>)>,
    open: BTreeSet<NodeId>,
}

impl Drop for RunningStreams {
    fn drop(&mut self) {
        self.running.values().for_each(|(follower, _)| follower.abort());
    }
}

impl Controller for Replication {
    const NAME: &'static str = "replication";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        let Self { host, directory, peers, followers, repaired, bounds, compare_every, streams } = self;
        let RunningStreams { running, known, seen, open } = streams;
        let (led, region) = (host.led(), host.region());
        // Also to a region that is only admitted, so that no request waits for connections when it joins.
        *open = keep_open(&peers.rpc, open, directory.nodes());
        let followed = directory.followed();
        let others: Vec<_> = followed.iter().filter_map(|other| directory.location(*other)).collect();
        // The shards of a region that has never answered are not known. Its first one stands for all in the lag.
        let unmet = followed.into_iter().filter(|other| directory.location(*other).is_none());
        let unmet: BTreeSet<Source> = unmet.map(|region| Source { region, shard: ShardId(0) }).collect();
        // Everything that decides which streams there are. It stays equal while nothing changes, so that an idle node
        // computes nothing.
        let terms: Vec<_> = led.iter().map(|led| (led.shard, led.term)).collect();
        let located = Vec::from_iter(others.iter().cloned().map(ByAddress));
        let sight = (terms, ByAddress(region.clone()), located, unmet.clone());
        if seen.as_ref() == Some(&sight) {
            return Ok(Next::Scheduled);
        }
        *seen = Some(sight);
        known.retain(|leading, _| led.iter().any(|led| (led.shard, led.term) == *leading));
        let mut wanted: BTreeMap<Task, Follower> = BTreeMap::new();
        for led in led {
            let copies = known.entry((led.shard, led.term)).or_insert_with(|| {
                let copies = Arc::new(Staleness::new(led.term, host.env().clock.clone(), host.env().planted_bugs));
                led.set_staleness(copies.clone());
                if peers.supports(remote::NEW_LEADER) {
                    open.iter().for_each(|node| peers.notify(remote::NEW_LEADER, *node, &led.shard));
                }
                copies
            });
            let mut expected = unmet.clone();
            for other in &others {
                let told_of = led.sessions().audit(|state| followed_still(state, other.region.0));
                let shared = sources(&region.slots, led.shard, other).into_keys();
                for source in shared.chain(told_of).collect::<BTreeSet<_>>() {
                    let follower = Follower {
                        led: led.clone(),
                        source,
                        host: host.clone(),
                        repaired: repaired.clone(),
                        copies: copies.clone(),
                        directory: directory.clone(),
                        peers: peers.clone(),
                        followers: followers.clone(),
                        bounds: *bounds,
                        stream: host.env().random.next_u64(),
                        compare_every: *compare_every,
                        leader: None,
                        misses: 0,
                        missing_bases: Default::default(),
                    };
                    wanted.insert((led.shard, led.term, source), follower);
                    expected.insert(source);
                }
            }
            copies.expect(&expected);
        }
        running.retain(|task, (handle, copies)| {
            let keep = wanted.contains_key(task);
            if !keep {
                handle.abort();
                copies.lose(task.2);
            }
            keep
        });
        for (task, follower) in wanted {
            let copies = follower.copies.clone();
            running.entry(task).or_insert_with(|| (spawn(follower.run()).abort_handle(), copies));
        }
        Ok(Next::Scheduled)
    }
}

/// The shards of a region for which this shard has a valid cursor. Even if such a shard has released all slots that
/// both shared, it is followed until its last changes are applied here.
fn followed_still(state: &State, region: RegionId) -> BTreeSet<Source> {
    let theirs = state.followed().iter().filter(|(source, _)| source.region == region);
    theirs.filter(|(_, progress)| !progress.slots.is_empty()).map(|(source, _)| *source).collect()
}

/// Opens connections to newly known nodes in advance, because the first request would otherwise wait for several
/// round trips, and closes those to nodes that are gone. Returns the nodes with open connections.
fn keep_open(rpc: &Rpc, open: &BTreeSet<NodeId>, nodes: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    nodes.difference(open).for_each(|node| rpc.keep_open(*node));
    open.difference(&nodes).for_each(|node| rpc.forget(*node));
    nodes
}

/// Equal only to a pointer to the same allocation.
struct ByAddress<T>(Arc<T>);

impl<T> PartialEq for ByAddress<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The shards of another region that share slots with one of this region's shards, each with the shared slots.
pub(crate) fn sources(ours: &SlotTable, shard: ShardId, other: &RegionLocation) -> BTreeMap<Source, Vec<(Slot, Slot)>> {
    let own = ours.ranges().into_iter().filter(|(_, _, holder)| *holder == shard);
    let own: Vec<(u16, u16)> = own.map(|(first, last, _)| (first, last)).collect();
    let mut sources: BTreeMap<Source, Vec<(Slot, Slot)>> = BTreeMap::new();
    for ((first, last), shard) in &other.slots {
        for (own_first, own_last) in &own {
            let (first, last) = (first.number().max(*own_first), last.number().min(*own_last));
            if let (true, Some(first), Some(last)) = (first <= last, Slot::new(first), Slot::new(last)) {
                sources.entry(Source { region: other.region.0, shard: *shard }).or_default().push((first, last));
            }
        }
    }
    sources
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::RegionId;

    #[test]
    fn every_slot_of_a_shard_is_followed_at_one_source() {
        for (here, there) in [(4, 4), (4, 3), (1, 16), (16, 1)] {
            let table = SlotTable::even(there);
            let ranges = table.ranges().into_iter();
            let slot = |number| Slot::new(number).expect("a slot");
            let other = RegionLocation {
                world: 1,
                region: (RegionId(1), "eu".to_owned()),
                coordinates: None,
                namespaces: BTreeMap::new(),
                nodes: BTreeMap::new(),
                slots: ranges.map(|(first, last, shard)| ((slot(first), slot(last)), shard)).collect(),
                leaders: BTreeMap::new(),
                voter: None,
                control: 0,
            };
            let ours = SlotTable::even(here);
            for number in 0..sojourn_core::ids::SLOTS {
                let all = sources(&ours, ours.shard(slot(number)), &other);
                let speaks = |slots: &Vec<(Slot, Slot)>| slots.iter().any(|(a, b)| (*a..=*b).contains(&slot(number)));
                let found: Vec<_> =
                    all.iter().filter(|(_, slots)| speaks(slots)).map(|(source, _)| source.shard).collect();
                assert_eq!(found, [table.shard(slot(number))]);
            }
        }
    }
}

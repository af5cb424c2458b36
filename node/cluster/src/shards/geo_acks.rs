//! Writes that are acknowledged only when other regions have them on disk too (`ack = "geo"`).
//!
//! A shard's leader knows how far other regions have logged its writes, because those that follow its change stream
//! report that. A write waits until as many regions have logged its entry as its namespace requires. It holds up no
//! other write, and does not wait for long: by then it is on disk in its own region, and a retry is answered once the
//! other regions have it.

use super::pending_logouts::{PendingLogout, PendingLogouts};
use parking_lot::Mutex;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Key, NodeId, Outcome, RegionId, Slot, region::RegionState, residency::Residency};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

/// How long a write waits for other regions. Nodes that forwarded it look for another leader after two seconds of
/// silence.
pub(crate) const WAIT_MAX: Duration = Duration::from_millis(1_500);

const LEADER_CHECK_EVERY: Duration = Duration::from_millis(100);

/// Of how many streams that have ended the last position is kept.
const ENDED_STREAMS_MAX: usize = 32;

/// How long the end of a backlog may stay in the buffers of a slow link.
const BACKLOG_DRAINS_WITHIN: Duration = Duration::from_secs(10);

/// A stream to another region: the node that follows, and the stream's number there.
pub type StreamId = (NodeId, u64);

/// How far other regions have logged the writes of one shard, and the writes that wait for them.
#[derive(Default)]
pub struct GeoAcks {
    known: Mutex<AckState>,
    /// Writes that wait for other regions, or will once they are logged here.
    under_way: AtomicUsize,
    pub(crate) logouts: PendingLogouts,
    /// When a stream last had more to send than its link takes.
    pub(crate) backlog_seen: Mutex<Option<Instant>>,
}

/// How many other regions have to log a batch, and which slots it concerns.
#[derive(Clone)]
pub(crate) struct RequiredAcks {
    slots: BTreeSet<Slot>,
    regions: u16,
    /// The regions that count; `None` for all.
    among: Option<BTreeSet<RegionId>>,
    /// The logout whose own confirmation is enough.
    pub logout: Option<Arc<PendingLogout>>,
}

impl RequiredAcks {
    /// How many regions have to confirm.
    pub fn count(&self) -> usize {
        self.regions.into()
    }

    /// Whether a region's confirmation counts.
    pub fn counts(&self, region: RegionId) -> bool {
        self.among.as_ref().is_none_or(|among| among.contains(&region))
    }

    /// Each of these regions, in these slots.
    pub fn all_of(regions: BTreeSet<RegionId>, slots: BTreeSet<Slot>) -> Self {
        Self::some_of(regions.len(), regions, slots)
    }

    /// So many of these regions, in each of these slots.
    pub fn some_of(count: usize, regions: BTreeSet<RegionId>, slots: BTreeSet<Slot>) -> Self {
        Self { slots, regions: u16::try_from(count).unwrap_or(u16::MAX), among: Some(regions), logout: None }
    }

    /// What a write requires by the policies of its keys' namespaces; `None` if it need not wait.
    pub fn by(region: &RegionState, keys: &[Key]) -> Option<Self> {
        let regions_of = |namespace| region.namespaces.get(&namespace).map_or(0, |found| found.policy.ack_regions);
        let mut wanted = Self { slots: BTreeSet::new(), regions: 0, among: None, logout: None };
        for key in keys {
            let regions = regions_of(key.namespace());
            if regions > 0 {
                wanted.regions = wanted.regions.max(regions);
                wanted.slots.insert(key.slot());
            }
        }
        (wanted.regions > 0).then_some(wanted)
    }

    /// Whether a batch waits at all. What a shard does for itself must go on while other regions are away. So must reconciliation: a
    /// returning region follows no acting primary before that, and two of them would wait for each other.
    pub fn apply_to(batch: &WriteBatch) -> bool {
        batch.needs_lease() && batch.settles().is_none()
    }

    /// The requirement for region `here`. Other areas confirm the entry of a session that stays, but do not have it.
    pub fn within(self, residency: &Residency, here: RegionId, keys: &[Key]) -> Self {
        let stays = keys.iter().any(|key| residency.stays(key.namespace()));
        let area = || residency.areas.keys().copied().filter(|other| residency.is_same_area(here, *other)).collect();
        Self { among: stays.then(area), ..self }
    }
}

/// A write that waits for other regions, or will. The change streams send without delay as long as there is one.
pub(crate) struct PendingWrite(Arc<GeoAcks>);

impl Drop for PendingWrite {
    fn drop(&mut self) {
        self.0.under_way.fetch_sub(1, Ordering::Relaxed);
    }
}

impl GeoAcks {
    /// Whether what this shard logs now may wait for a link.
    pub(crate) fn has_backlog(&self) -> bool {
        self.backlog_seen.lock().is_some_and(|at| at.elapsed() < BACKLOG_DRAINS_WITHIN)
    }

    /// Announces a write that is about to be proposed.
    pub(crate) fn begin(self: &Arc<Self>) -> PendingWrite {
        self.under_way.fetch_add(1, Ordering::Relaxed);
        PendingWrite(self.clone())
    }

    /// Whether a write waits, so that followers should report their progress at once.
    pub fn are_awaited(&self) -> bool {
        self.under_way.load(Ordering::Relaxed) > 0
    }

    /// Records that a region has logged everything in these slots up to `index`.
    pub fn hear(&self, stream: StreamId, region: RegionId, slots: &[(Slot, Slot)], index: u64) {
        let AckState { streams, waiting, .. } = &mut *self.known.lock();
        match streams.get_mut(&stream) {
            Some(logged) if logged.index >= index => return,
            Some(logged) => logged.index = index,
            None => drop(streams.insert(stream, StreamProgress { region, slots: slots.to_vec(), index })),
        }
        let logged = waiting.extract_if(..=(index, u64::MAX), |(at, _), (wanted, _)| {
            reached(streams.values(), wanted, *at) >= wanted.regions
        });
        for (_, (_, told)) in logged {
            // Nobody receives this if the write has given up meanwhile.
            let _gone = told.send(());
        }
    }

    /// Whether a region has a stream of this slot.
    pub(crate) fn is_followed(&self, by: RegionId, slot: Slot) -> bool {
        reached(self.known.lock().streams.values(), &RequiredAcks::all_of([by].into(), [slot].into()), 0) > 0
    }

    /// Forgets a stream that has ended. Its successor reports its progress anew.
    pub fn lose(&self, stream: StreamId) {
        let AckState { streams, ended, .. } = &mut *self.known.lock();
        let Some(lost) = streams.remove(&stream) else { return };
        ended.retain(|earlier| {
            (earlier.region, &earlier.slots) != (lost.region, &lost.slots) || earlier.index > lost.index
        });
        ended.push_front(lost);
        ended.truncate(ENDED_STREAMS_MAX);
    }

    /// The highest index that as many regions as are wanted are known to have logged, even if they are unreachable now.
    pub(crate) fn confirmed(&self, wanted: &RequiredAcks) -> u64 {
        let known = self.known.lock();
        let all = known.streams.values().chain(&known.ended);
        let indexes = all.clone().map(|logged| logged.index);
        indexes.fold(0, |best, index| {
            if index > best && reached(all.clone(), wanted, index) >= wanted.regions { index } else { best }
        })
    }

    /// Waits until as many regions as are wanted have logged the entry at `index`.
    ///
    /// # Errors
    /// [`WriteError::NotCopied`] if that takes too long.
    pub(crate) async fn wait(&self, wanted: RequiredAcks, index: u64) -> Result<(), WriteError> {
        let (_waiting, logged) = {
            let mut known = self.known.lock();
            if reached(known.streams.values(), &wanted, index) >= wanted.regions {
                return Ok(());
            }
            known.last_number += 1;
            let place = (index, known.last_number);
            let (told, logged) = oneshot::channel();
            known.waiting.insert(place, (wanted.clone(), told));
            (Waiting { acks: self, place }, logged)
        };
        if timeout(WAIT_MAX, logged).await.is_ok() {
            return Ok(());
        }
        let reached = reached(self.known.lock().streams.values(), &wanted, index);
        Err(WriteError::NotCopied { reached })
    }
}

/// Ends a wait for other regions once this node no longer `leads`: they confirm to its successor, where the request is repeated.
pub(crate) async fn while_leading(
    leads: impl Fn() -> bool,
    wait: impl Future<Output = Result<(), WriteError>>,
) -> Result<(), WriteError> {
    let mut wait = std::pin::pin!(wait);
    loop {
        match timeout(LEADER_CHECK_EVERY, &mut wait).await {
            Ok(result) => return result,
            Err(_) if leads() => {}
            Err(_) => return Err(WriteError::NotLeader),
        }
    }
}

/// The place of a write among those that wait; given up when this is dropped.
struct Waiting<'a> {
    acks: &'a GeoAcks,
    place: (u64, u64),
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.acks.known.lock().waiting.remove(&self.place);
    }
}

#[derive(Default)]
struct AckState {
    streams: BTreeMap<StreamId, StreamProgress>,
    ended: VecDeque<StreamProgress>,
    /// By the index of the entry, then in the order of arrival.
    waiting: BTreeMap<(u64, u64), (RequiredAcks, oneshot::Sender<()>)>,
    last_number: u64,
}

/// How far the region at the other end has logged a stream.
struct StreamProgress {
    region: RegionId,
    slots: Vec<(Slot, Slot)>,
    index: u64,
}

/// How many of the regions that count have logged the entry at `index`, in all slots that are wanted.
fn reached<'a>(streams: impl Iterator<Item = &'a StreamProgress> + Clone, wanted: &RequiredAcks, index: u64) -> u16 {
    let RequiredAcks { slots, among, .. } = wanted;
    let counts = |region: &RegionId| among.as_ref().is_none_or(|among| among.contains(region));
    let covers = |logged: &&StreamProgress, slot: &Slot| logged.slots.iter().any(|(a, b)| (*a..=*b).contains(slot));
    let regions = |slot: &Slot| {
        let logged = streams.clone().filter(|logged| logged.index >= index && covers(logged, slot));
        logged.map(|logged| logged.region).filter(counts).collect::<BTreeSet<_>>().len()
    };
    let fewest = slots.iter().map(regions).min().unwrap_or_default();
    u16::try_from(fewest).unwrap_or(u16::MAX)
}

/// Whether anything may have been written, judging by the outcomes.
pub(crate) fn may_have_written(outcomes: &[Outcome]) -> bool {
    outcomes.iter().any(|outcome| !matches!(outcome, Outcome::Refused(_)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::{FutureExt, join_all};
    use sojourn_core::{
        Command, Key, NamespaceId, Op,
        policy::{Namespace, Policy},
        tombstones::Return,
    };

    const EU: RegionId = RegionId(1);
    const APAC: RegionId = RegionId(2);

    fn slot(number: u16) -> Slot {
        Slot::new(number).expect("a slot")
    }

    fn wanted(slots: &[u16], regions: u16) -> RequiredAcks {
        RequiredAcks { slots: slots.iter().map(|number| slot(*number)).collect(), regions, among: None, logout: None }
    }

    fn hear(acks: &GeoAcks, stream: u64, region: RegionId, (first, last): (u16, u16), index: u64) {
        acks.hear((NodeId(1), stream), region, &[(slot(first), slot(last))], index);
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_waits_for_as_many_regions_as_it_wants_to_have_its_slots() {
        let acks = GeoAcks::default();
        hear(&acks, 1, EU, (0, 99), 10);
        assert_eq!(acks.wait(wanted(&[5], 1), 10).now_or_never(), Some(Ok(())));
        let mut later = Box::pin(acks.wait(wanted(&[5], 1), 11));
        let mut two = Box::pin(acks.wait(wanted(&[5], 2), 10));
        let mut elsewhere = Box::pin(acks.wait(wanted(&[5, 100], 1), 10));
        for waiting in [&mut later, &mut two, &mut elsewhere] {
            assert_eq!(waiting.now_or_never(), None);
        }
        // Another stream of the same region covers other slots, but does not count as another region.
        hear(&acks, 2, EU, (100, 199), 50);
        assert_eq!((elsewhere.now_or_never(), (&mut two).now_or_never()), (Some(Ok(())), None));
        hear(&acks, 3, APAC, (0, 199), 10);
        assert_eq!((two.now_or_never(), (&mut later).now_or_never()), (Some(Ok(())), None));
        hear(&acks, 1, EU, (0, 99), 11);
        assert_eq!(later.now_or_never(), Some(Ok(())));
        assert!(acks.known.lock().waiting.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_deposed_leader_stops_waiting() {
        let (acks, began) = (GeoAcks::default(), tokio::time::Instant::now());
        let waited = while_leading(|| began.elapsed() < WAIT_MAX / 2, acks.wait(wanted(&[5], 1), 1));
        assert_eq!(waited.await, Err(WriteError::NotLeader));
        assert_eq!(
            while_leading(|| true, acks.wait(wanted(&[5], 1), 1)).await,
            Err(WriteError::NotCopied { reached: 0 })
        );
    }

    #[test]
    fn what_is_settled_for_a_region_that_is_back_waits_for_nobody() {
        let policy = Policy { ack_regions: 1, ..Policy::default() };
        let namespace = Namespace { id: NamespaceId(0), name: "default".into(), policy };
        let region = RegionState { namespaces: [(namespace.id, namespace)].into(), ..RegionState::default() };
        let waits = |op: Op| {
            let key = Key::new(NamespaceId(0), b"s").expect("an id");
            let batch = WriteBatch::new(&[Command::internal(key, op)]);
            RequiredAcks::apply_to(&batch) && RequiredAcks::by(&region, batch.keys()).is_some()
        };
        assert!(waits(Op::Destroy));
        assert!(!waits(Op::Settle {
            by: EU,
            home: EU,
            epoch: 2,
            is_contested: false,
            is_unacknowledged: false,
            how: Return::Merge,
            orphans: Vec::new(),
            transactions: Vec::new(),
            receipts: Vec::new()
        }));
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_waits_too_long_is_told_how_far_it_came_and_leaves_nothing() {
        let acks = GeoAcks::default();
        hear(&acks, 1, EU, (0, 99), 10);
        hear(&acks, 2, APAC, (0, 99), 10);
        acks.lose((NodeId(1), 2));
        assert_eq!(acks.wait(wanted(&[5], 2), 10).await, Err(WriteError::NotCopied { reached: 1 }));
        let given_up = Box::pin(acks.wait(wanted(&[5], 2), 10)).now_or_never();
        assert_eq!(given_up, None);
        assert!(acks.known.lock().waiting.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn many_wait_at_once_and_none_for_another() {
        let acks = Arc::new(GeoAcks::default());
        let writes = (1..=10_000).map(|index| acks.wait(wanted(&[5], 1), index));
        let logged = async {
            for index in (100..=10_000).step_by(100) {
                tokio::task::yield_now().await;
                hear(&acks, 1, EU, (0, 99), index);
            }
        };
        let (done, ()) = tokio::join!(join_all(writes), logged);
        assert!(done.into_iter().all(|done| done.is_ok()));
        assert!(!acks.are_awaited());
        let (one, other) = (acks.begin(), acks.begin());
        drop(one);
        assert!(acks.are_awaited());
        drop(other);
        assert!(!acks.are_awaited());
    }
}

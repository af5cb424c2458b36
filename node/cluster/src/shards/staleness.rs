//! Decides when the local copy of a session may answer a read, although another region orders the session.
//!
//! A copy answers if it synced within the last second and includes this region's own writes. A shard's leader knows
//! how fresh its copies are, by its own clock, and which sessions this region has written in other regions since.
//! Without the latter, a client might not see what it has written itself.

use parking_lot::Mutex;
use sojourn_core::{Bug, Key, NamespaceId, RegionId, Slot, change_feed::FeedCursor, change_stream::Source};
use sojourn_storage::env::{Clock, PlantedBugs, millis};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

/// How old a copy may be and still answer.
pub const STALE_MAX: Duration = Duration::from_secs(1);

/// A region that was silent for this long counts as lost.
pub const LOST_AFTER: Duration = Duration::from_secs(10);

/// How many sessions that were written elsewhere a leader remembers. With more, no copy answers until it is updated.
const TOUCHED_MAX: usize = 65_536;

/// How far a shard's copies of another region's sessions lag behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// The region.
    pub region: RegionId,
    /// Everything that was committed there this long ago is here.
    pub age: Duration,
    /// Entries in the logs of its shards that are known here but have not arrived.
    pub entries: u64,
}

/// What a shard's leader knows about the freshness of its local copies, as long as it leads.
pub struct Staleness {
    term: u64,
    clock: Arc<dyn Clock>,
    began: Duration,
    known: Mutex<StalenessState>,
    plants: PlantedBugs,
}

/// What is known about one source, that is a shard of another region.
#[derive(Default)]
struct SourceState {
    /// The slots that it serves.
    slots: Vec<(Slot, Slot)>,
    /// The home regions that it acts for.
    homes: BTreeSet<RegionId>,
    /// The namespaces whose old store answers reads there, or soon will.
    old_stores: BTreeSet<NamespaceId>,
    /// Everything that it had committed at this time, on this node's boot clock, is here.
    at: Duration,
    /// When its stream began, or resumed after its copies had become stale.
    resumed: Duration,
}

impl SourceState {
    fn serves(&self, slot: Slot) -> bool {
        self.slots.iter().any(|(first, last)| (*first..=*last).contains(&slot))
    }
}

#[derive(Default)]
struct StalenessState {
    /// By source.
    heard: BTreeMap<Source, SourceState>,
    /// The sources that should be heard, and since when the others among them are not.
    expected: BTreeMap<Source, Duration>,
    /// By source: everything up to here is in this shard's log.
    taken: BTreeMap<Source, FeedCursor>,
    /// By source: how many entries of its log are known here but have not arrived.
    behind: BTreeMap<Source, u64>,
    /// Sessions that this region has lately written or found in another region: in which one, when, and whether they are
    /// known to exist there. They are forgotten once the copies include that.
    touched: BTreeMap<Key, (RegionId, Duration, bool)>,
    /// The same in the order of time, including entries that were replaced meanwhile.
    order: VecDeque<(Duration, Key)>,
    /// No copy from before this time answers, because it is not known of all sessions what was written elsewhere
    /// before.
    distrusted_before: Duration,
    /// The index of the last entry that may have changed which slots the shard serves, and when that was noticed.
    turned: Option<u64>,
    turned_at: Duration,
}

impl Staleness {
    /// For a leader in `term` that has not heard from any source yet, with the bugs that a simulation plants.
    pub fn new(term: u64, clock: Arc<dyn Clock>, plants: PlantedBugs) -> Self {
        let began = clock.boot();
        Self { term, clock, began, known: Mutex::default(), plants }
    }

    /// The Raft term in which this was learned.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Records that everything which a source had committed at the time `at`, on this node's boot clock, is here.
    /// Also records the slots that the source serves, the home regions that it acts for, and the namespaces that old stores answer for.
    pub fn hear(
        &self,
        source: Source,
        slots: &[(Slot, Slot)],
        (homes, old_stores): (BTreeSet<RegionId>, BTreeSet<NamespaceId>),
        at: Duration,
    ) {
        let mut known = self.known.lock();
        let heard = known.heard.entry(source).or_default();
        if heard.slots.is_empty() || !self.is_fresh(heard.at) {
            heard.resumed = self.clock.boot();
        }
        heard.at = at.max(heard.at);
        (heard.homes, heard.old_stores) = (homes, old_stores);
        if heard.slots != slots {
            heard.slots = slots.to_vec();
        }
        known.forget_heard(self.clock.boot(), self.began);
    }

    /// Records that everything which a source sent up to this cursor is in this shard's log.
    pub fn hold(&self, source: Source, cursor: FeedCursor) {
        self.known.lock().taken.insert(source, cursor);
    }

    /// By source: up to where everything is in this shard's log. Only sources that are followed now.
    pub fn taken(&self) -> BTreeMap<Source, FeedCursor> {
        self.known.lock().taken.clone()
    }

    /// Notes the last entry that may have changed which slots the shard serves. If it is a new one, slots may have
    /// arrived from another shard. Only the leader there knows which of their sessions were written in other regions,
    /// so no copy answers until it is updated.
    pub(crate) fn note_slot_change(&self, index: u64) {
        let mut known = self.known.lock();
        if known.turned.replace(index).is_some_and(|known| known != index) {
            let now = self.clock.boot();
            (known.distrusted_before, known.turned_at) = (now, now);
        }
    }

    /// Records how many entries of a source's log have not arrived yet.
    pub fn fall_behind(&self, source: Source, entries: u64) {
        self.known.lock().behind.insert(source, entries);
    }

    /// By source: how old its copies are, in ms. Everything that it had committed that long ago is here. Only sources
    /// that have been heard from.
    pub fn ages_ms(&self) -> BTreeMap<Source, u64> {
        let (known, now) = (self.known.lock(), self.clock.boot());
        let age_ms = |heard: &SourceState| millis(now.saturating_sub(heard.at));
        known.heard.iter().map(|(source, heard)| (*source, age_ms(heard))).collect()
    }

    /// Replaces the sources that this shard has to follow.
    pub fn expect(&self, sources: &BTreeSet<Source>) {
        let (mut known, now) = (self.known.lock(), self.clock.boot());
        known.expected = sources.iter().map(|source| (*source, *known.expected.get(source).unwrap_or(&now))).collect();
    }

    /// How far the copies of each region's sessions lag behind. A stream that has not started counts from when it was
    /// first expected, so its lag grows like that of a stream that has stopped.
    pub fn lags(&self) -> Vec<Lag> {
        let (known, now) = (self.known.lock(), self.clock.boot());
        let heard = known.heard.iter().map(|(source, heard)| (source, &heard.at));
        let unheard = known.expected.iter().filter(|(source, _)| !known.heard.contains_key(source));
        let mut lags: BTreeMap<RegionId, Lag> = BTreeMap::new();
        for (source, at) in heard.chain(unheard) {
            let region = source.region;
            let lag = lags.entry(region).or_insert(Lag { region, age: Duration::ZERO, entries: 0 });
            lag.age = lag.age.max(now.saturating_sub(*at));
            lag.entries += known.behind.get(source).copied().unwrap_or(0);
        }
        lags.into_values().collect()
    }

    /// Forgets what was heard from a source.
    pub fn lose(&self, source: Source) {
        let mut known = self.known.lock();
        if let Some((heard, since)) = known.heard.remove(&source).zip(known.expected.get_mut(&source)) {
            *since = heard.at;
        }
        known.behind.remove(&source);
        known.taken.remove(&source);
    }

    /// Records that a session was just found in another region.
    pub(crate) fn note_remote_session(&self, key: &Key, home: RegionId) {
        self.note_remote_write(key, home, true);
    }

    /// Records that a session may have been written in another region for a client of this one. Unless it `was_found` there
    /// before, the write may have missed, and another area may have the session.
    pub(crate) fn note_remote_write(&self, key: &Key, home: RegionId, was_found: bool) {
        let now = self.clock.boot();
        let mut known = self.known.lock();
        known.touched.insert(key.clone(), (home, now, was_found));
        known.order.push_back((now, key.clone()));
        if known.order.len() > TOUCHED_MAX {
            known.distrusted_before = now;
            known.touched.clear();
            known.order.clear();
        }
    }

    /// The region in which a session was lately written or found, if the local copy does not include that yet.
    pub(crate) fn found(&self, key: &Key) -> Option<RegionId> {
        self.known.lock().touched.get(key).map(|(home, ..)| *home)
    }

    /// The same, if it existed there within the last second. No copy comes of a session in another area, so nothing says when it has
    /// moved.
    pub(crate) fn found_lately(&self, key: &Key) -> Option<RegionId> {
        let (home, at, was_found) = *self.known.lock().touched.get(key)?;
        (was_found && self.is_fresh(at)).then_some(home)
    }

    /// Whether the local copy of a session, or the fact that there is none, may stand for the answer of region
    /// `home`.
    pub(crate) fn answers_for(&self, home: RegionId, key: &Key) -> bool {
        let known = self.known.lock();
        let heard = known.heard_of(home, key.slot());
        // The copy may be of an earlier session with this id, while another region orders the one that was written.
        // So both regions must have been heard from since.
        let is_told = known.touched.get(key).is_none_or(|(by, at, _)| {
            let told = known.heard_of(*by, key.slot());
            heard > Some(*at) && told > Some(*at)
        });
        heard.is_some_and(|heard| self.is_fresh(heard) && heard > known.distrusted_before) && is_told
    }

    /// Whether a region acted for a home region when it was last heard from. Only then do its copies of that home
    /// region's sessions come from the region that orders them.
    pub(crate) fn acts_for(&self, region: RegionId, home: RegionId, slot: Slot) -> bool {
        self.known.lock().speaking(region, slot).is_some_and(|heard| heard.homes.contains(&home))
    }

    /// Whether a migration's old store answers for a key, according to a region. Its writes then leave no trace in the stream.
    pub(crate) fn is_in_old_store(&self, region: RegionId, key: &Key) -> bool {
        self.known.lock().speaking(region, key.slot()).is_some_and(|heard| heard.old_stores.contains(&key.namespace()))
    }

    /// How old the copies from a region may be; `None` if they are too old to answer.
    pub(crate) fn age(&self, home: RegionId, slot: Slot) -> Option<Duration> {
        let heard = self.known.lock().heard_of(home, slot)?;
        self.is_fresh(heard).then(|| self.clock.boot().saturating_sub(heard))
    }

    /// How old the copies of a home region's sessions may be. They come from the region that ordered these sessions when it was
    /// last heard from; `None` if no such region was, or if the slot may have come from another shard since, whose copies were older.
    pub(crate) fn age_of_home(&self, home: RegionId, slot: Slot) -> Option<Duration> {
        let known = self.known.lock();
        let ordered = known.heard.values().filter(|heard| heard.homes.contains(&home) && heard.serves(slot));
        let latest = ordered.map(|heard| heard.at).max().filter(|latest| *latest > known.turned_at)?;
        Some(self.clock.boot().saturating_sub(latest))
    }

    /// Whether the copies from a region have been fresh throughout the last `period`.
    pub(crate) fn has_been_fresh_for(&self, region: RegionId, slot: Slot, period: Duration) -> bool {
        let known = self.known.lock();
        known.speaking(region, slot).is_some_and(|heard| {
            self.is_fresh(heard.at) && heard.resumed.max(known.turned_at) + period <= self.clock.boot()
        })
    }

    /// Whether copies from this time may still answer.
    fn is_fresh(&self, heard: Duration) -> bool {
        heard + STALE_MAX >= self.clock.boot() || self.plants.has(Bug::StaleCopiesAnswer)
    }

    /// Whether a region was silent for so long that nobody can wait for it.
    pub(crate) fn has_lost(&self, home: RegionId, slot: Slot) -> bool {
        self.is_silent(home, slot, LOST_AFTER)
    }

    /// Whether nothing has arrived from a region for longer than `time`.
    pub(crate) fn is_silent(&self, region: RegionId, slot: Slot, time: Duration) -> bool {
        let heard = self.known.lock().heard_of(region, slot).unwrap_or(self.began);
        heard + time < self.clock.boot()
    }
}

impl StalenessState {
    fn heard_of(&self, region: RegionId, slot: Slot) -> Option<Duration> {
        self.speaking(region, slot).map(|heard| heard.at)
    }

    /// What is known about the source that serves a slot in a region.
    fn speaking(&self, region: RegionId, slot: Slot) -> Option<&SourceState> {
        let mut theirs = self.heard.iter().filter(|(source, _)| source.region == region).map(|(_, heard)| heard);
        theirs.find(|heard| heard.serves(slot))
    }

    /// Forgets sessions that were written elsewhere before the time up to which the copies from all sources are
    /// complete. The region in which a session was written must have been heard from since, too, unless it counts as
    /// lost by `now`. One that was never heard from counts as heard from when this leader `began`.
    fn forget_heard(&mut self, now: Duration, began: Duration) {
        let Some(all) = self.heard.values().map(|heard| heard.at).min() else { return };
        while let Some((at, key)) = self.order.front().filter(|(at, _)| *at < all) {
            if let Some((by, touched, _)) = self.touched.get(key).filter(|(_, touched, _)| touched == at) {
                let told = self.heard_of(*by, key.slot());
                // A stream may resume with news that is still fresh, but older than the write.
                let is_awaited = told.unwrap_or(began) + LOST_AFTER >= now || *touched + STALE_MAX >= now;
                if told <= Some(*touched) && is_awaited {
                    return;
                }
                self.touched.remove(key);
            }
            self.order.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{NamespaceId, ShardId, ids::SLOTS};
    use sojourn_storage::env::simulated::ManualClock;

    const EU: RegionId = RegionId(1);

    fn key(number: u32) -> Key {
        Key::new(NamespaceId(0), &number.to_le_bytes()).expect("an id")
    }

    fn new_leader() -> (Arc<ManualClock>, Staleness) {
        let hands = Arc::new(ManualClock::default());
        (hands.clone(), Staleness::new(1, hands, PlantedBugs::default()))
    }

    fn heard(copies: &Staleness, region: RegionId, at_ms: u64) {
        let slots = [(Slot::new(0).expect("a slot"), Slot::new(SLOTS - 1).expect("a slot"))];
        copies.hear(
            Source { region, shard: ShardId(0) },
            &slots,
            ([region].into(), [].into()),
            Duration::from_millis(at_ms),
        );
    }

    #[test]
    fn a_forwarded_write_that_may_have_missed_does_not_replace_the_next_lookup() {
        let (_hands, copies) = new_leader();
        copies.note_remote_write(&key(1), EU, false);
        assert_eq!((copies.found(&key(1)), copies.found_lately(&key(1))), (Some(EU), None));
        copies.note_remote_session(&key(1), EU);
        assert_eq!(copies.found_lately(&key(1)), Some(EU));
    }

    #[test]
    fn an_interruption_of_a_stream_is_remembered_after_it_has_resumed() {
        let (hands, copies) = new_leader();
        let hear_at = |ms| {
            hands.set_boot_ms(ms);
            heard(&copies, EU, ms);
        };
        let is_fresh_for = |ms| copies.has_been_fresh_for(EU, key(1).slot(), Duration::from_millis(ms));
        assert!(!is_fresh_for(0));
        [500, 1_400, 2_300].into_iter().for_each(hear_at);
        assert!(is_fresh_for(1_800) && !is_fresh_for(1_801));
        hands.set_boot_ms(3_400);
        assert!(!is_fresh_for(0));
        [3_400, 3_900].into_iter().for_each(hear_at);
        assert!(is_fresh_for(500) && !is_fresh_for(501));
    }

    #[test]
    fn a_write_to_a_region_whose_stream_is_just_resuming_is_not_forgotten() {
        let (hands, copies) = new_leader();
        hands.set_boot_ms(20_000);
        copies.note_remote_write(&key(1), EU, true);
        hands.set_boot_ms(20_300);
        heard(&copies, RegionId(2), 20_200);
        heard(&copies, EU, 19_900);
        assert!(!copies.answers_for(EU, &key(1)) && copies.answers_for(EU, &key(2)));
    }

    #[test]
    fn a_copy_answers_while_it_is_fresh_and_later_than_what_was_written_elsewhere() {
        let (hands, copies) = new_leader();
        let pass = |to_ms| hands.set_boot_ms(to_ms);
        assert!(!copies.answers_for(EU, &key(1)), "not heard yet");
        pass(5_000);
        heard(&copies, EU, 4_900);
        assert!(copies.answers_for(EU, &key(1)));
        copies.note_remote_session(&key(1), EU);
        assert!(!copies.answers_for(EU, &key(1)) && copies.answers_for(EU, &key(2)));
        assert_eq!((copies.found(&key(1)), copies.found(&key(2))), (Some(EU), None));
        assert_eq!([EU, RegionId(2)].map(|home| copies.acts_for(EU, home, key(1).slot())), [true, false]);
        pass(5_200);
        heard(&copies, EU, 5_000);
        assert!(!copies.answers_for(EU, &key(1)), "asked in the same moment, perhaps before");
        heard(&copies, EU, 5_100);
        assert!(copies.answers_for(EU, &key(1)));
        assert_eq!(copies.found(&key(1)), None, "the copy is here by now");
        assert_eq!(copies.age(EU, key(1).slot()), Some(Duration::from_millis(100)));
        pass(6_101);
        assert!(!copies.answers_for(EU, &key(1)), "too old");
        assert_eq!(copies.age(EU, key(1).slot()), None);
        let age_of_home = |home| copies.age_of_home(home, key(1).slot());
        assert_eq!((age_of_home(EU), age_of_home(RegionId(2))), (Some(Duration::from_millis(1_001)), None));
        assert!(!copies.has_lost(EU, key(1).slot()));
        pass(15_101);
        assert!(copies.has_lost(EU, key(1).slot()));
    }

    #[test]
    fn a_copy_of_one_region_does_not_answer_for_what_was_written_at_another_until_that_was_heard() {
        const AP: RegionId = RegionId(2);
        let (hands, copies) = new_leader();
        hands.set_boot_ms(5_000);
        copies.note_remote_session(&key(1), AP);
        hands.set_boot_ms(5_300);
        heard(&copies, EU, 5_200);
        assert!(!copies.answers_for(EU, &key(1)) && copies.answers_for(EU, &key(2)));
        assert_eq!(copies.found(&key(1)), Some(AP), "it was not heard at all");
        heard(&copies, AP, 4_900);
        assert!(!copies.answers_for(EU, &key(1)), "heard of before that");
        heard(&copies, AP, 5_100);
        assert!(copies.answers_for(EU, &key(1)));
        assert_eq!(copies.found(&key(1)), None);

        copies.note_remote_session(&key(1), AP);
        hands.set_boot_ms(16_000);
        heard(&copies, EU, 15_900);
        assert_eq!(copies.found(&key(1)), Some(AP), "one that is silent keeps back what is heard of all");
        copies.lose(Source { region: AP, shard: ShardId(0) });
        heard(&copies, EU, 15_950);
        assert!(copies.answers_for(EU, &key(1)), "nobody waits for one that is lost");
    }

    #[test]
    fn slots_that_come_by_a_move_make_all_copies_wait() {
        let (hands, copies) = new_leader();
        hands.set_boot_ms(5_000);
        copies.note_slot_change(7);
        heard(&copies, EU, 4_999);
        copies.note_slot_change(7);
        assert!(copies.answers_for(EU, &key(1)));
        copies.note_slot_change(9);
        assert!(!copies.answers_for(EU, &key(1)), "whoever served it may have written elsewhere");
        assert_eq!(copies.age_of_home(EU, key(1).slot()), None, "nor is it known how old its copies are");
        heard(&copies, EU, 5_001);
        assert!(copies.answers_for(EU, &key(1)) && copies.age_of_home(EU, key(1).slot()).is_some());
    }

    #[test]
    fn a_stream_that_never_starts_has_a_growing_lag() {
        let (hands, copies) = new_leader();
        let source = Source { region: EU, shard: ShardId(0) };
        let ages_ms = || Vec::from_iter(copies.lags().iter().map(|lag| millis(lag.age)));
        for now_ms in [5_000, 65_000] {
            hands.set_boot_ms(now_ms);
            copies.expect(&[source].into());
        }
        assert_eq!(ages_ms(), [60_000]);
        heard(&copies, EU, 64_900);
        assert_eq!(ages_ms(), [100]);
        copies.lose(source);
        assert_eq!(ages_ms(), [100], "while it starts again");
        copies.expect(&BTreeSet::new());
        assert!(ages_ms().is_empty());
    }

    #[test]
    fn copies_are_as_old_as_the_source_that_was_heard_longest_ago() {
        let (hands, copies) = new_leader();
        assert_eq!(copies.lags(), []);
        hands.set_boot_ms(5_000);
        heard(&copies, EU, 4_900);
        let other = Source { region: EU, shard: ShardId(1) };
        copies.hear(other, &[], Default::default(), Duration::from_millis(4_700));
        copies.fall_behind(other, 3);
        copies.fall_behind(Source { region: EU, shard: ShardId(0) }, 4);
        let lag = |age_ms, entries| Lag { region: EU, age: Duration::from_millis(age_ms), entries };
        assert_eq!(copies.lags(), [lag(300, 7)]);
        copies.lose(other);
        assert_eq!(copies.lags(), [lag(100, 4)]);
    }

    #[test]
    fn more_writes_than_are_remembered_make_all_copies_wait() {
        let (hands, copies) = new_leader();
        hands.set_boot_ms(5_000);
        heard(&copies, EU, 4_999);
        (0..=u32::try_from(TOUCHED_MAX).expect("small"))
            .for_each(|number| copies.note_remote_session(&key(number), EU));
        assert!(!copies.answers_for(EU, &key(u32::MAX)));
        heard(&copies, EU, 5_001);
        assert!(copies.answers_for(EU, &key(u32::MAX)));
    }
}

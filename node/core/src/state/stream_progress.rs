//! Tracks how far this shard has followed the shards of other regions, and for which slots.
//!
//! A cursor covers the slots that its source has had all along. Slots move between shards on both sides. When the
//! source gives a slot away, it still sends the changes up to that point and then leaves the slot out
//! ([`Piece::Bounded`](crate::change_stream::Piece::Bounded)); when it takes a slot in, the slot is copied before
//! later changes are sent. A slot that arrived at this shard by a move is as up to date as it was in its previous
//! shard. Until the missing changes have been copied from the shard that has the slot by now, this shard claims to
//! have no more of that region than it certainly has.

use super::State;
use crate::{
    Bug,
    change_feed::FeedCursor,
    change_stream::{Copying, Progress, Source, Span},
    ids::{Key, RegionId, ShardId, Slot, SlotTable, Stamp},
    slot_move::SlotState,
    slot_set::SlotSet,
};
use std::collections::BTreeMap;

/// Slots in which the replicas of a region's sessions may be behind the cursors of the region's shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lacking {
    /// The slots.
    pub slots: SlotSet,
    /// Up to this stamp the slots nevertheless have everything that the region logged.
    pub held: Stamp,
}

impl State {
    /// How far this shard has followed a source.
    pub fn progress(&self, source: Source) -> Progress {
        self.followed.get(&source).cloned().unwrap_or_default()
    }

    /// How far this shard has followed each source.
    pub fn followed(&self) -> &BTreeMap<Source, Progress> {
        &self.followed
    }

    /// Regions whose sessions may lack changes here although the cursors cover them, because slots were moved. Each
    /// with the stamp up to which this shard nevertheless has everything that the region logged.
    pub fn incomplete_regions(&self) -> impl Iterator<Item = (RegionId, Stamp)> {
        self.unfollowed.iter().map(|(region, lacking)| (*region, lacking.held))
    }

    /// The stamp up to which this shard has everything that the shards of a region logged, for the slots that it
    /// shares with them.
    pub(super) fn held_of(&self, region: RegionId) -> Stamp {
        // A source that was never copied makes the result 0. A source that no longer shares slots with this shard
        // does not count.
        let theirs = self.followed.iter().filter(|(source, _)| source.region == region);
        let theirs = theirs.filter(|(_, progress)| progress.shares_slots());
        let lacking = self.unfollowed.get(&region).map(|lacking| lacking.held);
        theirs.map(|(_, progress)| progress.complete_until).chain(lacking).min().unwrap_or(0)
    }

    /// The same for every region that is followed.
    pub(super) fn held_of_all(&self) -> BTreeMap<RegionId, Stamp> {
        self.followed.keys().map(|source| (source.region, self.held_of(source.region))).collect()
    }

    /// For these slots: the stamp up to which this shard has everything that each region logged. Regions whose
    /// cursors do not cover all of these slots are left out. For the shard's own region, it is that of the last entry.
    pub(super) fn held_in(&self, slots: &SlotSet) -> BTreeMap<RegionId, Stamp> {
        let mut known: BTreeMap<RegionId, (SlotSet, Stamp)> = BTreeMap::new();
        for (source, progress) in self.followed.iter().filter(|(_, progress)| progress.shares_slots()) {
            let (covered, held) = known.entry(source.region).or_insert((SlotSet::default(), Stamp::MAX));
            (*covered, *held) = (covered.joined(&progress.slots.common(slots)), progress.complete_until.min(*held));
        }
        let whole = known.into_iter().filter(|(_, (covered, _))| covered == slots);
        whole.map(|(region, (_, held))| (region, held)).chain([(self.region, self.last_stamp)]).collect()
    }

    /// The slots that this shard serves. `table` is the region's slot table, in its current version or any earlier
    /// one: it only matters for slots that were never moved.
    pub fn served(&self, table: &SlotTable, shard: ShardId) -> SlotSet {
        let served = SlotSet::of_shard(table, shard);
        let holds = self.slots.holds.iter();
        let (here, elsewhere): (Vec<_>, Vec<_>) = holds.partition(|(_, hold)| hold.serves());
        let set = |holds: Vec<(&Slot, &SlotState)>| SlotSet::of_slots(holds.into_iter().map(|(slot, _)| *slot));
        served.without(&set(elsewhere)).joined(&set(here))
    }

    /// Records that a slot is no longer served here: cursors do not cover it any more.
    pub(super) fn unfollow(&mut self, slot: Slot) {
        let gone = SlotSet::of_slots([slot]);
        for progress in self.followed.values_mut() {
            if progress.slots.contains(slot) {
                progress.slots = progress.slots.without(&gone);
            }
            if let Some(copying) = progress.copying.as_mut().filter(|copying| copying.slots.contains(slot)) {
                copying.slots = copying.slots.without(&gone);
            }
        }
        self.mark_slots_complete(&gone, None);
    }

    /// Records that a slot is served here from now on. It may lack what other regions changed since it was frozen;
    /// the shard that froze it had their changes up to these stamps.
    pub(super) fn mark_slot_incomplete(&mut self, slot: Slot, held: &BTreeMap<RegionId, Stamp>) {
        for region in self.held_of_all().into_keys() {
            self.lack(region, &SlotSet::of_slots([slot]), held.get(&region).copied().unwrap_or(0));
        }
    }

    /// Records that the cursors of these regions cover nothing: they have passed over sessions that this shard may hold from now on.
    pub(super) fn copy_again(&mut self, is_among: impl Fn(RegionId) -> bool) {
        let theirs = self.followed.iter_mut().filter(|(source, _)| is_among(source.region));
        let uncover = |(source, progress): (&Source, &mut Progress)| {
            progress.copying = None;
            (source.region, std::mem::take(&mut progress.slots))
        };
        for (region, slots) in Vec::from_iter(theirs.map(uncover)) {
            if !slots.is_empty() || self.unfollowed.contains_key(&region) {
                self.lack(region, &slots, 0);
            }
        }
    }

    fn lack(&mut self, region: RegionId, slots: &SlotSet, held: Stamp) {
        let lacking = self.unfollowed.entry(region).or_insert(Lacking { slots: SlotSet::default(), held });
        lacking.slots = lacking.slots.joined(slots);
        lacking.held = lacking.held.min(held);
    }

    /// Records that these slots lack nothing any more of `region`'s changes, or of any region's if it is `None`.
    fn mark_slots_complete(&mut self, slots: &SlotSet, region: Option<RegionId>) {
        self.unfollowed.retain(|of, lacking| {
            if region.is_none_or(|region| region == *of) {
                lacking.slots = lacking.slots.without(slots);
            }
            !lacking.slots.is_empty()
        });
    }

    /// The progress of a copy after this page, which continues the current copy or starts a new one. `None` if the
    /// page does neither.
    pub(super) fn copy_of(&self, source: Source, begin: FeedCursor, span: &Span, as_of: Stamp) -> Option<Copying> {
        let known = self.followed.get(&source);
        let (cursor, copying) = (known.and_then(|known| known.cursor), known.and_then(|known| known.copying.as_ref()));
        let goes_back = cursor.is_some_and(|cursor| cursor.feed == begin.feed && begin.index < cursor.index);
        let after = span.until.clone();
        match copying {
            Some(copying) if copying.begin == begin && copying.after == span.after => {
                Some(Copying { begin, after, held: copying.held, slots: copying.slots.common(&span.slots) })
            }
            _other if span.after.is_none() && !goes_back || self.plants.has(Bug::PiecesInAnyOrder) => {
                Some(Copying { begin, after, held: as_of, slots: span.slots.clone() })
            }
            _other => None,
        }
    }

    /// How far a source has been followed after a page of `copying`.
    pub(super) fn after_page(&mut self, source: Source, as_of: Stamp, copying: Copying) -> Progress {
        let known = self.progress(source);
        if copying.after.is_some() {
            return Progress { as_of, copying: Some(copying), ..known };
        }
        let Copying { begin, after: _, held, slots } = copying;
        let slots = if known.cursor == Some(begin) {
            known.slots.joined(&slots)
        } else {
            // The cursor skips the source's latest changes in slots that the copy did not cover.
            self.stop_covering(source, &known.slots.without(&slots));
            slots
        };
        self.mark_slots_complete(&slots, Some(source.region));
        Progress { cursor: Some(begin), slots, as_of, complete_until: held.max(known.complete_until), copying: None }
    }

    /// How far a source has been followed if its cursor covers only `slots` from now on.
    pub(super) fn bounded(&mut self, source: Source, slots: &SlotSet) -> Progress {
        let known = self.progress(source);
        self.stop_covering(source, &known.slots.without(slots));
        Progress { slots: known.slots.common(slots), copying: None, ..known }
    }

    /// Records that the source no longer has these slots, or has them again. Their latest changes may be missing
    /// here, unless another shard of its region is followed for them already.
    pub(super) fn stop_covering(&mut self, source: Source, slots: &SlotSet) {
        if slots.is_empty() {
            return;
        }
        let others = self.followed.iter().filter(|(other, _)| other.region == source.region && **other != source);
        let left = others.fold(slots.clone(), |left, (_, progress)| left.without(&progress.slots));
        // Slots that this shard no longer serves do not matter here.
        let gone = self.slots.holds.iter().filter(|(_, hold)| !hold.serves());
        let left = left.without(&SlotSet::of_slots(gone.map(|(slot, _)| *slot)));
        if !left.is_empty() {
            let held = self.held_of(source.region);
            self.lack(source.region, &left, held);
        }
    }

    /// Whether the cursor of `source` covers the slots of all these keys.
    pub(super) fn follows<'a>(&self, source: Source, mut keys: impl Iterator<Item = &'a Key>) -> bool {
        let slots = self.followed.get(&source).map(|progress| &progress.slots);
        keys.all(|key| slots.is_some_and(|slots| slots.contains(key.slot())))
    }
}

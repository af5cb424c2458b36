//! What a shard has of a home region's sessions, whichever region wrote them. Other regions need it when the right to
//! act changes hands.
//!
//! Streams carry only sessions whose writes the source orders. So a region that is named to act next asks the regions
//! that are ahead of it for what they have ([`State::held_page`]), and all others then ask the region that acts; each
//! of them from the stamp on from which it may lack changes. A region that returns finds the sessions that it changed
//! after the cut in the same way. So does a region that did not answer during the handover and has more of a lost
//! region's changes than any region that did: what it has beyond the cut are orphans of the lost region, including
//! sessions that have moved to this home region, and it acknowledges nothing before they are settled.

use super::{Edition, HomeEpochs, State, apply_context::ApplyContext};
use crate::{
    Bug,
    change_feed::FeedBounds,
    change_stream::{HeldPage, Span},
    command::{Outcome, Refusal},
    ids::{Key, RegionId, Stamp},
    residency::outline,
    session::Record,
};
use std::{collections::BTreeMap, sync::Arc};

/// The maximum number of records looked at for one page, so that a page with few matches does not take long.
pub(super) const LOOKS_MAX: usize = 65_536;

impl State {
    /// A page of the records written at `since` or later, tombstones included, that belong to `home` or may show that
    /// one of its sessions ended: those that have changed their home region, and those created at `since` or later,
    /// possibly under an id that was used before. Records are in key order and within `bounds`. Fields that are on
    /// disk only are not loaded. Of sessions that region `to` is not told of, it learns only where they have moved.
    pub fn held_page(
        &self,
        (home, to): (RegionId, RegionId),
        since: Stamp,
        span: &Span,
        bounds: FeedBounds,
    ) -> HeldPage {
        let mut page = self.page_since(since, span, bounds, |key, record| {
            let is_wanted = record.home == home || record.incarnation.stamp >= since || record.is_frozen();
            record.version.home_epoch > 0 || is_wanted && self.tells(to, key, record)
        });
        for (key, record) in &mut page.records {
            if !self.tells(to, key, record) {
                *record = Arc::new(outline(record));
            }
            *key = self.residency.told_under(to, key, record);
        }
        page
    }

    /// A page of the records that this shard may have written itself for a home region at `since` or later, before
    /// others came to act for it under `epoch`: those that they have to settle. Includes the outbox, so a key may
    /// occur twice. Records with this epoch or a later one were received from them, and are settled already. They may
    /// be here if the control group does not know yet that everything is settled.
    pub fn unsettled_page(
        &self,
        (home, epoch): (RegionId, u32),
        since: Stamp,
        span: &Span,
        bounds: FeedBounds,
    ) -> HeldPage {
        let mut page =
            self.page_since(since, span, bounds, |key, record| self.is_own_write((home, epoch), key, record));
        self.add_outbox(&mut page, (home, since), span, bounds);
        page
    }

    /// The same for one key. A shard that has caught up with the new primary has none.
    pub fn unsettled_writes(&self, (home, epoch): (RegionId, u32), since: Stamp, key: &Key) -> Vec<Arc<Record>> {
        if self.promised(home) >= epoch && !self.lacks(home) {
            return Vec::new();
        }
        let current = self.record(key).filter(|record| self.is_own_write((home, epoch), key, record));
        let replaced = self.outbox.get(&home).and_then(|outbox| outbox.get(key)).cloned().map(Arc::new);
        current.into_iter().chain(replaced).filter(|record| record.written >= since).collect()
    }

    fn is_own_write(&self, (home, epoch): (RegionId, u32), key: &Key, record: &Record) -> bool {
        let is_earlier = record.version.epoch < epoch || record.home != home;
        self.written_for(key, record) == home && is_earlier
    }

    /// By home region: when the latest record was written that a copy or a catch-up has brought.
    pub fn copied(&self) -> &BTreeMap<RegionId, Stamp> {
        &self.copied
    }

    /// Notes that the record under `key` has come outside the order of a stream, so it may be beyond this shard's positions.
    pub(super) fn note_copied(&mut self, key: &Key) {
        let is_noted = self.edition >= Edition::Format12 && !self.plants.has(Bug::CopiesAreNotReported);
        if let Some(record) = self.records.get(key).filter(|_| is_noted) {
            let latest = self.copied.entry(record.home).or_default();
            *latest = record.written.max(*latest);
        }
    }

    /// Whether a record of a page for `home` is applied. One of another home region that the sender may not send now is
    /// skipped, and comes with that home region. But not if it may say what became of a session of `home`.
    fn takes_held(&self, believed: &HomeEpochs, home: RegionId, key: &Key, record: &Record) -> bool {
        let replaces = self.records.get(key).is_some_and(|known| known.home == home);
        replaces || record.version.home_epoch > 0 || self.refusal_for_home(believed, record.home).is_none()
    }

    /// A page of the records written at `since` or later that `is_wanted` selects.
    fn page_since(
        &self,
        since: Stamp,
        span: &Span,
        bounds: FeedBounds,
        is_wanted: impl Fn(&Key, &Record) -> bool,
    ) -> HeldPage {
        let FeedBounds { entries_max, bytes_max } = bounds;
        let Span { after, until, slots } = span;
        let mut page = HeldPage { records: Vec::new(), until: until.clone() };
        let (mut last, mut bytes) = (None, 0);
        let here = self.records(after.as_ref()).take_while(|(key, _)| until.as_ref().is_none_or(|until| key <= until));
        for (looks, (key, record)) in here.enumerate() {
            if looks == LOOKS_MAX || page.records.len() == entries_max || bytes >= bytes_max {
                page.until = last;
                break;
            }
            last = Some(key.clone());
            if record.written >= since && slots.contains(key.slot()) && is_wanted(&key, &record) {
                bytes += record.body_bytes();
                page.records.push((key.clone(), record.clone()));
            }
        }
        page
    }
}

impl ApplyContext<'_> {
    /// Applies another region's records of a home region, if no later epoch was promised.
    pub(super) fn take_in_held(
        &mut self,
        region: RegionId,
        (home, epoch): (RegionId, u32),
        mut believed: HomeEpochs,
        unreconciled: &BTreeMap<RegionId, Stamp>,
        records: Vec<(Key, Record)>,
    ) -> Result<Outcome, Refusal> {
        let promised = self.state.promised(home);
        if epoch != promised {
            return Err(Refusal::Fenced { home, epoch: promised });
        }
        believed.insert(home, epoch);
        let mut changed = 0;
        for (key, record) in records {
            let is_taken = if self.state.edition < Edition::Format12 {
                self.state.legacy_takes_held((region, &believed), home, &key, &record)
            } else {
                self.state.takes_held(&believed, home, &key, &record)
            };
            if is_taken && self.take_in(region, &key, record, unreconciled) {
                self.state.note_copied(&key);
                changed += 1;
            }
        }
        Ok(Outcome::Count(changed))
    }
}

//! What a shard provides to regions that keep a replica of its sessions: the changes after a cursor or, if the feed
//! does not reach back that far, a copy of the shard page by page.
//!
//! A cursor consists of shard, feed and log index. A new follower first takes [`Sessions::feed_end`], then reads all
//! pages of [`Sessions::copy_page`] into an empty replica, and then follows from that cursor. Changes made while it
//! copied arrive a second time, but merging them again changes nothing. Forgetting a tombstone is not sent as a
//! change, so a follower may keep a tombstone for longer.

use super::Sessions;
use sojourn_core::{
    Body, Bug, Effect, Key, Record, RegionId, Slot, SlotSet, SlotTable, Stamp,
    change_feed::{Feed, FeedAnswer, FeedBounds, FeedCursor, FeedId},
    change_stream::{CopyPage, HeldPage, Span},
    digest::SlotDigest,
    state::{ColdSession, HomeEpochs},
};
use std::{collections::BTreeSet, io, sync::Arc};

impl Sessions {
    /// Keeps no changes but the last entry's: nobody follows this shard. Then the records that a write replaces are freed at
    /// once, and their memory is used again while the processor still has it in its caches.
    #[must_use]
    pub fn without_followers(mut self) -> Self {
        *self.feed.get_mut() = Feed::new(FeedId::UNNAMED, 0);
        self
    }

    /// Sets the id of this feed; until then no cursor matches it.
    pub fn name_feed(&self, id: FeedId) {
        self.feed.lock().name(id);
    }

    /// The changes after `cursor` that this replica has applied, with all fields.
    ///
    /// # Errors
    /// The engine does not return fields that it should have.
    pub async fn follow(&self, cursor: FeedCursor, bounds: FeedBounds) -> io::Result<FeedAnswer> {
        let mut followed = self.followed(cursor, bounds);
        if let FeedAnswer::Changes { entries, .. } = &mut followed {
            for effects in entries.iter_mut().map(|entry| &mut entry.effects) {
                for effect in std::mem::take(effects) {
                    // A session whose fields are on disk only, because it was merely touched since, is still sent
                    // with all its fields.
                    if !effect.record.is_cold() {
                        effects.push(effect);
                    } else if let Some(record) = self.whole(&effect.key).await? {
                        effects.push(Effect { record: record.into(), ..effect });
                    }
                }
            }
        }
        Ok(followed)
    }

    /// See [`Feed::keep_for`].
    pub fn keep_changes_for(&self, follower: u64, index: u64, bytes_max: u64) {
        self.feed.lock().keep_for(follower, index, bytes_max);
    }

    /// Whether the feed still has all changes after `cursor`.
    pub fn reaches(&self, cursor: FeedCursor) -> bool {
        let nothing = FeedBounds { entries_max: 0, bytes_max: 0 };
        matches!(self.followed(cursor, nothing), FeedAnswer::Changes { .. })
    }

    fn followed(&self, cursor: FeedCursor, bounds: FeedBounds) -> FeedAnswer {
        let feed = self.feed.lock();
        let followed = feed.follow(cursor, bounds);
        if matches!(followed, FeedAnswer::CursorTooOld) && self.plants.has(Bug::FeedDeniesGaps) {
            return FeedAnswer::Changes { entries: Vec::new(), next: feed.end() };
        }
        followed
    }

    /// The current record under `key`, with its fields, which are not kept in memory for that.
    ///
    /// # Errors
    /// The engine does not return fields that it should have.
    pub async fn whole(&self, key: &Key) -> io::Result<Option<Arc<Record>>> {
        loop {
            let Some(record) = self.state.read().record_or_aside(key) else { return Ok(None) };
            if !record.is_cold() {
                return Ok(Some(record));
            }
            let (incarnation, version) = (record.incarnation, record.version);
            let cold = ColdSession { key: key.clone(), incarnation, version };
            let _as_it_is = self.cold_fields.replaced.read().await;
            let fetched = self.fetch(std::slice::from_ref(&cold)).await?.pop().flatten();
            if self.state.read().is_still(&cold) {
                return fetched.map_or_else(
                    || Err(self.lost()),
                    |fields| Ok(Some(Arc::new(record.with_body(Body::Hot(fields))))),
                );
            }
        }
    }

    /// The cursor of a follower that has all changes applied so far.
    pub fn feed_end(&self) -> FeedCursor {
        self.feed.lock().end()
    }

    /// The slots that this shard serves if the region's slot table is `table`, and the index up to which it may have
    /// served others.
    pub fn served(&self, table: &SlotTable) -> (SlotSet, u64) {
        // The state has to be read first, because `apply` changes both under the state's lock.
        let served = self.state.read().served(table, self.shard);
        (served, self.feed.lock().last_slot_change())
    }

    /// The slots that entries after `after` and up to `until` gave away or took over.
    pub fn turns(&self, after: u64, until: u64) -> SlotSet {
        self.feed.lock().turns(after, until)
    }

    /// The index of the last entry that may have changed which slots this shard serves; 0 for none.
    pub fn turned(&self) -> u64 {
        self.feed.lock().last_slot_change()
    }

    /// The last entry that has ended this shard's right to act for a home region, and its epochs until then.
    pub fn last_fence(&self) -> Option<(u64, HomeEpochs)> {
        self.last_fence.lock().clone()
    }

    /// A page of a copy of this shard, with all fields: see [`State::copy_page`](sojourn_core::State::copy_page).
    ///
    /// # Errors
    /// The engine does not return fields that it should have.
    pub async fn copy_page(&self, to: RegionId, span: &Span, bounds: FeedBounds) -> io::Result<CopyPage> {
        let page = self.state.read().copy_page(to, span, bounds);
        Ok(CopyPage { records: self.with_fields(page.records).await?, ..page })
    }

    /// A page of this shard's records for a home region, with all fields: see
    /// [`State::held_page`](sojourn_core::State::held_page).
    ///
    /// # Errors
    /// The engine does not return fields that it should have.
    pub async fn held_page(
        &self,
        home_and_to: (RegionId, RegionId),
        since: Stamp,
        span: &Span,
        bounds: FeedBounds,
    ) -> io::Result<HeldPage> {
        let page = self.state.read().held_page(home_and_to, since, span, bounds);
        Ok(HeldPage { records: self.with_fields(page.records).await?, ..page })
    }

    /// A page of what others have to settle for a home region for which they act under an epoch, with all fields: see
    /// [`State::unsettled_page`](sojourn_core::State::unsettled_page).
    ///
    /// # Errors
    /// The engine does not return fields that it should have.
    pub async fn unsettled_page(
        &self,
        home: (RegionId, u32),
        since: Stamp,
        span: &Span,
        bounds: FeedBounds,
    ) -> io::Result<HeldPage> {
        loop {
            let page = self.state.read().unsettled_page(home, since, span, bounds);
            if let Some(records) = self.with_fields_if_unchanged(page.records).await? {
                return Ok(HeldPage { records, ..page });
            }
        }
    }

    /// See [`State::unsettled_writes`](sojourn_core::State::unsettled_writes).
    ///
    /// # Errors
    /// The storage engine cannot be read.
    pub async fn unsettled_writes(&self, home: (RegionId, u32), since: Stamp, key: &Key) -> io::Result<Vec<Record>> {
        loop {
            let records = self.state.read().unsettled_writes(home, since, key);
            let records = records.into_iter().map(|record| (key.clone(), record)).collect();
            if let Some(loaded) = self.with_fields_if_unchanged(records).await? {
                return Ok(loaded.into_iter().map(|(_, record)| Arc::unwrap_or_clone(record)).collect());
            }
        }
    }

    /// `None` if a record was replaced before its fields were loaded. An unreconciled write is then in the outbox, so the caller has
    /// to look again. That ends, because each such write is replaced only once.
    async fn with_fields_if_unchanged(
        &self,
        page: Vec<(Key, Arc<Record>)>,
    ) -> io::Result<Option<Vec<(Key, Arc<Record>)>>> {
        let ranks = Vec::from_iter(page.iter().map(|(_, record)| record.rank()));
        let loaded = self.with_fields(page).await?;
        Ok(loaded.iter().map(|(_, record)| record.rank()).eq(ranks).then_some(loaded))
    }

    /// A record that changes before its fields are loaded is returned in its new version.
    async fn with_fields(&self, page: Vec<(Key, Arc<Record>)>) -> io::Result<Vec<(Key, Arc<Record>)>> {
        let mut records = Vec::with_capacity(page.len());
        for (key, record) in page {
            let record = if record.is_cold() { self.whole(&key).await? } else { Some(record) };
            records.extend(record.map(|record| (key, record)));
        }
        Ok(records)
    }

    /// The sessions changed by entries after `index`, counting only changes that are sent to followers. `None` if
    /// `index` is 0 or the feed does not reach back that far.
    pub fn changed_after(&self, index: u64) -> Option<BTreeSet<Key>> {
        (index > 0).then(|| self.feed.lock().changed_after(index)).flatten()
    }

    /// See [`Feed::last_change`].
    pub fn last_change(&self, key: &Key, index: u64, (oldest, newest): (Stamp, Stamp)) -> Option<u64> {
        let (applied, last_stamp) = self.audit(|state| (self.applied(), state.last_stamp()));
        let feed = self.feed.lock();
        // An entry can be read a moment before the feed has it.
        let unfed = applied.filter(|applied| *applied > feed.end().index && newest >= last_stamp);
        unfed.or_else(|| feed.last_change(key, index, (oldest, newest)))
    }

    /// See [`State::digests`](sojourn_core::State::digests).
    pub fn digests(&self, to: RegionId, first: Slot, last: Slot) -> Vec<SlotDigest> {
        self.state.read().digests(to, first, last)
    }

    /// See [`State::differing`](sojourn_core::State::differing).
    pub fn differing(&self, source: (RegionId, &HomeEpochs), digests: &[SlotDigest]) -> Vec<Slot> {
        self.state.read().differing(source, digests)
    }

    /// See [`State::copy_reach`](sojourn_core::State::copy_reach).
    pub fn copy_reach(&self, span: &Span, count: usize) -> Option<Key> {
        self.state.read().copy_reach(span, count)
    }
}

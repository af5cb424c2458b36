//! Following the shards of other regions, and deciding which region orders a session's writes.

use super::{
    Conflict, Edition, Event, HomeEpochs, JOURNAL, State, apply_context::ApplyContext, catch_up::LOOKS_MAX,
    conflict_log::Side, tombstone_move::has_moved_since_its_end,
};
use crate::{
    Bug,
    change_feed::FeedBounds,
    change_stream::{Absorbed, CopyPage, Piece, Progress, Span},
    command::{Op, Outcome, Refusal},
    digest::is_alike,
    ids::{Key, NamespaceId, RegionId, Stamp, position},
    merge::merge_in,
    session::{Body, Fields, Kind, Life, Record},
    slot_set::SlotSet,
    tombstones::{is_admissible, may_collect},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

impl State {
    /// Whether this shard acts for the session's home region and may hold it, and so sends its changes to followers.
    pub fn is_primary_of(&self, key: &Key, record: &Record) -> bool {
        self.acts_for(record.home).is_some() && self.may_hold(key, record)
    }

    /// Whether this shard serves the session and orders its writes: it is its primary, and the session is not frozen.
    pub fn orders(&self, key: &Key, record: &Record) -> bool {
        self.is_primary_of(key, record) && !record.is_frozen()
    }

    /// Why this shard may not carry out an operation: another region orders the writes of a session that the
    /// operation would change, or would order those of a session that it would create. This includes tombstones: as
    /// long as one exists, one region decides whether the id may be used again.
    pub fn elsewhere(&self, key: &Key, op: &Op) -> Option<Refusal> {
        if op.concerns_no_session() || self.is_alone() {
            return None;
        }
        op.keys_with(key).find_map(|key| self.not_ordered(key))
    }

    /// Whether no other region can order the writes of any session.
    pub(super) fn is_alone(&self) -> bool {
        self.followed.is_empty() && self.rights.len() == 1 && self.acts_for(self.region).is_some()
    }

    /// A shortcut for most requests: whether the home region of a known key is enough to show that this shard orders it.
    fn is_ordered_by_home(&self, key: &Key) -> bool {
        self.residency.version == 0
            && !self.index.is_frozen(key)
            && self.home(key).is_some_and(|home| self.acts_for(home).is_some())
    }

    fn not_ordered(&self, key: &Key) -> Option<Refusal> {
        if self.is_ordered_by_home(key) {
            return None;
        }
        let known = self.records.get(key);
        let known = known.as_deref();
        let home = known.map_or(self.region, |record| record.home);
        match self.acts_for(home).filter(|_| known.is_none_or(|record| self.may_hold(key, record))) {
            Some(_) => known.and_then(|record| record.life.destination()).map(|home| Refusal::Elsewhere { home }),
            None if home == self.region => Some(Refusal::Fenced { home, epoch: self.promised(home) }),
            None => Some(Refusal::Elsewhere { home }),
        }
    }

    /// The home region of the session under `key`, if this shard does not serve it; its next one if it is frozen.
    pub fn home_elsewhere(&self, key: &Key) -> Option<RegionId> {
        if self.is_ordered_by_home(key) {
            return None;
        }
        self.records.get(key).filter(|record| !self.orders(key, record)).map(|record| record.next_home())
    }

    /// A piece as it is worth logging, or why it would be refused if it were applied now.
    ///
    /// Tombstones that this shard has dropped already are no reason to refuse one, and are left out. Their source keeps
    /// them until this shard has followed it further, so both would wait for ever.
    pub fn admit(&self, mut absorbed: Absorbed) -> Result<Absorbed, Refusal> {
        let Absorbed { source, believed, piece, receipts, .. } = &mut absorbed;
        let sender = (source.region, &*believed);
        match piece {
            Piece::Changes { records, .. } | Piece::Page { records, .. } => {
                records.retain(|(key, record)| self.takes(sender.0, key, record));
                if self.check(self.last_stamp, records, sender).is_err() {
                    let is_due = |record: &Record| may_collect(record, true, self.last_stamp);
                    records.retain(|(key, record)| !is_due(record) || self.records.contains_key(key));
                    self.check(self.last_stamp, records, sender)?;
                }
            }
            Piece::Held { home, epoch, .. } if *epoch != self.promised(*home) => {
                return Err(Refusal::Fenced { home: *home, epoch: self.promised(*home) });
            }
            Piece::Held { .. } | Piece::Bounded { .. } => {}
        }
        if let Piece::Changes { records, edits, .. } = piece
            && !edits.is_empty()
        {
            // The edit of a record that was left out has contents that this region may not hold.
            let keys: BTreeSet<&Key> = records.iter().map(|(key, _)| key).collect();
            edits.retain(|key, _| keys.contains(key));
        }
        let may_hold = |(key, _): &(Key, _)| self.residency.allows(self.region, key.namespace(), source.region);
        receipts.retain(|receipt| receipt.footprint.keys.iter().all(may_hold));
        Ok(absorbed)
    }

    /// Checks that this sender may send these records.
    fn check(&self, now: Stamp, records: &[(Key, Record)], sender: (RegionId, &HomeEpochs)) -> Result<(), Refusal> {
        let refusal = if self.edition < Edition::Format12 {
            records.iter().find_map(|record| self.legacy_refusal(now, sender, record))
        } else {
            records.iter().find_map(|(_, record)| self.refusal_for_home(sender.1, record.home))
        };
        refusal.map_or(Ok(()), Err)
    }

    /// The record after applying another region's record, and the event for watchers; `None` if nothing changes.
    pub(super) fn result_of_applying(
        &self,
        now: Stamp,
        from: RegionId,
        key: &Key,
        record: &Record,
    ) -> Option<(Record, Event)> {
        let known = self.records.get(key);
        // Earlier formats ignore a replica that is overdue. But this region's clock may be ahead, and its cursor claims the record.
        let is_overdue = self.edition < Edition::Format12
            && !self.is_primary_of(key, record)
            && !is_admissible(record, known.as_deref(), now);
        if is_overdue || !self.takes(from, key, record) {
            return None;
        }
        let Some(known) = known else { return Some((record.clone(), told_as(record))) };
        if self.edition < Edition::Format12 && self.has_stayed(&known, record) {
            return None;
        }
        if is_touch(&known, record) {
            if known.home == record.home && !is_alike(&known, record) {
                // A version identifies one body, so the copy here is damaged.
                return Some((record.clone(), told_as(record)));
            }
            // Do not use `merge` here: the result must not depend on whether this replica has the fields in memory.
            let written = known.written.max(record.written);
            let idle_deadline = known.idle_deadline.max(record.idle_deadline);
            let later = (written, idle_deadline) != (known.written, known.idle_deadline);
            return later.then(|| (Record { written, idle_deadline, ..(*known).clone() }, Event::Touched));
        }
        let merged = merge_in(self.edition, &known, record);
        // Watchers have heard of the end already.
        let is_moved_tombstone = known.life != Life::Live && known.life == merged.life && known.home != merged.home;
        let event = if is_moved_tombstone && known.incarnation == merged.incarnation {
            Event::Touched
        } else {
            told_as(&merged)
        };
        (merged != *known).then_some((merged, event))
    }

    /// Whether a session or a tombstone may have been moved to the region that made a page, without that region knowing it when it
    /// read the page. Then no other region may have the record.
    fn may_be_on_its_way(&self, now: Stamp, theirs: &Theirs, record: &Record) -> bool {
        let others = self.followed.keys().map(|source| source.region).filter(|region| *region != theirs.region);
        // Several entries may have the stamp up to which a region has followed another, and the last of them may be
        // missing. In the first release no two entries had the same stamp.
        let since = record.written.saturating_add(u64::from(self.edition >= Edition::Format4));
        let knows = |region| theirs.held.get(&region).is_some_and(|held| *held >= since);
        let has_travelled = record.version.home_epoch > 0 && record.home != self.region;
        let is_moved_tombstone = self.edition >= Edition::Format14 && has_moved_since_its_end(record);
        has_travelled && (record.is_live(now) || is_moved_tombstone) && !others.chain([self.region]).all(knows)
    }

    /// A page of the sessions whose writes this shard orders, has ordered, or may have given away, in key order and
    /// within `bounds`, as far as region `to` is told of them. Fields that are on disk only are not loaded.
    pub fn copy_page(&self, to: RegionId, span: &Span, bounds: FeedBounds) -> CopyPage {
        let FeedBounds { entries_max, bytes_max } = bounds;
        let (homes, held, until) = (self.acts(), self.held_in(&span.slots), span.until.clone());
        let mut page = CopyPage { homes, records: Vec::new(), elsewhere: Vec::new(), held, until };
        let (mut last, mut bytes) = (None, 0);
        for (looks, (key, record)) in self.in_span(span).enumerate() {
            if looks == LOOKS_MAX || page.records.len() + page.elsewhere.len() == entries_max || bytes >= bytes_max {
                page.until = last;
                break;
            }
            last = Some(key.clone());
            if !self.tells(to, &key, &record) && !self.plants.has(Bug::CopiesGoAbroad) {
                continue;
            }
            // A session that has changed its home region may be unknown there, because the change may no longer be in
            // the feed. And a follower that has this page counts as having everything that this shard ever logged, so
            // the page also contains what the shard wrote while it acted for other home regions.
            let is_own =
                self.is_primary_of(&key, &record) || record.version.home_epoch > 0 || self.may_have_written(&record);
            if is_own || self.is_relayed(to, &key, &record) {
                bytes += record.body_bytes();
                page.records.push((self.residency.told_under(to, &key, &record), record.clone()));
            } else {
                page.elsewhere.push(key.clone());
            }
        }
        page
    }

    /// The home regions for which the sender's list of sessions is complete and valid here: this region does not act
    /// for them, and no later epoch was promised.
    pub(super) fn authoritative_homes(&self, homes: &HomeEpochs, replaces: bool) -> BTreeSet<RegionId> {
        let free = |home: RegionId| self.acts_for(home).is_none() && (home != self.region || replaces);
        homes.keys().copied().filter(|home| free(*home) && self.accepts_for(homes, *home)).collect()
    }

    /// The records of a span; slots outside of it are skipped without being read.
    fn in_span<'a>(&'a self, span: &'a Span) -> impl Iterator<Item = (Key, Arc<Record>)> {
        let Span { after, until, slots } = span;
        slots.iter().flat_map(move |(first, last)| {
            let lowest = Key::lowest(position(*first, NamespaceId(0), 0));
            let from = match after {
                Some(after) if *after >= lowest => Bound::Excluded(after.clone()),
                _ => Bound::Included(lowest),
            };
            let is_within = move |key: &Key| key.slot() <= *last && until.as_ref().is_none_or(|until| key <= until);
            self.records.range((from, Bound::Unbounded)).take_while(move |(key, _)| is_within(key))
        })
    }

    /// The key of the `count`-th record of a span whose writes another region orders, if there are that many. Limits
    /// how far a page reaches, so that the entry which applies it does not take long.
    pub fn copy_reach(&self, span: &Span, count: usize) -> Option<Key> {
        let theirs = self.in_span(span).filter(|(key, record)| !self.is_primary_of(key, record));
        theirs.map(|(key, _)| key).nth(count)
    }
}

impl ApplyContext<'_> {
    pub(super) fn absorb(&mut self, mut absorbed: Absorbed) -> Result<Outcome, Refusal> {
        let receipts = std::mem::take(&mut absorbed.receipts);
        let records = if receipts.is_empty() { &[] } else { absorbed.piece.records() };
        // A record that is here already has come with its receipts, or reconciliation has refused them.
        let is_new = |(key, record): &&(Key, Record)| self.state.rank(key) != Some(record.rank());
        let received = records.iter().filter(is_new).map(|(key, record)| (key.clone(), record.rank())).collect();
        self.absorb_piece(absorbed).inspect(|_| self.state.accept_receipts(receipts, &received))
    }

    fn absorb_piece(&mut self, absorbed: Absorbed) -> Result<Outcome, Refusal> {
        let Absorbed { source, as_of, believed, unreconciled, piece, receipts: _ } = absorbed;
        let known = self.state.progress(source);
        let sender = (source.region, &believed);
        let (progress, changed) = match piece {
            Piece::Changes { after, next, records, edits, turned } => {
                let is_next = known.cursor == Some(after) && known.copying.is_none();
                let in_order = is_next || self.state.plants.has(Bug::PiecesInAnyOrder);
                // Changes in slots that are not served here any more are sent to the shard that serves them.
                if !in_order || !self.state.follows(source, records.iter().map(|(key, _)| key)) {
                    return Ok(Outcome::Nothing);
                }
                let (as_of, held) = (known.as_of.max(as_of), known.complete_until.max(as_of));
                self.state.check(self.stamp, &records, sender)?;
                let records = self.state.with_edits_applied(records, &edits)?;
                let changed: i64 = records
                    .into_iter()
                    .map(|(key, record)| i64::from(self.take_in(source.region, &key, record, &unreconciled)))
                    .sum();
                let turned = if self.state.plants.has(Bug::TurnedSlotsStand) { SlotSet::default() } else { turned };
                self.state.stop_covering(source, &turned);
                let slots = known.slots.without(&turned);
                (Progress { cursor: Some(next), slots, as_of, complete_until: held, copying: None }, changed)
            }
            Piece::Page { asked, begin, span, homes, replaces, records, elsewhere, held } => {
                // The page is too late, for example because its reader was paused. The current leader requests pages
                // itself.
                let is_served = span.slots.iter().all(|(first, last)| self.state.serves_all(*first, *last));
                if self.state.may_predate_a_sweep(asked) || !is_served {
                    return Ok(Outcome::Nothing);
                }
                let Some(copying) = self.state.copy_of(source, begin, &span, as_of) else {
                    return Ok(Outcome::Nothing);
                };
                self.state.check(self.stamp, &records, sender)?;
                let is_told = self.state.edition >= Edition::Format4 && !self.state.plants.has(Bug::LatePagesDrop);
                let read_at = held.get(&source.region).copied().filter(|_| is_told);
                let theirs = Theirs {
                    region: source.region,
                    homes: self.state.authoritative_homes(&homes, replaces),
                    replaces,
                    read_at,
                    epochs: homes,
                    held,
                };
                let there = records.iter().map(|(key, _)| key).chain(&elsewhere).cloned().collect();
                let changed =
                    self.drop_unknown(&theirs, &span, &there) + self.take_copies(&theirs, records, &unreconciled);
                (self.state.after_page(source, as_of, copying), changed)
            }
            Piece::Bounded { slots } => (self.state.bounded(source, &slots), 0),
            Piece::Held { asked, .. } if self.state.may_predate_a_sweep(asked) => return Ok(Outcome::Nothing),
            Piece::Held { records, .. } if records.iter().any(|(key, _)| !self.state.serves(key.slot())) => {
                return Ok(Outcome::Nothing);
            }
            Piece::Held { asked: _, home, epoch, records, edits } => {
                let records = self.state.with_edits_applied(records, &edits)?;
                return self.take_in_held(source.region, (home, epoch), believed, &unreconciled, records);
            }
        };
        self.state.followed.insert(source, progress);
        Ok(Outcome::Count(changed))
    }

    /// Merges another region's record into this shard's; returns whether that changed anything.
    pub(super) fn take_in(
        &mut self,
        from: RegionId,
        key: &Key,
        mut record: Record,
        unreconciled: &BTreeMap<RegionId, Stamp>,
    ) -> bool {
        if self.state.plants.has(Bug::FencesByTermAlone) {
            record.version.epoch = record.version.epoch.max(self.state.promised(record.home));
        }
        let home = self.state.home(key);
        if home.is_some_and(|home| home != record.home) {
            self.note_loser(from, key, &record);
        }
        self.keep_race_loser(from, (key, &record), unreconciled);
        self.supersede_stale_expiry(key, &record);
        let Some((record, event)) = self.state.result_of_applying(self.stamp, from, key, &record) else { return false };
        self.keep_unreconciled(key, &record, unreconciled);
        self.place_received(key, record, event);
        if home.is_none() {
            self.clear_late_arrival(key);
        }
        true
    }

    /// If two regions created the same id at once, the region that orders the later session's writes records the
    /// earlier session in the journal.
    fn note_loser(&mut self, from: RegionId, key: &Key, record: &Record) {
        let Some(winner) = self.state.records.get(key) else { return };
        // There is no conflict if one region ordered both sessions, one after the other.
        if record.home != winner.home && self.state.is_primary_of(key, &winner) && self.state.takes(from, key, record) {
            let winner = winner.clone();
            self.journal_race(winner.home, key, record, &winner);
        }
    }

    /// Records a session that a later one under the same id has replaced, in an entry with this `home`. The primaries of both do
    /// so, since either may never see the other's record, and make the same entry.
    pub(super) fn journal_race(&mut self, home: RegionId, key: &Key, loser: &Record, winner: &Record) {
        // A destroy covers all sessions that were created before.
        let is_destroyed = matches!(winner.life.get(), Life::Dead { expired: false, .. });
        let is_entry = key.namespace() == JOURNAL && self.state.edition >= Edition::Format12;
        if loser.incarnation < winner.incarnation && loser.is_live(self.stamp) && !is_destroyed && !is_entry {
            // The winner's fields are in the session itself.
            let (mine, theirs) = (Side::of(loser), Some(Side { fields: None, ..Side::of(winner) }));
            self.journal(
                home,
                &Conflict { key: key.clone(), home: loser.home, epoch: 0, at: self.stamp, mine, theirs },
            );
        }
    }

    /// Applies the records of a page.
    fn take_copies(
        &mut self,
        theirs: &Theirs,
        records: Vec<(Key, Record)>,
        unreconciled: &BTreeMap<RegionId, Stamp>,
    ) -> i64 {
        let mut changed = 0;
        for (key, record) in records {
            let gives_way = |known: &Arc<Record>| {
                let is_shared = || self.state.residency.is_shared((theirs.region, self.state.region), &key, known);
                theirs.replaces && theirs.homes.contains(&known.home) && !theirs.is_older_than(known) && is_shared()
            };
            let is_changed = match self.state.records.get(&key).filter(gives_way) {
                Some(known) if is_same(&known, &record) => false,
                Some(_) => {
                    let event = told_as(&record);
                    self.place(&key, record, event);
                    true
                }
                None => self.take_in(theirs.region, &key, record, unreconciled),
            };
            if is_changed {
                self.state.note_copied(&key);
                changed += 1;
            }
        }
        changed
    }

    /// Drops sessions that the region acting for their home region no longer knows: they ended there, and the
    /// tombstones were dropped.
    fn drop_unknown(&mut self, theirs: &Theirs, span: &Span, there: &BTreeSet<Key>) -> i64 {
        let planted = Span { slots: span.slots.clone(), ..Span::all_after(None) };
        let span = if self.state.plants.has(Bug::PageDropsBeyondItsSpan) { &planted } else { span };
        let unknown = |key: &Key, record: &Record| {
            theirs.homes.contains(&record.home)
                && !there.contains(key)
                && self.state.residency.is_shared((theirs.region, self.state.region), key, record)
                && !theirs.is_older_than(record)
                && !self.state.may_be_on_its_way(self.stamp, theirs, record)
        };
        let gone = self.state.in_span(span).filter(|(key, record)| unknown(key, record));
        let gone = gone.map(|(key, record)| (key.clone(), record.clone())).collect();
        self.drop_records(gone)
    }

    /// Removes records without leaving tombstones; returns their number.
    pub(super) fn drop_records(&mut self, gone: Vec<(Key, Arc<Record>)>) -> i64 {
        for (key, record) in &gone {
            if record.life == Life::Live {
                // Watchers must not rely on their copies any more.
                self.place(key, ended(record, self.stamp), Event::Expired);
            }
            self.state.forget(key);
        }
        gone.len() as i64
    }
}

/// The home regions that a page is authoritative for, and whether it replaces this shard's records of them.
struct Theirs {
    /// The region that made the page.
    region: RegionId,
    homes: BTreeSet<RegionId>,
    replaces: bool,
    /// The source's last stamp when it read the page. Shards of the first release do not tell it.
    read_at: Option<Stamp>,
    /// The epochs under which the source wrote.
    epochs: HomeEpochs,
    /// See [`CopyPage::held`].
    held: BTreeMap<RegionId, Stamp>,
}

impl Theirs {
    /// Whether the record was written after the page was read, by whoever acts for its home region. The page was held
    /// up on its way, and another shard, to which the slot has moved meanwhile, has told of the record. Stamps never go
    /// back in a slot. What was written under an earlier epoch may have been lost in a failover, whatever its stamp.
    fn is_older_than(&self, record: &Record) -> bool {
        let same_epoch = self.epochs.get(&record.home).is_some_and(|epoch| record.version.epoch >= *epoch);
        same_epoch && self.read_at.is_some_and(|read_at| record.written > read_at)
    }
}

/// Whether two copies are equal, except for whether their fields are in memory.
fn is_same(known: &Record, record: &Record) -> bool {
    let of = |record: &Record| {
        let Record { incarnation, version, home, written, idle_deadline, .. } = *record;
        (incarnation, version, home, record.life.get(), written, idle_deadline)
    };
    of(known) == of(record)
}

/// Whether two copies differ at most by touches.
fn is_touch(known: &Record, record: &Record) -> bool {
    let both_live = known.life == Life::Live && record.life == Life::Live;
    both_live && (known.incarnation, known.version) == (record.incarnation, record.version)
}

/// The event that watchers here get for a change made in another region.
pub(super) fn told_as(record: &Record) -> Event {
    match (record.life.get(), record.kind) {
        (Life::Dead { expired: true, .. }, _) => Event::Expired,
        (Life::Dead { .. }, _) if record.idle_deadline == Record::RENAMED => Event::RenameFrom,
        (Life::Dead { expired: false, .. }, _) => Event::Del,
        (Life::Live, Kind::String) => Event::Set,
        (Life::Live, kind) => Event::Changed(any_write(kind)),
    }
}

/// The name of Redis's event for a write to a session of this kind, where it is not known which command it was.
pub(super) fn any_write(kind: Kind) -> &'static str {
    match kind {
        Kind::String => "set",
        Kind::Hash => "hset",
        Kind::Set => "sadd",
        Kind::SortedSet => "zadd",
        Kind::List => "rpush",
    }
}

/// The record of a session that ended at an unknown time.
fn ended(record: &Record, stamp: Stamp) -> Record {
    let life = Life::Dead { at: stamp, collect_at: stamp, expired: true }.into();
    Record { life, owner: None, ..record.with_body(Body::Hot(Fields::new())) }
}

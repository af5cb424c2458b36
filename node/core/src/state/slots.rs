//! Slots that are being moved between shards of a region, from the view of one shard: see [`crate::slot_move`] for
//! the steps.
//!
//! The contents of frozen and arriving slots are kept aside: they are in no list and no index, cannot be found, do
//! not expire, and their tombstones are not dropped. They return completely or are dropped completely. A slot without
//! an entry in `holds` was never moved. Any shard would serve it, but only the shard that got it when the region was
//! founded is asked for it. So a shard without moves needs only an empty map.

use super::{
    Arrival, Departure, Edition, Revocation, State, apply_context::ApplyContext, dirty_records::Part, records::Records,
};
use crate::{
    change_feed::FeedBounds,
    command::{Op, Outcome, Refusal},
    digest,
    ids::{Key, NamespaceId, RegionId, ShardId, Slot, Stamp, position},
    session::{Life, Record},
    slot_move::{Contents, SlotRefusal, SlotState, SlotStep},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

/// A remembered answer whose request may be retried, and which therefore moves with its slot.
#[derive(Clone, Debug, PartialEq)]
pub struct SlotAnswer {
    /// The sender of the request.
    pub origin: u64,
    /// The sender retries no request below this sequence.
    pub settled: u64,
    /// The number of the request.
    pub sequence: u64,
    /// The answer.
    pub outcome: Outcome,
    /// See [`super::Remembered::footprint`].
    pub footprint: Option<super::Footprint>,
}

/// Everything that belongs to a slot besides its records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SlotMetadata {
    /// The last version sequence used in the slot.
    pub sequence: u64,
    /// The stamp at which the slot was frozen.
    pub stamp: Stamp,
    /// Remembered answers for its sessions.
    pub answers: Vec<SlotAnswer>,
    /// Sessions that are being renamed from this slot to other shards.
    pub departures: Vec<(Key, Departure)>,
    /// Sessions that were renamed from other shards to this slot, and when their notes were closed, if they were.
    pub arrivals: Vec<(Key, Arrival, Option<Stamp>)>,
    /// The revocations of the users of its sessions, so that no revoked session becomes live again.
    pub revocations: Vec<(NamespaceId, Box<[u8]>, Revocation)>,
    /// For each region, the stamp up to which the slot has everything that the region's shards logged.
    pub held: BTreeMap<RegionId, Stamp>,
    /// Sessions that were given to other home regions, with the home region that each of them left.
    pub given: Vec<(Key, RegionId)>,
    /// Its transactions that other regions may lack.
    pub transactions: Vec<super::Transaction>,
}

/// A part of some slots, in key order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SlotPage {
    /// The shard's state of each requested slot; `None` if the slot was never moved.
    pub holds: Vec<(Slot, Option<SlotState>)>,
    /// The current stamp of the shard's log.
    pub as_of: Stamp,
    /// See [`Contents::rights`].
    pub rights: u64,
    /// The last key of the previous page.
    pub after: Option<Key>,
    /// The last key of this page; `None` on the last page.
    pub until: Option<Key>,
    /// Records that changed at the requested stamp or later.
    pub records: Vec<(Key, Record)>,
    /// The keys of all other records in frozen slots. The target drops records that are in neither list.
    pub others: Vec<Key>,
    /// Everything else that belongs to frozen slots; on the last page only.
    pub belongings: Vec<(Slot, SlotMetadata)>,
    /// For each sender, the sequence below which it retries nothing; comes with `belongings`. The answers to these
    /// requests are forgotten, so nothing else would keep the target from applying a delayed copy of one.
    pub settled: Vec<(u64, u64)>,
    /// What an added shard would inherit from this one; only if no records were requested.
    pub seed: Option<Box<super::ShardSeed>>,
}

/// The state of a shard's slots that were ever moved.
#[derive(Debug, Default)]
pub(super) struct Slots {
    pub holds: BTreeMap<Slot, SlotState>,
    /// The records of frozen and arriving slots.
    pub aside: Records,
    /// Everything else that belongs to these slots.
    pub belongings: BTreeMap<Slot, SlotMetadata>,
    /// The shards that have taken slots from this one since format 14.
    pub recipients: BTreeSet<ShardId>,
}

/// The range of keys of one slot.
fn span(slot: Slot) -> (Bound<Key>, Bound<Key>) {
    let lowest = |number| Slot::new(number).map(|slot| Key::lowest(position(slot, NamespaceId(0), 0)));
    let end = lowest(slot.number() + 1).map_or(Bound::Unbounded, Bound::Excluded);
    (lowest(slot.number()).map_or(Bound::Unbounded, Bound::Included), end)
}

/// Takes everything of a slot out of a map.
fn take_out<T>(map: &mut BTreeMap<Key, T>, slot: Slot) -> Vec<(Key, T)> {
    map.extract_if(span(slot), |_, _| true).collect()
}

impl State {
    /// Whether the shard serves a slot.
    pub fn serves(&self, slot: Slot) -> bool {
        self.slots.holds.get(&slot).is_none_or(SlotState::serves)
    }

    /// The shard's state of each slot that was ever moved.
    pub fn holds(&self) -> &BTreeMap<Slot, SlotState> {
        &self.slots.holds
    }

    /// Whether slots are frozen or arriving here, so that another shard may serve them, or come to serve them.
    pub fn is_parted(&self) -> bool {
        self.slots.holds.values().any(|hold| matches!(hold, SlotState::Frozen { .. } | SlotState::Arriving { .. }))
    }

    fn is_frozen(&self) -> bool {
        self.slots.holds.values().any(|hold| matches!(hold, SlotState::Frozen { .. }))
    }

    /// The shard that probably serves a slot instead, if one is known.
    pub fn served_by(&self, slot: Slot) -> Option<ShardId> {
        self.slots.holds.get(&slot).and_then(SlotState::elsewhere)
    }

    /// Whether the shard serves all slots from `first` to `last`.
    pub fn serves_all(&self, first: Slot, last: Slot) -> bool {
        first > last || self.slots.holds.range(first..=last).all(|(_, hold)| hold.serves())
    }

    /// Why the shard cannot apply an operation because of moved slots. `is_told` says whether the operation was
    /// requested from outside, and not by the shard's own leader.
    pub(super) fn not_served(&self, key: &Key, op: &Op, is_told: bool) -> Option<Refusal> {
        if self.slots.holds.is_empty() {
            return None;
        }
        if let Op::Clear { .. } | Op::Revoke { .. } = op {
            // A request to all shards addresses each by a slot that it should serve; if it does not, the caller has
            // to look the slot up again. Sessions that are kept aside are cleared by the shard that serves them next.
            let is_elsewhere = is_told && !self.serves(key.slot());
            let refused = is_elsewhere || matches!(op, Op::Clear { .. }) && self.is_parted();
            return refused.then_some(Refusal::SlotMoved { to: None });
        }
        if super::write_rights::changes_rights(op) {
            // Rights may change only once it is certain which shard has the frozen slots.
            return self.is_frozen().then_some(Refusal::SlotMoved { to: None });
        }
        if op.concerns_no_session() {
            return None;
        }
        let slot = op.keys_with(key).map(Key::slot).find(|slot| !self.serves(*slot))?;
        Some(Refusal::SlotMoved { to: self.served_by(slot) })
    }

    /// The record under `key`, even if it is kept aside.
    pub fn record_or_aside(&self, key: &Key) -> Option<Arc<Record>> {
        self.records.get(key).or_else(|| self.slots.aside.get(key))
    }

    /// A page of the contents of these slots, without records that were last written before `since`. Fields that are
    /// on disk only are not loaded.
    pub fn slot_page(&self, slots: &BTreeSet<Slot>, since: Stamp, after: Option<&Key>, bounds: FeedBounds) -> SlotPage {
        let holds = slots.iter().map(|slot| (*slot, self.slots.holds.get(slot).copied())).collect();
        let (as_of, rights) = (self.last_stamp, self.rights_digest());
        let mut page = SlotPage { holds, as_of, rights, after: after.cloned(), ..SlotPage::default() };
        let mut last: Option<Key> = None;
        let mut bytes = 0;
        for slot in slots {
            let frozen = matches!(self.slots.holds.get(slot), Some(SlotState::Frozen { .. }));
            let from = if frozen { &self.slots.aside } else { &self.records };
            for (key, record) in from.range(span(*slot)).filter(|(key, _)| after.is_none_or(|after| key > after)) {
                if bytes >= bounds.bytes_max || page.records.len() + page.others.len() == bounds.entries_max {
                    page.until = last;
                    return page;
                }
                if record.written >= since {
                    bytes += RECORD_OVERHEAD_BYTES + record.body_bytes();
                    page.records.push((key.clone(), Arc::unwrap_or_clone(record)));
                } else if frozen {
                    bytes += key.id().len() as u64;
                    page.others.push(key.clone());
                }
                last = Some(key.clone());
            }
        }
        let belongings = slots.iter().filter_map(|slot| Some((*slot, self.slots.belongings.get(slot)?.clone())));
        page.belongings = belongings.collect();
        if !page.belongings.is_empty() && self.edition >= Edition::Format12 {
            page.settled = self.answers.settled().collect();
        }
        page
    }

    /// The fingerprint of what is kept aside of a slot.
    fn contents(&self, slot: Slot) -> Contents {
        let nothing = SlotMetadata::default();
        let belongings = self.slots.belongings.get(&slot).unwrap_or(&nothing);
        let records = self.slots.aside.range(span(slot)).map(|(key, record)| digest::whole(&key, &record));
        let records = records.fold(0_u64, u64::wrapping_add);
        let digest = u128::from(records) << 64 | u128::from(belongings.digest());
        Contents { digest, sequence: belongings.sequence, stamp: belongings.stamp, rights: self.rights_digest() }
    }

    /// Stops serving a slot and keeps its contents aside.
    fn set_aside(&mut self, slot: Slot, stamp: Stamp) {
        let mut revocations = BTreeMap::new();
        for (key, record) in self.records.take_out(span(slot)) {
            self.index.remove(&key, &record);
            if let Some(owner) = record.owner.as_deref().filter(|_| record.life == Life::Live)
                && let Some(revocation) =
                    self.revocations.get(key.namespace(), &self.residency.revoked_as(key.namespace(), &owner.user))
            {
                revocations.insert((key.namespace(), owner.user.clone()), revocation.clone());
            }
            self.slots.aside.insert(&key, record);
        }
        let mut arrivals = Vec::new();
        let arrived: Vec<_> = self.moves.arrivals.extract_if(.., |_, arrival| arrival.slot == slot).collect();
        for (from, arrival) in arrived {
            let closed = self.moves.closed_at(&from, arrival.version);
            if let Some(closed) = closed {
                self.moves.closed.remove(&(closed, from.clone()));
            }
            arrivals.push((from, arrival, closed));
        }
        let belongings = SlotMetadata {
            sequence: std::mem::take(self.sequences.get_mut(slot)),
            stamp,
            answers: self.answers.take_slot(slot),
            departures: take_out(&mut self.moves.departures, slot),
            arrivals,
            revocations: revocations.into_iter().map(|((namespace, user), known)| (namespace, user, known)).collect(),
            held: self.held_of_all(),
            given: take_out(&mut self.given, slot),
            transactions: self.transactions.iter().filter(|it| it.slot == slot).cloned().collect(),
        };
        self.transactions.retain(|it| it.slot != slot);
        self.slots.belongings.insert(slot, belongings);
    }

    /// Starts serving a slot that was kept aside.
    fn bring_back(&mut self, slot: Slot, was_away: bool) {
        let SlotMetadata { sequence, stamp: _, answers, departures, arrivals, revocations, held, given, transactions } =
            self.slots.belongings.remove(&slot).unwrap_or_default();
        for (namespace, user, revocation) in revocations {
            self.revocations.learn(namespace, &self.residency.revoked_as(namespace, &user), &revocation);
        }
        for (key, record) in self.slots.aside.take_out(span(slot)) {
            self.index.insert(&key, &record);
            let revoked = record.life == Life::Live && self.is_revoked(&key, &record);
            if let Some(owner) = record.owner.as_deref().filter(|_| revoked) {
                let user = self.residency.revoked_as(key.namespace(), &owner.user);
                self.leftovers.insert((key.namespace(), user.into()));
            }
            self.records.insert(&key, record);
        }
        if sequence > 0 {
            let known = self.sequences.get_mut(slot);
            *known = sequence.max(*known);
        }
        self.answers.put_slot(slot, answers);
        self.moves.departures.extend(departures);
        self.given.extend(given);
        self.transactions.extend(transactions);
        for (from, arrival, closed) in arrivals {
            // This shard may have the note of a later rename from the same id, into another slot. Without it, that
            // session would arrive again if the step is repeated.
            let later = |known: &Arrival| {
                (self.moves.closed_at(&from, known.version).is_none(), known.version)
                    > (closed.is_none(), arrival.version)
            };
            let stays = self.edition >= Edition::Format10 && self.moves.arrivals.get(&from).is_some_and(later);
            if let Some(closed) = closed {
                self.moves.closed.insert((closed, from.clone()), arrival.version);
            }
            if !stays {
                self.moves.arrivals.insert(from, arrival);
            }
        }
        if was_away {
            self.mark_slot_incomplete(slot, &held);
        }
    }

    /// Drops what is kept aside of a slot.
    fn forget_aside(&mut self, slot: Slot) {
        self.forget_aside_if(slot, |_| true);
        self.slots.belongings.remove(&slot);
    }

    /// Drops some of the records that are kept aside of a slot.
    fn forget_aside_if(&mut self, slot: Slot, is_gone: impl Fn(&Key) -> bool) {
        for (key, record) in Vec::from_iter(self.slots.aside.range(span(slot)).filter(|(key, _)| is_gone(key))) {
            self.slots.aside.remove(&key);
            self.warmth.leave(&record);
            self.unsaved.note(&key, Some(&record), None, Part::Body);
        }
    }
}

/// The approximate size of a record in a page without its fields.
const RECORD_OVERHEAD_BYTES: u64 = 256;

impl SlotMetadata {
    /// Hashes request ids and versions instead of contents: a request has only one answer, and a version can be moved
    /// only once.
    fn digest(&self) -> u64 {
        let Self { sequence, stamp, answers, departures, arrivals, revocations, held, given, transactions: _ } = self;
        let answers = answers.iter().map(|answer| digest::mixed([1, answer.origin, answer.sequence, answer.settled]));
        let departures = departures.iter().map(|(key, departure)| {
            let waits = u64::from(departure.view.is_some());
            digest::mixed([2, digest::name(key), departure.version.sequence, waits])
        });
        let arrivals = arrivals.iter().map(|(from, arrival, closed)| {
            let told = u64::from(arrival.arrived) | closed.map_or(0, |closed| closed << 1);
            digest::mixed([3, digest::name(from), arrival.version.sequence, told])
        });
        let revocations = revocations.iter().map(|(namespace, user, known)| {
            digest::mixed([4, u64::from(namespace.0), digest::bytes(user), known.epoch()])
        });
        let held = held.iter().map(|(region, stamp)| digest::mixed([5, u64::from(region.0), *stamp, 0]));
        let given = given.iter().map(|(key, from)| digest::mixed([6, digest::name(key), u64::from(from.0), 0]));
        let all = answers.chain(departures).chain(arrivals).chain(revocations).chain(held).chain(given);
        all.fold(digest::mixed([0, *sequence, *stamp, 0]), u64::wrapping_add)
    }
}

impl ApplyContext<'_> {
    /// Applies a step of the move of a slot.
    pub(super) fn slot_step(&mut self, slot: Slot, step: SlotStep) -> Result<Outcome, Refusal> {
        let hold = self.state.slots.holds.get(&slot).copied().unwrap_or(match step {
            // The slot was never moved. Steps of the source are only sent to the shard that serves it, and steps of
            // the target only to another one.
            SlotStep::Leave(_) | SlotStep::Freeze { .. } | SlotStep::Thaw { .. } | SlotStep::Drop { .. } => {
                SlotState::Serving { settled: 0 }
            }
            SlotStep::Arrive(_) | SlotStep::Adopt { .. } | SlotStep::Abandon { .. } => SlotState::Away { settled: 0 },
        });
        let mut after = hold.after(step, self.state.contents(slot)).map_err(Refusal::Slot)?;
        match step {
            SlotStep::Freeze { .. } if !self.state.is_settled() => return Err(Refusal::Slot(SlotRefusal::Unsettled)),
            SlotStep::Freeze { .. } => {
                self.state.set_aside(slot, self.stamp);
                self.state.unfollow(slot);
                after = hold.after(step, self.state.contents(slot)).map_err(Refusal::Slot)?;
            }
            SlotStep::Thaw { .. } => self.state.bring_back(slot, !hold.serves()),
            SlotStep::Adopt { contents, .. } => {
                // Time never goes backwards in a slot.
                self.state.last_stamp = contents.stamp.max(self.state.last_stamp);
                self.state.bring_back(slot, true);
            }
            SlotStep::Arrive(_) | SlotStep::Drop { .. } | SlotStep::Abandon { .. } => self.state.forget_aside(slot),
            SlotStep::Leave(_) => {}
        }
        if matches!(step, SlotStep::Drop { .. }) && self.state.edition >= Edition::Format14 {
            self.state.slots.recipients.extend(hold.elsewhere());
        }
        self.state.slots.holds.insert(slot, after);
        Ok(Outcome::Done)
    }

    /// Stores a page of slots that are arriving by a move.
    pub(super) fn take_slots(&mut self, number: u64, page: SlotPage) -> Result<Outcome, Refusal> {
        let SlotPage { holds, as_of: _, rights: _, after, until, records, others, belongings, settled, seed: _ } = page;
        let arrives = |slot: &Slot| matches!(self.state.slots.holds.get(slot), Some(SlotState::Arriving { from, .. }) if from.number == number);
        let slots: BTreeMap<Slot, Option<SlotState>> = holds.into_iter().collect();
        if !slots.keys().all(arrives) || !records.iter().all(|(key, _)| slots.contains_key(&key.slot())) {
            return Err(Refusal::Slot(SlotRefusal::OutOfPlace));
        }
        let there: BTreeSet<&Key> = records.iter().map(|(key, _)| key).chain(&others).collect();
        let is_within = |key: &Key| {
            after.as_ref().is_none_or(|after| key > after) && until.as_ref().is_none_or(|until| key <= until)
        };
        for (slot, _) in slots.iter().filter(|(_, hold)| matches!(hold, Some(SlotState::Frozen { .. }))) {
            self.state.forget_aside_if(*slot, |key| is_within(key) && !there.contains(key));
        }
        for (key, record) in records {
            let record = Arc::new(record);
            let State { slots, unsaved, warmth, .. } = &mut *self.state;
            if let Some(known) = slots.aside.get(&key) {
                warmth.leave(&known);
            }
            warmth.enter(&record);
            unsaved.note(&key, slots.aside.get(&key).as_ref(), Some(&record), Part::Body);
            slots.aside.insert(&key, record);
        }
        self.state.slots.belongings.extend(belongings.into_iter().filter(|(slot, _)| slots.contains_key(slot)));
        settled.into_iter().for_each(|(origin, settled)| self.state.answers.settle(origin, settled));
        Ok(Outcome::Done)
    }
}

impl Slots {
    /// The state of moved slots from a snapshot. Takes the records that are kept aside out of `records`.
    pub(super) fn restore(
        holds: BTreeMap<Slot, SlotState>,
        belongings: BTreeMap<Slot, SlotMetadata>,
        recipients: BTreeSet<ShardId>,
        records: &mut Records,
    ) -> Self {
        let not_served = holds.iter().filter(|(_, hold)| !hold.serves());
        let aside = not_served.flat_map(|(slot, _)| records.take_out(span(*slot)));
        let aside = aside.map(|(key, record)| (key, Arc::unwrap_or_clone(record))).collect();
        Self { holds, aside, belongings, recipients }
    }
}

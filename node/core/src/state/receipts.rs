//! Lets the result of a write travel with its session, so that any primary recognises a retry.
//!
//! Whoever sends a record to another region adds the receipts of the unsettled requests that led to it, and the receiver logs both
//! in one entry. So a region has a write and its result, or neither. Most requests are settled before their stream's next batch.

use super::{
    Edition, Effect, Event, State,
    deduplication::{forget_contents, weight},
};
use crate::{Incarnation, Key, Op, Outcome, Record, RegionId, Request, Rules, Version};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};

/// Beyond so many bytes in one message, receipts say only that their request was applied.
const CONTENTS_BYTES_MAX: u64 = 2 << 20;

/// A position in the history of a key.
pub type Rank = (Incarnation, Version);

/// Where and on what a request was applied.
#[derive(Clone, Debug, PartialEq)]
pub struct Footprint {
    /// The primary that applied it.
    pub region: RegionId,
    /// The keys that it changed, or else those that it read, as it left them.
    pub keys: SmallVec<(Key, Rank), 1>,
}

/// An entry of the deduplication table on its way to another region.
#[derive(Clone, Debug, PartialEq)]
pub struct Receipt {
    /// The request.
    pub request: Request,
    /// Its result.
    pub outcome: Outcome,
    /// See [`Footprint`].
    pub footprint: Footprint,
}

impl Record {
    /// See [`Rank`].
    pub fn rank(&self) -> Rank {
        (self.incarnation, self.version)
    }
}

impl State {
    pub(super) fn rank(&self, key: &Key) -> Option<Rank> {
        self.home_and_version(key).map(|(_, it)| (it.incarnation, it.version))
    }

    /// The receipts that go to region `to` with these records, as far as they are `wanted`.
    pub fn receipts_for<'a>(
        &self,
        to: RegionId,
        records: impl IntoIterator<Item = &'a (Key, Record)>,
        mut wanted: impl FnMut(Request) -> bool,
    ) -> Vec<Receipt> {
        let (mut receipts, mut listed, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        let may_leave = |key: &Key| self.residency.allows(to, key.namespace(), self.region);
        for (key, record) in records.into_iter().filter(|(key, _)| may_leave(key)) {
            for (request, outcome, footprint) in self.answers.of_key(key) {
                let is_included = footprint.keys.iter().any(|(other, rank)| other == key && *rank <= record.rank());
                if is_included && listed.insert(request) && wanted(request) {
                    let mut outcome = outcome.clone();
                    bytes += weight(&outcome);
                    if bytes > CONTENTS_BYTES_MAX {
                        forget_contents(&mut outcome);
                    }
                    receipts.push(Receipt { request, outcome, footprint: footprint.clone() });
                }
            }
        }
        receipts
    }

    /// Whether a request has a receipt here, and which region applied it.
    pub fn applied_by(&self, request: Request) -> Option<RegionId> {
        Some(self.answers.footprint(request)?.region)
    }

    /// Stores the receipts of those `received` records that this shard now has. One that lost a merge has not taken effect.
    pub(super) fn accept_receipts(&mut self, receipts: Vec<Receipt>, received: &BTreeMap<Key, Rank>) {
        for receipt in receipts {
            let is_current = |(key, rank): &&(Key, Rank)| {
                let sent = received.get(key).filter(|sent| *sent >= rank);
                sent.zip(self.home_and_version(key)).is_some_and(|(sent, (home, it))| {
                    (it.incarnation, it.version) == *sent && self.residency.allows(self.region, key.namespace(), home)
                })
            };
            if let Some(slot) = receipt.footprint.keys.iter().find(is_current).map(|(key, _)| key.slot()) {
                self.answers.import(slot, receipt);
            }
        }
    }

    /// Whether another region may have to recognise or reconcile a command. A store migration relays its own results.
    pub(super) fn may_be_handed_over(&self, rules: &Rules, op: &Op) -> bool {
        self.edition >= Edition::Format14
            && !self.is_alone()
            && !op.concerns_no_session()
            && rules.migration_home.is_none()
    }

    /// The footprint of a command that has named these keys and had these effects.
    pub(super) fn footprint(&self, named: &[Key], effects: &[Effect]) -> Footprint {
        // A refusal has to travel too, or its retry could overtake a later write of its pipeline. A touch is simply repeated.
        let keys = match effects {
            [] => named.iter().map(|key| (key.clone(), self.rank(key).unwrap_or_default())).collect(),
            _ => changed_by(effects),
        };
        Footprint { region: self.region, keys }
    }

    /// Sends the records of an inherited write to this shard's followers, so that their confirmation of the retry covers it.
    pub(super) fn announce_inherited(&self, request: Request, effects: &mut Vec<Effect>) {
        let footprint = self.answers.footprint(request).filter(|footprint| footprint.region != self.region);
        effects.extend(footprint.iter().flat_map(|footprint| &footprint.keys).filter_map(|(key, _)| {
            let record = self.records.get(key).filter(|record| self.orders(key, record))?;
            Some(Effect {
                key: key.clone(),
                event: Event::Touched,
                record: record.into(),
                told: true,
                created: false,
                deleted: None,
                edited: None,
            })
        }));
    }
}

/// The last rank of each key of which more than the idle deadline has changed.
pub(super) fn changed_by(effects: &[Effect]) -> SmallVec<(Key, Rank), 1> {
    let changes = effects.iter().rev().filter(|effect| effect.event != Event::Touched);
    let mut changed = SmallVec::from_iter(changes.map(|effect| (effect.key.clone(), effect.record.header().rank())));
    changed.sort_by(|(one, _), (other, _)| one.cmp(other));
    changed.dedup_by(|(one, _), (other, _)| one == other);
    changed
}

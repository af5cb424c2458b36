//! Digests of the sessions whose writes this shard orders, and of its replicas of others: see `crate::digest`.

use super::{HomeEpochs, State};
use crate::{
    digest::{self, SlotDigest},
    ids::{Key, NamespaceId, RegionId, Slot, position},
    session::{Life, Record},
};
use std::{collections::BTreeMap, sync::Arc};

impl State {
    /// Digests of the sessions whose writes this shard orders, for the slots from `first` to `last`. Slots that never
    /// had a session are left out, and so are sessions that region `to` may not hold.
    pub fn digests(&self, to: RegionId, first: Slot, last: Slot) -> Vec<SlotDigest> {
        let known = self.sequences.range(first.number()..=last.number());
        let mut digests: BTreeMap<Slot, (u64, u64)> = known.map(|(slot, sequence)| (slot, (sequence, 0))).collect();
        for (key, record) in self.shared_in((first, last), to).filter(|(key, record)| self.is_primary_of(key, record)) {
            let (sequence, sum) = digests.entry(key.slot()).or_default();
            *sequence = record.version.sequence.max(*sequence);
            if record.life == Life::Live {
                *sum = digest::share(&key, &record).wrapping_add(*sum);
            }
        }
        digests.into_iter().map(|(slot, (sequence, sum))| SlotDigest { slot, sequence, sum }).collect()
    }

    /// The slots of `digests` in which the copies here differ from the source, which acts for `homes`. Call this once
    /// everything that the source had changed by then has been applied. Slots with later changes are skipped, because
    /// they cannot be compared; if another region may act for one of the home regions, nothing is compared.
    pub fn differing(&self, (source, homes): (RegionId, &HomeEpochs), digests: &[SlotDigest]) -> Vec<Slot> {
        let spoken_for = self.authoritative_homes(homes, false);
        if spoken_for.len() < homes.len() {
            return Vec::new();
        }
        let differs = |digest: &&SlotDigest| {
            let SlotDigest { slot, sequence, sum } = **digest;
            let mut here: u64 = 0;
            for (key, record) in
                self.shared_in((slot, slot), source).filter(|(_, record)| spoken_for.contains(&record.home))
            {
                if record.version.sequence > sequence {
                    return false;
                }
                if record.life == Life::Live {
                    here = here.wrapping_add(digest::share(&key, &record));
                }
            }
            here != sum
        };
        digests.iter().filter(differs).map(|digest| digest.slot).collect()
    }

    /// The records in these slots that this region and another one both hold.
    fn shared_in(&self, (first, last): (Slot, Slot), other: RegionId) -> impl Iterator<Item = (Key, Arc<Record>)> {
        let from = Key::lowest(position(first, NamespaceId(0), 0));
        let here = self.records.range(from..).take_while(move |(key, _)| key.slot() <= last);
        here.filter(move |(key, record)| self.residency.is_shared((self.region, other), key, record))
    }
}

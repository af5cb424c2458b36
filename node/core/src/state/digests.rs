//! Digests of the sessions whose writes this shard orders, and of its replicas of others: see `crate::digest`.

use super::{HomeEpochs, State};
use crate::{
    digest::SlotDigest,
    ids::{RegionId, Slot},
};

impl State {
    /// Digests of the sessions whose writes this shard orders, for the slots from `first` to `last`. Slots that never
    /// had a session are left out, and so are sessions that region `to` may not hold.
    pub fn digests(&self, to: RegionId, first: Slot, last: Slot) -> Vec<SlotDigest> {
        let digest = |slot| {
            let (held, used) =
                (self.shared_sum(slot, to, |home| self.acts_for(home).is_some()), self.sequences.get(slot));
            let (sequence, sum) = held.or((used > 0).then_some((0, 0)))?;
            Some(SlotDigest { slot, sequence: sequence.max(used), sum })
        };
        (first.number()..=last.number()).filter_map(Slot::new).filter_map(digest).collect()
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
            let (sequence, sum) =
                self.shared_sum(digest.slot, source, |home| spoken_for.contains(&home)).unwrap_or_default();
            sequence <= digest.sequence && sum != digest.sum
        };
        digests.iter().filter(differs).map(|digest| digest.slot).collect()
    }

    /// The highest sequence and the sum of a slot's records that this region and another one both hold, if their home region `counts`.
    fn shared_sum(&self, slot: Slot, other: RegionId, counts: impl Fn(RegionId) -> bool) -> Option<(u64, u64)> {
        let is_shared = |home, reach| [self.region, other].iter().all(|it| self.residency.reaches(*it, home, reach));
        self.records.with_sums(slot, &self.residency, |sums| {
            let shared = sums.iter().filter(|sum| counts(sum.home) && is_shared(sum.home, sum.reach));
            shared.map(|sum| (sum.sequence, sum.live)).reduce(|all, one| (all.0.max(one.0), all.1.wrapping_add(one.1)))
        })
    }
}

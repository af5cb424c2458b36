//! Running sums of each slot's records, so that a [digest](crate::digest) need not walk them.
//!
//! A slot has sums from its first comparison on. Only leaders compare, so other replicas and single regions pay nothing.

use crate::{
    Key, Life, Record, RegionId, Slot, digest,
    residency::{Reach, Residency},
};
use std::sync::Arc;

/// Sums cannot show that memory was damaged, so a slot is walked again after at most so many comparisons.
const USES_MAX: u16 = 128;

/// The records of a slot that the same regions compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::state) struct Sum {
    pub home: RegionId,
    pub reach: Reach,
    /// The highest sequence of their versions.
    pub sequence: u64,
    /// The sum over those that are live.
    pub live: u64,
}

#[derive(Debug, Default)]
pub(super) struct Sums {
    /// The rules by which records were grouped.
    residency: Arc<Residency>,
    /// By slot number.
    slots: Vec<SlotSums>,
}

#[derive(Debug, Default)]
struct SlotSums {
    sums: Option<Vec<Sum>>,
    uses: u16,
}

impl Sums {
    /// The sums of a slot. Calls `walk` for its records if they have to be computed.
    pub fn of_slot<I>(&mut self, slot: Slot, residency: &Arc<Residency>, walk: impl FnOnce() -> I) -> &[Sum]
    where
        I: Iterator<Item = (Key, Arc<Record>)>,
    {
        if !Arc::ptr_eq(&self.residency, residency) {
            *self = Self { residency: residency.clone(), slots: Vec::new() };
        }
        let number = usize::from(slot.number());
        self.slots.resize_with(self.slots.len().max(number + 1), SlotSums::default);
        let SlotSums { sums, uses } = &mut self.slots[number];
        // Slots take turns, to spread the work.
        *uses = (*uses + 1) % USES_MAX;
        sums.take_if(|_| *uses == slot.number() % USES_MAX);
        sums.get_or_insert_with(|| {
            let mut sums = Vec::new();
            for (key, record) in walk() {
                add(&mut sums, Sum::of(residency, &key, &record, |record| digest::share(&key, record)));
            }
            sums
        })
    }

    /// Notes that the record under `key` has changed. `share` gives the [`digest::share`] of either.
    pub fn replace(
        &mut self,
        key: &Key,
        before: Option<&Record>,
        after: Option<&Record>,
        share: impl Fn(&Record) -> u64,
    ) {
        let Some(slot) = self.slots.get_mut(usize::from(key.slot().number())) else { return };
        let Some(sums) = &mut slot.sums else { return };
        let [before, after] = [before, after].map(|record| Some(Sum::of(&self.residency, key, record?, &share)));
        after.into_iter().for_each(|after| add(sums, after));
        let Some(before) = before else { return };
        let keeps_sequence = after.is_some_and(|after| after.is_with(&before) && after.sequence == before.sequence);
        match sums.iter_mut().find(|sum| sum.is_with(&before)) {
            Some(sum) if keeps_sequence || before.sequence < sum.sequence => {
                sum.live = sum.live.wrapping_sub(before.live)
            }
            // Only a walk finds the next highest sequence.
            _ => slot.sums = None,
        }
    }
}

impl Sum {
    fn of(residency: &Residency, key: &Key, record: &Record, share: impl Fn(&Record) -> u64) -> Self {
        let live = if record.life == Life::Live { share(record) } else { 0 };
        Self { home: record.home, reach: residency.reach(key, record), sequence: record.version.sequence, live }
    }

    fn is_with(&self, other: &Self) -> bool {
        (self.home, self.reach) == (other.home, other.reach)
    }
}

fn add(sums: &mut Vec<Sum>, more: Sum) {
    match sums.iter_mut().find(|sum| sum.is_with(&more)) {
        Some(sum) => (sum.sequence, sum.live) = (sum.sequence.max(more.sequence), sum.live.wrapping_add(more.live)),
        None => sums.push(more),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Expiry, NamespaceId, State,
        samples::{command, set},
        state::records::Records,
    };
    use proptest::prelude::*;

    fn key(namespace: u32, number: u8) -> Key {
        Key::new(NamespaceId(namespace), format!("{{tag}}{number}").as_bytes()).expect("a key")
    }

    fn record((home, sequence, is_live): (u16, u64, bool)) -> Arc<Record> {
        let mut effects = Vec::new();
        State::new(RegionId(home), 1).apply(1, command("s", set("value", Expiry::Default)), &mut effects);
        let mut record = Record::clone(&effects[0].record);
        record.version.sequence = sequence;
        record.life = if is_live { Life::Live } else { Life::Dead { at: 1, collect_at: 2, expired: false } }.into();
        Arc::new(record)
    }

    proptest! {
        #[test]
        fn running_sums_equal_those_of_a_walk(
            steps in prop::collection::vec((0..2_u32, 0..4_u8, prop::option::of((0..2_u16, 0..6_u64, any::<bool>()))), 0..60),
            pinned_from in 0..60_usize,
        ) {
            let pinned = Residency { version: 1, staying: [NamespaceId(1)].into(), ..Residency::default() };
            let (rules, mut records) = ([Arc::default(), Arc::new(pinned)], Records::default());
            for (step, (namespace, number, after)) in steps.into_iter().enumerate() {
                let key = key(namespace, number);
                match after {
                    Some(after) => records.insert(&key, record(after)),
                    None => records.remove(&key),
                };
                let residency = &rules[usize::from(step >= pinned_from)];
                let running = records.with_sums(key.slot(), residency, <[Sum]>::to_vec);
                let walked = Sums::default().of_slot(key.slot(), residency, || records.iter()).to_vec();
                prop_assert!(running.len() == walked.len() && walked.iter().all(|sum| running.contains(sum)));
            }
        }
    }

    #[test]
    fn a_slot_is_seldom_walked_but_damaged_memory_is_found() {
        let (mut sums, residency, key, mut walks) = (Sums::default(), Arc::default(), key(0, 0), 0);
        let mut sum_with = |sequence| {
            let walk = || {
                walks += 1;
                [(key.clone(), record((0, sequence, true)))].into_iter()
            };
            sums.of_slot(key.slot(), &residency, walk)[0].live
        };
        let intact = sum_with(1);
        let damaged = Vec::from_iter((0..USES_MAX).map(|_| sum_with(2)));
        assert_ne!(damaged.last(), Some(&intact));
        assert_eq!(walks, 2);
    }
}

//! When replicas are compared with their source region: one part of a stream's slots at a time, so that a round over
//! all slots is spread out and never causes much load at once.

use sojourn_core::{Slot, ids::SLOTS};
use std::time::Duration;

/// The number of parts into which the slots are divided.
const PARTS: u16 = 12;

/// How many slots are digested without yielding to other tasks, unless they hold too much.
const SLOTS_AT_ONCE: u16 = 64;

/// How many records are digested without yielding. Writes to the shard wait meanwhile.
const RECORDS_AT_ONCE: usize = 8_192;

/// How many slots to digest at once in a shard that has so many records in so many slots.
pub(crate) fn slots_at_once(records: usize, slots: u32) -> u16 {
    let fitting = RECORDS_AT_ONCE.saturating_mul(slots.max(1) as usize) / records.max(1);
    u16::try_from(fitting).unwrap_or(u16::MAX).clamp(1, SLOTS_AT_ONCE)
}

/// The pause between two parts, if every slot is compared once per `round`.
pub(crate) fn pause(round: Duration) -> Duration {
    (round / u32::from(PARTS)).max(Duration::from_millis(10))
}

/// Those of the slots that belong to part `turn`; turns are counted on without end, and the parts repeat.
pub(crate) fn part(slots: &[(Slot, Slot)], turn: u64) -> Vec<(Slot, Slot)> {
    let width = SLOTS.div_ceil(PARTS);
    let begin = u16::try_from(turn % u64::from(PARTS)).unwrap_or_default() * width;
    let (begin, end) = (begin, (begin + width).min(SLOTS) - 1);
    let within = slots.iter().filter_map(|(first, last)| {
        let (first, last) = (first.number().max(begin), last.number().min(end));
        if first <= last { Slot::new(first).zip(Slot::new(last)) } else { None }
    });
    within.collect()
}

/// The same slots in ranges of at most `length`.
pub(crate) fn runs(slots: &[(Slot, Slot)], length: u16) -> impl Iterator<Item = (Slot, Slot)> {
    slots.iter().flat_map(move |(first, last)| {
        let (first, last) = (first.number(), last.number());
        let begins = (first..=last).step_by(usize::from(length));
        begins.filter_map(move |begin| Slot::new(begin).zip(Slot::new(begin.saturating_add(length - 1).min(last))))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: u16, last: u16) -> (Slot, Slot) {
        (Slot::new(first).expect("a slot"), Slot::new(last).expect("a slot"))
    }

    fn numbers(slots: impl IntoIterator<Item = (Slot, Slot)>) -> Vec<u16> {
        slots.into_iter().flat_map(|(first, last)| first.number()..=last.number()).collect()
    }

    #[test]
    fn one_round_is_every_slot_once() {
        let slots = [range(5, 4_000), range(4_002, 4_002), range(16_000, SLOTS - 1)];
        let round: Vec<u16> = (7..7 + u64::from(PARTS)).flat_map(|turn| numbers(part(&slots, turn))).collect();
        let mut sorted = round.clone();
        sorted.sort_unstable();
        assert_eq!(sorted, numbers(slots));
        assert!((0..20).all(|turn| numbers(part(&slots, turn)).len() <= 1_366));
    }

    #[test]
    fn what_is_digested_at_once_does_not_grow_with_the_shard() {
        let at_once = |records| slots_at_once(records, 4_096);
        assert_eq!([0, 10_000, 500_000, 1_000_000, 100_000_000].map(at_once), [64, 64, 64, 33, 1]);
        assert_eq!(slots_at_once(100, 0), 64);
    }

    #[test]
    fn runs_are_short_and_leave_nothing_out() {
        let slots = [range(5, 400), range(402, 402), range(16_000, SLOTS - 1)];
        assert!(runs(&slots, 64).all(|(first, last)| last.number() - first.number() < 64));
        assert_eq!(numbers(runs(&slots, 64)), numbers(slots));
    }
}

//! From which regions the sessions of a shard are used. Only its leader counts that, in memory.

use parking_lot::Mutex;
use sojourn_core::{
    Key, RegionId, Stamp,
    follow_user::{TravelPolicy, Uses},
};
use std::collections::BTreeMap;

/// How many sessions of a shard are counted. With one more, all counts start again.
const COUNTED_MAX: usize = 65_536;

/// The counts of one shard.
#[derive(Default)]
pub(crate) struct UseCounts {
    known: Mutex<BTreeMap<Key, Uses>>,
}

impl UseCounts {
    /// Counts a use of a session from region `from`. If the session should move, returns the region to move it to,
    /// and forgets its count.
    pub fn note(&self, key: &Key, from: RegionId, (home, has_moved): (RegionId, bool), now: Stamp) -> Option<RegionId> {
        let policy = TravelPolicy::default();
        let mut known = self.known.lock();
        // A session that is used only at home needs no count.
        if from == home && !known.contains_key(key) {
            return None;
        }
        if known.len() >= COUNTED_MAX && !known.contains_key(key) {
            known.clear();
        }
        let uses = known.entry(key.clone()).or_default();
        if has_moved {
            uses.note_sole(from, home, now, &policy).then_some(())?;
        } else {
            uses.note(from, home, now, &policy);
        }
        let to = uses.should_move(&policy)?;
        known.remove(key);
        Some(to)
    }

    pub fn is_counted(&self, key: &Key) -> bool {
        self.known.lock().contains_key(key)
    }

    /// The other region that a session is used from most, as far as that was counted.
    pub fn mostly_from(&self, key: &Key) -> Option<RegionId> {
        self.known.lock().get(key)?.mostly_from()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::NamespaceId;

    const NA: RegionId = RegionId(0);
    const EU: RegionId = RegionId(1);

    fn key(number: usize) -> Key {
        Key::new(NamespaceId(0), &number.to_be_bytes()).expect("a key")
    }

    #[test]
    fn a_session_is_sent_off_once_and_counted_anew() {
        let counts = UseCounts::default();
        let uses = |from, count: usize| (0..count).filter_map(|_| counts.note(&key(1), from, (NA, false), 1)).count();
        assert_eq!(uses(NA, 100), 0);
        let needed = usize::from(TravelPolicy::default().uses_min);
        assert_eq!((uses(EU, needed - 1), uses(EU, 1)), (0, 1));
        assert_eq!(uses(EU, needed - 1), 0, "it was not let go, or came back");
    }

    #[test]
    fn a_key_that_regions_use_in_bursts_moves_once_and_a_user_again_after_a_minute() {
        let (counts, mut home, mut moves) = (UseCounts::default(), NA, Vec::new());
        for second in 0..2_000 {
            let from = if second < 1_800 { RegionId(second / 20 % 3) } else { NA };
            if let Some(to) = counts.note(&key(1), from, (home, !moves.is_empty()), 1_000 * u64::from(second)) {
                home = to;
                moves.push((second, to));
            }
        }
        assert_eq!(moves, [(27, EU), (1_860, NA)]);
    }

    #[test]
    fn what_is_counted_is_bounded() {
        let counts = UseCounts::default();
        for number in 0..=COUNTED_MAX {
            counts.note(&key(number), EU, (NA, false), 1);
        }
        assert!(counts.known.lock().len() <= COUNTED_MAX);
    }
}

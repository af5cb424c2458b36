//! Finds visitors who cannot log in, because their framework reuses the id of a login that was ended.
//!
//! Dropping a late save is what `after_destroy = anonymous` is for, and several may follow one logout. Only a key that is tried again
//! after those have ended shows a user at a login form.

use parking_lot::Mutex;
use sojourn_core::{Key, NamespaceId};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// How far apart the late saves of one key are at most, as a rule.
const LATE_SAVES_WITHIN: Duration = Duration::from_secs(10);

/// How long after its last dropped save a key is remembered.
const REMEMBERED_FOR: Duration = Duration::from_secs(300);

const KEYS_MAX: usize = 1_024;

struct Drops {
    first: Instant,
    last: Instant,
}

/// The keys whose saves this node has dropped lately, by their hashes.
#[derive(Default)]
pub struct DroppedLogins(Mutex<BTreeMap<(NamespaceId, u64), Drops>>);

impl DroppedLogins {
    pub fn note(&self, key: &Key, now: Instant) {
        let (mut keys, name) = (self.0.lock(), (key.namespace(), key.hash()));
        keys.retain(|_, drops| now.duration_since(drops.last) < REMEMBERED_FOR);
        if keys.len() < KEYS_MAX || keys.contains_key(&name) {
            keys.entry(name).or_insert(Drops { first: now, last: now }).last = now;
        }
    }

    /// How many keys of each namespace were tried again.
    pub fn repeated(&self, now: Instant) -> BTreeMap<NamespaceId, u64> {
        let mut counts = BTreeMap::new();
        for ((namespace, _), Drops { first, last }) in self.0.lock().iter() {
            if last.duration_since(*first) >= LATE_SAVES_WITHIN && now.duration_since(*last) < REMEMBERED_FOR {
                *counts.entry(*namespace).or_default() += 1;
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_saves_do_not_count_but_a_second_login_does_for_five_minutes() {
        let (dropped, began) = (DroppedLogins::default(), Instant::now());
        let (key, at) =
            (Key::new(NamespaceId(3), b"a").expect("an id"), |seconds| began + Duration::from_secs(seconds));
        [0, 1, 9].into_iter().for_each(|seconds| dropped.note(&key, at(seconds)));
        assert_eq!(dropped.repeated(at(20)), [].into());
        dropped.note(&key, at(30));
        assert_eq!(dropped.repeated(at(329)), [(NamespaceId(3), 1)].into());
        assert_eq!(dropped.repeated(at(330)), [].into());
    }
}

//! Tells in the application's log what each request saves: for whoever wonders why a session grows. Names and sizes of values
//! are told, never the values.

use super::state::Changes;
use bytes::Bytes;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// From these sizes of a session on, the line is a warning or an error.
const WARN_BYTES: usize = 50 << 10;
const ERROR_BYTES: usize = 100 << 10;

/// How many of the largest values are named.
const LARGEST_NAMED: usize = 3;

/// What a save has changed in a session.
#[derive(Debug, Default, PartialEq, Eq)]
struct Saved {
    added: BTreeSet<String>,
    changed: BTreeSet<String>,
    removed: BTreeSet<String>,
    /// The size of the whole session after it, as far as this request knows it.
    bytes: usize,
    /// The names and sizes of the largest values.
    largest: Vec<(String, usize)>,
}

impl Saved {
    fn new(before: &BTreeMap<Bytes, Bytes>, changes: &Changes) -> Self {
        let mut saved = Self::default();
        let mut after: BTreeMap<&[u8], usize> = before.iter().map(|(key, value)| (&**key, value.len())).collect();
        for (key, value) in changes {
            let was_there = after.remove(key.as_bytes()).is_some();
            let list = match (value, was_there) {
                (Some(_), false) => &mut saved.added,
                (Some(_), true) => &mut saved.changed,
                (None, _) => &mut saved.removed,
            };
            list.insert(key.clone());
            after.extend(value.as_ref().map(|value| (key.as_bytes(), value.len())));
        }
        saved.bytes = after.iter().map(|(key, bytes)| key.len() + bytes).sum();
        let named = after.into_iter().map(|(key, bytes)| (String::from_utf8_lossy(key).into_owned(), bytes));
        saved.largest = named.collect();
        saved.largest.sort_by_key(|(_, bytes)| Reverse(*bytes));
        saved.largest.truncate(LARGEST_NAMED);
        saved
    }
}

/// Writes one line about a save. `before` is the session as the request knew it.
pub(super) fn tell(before: &BTreeMap<Bytes, Bytes>, changes: &Changes) {
    let Saved { added, changed, removed, bytes, largest } = Saved::new(before, changes);
    match bytes {
        ERROR_BYTES.. => tracing::error!(?added, ?changed, ?removed, bytes, ?largest, "saved a very large session"),
        WARN_BYTES.. => tracing::warn!(?added, ?changed, ?removed, bytes, ?largest, "saved a large session"),
        _ => tracing::info!(?added, ?changed, ?removed, bytes, ?largest, "saved a session"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_is_told_by_names_and_sizes() {
        let before = [("a", "1"), ("b", "22"), ("c", "333")].map(|(key, value)| (Bytes::from(key), Bytes::from(value)));
        let change = |key: &str, value: Option<&'static str>| (key.to_owned(), value.map(Bytes::from));
        let changes = [change("a", None), change("b", Some("55555")), change("d", Some("4444")), change("e", None)];
        let saved = Saved::new(&before.into(), &changes.into());
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
        assert_eq!((saved.added, saved.changed, saved.removed), (names(&["d"]), names(&["b"]), names(&["a", "e"])));
        assert_eq!((saved.bytes, saved.largest.len()), (15, 3));
        assert_eq!(saved.largest[0], ("b".to_owned(), 5));
    }
}

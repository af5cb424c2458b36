//! What a browser keeps while the store cannot save it, and how that meets what the store has. Pure, without IO.
//!
//! A change replaces the saved value only if it was made from that very value. Otherwise members of maps and lists are united, and
//! where that does not help, one side wins.

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use serde_json::Value;
use std::collections::BTreeMap;

/// The changes that a browser keeps, by key.
pub(super) type Kept = BTreeMap<String, Change>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    /// JSON, or `None` for a value that was removed.
    pub value: Option<Bytes>,
    /// The [`mark`] of the saved value from which it was made; `None` if none was read.
    pub over: Option<u64>,
    /// Whether it was merged, and some of it has lost. It stays for a handler that asks.
    pub has_lost: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Winner {
    Saved,
    Kept,
}

/// A value after a merge.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Merged {
    pub value: Option<Bytes>,
    /// Whether it consists of both sides.
    pub is_united: bool,
    /// Whether some of the change is missing in it.
    pub has_lost: bool,
}

/// Tells a value from others in eight bytes, since a cookie has no room for it.
pub(super) fn mark(value: &Bytes) -> u64 {
    u64::from_be_bytes(digest(&SHA256, value).as_ref().first_chunk().copied().unwrap_or_default())
}

impl Change {
    pub fn merged(&self, saved: Option<&Bytes>, winner: Winner) -> Merged {
        let kept = Merged { value: self.value.clone(), is_united: false, has_lost: false };
        if saved.map(mark) == self.over || saved == self.value.as_ref() {
            return kept;
        }
        let parsed = |json: Option<&Bytes>| serde_json::from_slice::<Value>(json?).ok();
        match (parsed(saved), parsed(self.value.as_ref())) {
            (Some(mut all @ Value::Object(_)), Some(more @ Value::Object(_)))
            | (Some(mut all @ Value::Array(_)), Some(more @ Value::Array(_))) => {
                let has_lost = unite(&mut all, more, winner);
                Merged { value: Some(all.to_string().into()), is_united: true, has_lost }
            }
            _ if winner == Winner::Kept => kept,
            _ => Merged { value: saved.cloned(), is_united: false, has_lost: true },
        }
    }
}

/// Adds to what is saved. Doing it again adds nothing, since a browser may send its cookie twice. Returns whether some of `kept` has
/// lost.
fn unite(saved: &mut Value, kept: Value, winner: Winner) -> bool {
    match (saved, kept) {
        (Value::Object(saved), Value::Object(kept)) => {
            let mut has_lost = false;
            for (name, member) in kept {
                match saved.get_mut(&name) {
                    Some(saved) => has_lost |= unite(saved, member, winner),
                    None => drop(saved.insert(name, member)),
                }
            }
            has_lost
        }
        (Value::Array(saved), Value::Array(mut kept)) => {
            for member in saved.iter() {
                if let Some(same) = kept.iter().position(|other| other == member) {
                    kept.remove(same);
                }
            }
            saved.extend(kept);
            false
        }
        (saved, kept) if winner == Winner::Kept => {
            *saved = kept;
            false
        }
        (saved, kept) => *saved != kept,
    }
}

/// As JSON for the cookie. Earlier versions wrote `[time, {key: value}]`; what came since is a third member.
pub(super) fn written(kept: &Kept, now_s: u64) -> Option<Vec<u8>> {
    let values: BTreeMap<_, _> =
        kept.iter().map(|(key, change)| (key, change.value.as_deref().map(String::from_utf8_lossy))).collect();
    let more: Vec<_> = kept.values().map(|change| (change.over, change.has_lost)).collect();
    serde_json::to_vec(&(now_s, values, more)).ok()
}

/// The changes in a cookie, and when it was written.
pub(super) fn read(json: &[u8]) -> Option<(Kept, u64)> {
    type Values = BTreeMap<String, Option<String>>;
    let earlier = |_| serde_json::from_slice(json).map(|(at_s, values)| (at_s, values, Vec::new()));
    let (at_s, values, more): (u64, Values, Vec<(Option<u64>, bool)>) =
        serde_json::from_slice(json).or_else(earlier).ok()?;
    let all = values.into_iter().zip(more.into_iter().chain(std::iter::repeat((None, false))));
    let kept =
        all.map(|((key, value), (over, has_lost))| (key, Change { value: value.map(Into::into), over, has_lost }));
    Some((kept.collect(), at_s))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(text: &'static str) -> Option<Bytes> {
        (text != "-").then(|| Bytes::from(text))
    }

    #[test]
    fn what_was_not_read_is_never_replaced() {
        for (read, kept, saved, merged, has_lost) in [
            ("-", r#"{"pen":1}"#, r#"{"book":2}"#, r#"{"book":2,"pen":1}"#, false),
            ("-", r#"{"book":1,"pen":1}"#, r#"{"book":2}"#, r#"{"book":2,"pen":1}"#, true),
            ("-", r#"{"items":["pen"]}"#, r#"{"items":["book"]}"#, r#"{"items":["book","pen"]}"#, false),
            ("-", "[1,1,2]", "[3,1]", "[3,1,1,2]", false),
            ("-", "1", "2", "2", true),
            ("-", "[1]", "{}", "{}", true),
            ("-", "-", "2", "2", true),
            ("-", "1", "-", "1", false),
            ("[1,2]", "[2]", "[1,2]", "[2]", false),
            ("2", "-", "2", "-", false),
            ("[1]", "[1,2]", "[1,3]", "[1,3,2]", false),
            ("[1]", "[1,2]", "-", "-", true),
            ("1", "2", "2", "2", false),
        ] {
            let change = Change { value: json(kept), over: json(read).as_ref().map(mark), has_lost: false };
            let once = change.merged(json(saved).as_ref(), Winner::Saved);
            assert_eq!((&once.value, once.has_lost), (&json(merged), has_lost), "{read} {kept} {saved}");
            assert_eq!(change.merged(once.value.as_ref(), Winner::Saved).value, once.value, "again: {kept} {saved}");
        }
    }

    #[test]
    fn who_takes_what_was_kept_still_loses_no_member() {
        let change = Change { value: json(r#"{"book":1}"#), over: None, has_lost: true };
        let merged = change.merged(json(r#"{"book":2,"pen":1}"#).as_ref(), Winner::Kept);
        assert_eq!((merged.value, merged.has_lost), (json(r#"{"book":1,"pen":1}"#), false));
    }

    #[test]
    fn the_cookie_of_an_earlier_version_is_read() {
        let change = |value| Change { value: json(value), over: None, has_lost: false };
        let kept = Kept::from([("a".to_owned(), change("[1]")), ("b".to_owned(), change("-"))]);
        assert_eq!(read(br#"[7,{"a":"[1]","b":null}]"#), Some((kept, 7)));
    }
}

//! What a field was, in a few bytes.

use super::object::{Field, Object};
use serde_json::Value;
use sha2::{Digest, Sha256};
use sojourn_core::{Key, minted_ids::MintKey};

/// The bytes that tell a name from others, and as many that tell a value.
pub const HALF_BYTES: usize = 6;

/// The size of a mark.
pub const MARK_BYTES: usize = 2 * HALF_BYTES;

/// The mark of a field: a hash of its name, then one of name and value.
pub type Mark = [u8; MARK_BYTES];

/// Computes the marks of one session.
///
/// They depend on a secret of the region, because applications may show them: a hash of a short value could be guessed otherwise.
/// They depend on the session's id too, so that marks in a copy of a session are not taken for its own.
pub struct Marker(Sha256);

impl Marker {
    /// For the session under `key`.
    pub fn new(secret: &MintKey, key: &Key) -> Self {
        let mut hash = Sha256::new();
        hash.update(secret.bytes());
        hash.update(key.namespace().0.to_be_bytes());
        hash.update((key.id().len() as u64).to_be_bytes());
        hash.update(key.id());
        Self(hash)
    }

    /// What tells the session from others.
    pub fn of_session(&self) -> [u8; HALF_BYTES] {
        self.half("", "")
    }

    /// The mark of a field, in whatever way its value is written.
    pub fn mark(&self, field: &Field<'_>) -> Mark {
        let value = serde_json::from_str::<Value>(field.value_text);
        let value = value.map_or_else(|_too_deep| field.value_text.to_owned(), |value| value.to_string());
        let mut mark = [0; MARK_BYTES];
        mark[..HALF_BYTES].copy_from_slice(&self.half(&field.name, ""));
        mark[HALF_BYTES..].copy_from_slice(&self.half(&field.name, &value));
        mark
    }

    fn half(&self, name: &str, value: &str) -> [u8; HALF_BYTES] {
        let mut hash = self.0.clone();
        hash.update((name.len() as u64).to_be_bytes());
        hash.update(name);
        hash.update(value);
        let mut half = [0; HALF_BYTES];
        half.copy_from_slice(&hash.finalize()[..HALF_BYTES]);
        half
    }
}

/// What somebody knows of a session: the marks of its fields, sorted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known(pub Vec<Mark>);

/// What became of a field since somebody knew it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Since {
    /// It has the same value.
    Same,
    /// It has another value.
    Changed,
    /// It was not there.
    Added,
}

impl Known {
    /// Everything about `object`.
    pub fn of(marker: &Marker, object: &Object<'_>) -> Self {
        let mut marks: Vec<Mark> = object.0.iter().map(|field| marker.mark(field)).collect();
        marks.sort_unstable();
        Self(marks)
    }

    /// What became of the field that has this mark.
    pub fn since(&self, mark: &Mark) -> Since {
        match self.0.binary_search_by(|known| known[..HALF_BYTES].cmp(&mark[..HALF_BYTES])) {
            Err(_unknown) => Since::Added,
            Ok(at) if self.0[at] == *mark => Since::Same,
            Ok(_) => Since::Changed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::NamespaceId;

    fn known(id: &str, value: &str) -> Known {
        let key = Key::new(NamespaceId(1), id.as_bytes()).unwrap();
        Known::of(&Marker::new(&MintKey::new([7; 32]), &key), &Object::parse(value.as_bytes()).unwrap())
    }

    #[test]
    fn only_another_value_is_a_change_and_only_in_the_same_session() {
        let written = [r#"{"a":{"x":1,"y":"é/"},"b":[]}"#, r#"{ "b": [ ], "a": {"y": "\u00e9\/", "x": 1} }"#];
        assert_eq!(known("s", written[0]), known("s", written[1]));
        assert_ne!(known("s", written[0]), known("t", written[0]));
        let (read, now) = (known("s", r#"{"a":1,"b":2}"#), known("s", r#"{"a":1,"b":3,"c":1}"#));
        let mut since: Vec<Since> = now.0.iter().map(|mark| read.since(mark)).collect();
        since.sort_by_key(|since| *since as u8);
        assert_eq!(since, [Since::Same, Since::Changed, Since::Added]);
    }
}

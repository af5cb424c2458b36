//! The keys that encrypt the values of sessions.
//!
//! A ring is a text with one key a line, `NAME BASE64-OF-32-BYTES`, the newest one first. All of its keys open; which one
//! encrypts is agreed on: see [`super::rotation`]. `#` begins a comment.

use crate::rpc::messages::status::KeyMark;
use base64::{Engine, engine::general_purpose::STANDARD};
use parking_lot::RwLock;
use ring::{
    aead::{AES_256_GCM, LessSafeKey, UnboundKey},
    error::Unspecified,
    hmac,
};
use std::{fmt, sync::Arc};

/// The size of a key.
pub const KEY_BYTES: usize = 32;

/// The longest name of a key. Each value that it encrypts names it.
pub const NAME_BYTES_MAX: usize = 32;

/// Why a text is no key ring. Says nothing of its secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRing {
    /// A line cannot be understood.
    #[error(
        "line {0} is not a valid key: expected a name of 1 to {NAME_BYTES_MAX} letters, digits or any of `_ - .`, a \
         space, and {KEY_BYTES} random bytes in base64; generate one with `sojourn keys new`"
    )]
    Line(usize),
    /// Two keys have one name.
    #[error("duplicate key name `{0}`: give each key a unique name, and do not rename a key while it is in use")]
    Twice(String),
    /// There are only comments.
    #[error("the key ring contains no key; generate one with `sojourn keys new`")]
    Empty,
}

/// One key.
#[derive(Clone)]
pub struct SealingKey {
    name: String,
    secret: hmac::Key,
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealingKey({})", self.name)
    }
}

impl SealingKey {
    fn parse(line: &str) -> Option<Self> {
        let (name, secret) = line.split_once(char::is_whitespace)?;
        let secret = STANDARD.decode(secret.trim()).ok().filter(|secret| secret.len() == KEY_BYTES)?;
        is_name(name).then(|| Self { name: name.to_owned(), secret: hmac::Key::new(hmac::HMAC_SHA256, &secret) })
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// What others may know of it.
    pub fn mark(&self) -> KeyMark {
        let tag = hmac::sign(&self.secret, b"mark");
        let check = tag.as_ref().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        KeyMark { name: self.name.clone(), check }
    }

    /// The cipher for what is in this place, which only the names of the place lead to.
    ///
    /// So a value does not open in another place. And the nonces of one cipher are as many as the writes of one field, too few
    /// for two random ones to be equal; those of all sessions together would be too many after some weeks.
    ///
    /// # Errors
    /// None in practice: the key has the right length.
    pub(super) fn cipher(&self, place: [&[u8]; 3]) -> Result<LessSafeKey, Unspecified> {
        let mut derived = hmac::Context::with_key(&self.secret);
        for name in place {
            derived.update(&(name.len() as u64).to_be_bytes());
            derived.update(name);
        }
        UnboundKey::new(&AES_256_GCM, derived.sign().as_ref()).map(LessSafeKey::new)
    }
}

/// Whether a key may have this name.
pub fn is_name(name: &str) -> bool {
    let letters = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
    (1..=NAME_BYTES_MAX).contains(&name.len()) && letters
}

/// The keys of a ring, in its order.
#[derive(Clone, Debug, Default)]
pub struct Keys(Vec<SealingKey>);

impl Keys {
    /// Reads a ring.
    ///
    /// # Errors
    /// It has no key, or a line that is none.
    pub fn parse(text: &str) -> Result<Self, BadRing> {
        let mut keys: Vec<SealingKey> = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default().trim();
            if line.is_empty() {
                continue;
            }
            let key = SealingKey::parse(line).ok_or(BadRing::Line(number))?;
            if keys.iter().any(|known| known.name == key.name) {
                return Err(BadRing::Twice(key.name));
            }
            keys.push(key);
        }
        if keys.is_empty() { Err(BadRing::Empty) } else { Ok(Self(keys)) }
    }

    /// The key of this name.
    pub fn get(&self, name: &str) -> Option<&SealingKey> {
        self.0.iter().find(|key| key.name == name)
    }

    /// What others may know of them, in order.
    pub fn marks(&self) -> Vec<KeyMark> {
        self.0.iter().map(SealingKey::mark).collect()
    }
}

/// The ring that a node uses, empty at first. It is replaced as a whole.
#[derive(Debug, Default)]
pub struct KeyRing(RwLock<Arc<Keys>>);

impl KeyRing {
    /// Its present keys.
    pub fn keys(&self) -> Arc<Keys> {
        self.0.read().clone()
    }

    /// Uses other keys from now on.
    pub fn replace(&self, keys: Keys) {
        *self.0.write() = Arc::new(keys);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(name: &str, byte: u8) -> String {
        format!("{name} {}\n", STANDARD.encode([byte; KEY_BYTES]))
    }

    #[test]
    fn a_ring_is_read_in_its_order() {
        let text = format!("# ours\n\n{}  {}{}", line("2027-01", 1), line("b", 2), "# the end");
        let keys = Keys::parse(&text).expect("a ring");
        let marks = keys.marks();
        assert_eq!(marks.iter().map(|mark| &*mark.name).collect::<Vec<_>>(), ["2027-01", "b"]);
        assert_ne!(marks[0].check, marks[1].check);
        let same = Keys::parse(&line("b", 2)).expect("a ring").marks();
        assert_eq!(same[0], marks[1], "every node has the same mark of one key");
        assert!(keys.get("b").is_some() && keys.get("c").is_none());
        assert!(!format!("{keys:?}").contains("AQEB"));
    }

    #[test]
    fn what_is_no_ring_is_refused_without_its_secrets() {
        let short = format!("{}a {}\n", line("b", 1), STANDARD.encode([1; 16]));
        for (text, error) in [
            ("", BadRing::Empty),
            ("# only this", BadRing::Empty),
            ("a\n", BadRing::Line(1)),
            ("a not-base64", BadRing::Line(1)),
            (&short, BadRing::Line(2)),
            (&line("a/b", 1), BadRing::Line(1)),
            (&line("a", 1).repeat(2), BadRing::Twice("a".to_owned())),
        ] {
            assert_eq!(Keys::parse(text).err(), Some(error), "{text}");
        }
    }
}

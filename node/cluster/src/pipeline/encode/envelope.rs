//! One value in the form in which it is stored, and back.
//!
//! A stored value is the head of [`sojourn_core::stored_form`] and then its contents, compressed where that saves room. If it is
//! encrypted, the name of the key comes first, as `length u8 | name | nonce | ciphertext and tag`.

use super::key_ring::{Keys, SealingKey};
use ring::aead::{Aad, NONCE_LEN, Nonce};
use sojourn_core::{
    policy::Envelope,
    state::SESSION_BYTES_MAX,
    stored_form::{self, HEAD_BYTES},
};
use std::borrow::Cow;

/// As it was sent, because it looks like a stored value.
const AS_SENT: u8 = 0;
/// Compressed by zstd.
const COMPRESSED: u8 = 1;
/// Encrypted.
const SEALED: u8 = 2;
/// Compressed, then encrypted.
const SEALED_COMPRESSED: u8 = 3;

/// Values up to this size are not compressed.
const UNCOMPRESSED_BYTES_MAX: usize = 1 << 10;

/// The level of compression: higher ones take longer than the rest of a write.
const LEVEL: i32 = 1;

/// Why a value cannot be stored or opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeError {
    /// This node does not have the key.
    #[error(
        "the sessions are encrypted with the key `{0}`, which this node does not have: add it to the key ring file \
         (`sealing.keys`)"
    )]
    NoKey(String),
    /// The region has not agreed on a key.
    #[error(
        "the region has not activated an encryption key for this namespace yet: `sojourn keys show` reports what is \
         missing"
    )]
    NoneAgreed,
    /// The key does not open the value.
    #[error(
        "cannot decrypt a value with the key `{0}`: this node has a different key under that name, or the value is \
         corrupt or was copied from another session; compare the nodes' key ring files (`sealing.keys`)"
    )]
    Refused(String),
    /// The value was made by a later version, or is damaged.
    #[error(
        "a stored value is corrupt or has an encoding that this node does not support: upgrade all nodes to the same \
         version"
    )]
    Unknown,
}

/// Where a value belongs. It opens nowhere else.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    /// The name of its namespace.
    pub namespace: &'a str,
    /// The session's id.
    pub id: &'a [u8],
    /// The name of the field; empty for elements of lists, which move from field to field.
    pub field: &'a [u8],
}

impl Place<'_> {
    fn names(&self) -> [&[u8]; 3] {
        [self.namespace.as_bytes(), self.id, self.field]
    }
}

/// A value as the namespace wants it stored; `None` if it stays as it is.
///
/// # Errors
/// The key is missing.
pub fn store(
    value: &[u8],
    place: Place<'_>,
    envelope: &Envelope,
    keys: &Keys,
    nonce: impl FnOnce() -> [u8; NONCE_LEN],
) -> Result<Option<Box<[u8]>>, EnvelopeError> {
    let packed = if envelope.compress { compressed(value) } else { None };
    let (form, contents) = match &packed {
        None if envelope.seal => (SEALED, value),
        None if stored_form::is_stored(value) => (AS_SENT, value),
        None => return Ok(None),
        Some(packed) => (if envelope.seal { SEALED_COMPRESSED } else { COMPRESSED }, &packed[..]),
    };
    // What does not fit is larger than any session may be, and is refused for that.
    let head = stored_form::head(form, u32::try_from(value.len()).unwrap_or(u32::MAX));
    if !envelope.seal {
        return Ok(Some([&head[..], contents].concat().into()));
    }
    if envelope.key.is_empty() {
        return Err(EnvelopeError::NoneAgreed);
    }
    let key = keys.get(&envelope.key).ok_or_else(|| EnvelopeError::NoKey(envelope.key.clone()))?;
    seal(key, &head, contents, place, nonce()).map(Some)
}

fn compressed(value: &[u8]) -> Option<Vec<u8>> {
    if value.len() <= UNCOMPRESSED_BYTES_MAX {
        return None;
    }
    zstd::bulk::compress(value, LEVEL).ok().filter(|packed| packed.len() + HEAD_BYTES < value.len())
}

fn seal(
    key: &SealingKey,
    head: &[u8],
    contents: &[u8],
    place: Place<'_>,
    nonce: [u8; NONCE_LEN],
) -> Result<Box<[u8]>, EnvelopeError> {
    // Names of keys are short.
    let front = [head, &[key.name().len() as u8], key.name().as_bytes(), &nonce].concat();
    let mut sealed = contents.to_vec();
    let cipher = key.cipher(place.names()).map_err(|_| EnvelopeError::Refused(key.name().to_owned()))?;
    cipher
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(&front), &mut sealed)
        .map_err(|_| EnvelopeError::Refused(key.name().to_owned()))?;
    Ok([front, sealed].concat().into())
}

/// A stored value as it was sent; `None` if it is not stored in another form.
///
/// # Errors
/// The key is missing, or does not open it.
pub fn open(value: &[u8], place: Place<'_>, keys: &Keys) -> Result<Option<Box<[u8]>>, EnvelopeError> {
    let Some((form, plain_bytes, contents)) = stored_form::parts(value) else { return Ok(None) };
    let contents = match form {
        AS_SENT | COMPRESSED => Cow::Borrowed(contents),
        SEALED | SEALED_COMPRESSED => Cow::Owned(unsealed(value, place, keys)?),
        _later => return Err(EnvelopeError::Unknown),
    };
    if matches!(form, AS_SENT | SEALED) {
        return Ok(Some(contents.into_owned().into()));
    }
    let length = u64::from(plain_bytes).min(SESSION_BYTES_MAX) as usize;
    let plain = zstd::bulk::decompress(&contents, length).ok().filter(|plain| plain.len() == length);
    plain.map(|plain| Some(plain.into())).ok_or(EnvelopeError::Unknown)
}

fn unsealed(value: &[u8], place: Place<'_>, keys: &Keys) -> Result<Vec<u8>, EnvelopeError> {
    let name = key_of(value).ok_or(EnvelopeError::Unknown)?;
    let key = keys.get(name).ok_or_else(|| EnvelopeError::NoKey(name.to_owned()))?;
    let front_bytes = HEAD_BYTES + 1 + name.len() + NONCE_LEN;
    let (front, sealed) = value.split_at_checked(front_bytes).ok_or(EnvelopeError::Unknown)?;
    let (_, nonce) = front.split_last_chunk().ok_or(EnvelopeError::Unknown)?;
    let refused = |_| EnvelopeError::Refused(name.to_owned());
    let mut contents = sealed.to_vec();
    let cipher = key.cipher(place.names()).map_err(refused)?;
    let opened = cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(front), &mut contents);
    let length = opened.map_err(refused)?.len();
    contents.truncate(length);
    Ok(contents)
}

/// The name of the key with which a value is encrypted; `None` if it is not.
pub fn key_of(value: &[u8]) -> Option<&str> {
    let (SEALED | SEALED_COMPRESSED, _, rest) = stored_form::parts(value)? else { return None };
    let (length, rest) = rest.split_first()?;
    std::str::from_utf8(rest.get(..usize::from(*length))?).ok()
}

/// Whether a value is stored as the namespace wants it. One that might be compressed and is not counts as wanted.
pub fn is_as_wanted(value: &[u8], envelope: &Envelope) -> bool {
    let Some((form, ..)) = stored_form::parts(value) else { return !envelope.seal };
    match form {
        COMPRESSED => envelope.compress && !envelope.seal,
        SEALED | SEALED_COMPRESSED => envelope.seal && key_of(value) == Some(&*envelope.key),
        _as_sent => !envelope.seal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::{Engine, engine::general_purpose::STANDARD};

    const PLACE: Place<'static> = Place { namespace: "shop", id: b"sess:1", field: b"cart" };

    fn keys(names: &[&str]) -> Keys {
        let line = |name: &&str| format!("{name} {}\n", STANDARD.encode([name.len() as u8; 32]));
        Keys::parse(&names.iter().map(line).collect::<String>()).expect("a ring")
    }

    fn envelope(compress: bool, seal: bool) -> Envelope {
        Envelope { compress, seal, key: "new".to_owned(), is_used: true }
    }

    fn stored(value: &[u8], envelope: &Envelope) -> Option<Box<[u8]>> {
        store(value, PLACE, envelope, &keys(&["new", "former"]), || [7; NONCE_LEN]).expect("stored")
    }

    /// Bytes that cannot be compressed.
    fn noise(length: usize) -> Vec<u8> {
        let mut state = 1_u64;
        let mut byte = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 56) as u8
        };
        (0..length).map(|_| byte()).collect()
    }

    #[test]
    fn every_value_comes_back_in_every_form() {
        let marked = [&stored_form::head(SEALED, 3)[..], b"abc"].concat();
        let text = b"a text that repeats itself, ".repeat(100);
        for value in [b"".as_slice(), b"v", &text, &noise(5_000), &marked, &stored_form::MARK] {
            for (compress, seal) in [(false, false), (true, false), (false, true), (true, true)] {
                let envelope = envelope(compress, seal);
                let stored = stored(value, &envelope).unwrap_or_else(|| value.into());
                let opened = open(&stored, PLACE, &keys(&["new"])).expect("opened").unwrap_or_else(|| stored.clone());
                assert_eq!(&*opened, value, "{compress} {seal}");
                assert_eq!(stored_form::plain_length(&stored), value.len() as u64);
                assert!(is_as_wanted(&stored, &envelope));
                assert!(!seal || key_of(&stored) == Some("new"));
            }
        }
    }

    #[test]
    fn compression_is_kept_where_it_saves_room() {
        let text = b"a text that repeats itself, ".repeat(100);
        assert!(stored(&text, &envelope(true, false)).expect("compressed").len() < text.len() / 4);
        assert!(stored(&text, &envelope(true, true)).expect("sealed").len() < text.len() / 4);
        assert_eq!(stored(&noise(5_000), &envelope(true, false)), None);
        assert_eq!(stored(&text[..1_024], &envelope(true, false)), None, "it is small");
    }

    #[test]
    fn a_value_opens_only_where_it_belongs() {
        let sealed = stored(b"secret", &envelope(false, true)).expect("sealed");
        assert!(!sealed.windows(6).any(|window| window == b"secret"));
        let refused = Err(EnvelopeError::Refused("new".to_owned()));
        for place in [
            Place { namespace: "blog", ..PLACE },
            Place { id: b"sess:2", ..PLACE },
            Place { field: b"car", ..PLACE },
            Place { id: b"sess:1c", field: b"art", ..PLACE },
        ] {
            assert_eq!(open(&sealed, place, &keys(&["new"])), refused);
        }
        let other = Keys::parse(&format!("new {}", STANDARD.encode([9; 32]))).expect("a ring");
        assert_eq!(open(&sealed, PLACE, &other), refused, "another key of that name");
    }

    #[test]
    fn a_missing_key_is_named() {
        let sealed = stored(b"secret", &envelope(false, true)).expect("sealed");
        let missing = EnvelopeError::NoKey("new".to_owned());
        assert_eq!(open(&sealed, PLACE, &keys(&["former"])), Err(missing.clone()));
        assert!(missing.to_string().contains("`new`") && missing.to_string().contains("sealing.keys"));
        let stored = store(b"v", PLACE, &envelope(false, true), &keys(&["former"]), || [0; NONCE_LEN]);
        assert_eq!(stored, Err(missing));
        let none = Envelope { key: String::new(), ..envelope(false, true) };
        assert_eq!(store(b"v", PLACE, &none, &Keys::default(), || [0; NONCE_LEN]), Err(EnvelopeError::NoneAgreed));
    }

    #[test]
    fn a_changed_or_cut_value_does_not_open_and_is_never_a_panic() {
        for (compress, seal) in [(true, false), (true, true)] {
            let sound = stored(&b"a text that repeats itself, ".repeat(50), &envelope(compress, seal)).expect("stored");
            for at in 0..sound.len() {
                let mut changed = sound.clone();
                changed[at] ^= 0x40;
                let opened = open(&changed, PLACE, &keys(&["new"]));
                assert!(!seal || at < stored_form::MARK.len() || opened.is_err(), "byte {at}");
                let cut = open(&sound[..at], PLACE, &keys(&["new"]));
                assert!(at < HEAD_BYTES || cut.is_err(), "{at} bytes");
            }
        }
    }
}

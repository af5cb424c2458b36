//! Seals the values of sessions in the application, for those who trust no server with them.
//!
//! Each value has a key of its own, which is made of the secret and of random bytes that stand before the value. So no nonce is
//! ever used twice, however many values are sealed with one secret. A value is bound to its field's name. It is not bound to the
//! session's id: that is not known yet when a session begins, and changes at login.

use crate::{Error, Reason};
use bytes::Bytes;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
};
use std::collections::BTreeMap;

const SECRET_BYTES_MIN: usize = 32;

/// What a sealed value begins with. Neither JSON nor text does.
const MARK: &[u8] = b"\0sj1";

const SALT_BYTES: usize = 16;

/// Client-side encryption of field values with AES-256-GCM; see [`Builder::seal`](crate::Builder::seal).
///
/// Servers cannot read values, and the client rejects a value that was modified or moved to another field name. Servers
/// still see ids, users, labels, timestamps, and field names and sizes. A compromised server can delete sessions,
/// restore an earlier value, or copy one to the same field of another session.
///
/// ```
/// use sojourn_client::Seal;
///
/// # fn example(secret: &str, last_years_secret: &str) -> Result<Seal, sojourn_client::Error> {
/// Seal::new(secret)?.or(last_years_secret)
/// # }
/// ```
#[derive(Clone)]
pub struct Seal {
    /// The newest first.
    secrets: Vec<hmac::Key>,
    takes_plain: bool,
}

impl Seal {
    /// Encrypts with `secret`: at least 32 random bytes, identical in all applications that share the sessions.
    ///
    /// # Errors
    /// [`Error::Refused`] if the secret is shorter.
    pub fn new(secret: impl AsRef<[u8]>) -> Result<Self, Error> {
        Ok(Self { secrets: vec![key(secret.as_ref())?], takes_plain: false })
    }

    /// Adds a secret for decryption only. To rotate keys, first add the new secret this way in all applications, then
    /// make it the primary secret and keep the old one here.
    ///
    /// # Errors
    /// As [`Seal::new`].
    pub fn or(mut self, earlier: impl AsRef<[u8]>) -> Result<Self, Error> {
        self.secrets.push(key(earlier.as_ref())?);
        Ok(self)
    }

    /// Also accepts unencrypted values, for sessions that predate encryption. While this is enabled, a compromised
    /// server can inject values.
    #[must_use]
    pub fn or_plain(mut self) -> Self {
        self.takes_plain = true;
        self
    }

    /// Seals the values of all fields.
    pub(crate) fn seal(&self, fields: &mut BTreeMap<Bytes, Bytes>) -> Result<(), Error> {
        for (name, value) in fields {
            *value =
                self.secrets.first().and_then(|secret| sealed(secret, name, value)).ok_or_else(|| refused(name))?;
        }
        Ok(())
    }

    /// Opens the values of all fields.
    pub(crate) fn open(&self, fields: &mut BTreeMap<Bytes, Bytes>) -> Result<(), Error> {
        for (name, value) in fields {
            match value.strip_prefix(MARK) {
                Some(rest) => {
                    let opened = self.secrets.iter().find_map(|secret| opened(secret, name, rest));
                    *value = opened.ok_or_else(|| refused(name))?;
                }
                None if self.takes_plain => {}
                None => return Err(refused(name)),
            }
        }
        Ok(())
    }
}

fn key(secret: &[u8]) -> Result<hmac::Key, Error> {
    if secret.len() < SECRET_BYTES_MIN {
        let text = format!(
            "the encryption secret must be at least {SECRET_BYTES_MIN} bytes; generate one with `openssl rand -hex 32`"
        );
        return Err(Error::malformed(text));
    }
    Ok(hmac::Key::new(hmac::HMAC_SHA256, secret))
}

/// The key for one value.
fn value_key(secret: &hmac::Key, salt: &[u8]) -> Option<LessSafeKey> {
    UnboundKey::new(&AES_256_GCM, hmac::sign(secret, salt).as_ref()).ok().map(LessSafeKey::new)
}

/// Each key seals one value, so all may have the same nonce.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// `MARK | salt | ciphertext and tag`.
fn sealed(secret: &hmac::Key, name: &[u8], value: &[u8]) -> Option<Bytes> {
    let salt: [u8; SALT_BYTES] = rand::random();
    let mut text = value.to_vec();
    value_key(secret, &salt)?.seal_in_place_append_tag(nonce(), Aad::from(name), &mut text).ok()?;
    Some([MARK, &salt, &text].concat().into())
}

fn opened(secret: &hmac::Key, name: &[u8], rest: &[u8]) -> Option<Bytes> {
    let (salt, text) = rest.split_at_checked(SALT_BYTES)?;
    let mut text = text.to_vec();
    let value = value_key(secret, salt)?.open_in_place(nonce(), Aad::from(name), &mut text).ok()?;
    Some(Bytes::copy_from_slice(value))
}

fn refused(name: &[u8]) -> Error {
    let name = String::from_utf8_lossy(name);
    let text = format!(
        "cannot decrypt field {name:?}: it was not encrypted with any of this application's secrets, or it was altered"
    );
    Error::Refused { reason: Reason::Other, text }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(letter: u8) -> [u8; 32] {
        [letter; 32]
    }

    fn fields() -> BTreeMap<Bytes, Bytes> {
        [("cart", "apples"), ("theme", "")].map(|(name, value)| (Bytes::from(name), Bytes::from(value))).into()
    }

    fn stored(seal: &Seal) -> BTreeMap<Bytes, Bytes> {
        let mut stored = fields();
        seal.seal(&mut stored).expect("sealed");
        stored
    }

    #[test]
    fn what_is_sealed_is_opened_with_the_same_secret_under_the_same_name() {
        let seal = Seal::new(secret(1)).expect("a long secret");
        let mut values = stored(&seal);
        assert!(values.values().all(|value| !value.windows(6).any(|part| part == b"apples")));
        assert_ne!(values, stored(&seal), "the same value looks different each time");
        let next = Seal::new(secret(2)).and_then(|next| next.or(secret(1))).expect("long secrets");
        next.open(&mut values).expect("opened with the earlier secret");
        assert_eq!(values, fields());

        let mut of_next = stored(&next);
        assert!(seal.open(&mut of_next).is_err(), "another secret");
        let moved = stored(&seal).remove(b"cart".as_slice()).expect("a value");
        let mut altered = moved.to_vec();
        *altered.last_mut().expect("a byte") ^= 1;
        for (name, value) in [("other", moved), ("cart", altered.into()), ("cart", Bytes::from(MARK))] {
            assert!(seal.open(&mut BTreeMap::from([(Bytes::from(name), value)])).is_err());
        }
    }

    #[test]
    fn plain_values_are_taken_only_if_the_application_says_so() {
        let seal = Seal::new(secret(1)).expect("a long secret");
        assert!(seal.open(&mut fields()).is_err());
        let mut plain = fields();
        seal.or_plain().open(&mut plain).expect("as it is");
        assert_eq!(plain, fields());
        assert!(Seal::new("short").is_err());
    }
}

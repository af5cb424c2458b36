//! The sealed form of connect-mongo 3: AES-256-GCM with one key for all records. Key, nonce and additional data are hexadecimal
//! digits that are used as text. A record is a JSON object of these parts, encoded as JSON once more.

use super::{
    sealed::{TAG_BYTES, random},
    sealed_layout::Buffer,
};
use aes::Aes256;
use aes_gcm::{
    AesGcm,
    aead::{Aead, KeyInit, Payload, consts::U32},
};
use ring::{digest, hmac, pbkdf2};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;

const ROUNDS: NonZeroU32 = NonZeroU32::new(10_000).expect("more than none");

#[derive(Serialize, Deserialize)]
struct Parts {
    hmac: String,
    ct: String,
    at: Buffer,
    aad: String,
    iv: String,
}

/// The key of the records.
pub(crate) struct EarlyKey {
    cipher: AesGcm<Aes256, U32>,
    mac: hmac::Key,
}

impl EarlyKey {
    /// Derives the key from a secret: do it once, on a blocking thread.
    pub fn derive(secret: &str) -> Option<Self> {
        let salt = hex::encode(&digest::digest(&digest::SHA512, secret.as_bytes()).as_ref()[..8]);
        let mut half = [0; 16];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, ROUNDS, salt.as_bytes(), secret.as_bytes(), &mut half);
        let key = hex::encode(half).into_bytes();
        Some(Self { cipher: AesGcm::new_from_slice(&key).ok()?, mac: hmac::Key::new(hmac::HMAC_SHA512, &key) })
    }

    /// The text in a record; `None` if the key is another one, or somebody has changed the record.
    pub fn open(&self, record: &str) -> Option<String> {
        let Parts { ct, at: Buffer::Buffer { data: tag }, aad, iv, hmac: _ } = parts(record)?;
        let sealed = Payload { msg: &[hex::decode(ct).ok()?, tag].concat(), aad: aad.as_bytes() };
        String::from_utf8(self.cipher.decrypt(iv.as_bytes().try_into().ok()?, sealed).ok()?).ok()
    }

    /// Seals a text; `None` if the system has no random numbers.
    pub fn seal(&self, text: &str) -> Option<String> {
        let (iv, aad) = (hex::encode(random::<16>()?), hex::encode(random::<64>()?));
        let plain = Payload { msg: text.as_bytes(), aad: aad.as_bytes() };
        let mut sealed = self.cipher.encrypt(iv.as_bytes().try_into().ok()?, plain).ok()?;
        let at = Buffer::Buffer { data: sealed.split_off(sealed.len() - TAG_BYTES) };
        let ct = hex::encode(sealed);
        let parts = Parts { hmac: hex::encode(hmac::sign(&self.mac, ct.as_bytes())), ct, at, aad, iv };
        serde_json::to_string(&serde_json::to_string(&parts).ok()?).ok()
    }
}

/// Whether a record is one of these.
pub(crate) fn is_sealed(record: &str) -> bool {
    parts(record).is_some()
}

fn parts(record: &str) -> Option<Parts> {
    serde_json::from_str(&serde_json::from_str::<String>(record).ok()?).ok()
}

//! The sealed form of the package kruptein, by which connect-mongo and session-file-store encrypt sessions: AES-256-GCM with a
//! key that is derived from the secret and a salt of each record, and HMAC-SHA-512 over the ciphertext.
//!
//! Deriving a key takes tens of milliseconds by intent: do it on blocking threads.

use super::sealed_layout::{Layout, Parts};
use parking_lot::Mutex;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey},
    error::Unspecified,
    hmac, pbkdf2,
    rand::{SecureRandom, SystemRandom},
};
use std::num::NonZeroU32;

const SALT_BYTES: usize = 128;
const AAD_BYTES: usize = 64;
pub(super) const TAG_BYTES: usize = 16;

/// How a secret becomes a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Derivation {
    /// PBKDF2 with HMAC-SHA-512 and 15 000 rounds, the default of connect-mongo.
    Pbkdf2,
    /// The same with 20 000 rounds, since kruptein 3.1.3.
    LongerPbkdf2,
    /// scrypt as Node.js has it by default, the default of session-file-store.
    Scrypt,
}

impl Derivation {
    const ALL: [Self; 3] = [Self::Pbkdf2, Self::LongerPbkdf2, Self::Scrypt];

    fn key(self, secret: &str, salt: &[u8]) -> Option<[u8; 32]> {
        let (mut key, secret) = ([0; 32], secret.as_bytes());
        let mut derive = |rounds| {
            NonZeroU32::new(rounds)
                .map(|rounds| pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, rounds, salt, secret, &mut key))
        };
        match self {
            Self::Pbkdf2 => derive(15_000)?,
            Self::LongerPbkdf2 => derive(20_000)?,
            Self::Scrypt => scrypt::scrypt(secret, salt, &scrypt::Params::new(14, 8, 1).ok()?, &mut key).ok()?,
        }
        Some(key)
    }
}

/// What depends on the version of the package and on its options. An application reads its own recipe only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Recipe {
    layout: Layout,
    derivation: Derivation,
    /// Since kruptein 3.1.1 the MAC covers the salt and the nonce too, both read as UTF-8.
    signs_salt: bool,
}

impl Recipe {
    fn signed(self, parts: &Parts) -> Vec<u8> {
        let mut signed = self.layout.encoded(&parts.ciphertext);
        if self.signs_salt {
            signed.extend([&parts.salt, &parts.nonce].map(|bytes| String::from_utf8_lossy(bytes)));
        }
        signed.into_bytes()
    }
}

/// Opens records by any recipe, and seals by the one that it has last met.
pub struct Sealer {
    secret: String,
    /// For a store without any sealed record.
    usual: Recipe,
    met: Mutex<Option<Recipe>>,
}

impl Sealer {
    pub(crate) fn new(secret: String, layout: Layout, derivation: Derivation) -> Self {
        Self { secret, usual: Recipe { layout, derivation, signs_salt: false }, met: Mutex::default() }
    }

    /// Whether it has opened a record yet.
    pub(crate) fn has_opened(&self) -> bool {
        self.met.lock().is_some()
    }

    /// The text in a sealed record; `None` if the secret is another one, or somebody has changed the record.
    pub(crate) fn open(&self, record: &str) -> Option<String> {
        let ((layout, parts), first) = (Layout::parse(record)?, self.recipe().derivation);
        let others = Derivation::ALL.into_iter().filter(|derivation| *derivation != first);
        let (recipe, key) = [first].into_iter().chain(others).find_map(|derivation| {
            let key = derivation.key(&self.secret, &parts.salt)?;
            let mac = hmac::Key::new(hmac::HMAC_SHA512, &key);
            let fits = |recipe: &Recipe| hmac::verify(&mac, &recipe.signed(&parts), &parts.mac).is_ok();
            let recipes = [false, true].map(|signs_salt| Recipe { layout, derivation, signs_salt });
            Some((recipes.into_iter().find(fits)?, key))
        })?;
        let sealed = [&*parts.ciphertext, &parts.tag].concat();
        let plaintext = decrypt(&aes(&key).ok()?, &parts.nonce, &parts.aad, sealed)?;
        *self.met.lock() = Some(recipe);
        // The package encodes as JSON what it gets, which mostly is JSON text already.
        Some(serde_json::from_str::<String>(&plaintext).unwrap_or(plaintext))
    }

    /// Seals a text as the package does; `None` if the system has no random numbers.
    pub(crate) fn seal(&self, text: &str) -> Option<String> {
        let (recipe, salt, aad) = (self.recipe(), random::<SALT_BYTES>()?.to_vec(), random::<AAD_BYTES>()?.to_vec());
        let key = recipe.derivation.key(&self.secret, &salt)?;
        let (nonce, mut ciphertext) = encrypt(&aes(&key).ok()?, &aad, serde_json::to_string(text).ok()?)?;
        let tag = ciphertext.split_off(ciphertext.len() - TAG_BYTES);
        let mut parts = Parts { ciphertext, mac: Vec::new(), nonce: nonce.to_vec(), salt, tag, aad };
        parts.mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, &key), &recipe.signed(&parts)).as_ref().to_vec();
        Some(recipe.layout.write(&parts))
    }

    fn recipe(&self) -> Recipe {
        self.met.lock().unwrap_or(self.usual)
    }
}

/// The cipher with a key.
pub(super) fn aes(key: &[u8; 32]) -> Result<LessSafeKey, Unspecified> {
    UnboundKey::new(&AES_256_GCM, key).map(LessSafeKey::new)
}

/// The text of a ciphertext that ends with its tag.
pub(super) fn decrypt(key: &LessSafeKey, nonce: &[u8], aad: &[u8], mut sealed: Vec<u8>) -> Option<String> {
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let plaintext = key.open_in_place(nonce, Aad::from(aad), &mut sealed).ok()?;
    String::from_utf8(plaintext.to_vec()).ok()
}

/// A nonce, and the ciphertext with its tag.
pub(super) fn encrypt(key: &LessSafeKey, aad: &[u8], text: String) -> Option<([u8; 12], Vec<u8>)> {
    let (nonce, mut sealed) = (random()?, text.into_bytes());
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(aad), &mut sealed).ok()?;
    Some((nonce, sealed))
}

pub(super) fn random<const BYTES: usize>() -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).ok()?;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"{"name":"Zoë 漢字 😀","cart":["a\"b\\c"]}"#;

    #[test]
    fn what_was_sealed_opens_with_its_secret_only() {
        let sealer = |secret: &str| Sealer::new(secret.to_owned(), Layout::Json, Derivation::Pbkdf2);
        for layout in [Layout::Der, Layout::BinaryDer, Layout::Json] {
            let usual = Recipe { layout, derivation: Derivation::LongerPbkdf2, signs_salt: true };
            let sealed = Sealer { usual, ..sealer("squirrel") }.seal(TEXT).expect("random numbers");
            let other = sealer("squirrel");
            assert_eq!(other.open(&sealed).as_deref(), Some(TEXT));
            assert_eq!(other.recipe(), usual, "it seals as the application does from now on");
            assert_eq!(sealer("Squirrel").open(&sealed), None);
            let (_, mut parts) = Layout::parse(&sealed).expect("its own layout");
            parts.aad[0] ^= 1;
            assert_eq!(other.open(&layout.write(&parts)), None, "changed");
        }
    }
}

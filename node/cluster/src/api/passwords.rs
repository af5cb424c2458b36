//! Passwords of namespaces. They are stored only as a slow hash, but a second check of the same password is fast.
//!
//! The hash is PBKDF2-HMAC-SHA256 (RFC 8018, section 5.2) with its own salt. An application that opens a connection
//! for each request cannot wait tens of milliseconds every time. So correct passwords are remembered under a fast
//! hash with a key that never leaves the process.

use super::user_secrets::{self, is_same};
use parking_lot::Mutex;
use ring::{hmac, pbkdf2};
use std::{
    collections::{HashMap, HashSet},
    num::NonZeroU32,
    sync::{Arc, Weak},
};
use tokio::sync::{OnceCell, Semaphore};

/// The scheme's name in front of a stored hash.
const SCHEME: &str = "pbkdf2-sha256";

/// Rounds of new hashes, which take about 50 ms.
pub const ROUNDS: u32 = 120_000;

/// The most rounds that a stored hash may ask for, so that an invalid one cannot block a node.
pub const ROUNDS_MAX: u32 = 10_000_000;

/// The most correct passwords that are remembered.
pub const REMEMBERED_MAX: usize = 1_024;

/// The most slow checks that run at once; others wait.
pub const CHECKS_AT_ONCE_MAX: usize = 2;

/// The slow hash of `password`, as a namespace's policy stores it: `pbkdf2-sha256$rounds$salt$hash`, with salt and
/// hash in hexadecimal.
pub fn hash(password: &[u8], salt: &[u8; 16]) -> String {
    let hash = derive(password, salt, ROUNDS);
    format!("{SCHEME}${ROUNDS}${}${}", hex::encode(salt), hex::encode(hash))
}

/// Whether `password` has the stored hash `stored`, of a namespace or of a user. Takes as long as computing the hash did.
pub fn verify(password: &[u8], stored: &str) -> bool {
    if let Some(is_right) = user_secrets::verify(password, stored) {
        return is_right;
    }
    let Some((rounds, salt, expected)) = parse(stored) else { return false };
    is_same(&derive(password, &salt, rounds), &expected)
}

/// Rounds, salt and hash of a stored hash; `None` if it is none.
pub fn parse(stored: &str) -> Option<(u32, Vec<u8>, [u8; 32])> {
    let mut parts = stored.split('$');
    let (scheme, rounds, salt, hash) = (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
    let rounds = rounds.parse().ok().filter(|rounds| (1..=ROUNDS_MAX).contains(rounds))?;
    let hash = hex::decode(hash).ok()?.try_into().ok()?;
    (scheme == SCHEME && parts.next().is_none()).then_some((rounds, hex::decode(salt).ok()?, hash))
}

/// The first block of PBKDF2's output, which is all that a 32-byte hash needs.
fn derive(password: &[u8], salt: &[u8], rounds: u32) -> [u8; 32] {
    let (rounds, mut hash) = (NonZeroU32::new(rounds).unwrap_or(NonZeroU32::MIN), [0; 32]);
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, rounds, salt, password, &mut hash);
    hash
}

/// Checks passwords and remembers the correct ones.
pub struct Passwords {
    key: hmac::Key,
    right: Mutex<HashSet<[u8; 32]>>,
    /// Checks in progress. After a restart, all connections of an application send the same password at once.
    in_flight: Mutex<HashMap<[u8; 32], Weak<OnceCell<bool>>>>,
    checks: Semaphore,
}

impl Passwords {
    /// Remembers passwords under `key`, which should be random.
    pub fn new(key: [u8; 32]) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
        Self { key, right: Mutex::default(), in_flight: Mutex::default(), checks: Semaphore::new(CHECKS_AT_ONCE_MAX) }
    }

    /// Whether this was found to be right before, which costs next to nothing to find out.
    pub fn is_remembered(&self, password: &[u8], stored: &str) -> bool {
        self.right.lock().contains(&self.mark(password, stored))
    }

    /// Whether `password` has the stored hash `stored`.
    pub async fn check(&self, password: &[u8], stored: &str) -> bool {
        if self.is_remembered(password, stored) {
            return true;
        }
        let mark = self.mark(password, stored);
        *self.shared_result(mark).get_or_init(|| self.check_slowly(mark, password, stored)).await
    }

    fn shared_result(&self, mark: [u8; 32]) -> Arc<OnceCell<bool>> {
        let mut in_flight = self.in_flight.lock();
        in_flight.get(&mark).and_then(Weak::upgrade).unwrap_or_else(|| {
            in_flight.retain(|_, result| result.strong_count() > 0);
            let result = Arc::default();
            in_flight.insert(mark, Arc::downgrade(&result));
            result
        })
    }

    async fn check_slowly(&self, mark: [u8; 32], password: &[u8], stored: &str) -> bool {
        // The semaphore is never closed.
        let Ok(_permit) = self.checks.acquire().await else { return false };
        let (password, stored) = (password.to_vec(), stored.to_owned());
        let right = tokio::task::spawn_blocking(move || verify(&password, &stored)).await.unwrap_or(false);
        if right {
            let mut remembered = self.right.lock();
            if remembered.len() >= REMEMBERED_MAX {
                remembered.clear();
            }
            remembered.insert(mark);
        }
        right
    }

    fn mark(&self, password: &[u8], stored: &str) -> [u8; 32] {
        let mut mac = hmac::Context::with_key(&self.key);
        mac.update(&(stored.len() as u64).to_be_bytes());
        mac.update(stored.as_bytes());
        mac.update(password);
        mac.sign().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derives_as_rfc_7914_says() {
        // RFC 7914, section 11, first vector: the first 32 of its 64 bytes.
        let derived = derive(b"passwd", b"salt", 1);
        assert_eq!(hex::encode(derived), "55ac046e56e3089fec1691c22544b605f94185216dde0465e68b9d57c20dacbc");
    }

    #[test]
    fn what_was_hashed_is_verified_and_nothing_else() {
        let stored = format!("{SCHEME}$10$00ff$").to_owned() + &hex::encode(derive(b"secret", &[0, 255], 10));
        assert!(verify(b"secret", &stored));
        for (password, stored) in [
            (b"secreT".as_slice(), stored.as_str()),
            (b"secret", ""),
            (b"secret", "pbkdf2-sha256$10$00ff$zz"),
            (b"secret", "pbkdf2-sha256$4294967295$00$00"),
            (b"secret", &stored.replace("$10$", "$11$")),
        ] {
            assert!(!verify(password, stored), "{stored}");
        }
    }

    #[tokio::test]
    async fn the_second_check_needs_no_derivation() {
        let passwords = Passwords::new([7; 32]);
        let stored = hash(b"secret", &[1; 16]);
        assert!(!passwords.check(b"wrong", &stored).await);
        assert!(passwords.check(b"secret", &stored).await);
        assert_eq!(passwords.right.lock().len(), 1);
        // Without permits, only remembered passwords can be checked.
        passwords.checks.close();
        assert!(passwords.check(b"secret", &stored).await);
        assert!(!passwords.check(b"wrong", &stored).await);
    }

    #[tokio::test]
    async fn simultaneous_checks_of_one_password_hash_it_once() {
        let (passwords, stored) = (Passwords::new([7; 32]), hash(b"right", &[1; 16]));
        let mut checks = Vec::from_iter((0..300).map(|_| Box::pin(passwords.check(b"right", &stored))));
        for check in &mut checks {
            assert!(futures::poll!(check).is_pending());
        }
        assert_eq!(passwords.checks.available_permits(), CHECKS_AT_ONCE_MAX - 1);
        assert!(!passwords.check(b"wrong", &stored).await);
        // Any further hash would now fail.
        passwords.checks.close();
        assert_eq!(futures::future::join_all(checks).await, [true; 300]);
    }
}

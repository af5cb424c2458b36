//! The secrets of users, as the agreed state stores them: passwords as memory-hard hashes, tokens as plain ones.
//!
//! People choose passwords, so guessing must be expensive: Argon2id (RFC 9106) with the parameters that OWASP's cheat sheet
//! on storing passwords recommends first. A token is 256 random bits that nobody can guess, so a fast hash does, and a
//! request with a token costs no more than others.

use argon2::{Algorithm, Argon2, Params, Version};
use sha2::{Digest, Sha256};

const PASSWORD_SCHEME: &str = "argon2id";
const TOKEN_SCHEME: &str = "sha256";

const MEMORY_KIB: u32 = 19_456;
const PASSES: u32 = 2;

/// The most memory and passes that a stored hash may ask for, so that an invalid one cannot block a node.
const MEMORY_KIB_MAX: u32 = 1 << 18;
const PASSES_MAX: u32 = 16;

/// The hash of a password: `argon2id$memory$passes$salt$hash`, salt and hash in hexadecimal.
pub fn hash_password(password: &[u8], salt: &[u8; 16]) -> String {
    let hash = derive(password, salt, MEMORY_KIB, PASSES).unwrap_or_default();
    format!("{PASSWORD_SCHEME}${MEMORY_KIB}${PASSES}${}${}", hex::encode(salt), hex::encode(hash))
}

/// The hash of a token: `sha256$hash`.
pub fn hash_token(token: &[u8]) -> String {
    format!("{TOKEN_SCHEME}${}", hex::encode(Sha256::digest(token)))
}

/// A token for `user` from 32 random bytes. It names its user, so it is all that a machine has to send.
pub fn token(user: &str, random: &[u8; 32]) -> String {
    format!("{TOKEN_PREFIX}{user}_{}", hex::encode(random))
}

const TOKEN_PREFIX: &str = "sojourn_";

/// The user that a token names.
pub fn user_of_token(token: &str) -> Option<&str> {
    let (user, _) = token.strip_prefix(TOKEN_PREFIX)?.rsplit_once('_')?;
    Some(user)
}

/// Whether `secret` has the stored hash; `None` if the hash is of none of these schemes.
pub fn verify(secret: &[u8], stored: &str) -> Option<bool> {
    let (scheme, rest) = stored.split_once('$')?;
    match scheme {
        TOKEN_SCHEME => Some(is_same(&Sha256::digest(secret), &hex::decode(rest).ok()?)),
        PASSWORD_SCHEME => {
            let parts: Vec<&str> = rest.split('$').collect();
            let [memory, passes, salt, hash] = parts.as_slice() else { return Some(false) };
            let memory = memory.parse().ok().filter(|memory| *memory <= MEMORY_KIB_MAX)?;
            let passes = passes.parse().ok().filter(|passes| *passes <= PASSES_MAX)?;
            Some(is_same(&derive(secret, &hex::decode(salt).ok()?, memory, passes)?, &hex::decode(hash).ok()?))
        }
        _ => None,
    }
}

fn derive(password: &[u8], salt: &[u8], memory_kib: u32, passes: u32) -> Option<[u8; 32]> {
    let params = Params::new(memory_kib, passes, 1, Some(32)).ok()?;
    let mut hash = [0; 32];
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into(password, salt, &mut hash).ok()?;
    Some(hash)
}

/// Compares all bytes, so that the duration does not show where the first difference is.
pub(super) fn is_same(found: &[u8], expected: &[u8]) -> bool {
    found.len() == expected.len() && found.iter().zip(expected).fold(0, |different, (a, b)| different | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_hashed_is_verified_and_nothing_else() {
        let stored = hash_password(b"secret", &[7; 16]);
        assert_eq!(verify(b"secret", &stored), Some(true));
        assert_eq!(verify(b"Secret", &stored), Some(false));
        assert_eq!(verify(b"secret", &stored.replace("$2$", "$3$")), Some(false));
        for stored in
            ["", "argon2id$1$2", "argon2id$99999999$2$00$00", "argon2id$19456$2$zz$00", "pbkdf2-sha256$1$00$00"]
        {
            assert_ne!(verify(b"secret", stored), Some(true), "{stored}");
        }
    }

    #[test]
    fn a_token_names_its_user() {
        let token = token("ci_build.eu", &[0xab; 32]);
        assert_eq!(user_of_token(&token), Some("ci_build.eu"));
        assert_eq!(verify(token.as_bytes(), &hash_token(token.as_bytes())), Some(true));
        assert_eq!(verify(b"sojourn_ci_00", &hash_token(token.as_bytes())), Some(false));
        assert_eq!((user_of_token("sojourn_"), user_of_token("secret")), (None, None));
    }
}

//! Tokens against forms that other sites make a browser send (CSRF).
//!
//! A token is a random number and its MAC. The key is the session's id, which no other site knows: so nothing is stored, tokens end
//! with the id, and no two pages have the same one, which compression would give away. A visitor without a session gets a cookie
//! for a key, so that looking at a form begins none.

use super::{Session, SessionError};
use crate::{Error, Reason, SessionId};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::hmac::{self, HMAC_SHA256, Key};

const NONCE_BYTES: usize = 16;

impl Session {
    /// Returns a CSRF token for a hidden form field or a header; verify it with [`Session::check_csrf_token`]. It is
    /// valid until the session id changes, for example at login, and consists of `A-Z a-z 0-9 - _`.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn csrf_token(&self) -> Result<String, SessionError> {
        let (request, mut state) = (&self.shared.request, self.shared.read().await?);
        let id = state.live.as_ref().map(|live| &live.id).or(request.id.as_ref().filter(|_| state.is_blind()));
        let key = match (id, &request.forms_secret) {
            (Some(id), _) => key(id.expose()),
            (None, Some(secret)) => key(secret.as_bytes()),
            (None, None) if state.is_answered && state.forms_secret.is_none() => return Err(SessionError::TooLate),
            (None, None) => {
                let drawn = || BASE64_URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>());
                key(state.forms_secret.get_or_insert_with(drawn).as_bytes())
            }
        };
        let nonce: [u8; NONCE_BYTES] = rand::random();
        Ok(BASE64_URL_SAFE_NO_PAD.encode([&nonce, hmac::sign(&key, &nonce).as_ref()].concat()))
    }

    /// Verifies a submitted CSRF token. Call it before the handler changes anything.
    ///
    /// # Errors
    /// [`Reason::ForgedForm`] (HTTP 403) if the token is invalid. Also fails if the store is unreachable.
    pub async fn check_csrf_token(&self, token: &str) -> Result<(), SessionError> {
        let (request, state) = (&self.shared.request, self.shared.read().await?);
        let ids = state.live.iter().map(|live| &live.id).chain(&request.id).map(SessionId::expose);
        // Other hosts of the domain may be able to plant such a cookie, so it does not count for a user.
        let secrets = request.forms_secret.iter().chain(&state.forms_secret).filter(|_| state.user().is_none());
        let token = BASE64_URL_SAFE_NO_PAD.decode(token).unwrap_or_default();
        let (nonce, mac) = token.split_at_checked(NONCE_BYTES).unwrap_or_default();
        if ids.chain(secrets.map(String::as_bytes)).any(|secret| hmac::verify(&key(secret), nonce, mac).is_ok()) {
            return Ok(());
        }
        let text = "invalid CSRF token: the form predates a login or was submitted from another site".to_owned();
        Err(Error::Refused { reason: Reason::ForgedForm, text }.into())
    }
}

fn key(secret: &[u8]) -> Key {
    Key::new(HMAC_SHA256, &[b"sojourn forms\0", secret].concat())
}

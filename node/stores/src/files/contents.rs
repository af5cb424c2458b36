//! What session-file-store writes into a file: JSON text, maybe sealed, that says when the session was last used.

use super::members::Members;
use crate::{
    StoreError,
    codec::{Layout, Sealer},
};
use serde::Deserialize;
use serde_json::value::to_raw_value;
use sojourn_core::Stamp;
use std::{str, time::Duration};

/// When a session was last used, in ms since the Unix epoch.
const LAST_ACCESS: &str = "__lastAccess";
/// The last moment that a date of JavaScript can be, in ms. The library has no sessions that never end.
const NEVER: Stamp = 8_640_000_000_000_000;

/// The form of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// JSON text.
    Plain,
    /// JSON text that the option `secret` sealed.
    Sealed,
}

impl Form {
    /// The form of a file; `None` if it is damaged.
    pub fn of(file: &[u8]) -> Option<Self> {
        let file = str::from_utf8(file).ok()?;
        let sealed = Layout::parse(file).map(|_| Self::Sealed);
        sealed.or_else(|| file.trim_ascii_start().starts_with('{').then_some(Self::Plain))
    }
}

/// What the library's options say, too.
pub struct Rules {
    /// What seals sessions.
    pub sealer: Option<Sealer>,
    /// How long sessions live whose cookie does not say it.
    pub lifetime: Duration,
}

/// A session's file.
#[derive(Debug)]
pub struct Contents {
    /// Its form.
    pub form: Form,
    session: Members,
}

impl Contents {
    /// A session in a form that it may have had before.
    ///
    /// # Errors
    /// It is no JSON object.
    pub fn new(json: &[u8], form: Form) -> Result<Self, StoreError> {
        let session = serde_json::from_slice(json);
        let session = session
            .map_err(|_| StoreError::Unfit("it is not a JSON object, which session-file-store requires".to_owned()))?;
        Ok(Self { form, session })
    }

    /// The session of a file. Sealed ones take a tenth of a second.
    ///
    /// # Errors
    /// Why it cannot be read.
    pub fn read(file: &str, rules: &Rules) -> Result<Self, &'static str> {
        if Layout::parse(file).is_none() {
            let session =
                serde_json::from_str(file).map_err(|_| "it is neither JSON nor in a supported encrypted format")?;
            return Ok(Self { form: Form::Plain, session });
        }
        let sealer =
            rules.sealer.as_ref().ok_or("it is encrypted: provide the secret with --secret-file or --secret-env")?;
        let json = sealer.open(file).ok_or("it was encrypted with a different secret, or modified after encryption")?;
        let session = serde_json::from_str(&json).map_err(|_| "its decrypted content is not a JSON object")?;
        Ok(Self { form: Form::Sealed, session })
    }

    /// The text of the file, from which the library computes this end. What it also computes from, the lifetime in the cookie,
    /// is what it renews the session by, so the last use moves.
    ///
    /// # Errors
    /// The secret is missing.
    pub fn write(mut self, deadline: Option<Stamp>, rules: &Rules) -> Result<String, StoreError> {
        let deadline = deadline.unwrap_or(NEVER).min(NEVER) as i64;
        // A cookie may state any number.
        let last_access = deadline.saturating_sub(self.lifetime_ms(rules) as i64);
        self.session.remove(LAST_ACCESS);
        self.session.push(LAST_ACCESS, to_raw_value(&last_access).map_err(failed)?);
        let json = serde_json::to_string(&self.session).map_err(failed)?;
        if self.form == Form::Plain {
            return Ok(json);
        }
        let sealer = rules.sealer.as_ref().ok_or_else(StoreError::no_secret)?;
        sealer.seal(&json).ok_or_else(StoreError::no_random)
    }

    /// When the session ends, as the library computes it; `None` if never.
    pub fn deadline(&self, rules: &Rules) -> Option<Stamp> {
        let last_access: f64 = self.session.get(LAST_ACCESS)?.parse().ok()?;
        Some((last_access + self.lifetime_ms(rules)).max(0.0) as Stamp).filter(|&end| end < NEVER)
    }

    /// The JSON text that the application's session is.
    ///
    /// # Errors
    /// Never, as far as is known.
    pub fn into_json(mut self) -> Result<Vec<u8>, StoreError> {
        self.session.remove(LAST_ACCESS);
        serde_json::to_vec(&self.session).map_err(failed)
    }

    fn lifetime_ms(&self, rules: &Rules) -> f64 {
        #[derive(Deserialize)]
        struct Cookie {
            #[serde(rename = "originalMaxAge")]
            original_max_age: Option<f64>,
        }
        let cookie = self.session.get("cookie").and_then(|cookie| serde_json::from_str::<Cookie>(cookie).ok());
        let stated = cookie.and_then(|cookie| cookie.original_max_age).filter(|&ms| ms != 0.0);
        stated.unwrap_or(rules.lifetime.as_millis() as f64)
    }
}

fn failed(error: serde_json::Error) -> StoreError {
    StoreError::Failed(format!("the session cannot be written as JSON: {:?}", error.classify()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_may_state_any_lifetime() {
        let rules = Rules { sealer: None, lifetime: Duration::from_secs(60) };
        for lifetime in ["1e308", "-1e308", "-9223372036854775808", "0.5"] {
            let json = format!(r#"{{"cookie":{{"originalMaxAge":{lifetime}}}}}"#);
            let file = Contents::new(json.as_bytes(), Form::Plain).expect("an object");
            let written = file.write(Some(1_800_000_000_000), &rules).expect("written");
            assert_eq!(Contents::read(&written, &rules).expect("read").into_json().expect("JSON"), json.as_bytes());
        }
    }
}

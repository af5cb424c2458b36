//! The settings by which a store is found and understood: the same names on the command line, in JSON and in the agreed
//! state. They hold no secrets, only where each node finds them.

use crate::StoreError;
use std::{collections::BTreeMap, fmt, time::Duration};

/// One setting.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// Its name, with `_` between words.
    pub name: &'static str,
    /// What its value looks like.
    pub value: &'static str,
    /// What it means, with its default.
    pub help: &'static str,
}

const fn setting(name: &'static str, value: &'static str, help: &'static str) -> Setting {
    Setting { name, value, help }
}

/// All settings. A store refuses those that mean nothing to it.
pub const SETTINGS: &[Setting] = &[
    setting(
        "url",
        "URL",
        "URL of the store, without a password: redis://, rediss://, redis+sentinel://, redis+cluster://, postgres://, mysql://, sqlite:FILE, mongodb://, file:DIRECTORY or sojourn://",
    ),
    setting(
        "library",
        "NAME",
        "Session library that wrote the data, if the URL does not determine it: sequelize, connect-session-sequelize, webcrypto",
    ),
    setting("password_file", "FILE", "File with the store's password; must exist on every node"),
    setting("password_env", "NAME", "Environment variable with the store's password; must be set on every node"),
    setting("sentinel_user", "NAME", "User at Sentinel, if it has its own"),
    setting("sentinel_password_file", "FILE", "File with Sentinel's own password; must exist on every node"),
    setting(
        "sentinel_password_env",
        "NAME",
        "Environment variable with Sentinel's own password; must be set on every node",
    ),
    setting("secret_file", "FILE", "File with the secret that encrypts the sessions; must exist on every node"),
    setting(
        "secret_env",
        "NAME",
        "Environment variable with the secret that encrypts the sessions; must be set on every node",
    ),
    setting(
        "ca_file",
        "FILE",
        "File with CA certificates to trust in addition to the public ones; must exist on every node",
    ),
    setting("prefix", "TEXT", "Key prefix before the session id [default for redis: sess:]"),
    setting(
        "codec",
        "NAME",
        "Encoding for writes: json, base64, deflate, gzip or aes, after the library's marker if it has one, as in b64:base64; reads detect the encoding [default: unchanged]",
    ),
    setting("schema", "NAME", "Schema of the table [default for postgres: the search path]"),
    setting("table", "NAME", "Table or collection [default: the library's]"),
    setting("id_column", "NAME", "Column with the session id [default: the library's]"),
    setting("data_column", "NAME", "Column with the session data [default: the library's]"),
    setting("expires_column", "NAME", "Column with the expiry time [default: the library's]"),
    setting(
        "time_zone",
        "ZONE",
        "Time zone of timestamps stored without one, such as Asia/Tokyo [default: the server's for postgres, else UTC]",
    ),
    setting("stringify", "BOOL", "mongodb: store sessions as strings instead of objects [default: true]"),
    setting("extension", "TEXT", "file: extension of session files [default: .json]"),
    setting("idle_timeout", "DURATION", "Lifetime of sessions that have no expiry time [default: the library's]"),
    setting("connections", "COUNT", "Maximum connections per node [default: 10]"),
    setting("timeout", "DURATION", "Timeout of each call to the store [default: 2s]"),
];

/// The settings of all stores, of those that are servers, and of those whose libraries may seal sessions.
const OF_ALL: &[&str] = &["url", "timeout"];
pub(crate) const OF_SERVERS: &[&str] = &["password_file", "password_env", "ca_file", "connections"];
pub(crate) const OF_SECRETS: &[&str] = &["secret_file", "secret_env"];

/// The settings of one store.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoreSettings(BTreeMap<String, String>);

impl fmt::Debug for StoreSettings {
    /// A URL may hold a password until it is checked.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl StoreSettings {
    /// Checks the names, and that the URL holds no password.
    ///
    /// # Errors
    /// An unknown name, no URL, or one with a password.
    pub fn new(values: BTreeMap<String, String>) -> Result<Self, StoreError> {
        if let Some(unknown) = values.keys().find(|name| SETTINGS.iter().all(|known| known.name != name.as_str())) {
            return Err(StoreError::setting(unknown, "unknown setting; see `sojourn migrate start --help`"));
        }
        let url =
            values.get("url").ok_or_else(|| StoreError::setting("url", "the URL of the old store is required"))?;
        if url_password(url).is_some() {
            return Err(StoreError::setting(
                "url",
                "the URL contains a password, which every operator could read: put the password in a file on every \
                 node and use --password-file, or in an environment variable and use --password-env",
            ));
        }
        Ok(Self(values))
    }

    /// The settings by name, as they are agreed on and shown.
    pub fn values(&self) -> &BTreeMap<String, String> {
        &self.0
    }

    /// A setting; `None` if it was not given or is empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The URL.
    pub fn url(&self) -> &str {
        self.0.get("url").map_or("", String::as_str)
    }

    /// Refuses the settings that mean nothing to a store, so that nobody believes that they had an effect.
    ///
    /// # Errors
    /// One was given that is neither in `groups` nor one that all stores have.
    pub(crate) fn accept_only(&self, groups: &[&[&str]]) -> Result<(), StoreError> {
        let names = [OF_ALL, groups.concat().as_slice()].concat();
        match self.0.keys().find(|name| !names.contains(&name.as_str())) {
            Some(name) => Err(StoreError::setting(
                name,
                format!("this setting does not apply to {} stores: remove it", self.scheme()),
            )),
            None => Ok(()),
        }
    }

    /// The part of the URL before the first colon, in lower case.
    pub fn scheme(&self) -> String {
        self.url().split(':').next().unwrap_or_default().to_ascii_lowercase()
    }

    /// The store's password, if there is one: read anew with each call, so that it can be changed.
    ///
    /// # Errors
    /// The file or the variable that was named is not there.
    pub fn password(&self) -> Result<Option<String>, StoreError> {
        self.secret_of("password_file", "password_env")
    }

    /// The secret that seals the sessions, if there is one.
    ///
    /// # Errors
    /// As [`Self::password`].
    pub fn secret(&self) -> Result<Option<String>, StoreError> {
        self.secret_of("secret_file", "secret_env")
    }

    pub(crate) fn secret_of(&self, file: &str, env: &str) -> Result<Option<String>, StoreError> {
        if let Some(path) = self.get(file) {
            let text = std::fs::read_to_string(path)
                .map_err(|error| StoreError::setting(file, format!("{path} cannot be read on this node: {error}")))?;
            // Some editors begin a file with a byte order mark.
            let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
            return Ok(Some(text.trim_end_matches(['\r', '\n']).to_owned()));
        }
        let Some(name) = self.get(env) else { return Ok(None) };
        let value = std::env::var(name).map_err(|_| {
            StoreError::setting(env, format!("the environment variable {name} is not set on this node"))
        })?;
        Ok(Some(value))
    }

    /// How long a call may take.
    ///
    /// # Errors
    /// The setting is not a duration.
    pub fn timeout(&self) -> Result<Duration, StoreError> {
        self.duration("timeout", Duration::from_secs(2))
    }

    /// How many statements a node may have in flight.
    pub(crate) fn connections(&self) -> Result<u32, StoreError> {
        Ok(self.number("connections", 10)?.max(1))
    }

    /// A whole number.
    ///
    /// # Errors
    /// It is none.
    pub fn number(&self, name: &str, default: u32) -> Result<u32, StoreError> {
        let Some(text) = self.get(name) else { return Ok(default) };
        text.parse().map_err(|_| StoreError::setting(name, format!("{text:?} is not a whole number")))
    }

    /// `true` or `false`.
    ///
    /// # Errors
    /// It is neither.
    pub fn flag(&self, name: &str, default: bool) -> Result<bool, StoreError> {
        match self.get(name).map(str::to_ascii_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "yes" | "on" | "1") => Ok(true),
            Some("false" | "no" | "off" | "0") => Ok(false),
            Some(text) => Err(StoreError::setting(name, format!("{text:?} is neither true nor false"))),
        }
    }

    /// A duration such as `500ms`, `2s`, `30m`, `12h` or `14d`.
    ///
    /// # Errors
    /// It is none.
    pub fn duration(&self, name: &str, default: Duration) -> Result<Duration, StoreError> {
        let Some(text) = self.get(name) else { return Ok(default) };
        let digits = text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len());
        let factor = match text[digits..].trim() {
            "ms" => Some(1),
            "s" | "" => Some(1_000),
            "m" | "min" => Some(60_000),
            "h" => Some(3_600_000),
            "d" => Some(86_400_000),
            _ => None,
        };
        let ms = text[..digits].parse::<u64>().ok().zip(factor).and_then(|(count, factor)| count.checked_mul(factor));
        ms.map(Duration::from_millis).ok_or_else(|| {
            StoreError::setting(name, format!("invalid duration {text:?}: use a value such as 2s or 14d"))
        })
    }
}

/// The password in a URL, if there is one.
fn url_password(url: &str) -> Option<&str> {
    let authority = url.split_once("://")?.1.split(['/', '?', '#']).next()?;
    let (_, password) = authority.rsplit_once('@')?.0.split_once(':')?;
    Some(password).filter(|password| !password.is_empty())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub fn settings(pairs: &[(&str, &str)]) -> Result<StoreSettings, StoreError> {
        StoreSettings::new(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn passwords_are_not_taken_from_urls() {
        let refused = settings(&[("url", "redis://app:hunter2@cache/0")]).expect_err("a password");
        assert!(
            refused.to_string().contains("--password-file") && !refused.to_string().contains("hunter2"),
            "{refused}"
        );
        assert!(settings(&[("url", "redis://app@cache:6379/0?x=a:b@c")]).is_ok());
        assert!(settings(&[("url", "redis://cache"), ("passwort_file", "x")]).is_err());
    }

    #[test]
    fn passwords_are_what_a_file_shows() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let path = file.path().to_str().expect("a path");
        let settings = settings(&[("url", "redis://cache"), ("password_file", path)]).expect("valid");
        for written in ["p@ss ", "p@ss \n", "\u{feff}p@ss \r\n"] {
            std::fs::write(path, written).expect("written");
            assert_eq!(settings.password(), Ok(Some("p@ss ".to_owned())), "{written:?}");
        }
    }

    #[test]
    fn numbers_flags_and_durations_are_read() {
        let settings =
            settings(&[("url", "redis://c"), ("timeout", "500ms"), ("stringify", "No"), ("connections", "x")]);
        let settings = settings.expect("valid");
        assert_eq!(settings.duration("timeout", Duration::ZERO), Ok(Duration::from_millis(500)));
        assert_eq!((settings.flag("stringify", true), settings.scheme().as_str()), (Ok(false), "redis"));
        assert!(settings.number("connections", 10).is_err());
    }
}

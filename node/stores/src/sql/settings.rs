//! The settings that SQL stores share.

use super::LIFETIME;
use crate::{StoreError, StoreSettings};
use std::{str::FromStr, time::Duration};

/// The zone that needs no conversion.
pub const UTC: &str = "UTC";

/// What every SQL store understands.
const COMMON: &[&str] = &[
    "url",
    "library",
    "table",
    "id_column",
    "data_column",
    "expires_column",
    "idle_timeout",
    "connections",
    "timeout",
];
/// What only servers understand.
const SERVERS: &[&str] = &["password_file", "password_env", "ca_file", "schema", "time_zone"];

/// Refuses settings without a meaning, and a password in the URL's parameters.
///
/// # Errors
/// As said.
pub fn check(settings: &StoreSettings, is_server: bool) -> Result<(), StoreError> {
    settings.accept_only(&[COMMON, if is_server { SERVERS } else { &[] }].concat())?;
    let parameters = settings.url().split_once('?').map_or("", |(_, parameters)| parameters);
    if parameters.split('&').any(|parameter| parameter.starts_with("password=")) {
        return Err(StoreError::setting(
            "url",
            "it holds a password, which every operator could read: use password_file or password_env",
        ));
    }
    Ok(())
}

/// The driver's options from the URL.
///
/// # Errors
/// It is not understood.
pub fn parse_url<Options: FromStr<Err = sqlx::Error>>(settings: &StoreSettings) -> Result<Options, StoreError> {
    settings.url().parse().map_err(|error: sqlx::Error| StoreError::setting("url", error.to_string()))
}

/// Whether the URL asks for TLS in the way of Node.js or Java, which the driver does not know.
pub fn wants_tls(settings: &StoreSettings) -> bool {
    let parameters = settings.url().split_once('?').map_or("", |(_, parameters)| parameters);
    parameters.split('&').any(|parameter| matches!(parameter, "ssl=true" | "ssl=1" | "useSSL=true"))
}

/// How long a call may take.
///
/// # Errors
/// It is no duration.
pub fn timeout(settings: &StoreSettings) -> Result<Duration, StoreError> {
    settings.duration("timeout", Duration::from_secs(2))
}

/// How long sessions live that say nothing of their end.
///
/// # Errors
/// It is no duration.
pub fn lifetime(settings: &StoreSettings) -> Result<Duration, StoreError> {
    settings.duration("idle_timeout", LIFETIME)
}

/// The time zone of the connections that wrote times without one. The server says whether it knows it.
///
/// # Errors
/// It has characters that no zone has, or is an offset, which PostgreSQL would count in the other direction.
pub fn time_zone(settings: &StoreSettings) -> Result<String, StoreError> {
    checked_zone(settings.get("time_zone").unwrap_or(UTC), settings.scheme().starts_with("postgres"))
}

/// As [`time_zone`], for a name from anywhere.
pub fn checked_zone(zone: &str, is_postgres: bool) -> Result<String, StoreError> {
    let is_offset = !zone.contains('/') && zone.contains(|letter: char| letter.is_ascii_digit());
    if !zone.chars().all(|letter| letter.is_ascii_alphanumeric() || "+-_/:".contains(letter))
        || is_offset && is_postgres
    {
        return Err(unknown_zone());
    }
    Ok(if zone.eq_ignore_ascii_case(UTC) { UTC.to_owned() } else { zone.to_owned() })
}

/// The answer to a time zone that nobody knows.
pub fn unknown_zone() -> StoreError {
    StoreError::setting(
        "time_zone",
        "the server does not know it: write a name such as Asia/Tokyo; MySQL takes +09:00 as well",
    )
}

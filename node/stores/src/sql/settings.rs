//! The settings that SQL stores share.

use crate::{StoreError, StoreSettings, settings::OF_SERVERS};
use std::str::FromStr;

/// The zone that needs no conversion.
pub const UTC: &str = "UTC";

/// What every SQL store understands.
const COMMON: &[&str] = &["library", "table", "id_column", "data_column", "expires_column", "idle_timeout"];

/// Refuses settings without a meaning, and a password in the URL's parameters.
///
/// # Errors
/// As said.
pub fn check(settings: &StoreSettings) -> Result<(), StoreError> {
    match settings.scheme().as_str() {
        "sqlite" => settings.accept_only(&[COMMON, &["connections"]])?,
        _ => settings.accept_only(&[COMMON, OF_SERVERS, &["schema", "time_zone"]])?,
    }
    if parameters(settings).any(|parameter| parameter.starts_with("password=")) {
        return Err(StoreError::setting(
            "url",
            "the URL contains a password, which every operator could read: use --password-file or --password-env",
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
    parameters(settings).any(|parameter| matches!(parameter, "ssl=true" | "ssl=1" | "useSSL=true"))
}

fn parameters(settings: &StoreSettings) -> impl Iterator<Item = &str> {
    settings.url().split_once('?').unwrap_or_default().1.split('&')
}

/// The time zone of the connections that wrote times without one. The server says whether it knows it.
///
/// # Errors
/// It has characters that no zone has, or is an offset, which PostgreSQL would count in the other direction.
pub fn time_zone(zone: &str, is_postgres: bool) -> Result<String, StoreError> {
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
        "the server does not recognize this time zone: use a name such as Asia/Tokyo; MySQL also accepts +09:00",
    )
}

//! Sessions of session-file-store: a file each, in one directory.

pub mod contents;
mod directory;
mod members;
mod store;

use crate::{
    SessionStore, StoreError, StoreSettings,
    codec::{Derivation, Layout, Sealer},
    settings::OF_SECRETS,
};
use contents::Rules;
use directory::Directory;
use std::{sync::Arc, time::Duration};
use store::FileStore;

/// What the library calls `ttl`.
const LIFETIME: Duration = Duration::from_secs(3_600);

/// Opens the store. The directory is first looked at when it is used.
pub fn open(settings: &StoreSettings) -> Result<Arc<dyn SessionStore>, StoreError> {
    settings.accept_only(&[OF_SECRETS, &["codec", "extension", "idle_timeout"]])?;
    let (_, path) = settings.url().split_once(':').unwrap_or_default();
    // file:///var/sessions is the same as file:/var/sessions.
    let path = path.strip_prefix("//").unwrap_or(path);
    if path.is_empty() {
        return Err(StoreError::setting(
            "url",
            "the directory is missing: use a URL such as file:/var/lib/app/sessions",
        ));
    }
    let secret = settings.secret()?;
    let layout = match (settings.get("codec"), &secret) {
        (None, _) => Layout::Json,
        (Some("asn1"), Some(_)) => Layout::Der,
        (Some("asn1"), None) => return Err(StoreError::no_secret()),
        (Some(_), _) => {
            return Err(StoreError::setting("codec", "file stores support only asn1, for secrets with use_asn1"));
        }
    };
    let sealer = secret.map(|secret| Sealer::new(secret, layout, Derivation::Scrypt));
    let lifetime = settings.duration("idle_timeout", LIFETIME)?;
    if lifetime.is_zero() {
        return Err(StoreError::setting(
            "idle_timeout",
            "must be greater than zero, or sessions would expire immediately",
        ));
    }
    let directory = Directory { path: path.into(), extension: settings.get("extension").unwrap_or(".json").to_owned() };
    Ok(Arc::new(FileStore::new(directory, Rules { sealer, lifetime }, settings.timeout()?)))
}

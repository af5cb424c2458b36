//! Sessions of session-file-store: a file each, in one directory.

pub mod contents;
mod directory;
mod members;
mod store;

use crate::{
    SessionStore, StoreError, StoreSettings,
    codec::{Derivation, Layout, Sealer},
};
use contents::Rules;
use directory::Directory;
use std::{sync::Arc, time::Duration};
use store::FileStore;

const SETTINGS: &[&str] = &["url", "codec", "secret_file", "secret_env", "extension", "idle_timeout", "timeout"];
/// What the library calls `ttl`.
const LIFETIME: Duration = Duration::from_secs(3_600);

/// Opens the store. The directory is first looked at when it is used.
#[allow(clippy::unused_async, reason = "as all stores are opened")]
pub async fn open(settings: &StoreSettings) -> Result<Arc<dyn SessionStore>, StoreError> {
    settings.accept_only(SETTINGS)?;
    let (_, path) = settings.url().split_once(':').unwrap_or_default();
    // file:///var/sessions is the same as file:/var/sessions.
    let path = path.strip_prefix("//").unwrap_or(path);
    if path.is_empty() {
        return Err(StoreError::setting("url", "name the directory: file:/var/lib/app/sessions"));
    }
    let secret = settings.secret()?;
    let layout = match (settings.get("codec"), &secret) {
        (None, _) => Layout::Json,
        (Some("asn1"), Some(_)) => Layout::Der,
        (Some("asn1"), None) => return Err(StoreError::no_secret()),
        (Some(_), _) => return Err(StoreError::setting("codec", "files know asn1 only, for secrets with use_asn1")),
    };
    let sealer = secret.map(|secret| Sealer::new(secret, layout, Derivation::Scrypt));
    let lifetime = settings.duration("idle_timeout", LIFETIME)?;
    if lifetime.is_zero() {
        return Err(StoreError::setting("idle_timeout", "sessions that live no time at all would be lost"));
    }
    let directory = Directory::new(path, settings.get("extension").unwrap_or(".json"));
    let timeout = settings.duration("timeout", Duration::from_secs(2))?;
    Ok(Arc::new(FileStore::new(directory, Rules { sealer, lifetime }, timeout)))
}

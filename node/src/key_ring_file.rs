//! Reads the keys that encrypt sessions from their file, and again whenever that changes.

use crate::small_file;
use anyhow::{Context, ensure};
use sojourn_cluster::pipeline::encode::{KeyRing, Keys};
use sojourn_storage::env::{Env, WatchedFiles};
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

/// A file with keys, as it was read at the start.
pub struct KeyRingFile {
    path: PathBuf,
    watched: WatchedFiles,
    keys: Keys,
}

impl KeyRingFile {
    /// Reads the file.
    ///
    /// # Errors
    /// It cannot be read, others may read it, or it is no key ring.
    pub fn open(env: &Env, path: &Path) -> anyhow::Result<Self> {
        let watched = WatchedFiles::new(env, [path.to_owned()]);
        Ok(Self { path: path.to_owned(), watched, keys: read(path)? })
    }

    /// Uses its keys, and those that it has later, for as long as the ring is in use.
    pub fn follow(self, env: &Env, ring: &Arc<KeyRing>) {
        let Self { path, watched, keys } = self;
        ring.replace(keys);
        env.spawn("key-ring", watch(Arc::downgrade(ring), path, watched));
    }
}

/// Reads and checks a key file.
pub fn read(path: &Path) -> anyhow::Result<Keys> {
    let file = path.display();
    let mode = fs::metadata(path).with_context(|| format!("cannot read `sealing.keys` ({file})"))?.mode();
    // A group may read it, because that is how Kubernetes hands out secrets.
    ensure!(
        mode & 0o007 == 0,
        "the key file `sealing.keys` ({file}) is accessible to other users: run chmod o= {file}"
    );
    let text = small_file::read_text(path).with_context(|| format!("cannot read `sealing.keys` ({file})"))?;
    Keys::parse(&text).with_context(|| format!("`sealing.keys` ({file}) is not a valid key file"))
}

async fn watch(ring: Weak<KeyRing>, path: PathBuf, mut watched: WatchedFiles) {
    while ring.strong_count() > 0 {
        let Some(ring) = watched.look().await.then(|| ring.upgrade()).flatten() else { continue };
        match read(&path) {
            Ok(keys) => {
                let names: Vec<String> = keys.marks().into_iter().map(|key| key.name).collect();
                tracing::info!(keys = names.join(","), "encryption keys reloaded");
                ring.replace(keys);
            }
            Err(error) => {
                tracing::error!(error = format!("{error:#}"), "cannot reload encryption keys; keeping the current keys")
            }
        }
    }
}

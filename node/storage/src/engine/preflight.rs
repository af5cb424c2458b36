//! Checks fjall's metadata before fjall opens it.
//!
//! When it opens a database, fjall deletes every file that the metadata does not refer to. It takes a keyspace without a `current`
//! file for a new one, and does not verify manifests. So damage to a few bytes would destroy intact data.

use lsm_tree::{AbstractTree, SeqNo};
use std::{
    collections::BTreeSet,
    fs,
    io::{self, ErrorKind},
    path::Path,
};
use xxhash_rust::xxh3::xxh3_128;

/// The version of fjall's files that this module understands.
const VERSION: u8 = 3;

/// The keyspace that lists the others.
const CATALOG: u64 = 0;

/// Checks the database in `directory`, if there is one. An unknown version is [`ErrorKind::Unsupported`].
pub(super) fn check(directory: &Path) -> fjall::Result<()> {
    let (keyspaces, marker) = (directory.join("keyspaces"), directory.join("version"));
    let version = if_present(fs::read(&marker))?.unwrap_or_default();
    if let [b'F', b'J', b'L', found, ..] = version[..]
        && found != VERSION
    {
        let text = format!(
            "{} names storage engine version {found}, but this release supports only {VERSION}; run the release that \
             wrote these files",
            marker.display()
        );
        return Err(io::Error::new(ErrorKind::Unsupported, text).into());
    }
    let mut ids = BTreeSet::new();
    for entry in if_present(fs::read_dir(&keyspaces))?.into_iter().flatten() {
        ids.extend(entry?.file_name().to_str().and_then(|name| name.parse::<u64>().ok()).filter(|id| *id != CATALOG));
    }
    if ids.is_empty() {
        return Ok(());
    }
    if version.is_empty() {
        return Err(corrupt(&marker, "is missing or empty").into());
    }
    let catalog = keyspaces.join(CATALOG.to_string());
    check_manifest(&catalog)?;
    for id in ids {
        // A crash leaves a keyspace incomplete while it is created or deleted. The catalog does not list it then.
        if let Err(error) = check_manifest(&keyspaces.join(id.to_string()))
            && is_listed(&catalog, id)?
        {
            return Err(error.into());
        }
        // Without this directory fjall forgets the blob files, where it would report a missing one.
        fs::create_dir_all(keyspaces.join(id.to_string()).join("blobs"))?;
    }
    // Without a journal it does not recover its sequence number, and shows no data until it is opened again.
    if !fs::read_dir(directory)?.flatten().any(|entry| entry.path().extension().is_some_and(|ending| ending == "jnl")) {
        fs::File::create(directory.join("0.jnl"))?;
    }
    Ok(())
}

/// `current` has the number of the keyspace's manifest, and its checksum.
fn check_manifest(keyspace: &Path) -> io::Result<()> {
    let read = |path: &Path| if_present(fs::read(path))?.ok_or_else(|| corrupt(path, "is missing"));
    let pointer = keyspace.join("current");
    let bytes = read(&pointer)?;
    let (number, checksum) = bytes.split_first_chunk().ok_or_else(|| corrupt(&pointer, "is truncated"))?;
    let manifest = keyspace.join(format!("v{}", u64::from_le_bytes(*number)));
    if checksum.starts_with(&xxh3_128(&read(&manifest)?).to_le_bytes()) {
        Ok(())
    } else {
        Err(corrupt(&manifest, "does not match the checksum in `current`"))
    }
}

fn is_listed(catalog: &Path, id: u64) -> lsm_tree::Result<bool> {
    let tree = lsm_tree::Config::new(catalog, Default::default(), Default::default()).open()?;
    tree.contains_key([&b"n"[..], &id.to_be_bytes()].concat(), SeqNo::MAX)
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(None) } else { Err(error) })
}

fn corrupt(path: &Path, how: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("{} {how}", path.display()))
}

//! Reads all of a node's stored rows and log entries slowly, so that corruption is found before a request needs them. Reads
//! verify checksums and raise the [`CorruptionAlarm`](crate::env::CorruptionAlarm) themselves.

use crate::{
    engine::{Engine, KEY_FIRST_BYTE_MAX},
    env::Env,
    log::{GroupId, GroupLog, Log},
};
use std::{io, time::Duration};

/// How much is read at a time, and the pause after it: at most 16 MiB/s.
const PAGE_BYTES: usize = 256 << 10;
const PAGE_PAUSE: Duration = Duration::from_millis(16);

/// What a row counts besides its bytes, so that many small ones do not take a whole core.
const ROW_COST_BYTES: usize = 256;

/// Reads everything once. Blocks on the disk.
///
/// # Errors
/// Corruption, another error of the disk, or the engine was closed.
pub async fn scrub(env: &Env, engine: &dyn Engine, log: &Log) -> io::Result<()> {
    for group in log.groups() {
        let mut from = Some(Vec::new());
        while let Some(key) = from {
            from = read_rows(engine, group, &key)?;
            env.spawn.rest(PAGE_PAUSE).await;
        }
        let entries = log.group(group);
        let (mut next, last) = (0, entries.state().last_index);
        while Some(next) <= last {
            next = read_entries(&entries, next)?;
            env.spawn.rest(PAGE_PAUSE).await;
        }
    }
    Ok(())
}

/// Reads a page of rows, and returns the key of the next one. Each page has its own view, since a view keeps replaced files.
fn read_rows(engine: &dyn Engine, group: GroupId, from: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let (mut bytes, mut next) = (0, None);
    let scanned = engine.view(group)?.scan(from, &[KEY_FIRST_BYTE_MAX], &mut |key, value| {
        if bytes >= PAGE_BYTES {
            next = Some(key.to_vec());
            return Err(io::ErrorKind::Interrupted.into());
        }
        bytes += key.len() + value.len() + ROW_COST_BYTES;
        Ok(())
    });
    match &next {
        // A scan does not use the filters of the tables.
        Some(key) => drop(engine.read(group, std::slice::from_ref(key))?),
        None => scanned?,
    }
    Ok(next)
}

/// Reads a page of entries, and returns the index of the next one.
fn read_entries(log: &GroupLog, from: u64) -> io::Result<u64> {
    let Some(from) = log.state().first_index.map(|first| first.max(from)) else { return Ok(u64::MAX) };
    match log.read(from, u64::MAX, PAGE_BYTES) {
        Err(purged) if purged.kind() == io::ErrorKind::NotFound => Ok(from),
        entries => Ok(entries?.last().map_or(u64::MAX, |last| last.index + 1)),
    }
}

//! The clock and the random numbers of the machine on which a command runs.

use anyhow::Context;
use rand::TryRng;
use sojourn_storage::env::millis;
use std::time::UNIX_EPOCH;

/// The time in ms since the Unix epoch.
pub fn now_ms() -> u64 {
    millis(UNIX_EPOCH.elapsed().unwrap_or_default())
}

/// Bytes that nobody can guess.
pub fn random<const BYTES: usize>() -> anyhow::Result<[u8; BYTES]> {
    let mut random = [0; BYTES];
    rand::rngs::SysRng.try_fill_bytes(&mut random).context("cannot get random bytes from the operating system")?;
    Ok(random)
}

//! How far a group's state has got, and the rows in which the engine keeps that beside the state.

use super::types::{Types, decode, malformed};
use sojourn_storage::engine::View;
use std::io;

/// The last entry that a state contains, and the membership as of that entry.
pub type Position = openraft::alias::SnapshotMetaOf<Types>;

/// The key of the row that holds the position of all other rows.
pub const POSITION_KEY: &[u8] = &[0];

/// The key of the row with the replica's tombstone; it survives when all other rows are replaced or removed.
pub const PAST_KEY: &[u8] = &[0, 1];

const POSITION_VERSION: u8 = 1;

/// The index of the last entry; 0 if there is none.
pub fn index_of(position: &Position) -> u64 {
    position.last_log_id.map_or(0, |id| id.index)
}

pub fn encode_position(position: &Position) -> io::Result<Vec<u8>> {
    super::types::encode(&(POSITION_VERSION, position))
}

pub fn decode_position(bytes: &[u8]) -> io::Result<Position> {
    match bytes.split_first() {
        Some((&POSITION_VERSION, rest)) => decode(rest),
        Some(_) | None => Err(malformed("unsupported checkpoint format")),
    }
}

/// The position that is stored with the rows of a view.
pub fn position_of(view: &dyn View) -> io::Result<Position> {
    let mut found = None;
    view.scan(POSITION_KEY, PAST_KEY, &mut |_, value| {
        found = Some(decode_position(value)?);
        Ok(())
    })?;
    found.ok_or_else(|| malformed("the checkpoint has no log position"))
}

//! What `WATCH` remembers of a key that has no session.
//!
//! "No version" would also match after the key was created and deleted again. So it remembers the key's tombstone instead, in a
//! version of epoch 0, under which nothing is ever written.

use crate::{Incarnation, Version};

/// The format since which shards understand such versions.
pub const TOMBSTONES_SINCE: u8 = 14;

/// The version to watch for a key with this tombstone, or without any record.
pub fn of_missing(tombstone: Option<Incarnation>) -> Version {
    Version { epoch: 0, home_epoch: u32::MAX, sequence: tombstone.map_or(0, |it| it.stamp) }
}

/// Whether a watched version is one of [`of_missing`].
pub fn is_of_missing(watched: Option<Version>) -> bool {
    watched.is_some_and(|version| Version { sequence: 0, ..version } == of_missing(None))
}

/// Whether a key with this `live` version or this `tombstone` is unchanged.
pub fn is_as_watched(watched: Option<Version>, live: Option<Version>, tombstone: Option<Incarnation>) -> bool {
    if is_of_missing(watched) { live.is_none() && Some(of_missing(tombstone)) <= watched } else { live == watched }
}

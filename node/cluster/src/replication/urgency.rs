//! Decides how long the changes from another region may wait to share a log entry. An entry costs three nodes far more than one more
//! command in it.

use sojourn_core::{Key, Record, session::Edit};
use std::{collections::BTreeMap, time::Duration};

/// How soon changes are logged, unless the shard logs an entry before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// A caller waits for them.
    Awaited,
    Normal,
    /// They change no contents, and no reader uses their replicas without asking the primary.
    Touches,
}

impl Urgency {
    /// For the changes of a batch that no caller waits for. `asks_primary` tells whether readers of a replica do.
    pub fn of(
        records: &[(Key, Record)],
        edits: &BTreeMap<Key, Edit>,
        asks_primary: impl Fn(&Key, &Record) -> bool,
    ) -> Self {
        let are_touches = !records.is_empty()
            && edits.len() == records.len()
            && edits.values().all(Edit::is_empty)
            && records.iter().all(|(key, record)| !record.is_frozen() && asks_primary(key, record));
        if are_touches { Self::Touches } else { Self::Normal }
    }

    pub fn delay_max(self) -> Duration {
        match self {
            Self::Awaited => Duration::ZERO,
            Self::Normal => Duration::from_millis(16),
            // About the round trip in which a reader gets its lease, after which it needs the replica.
            Self::Touches => Duration::from_millis(100),
        }
    }
}

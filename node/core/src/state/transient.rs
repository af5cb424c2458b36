//! A state that lives for one command, to decide about sessions that are kept in another store or read from shards.

use super::State;
use crate::{
    ids::{Key, RegionId},
    session::Record,
};
use std::sync::Arc;

impl State {
    /// A state with these sessions alone. A command that is applied to it changes them as it would change those of a
    /// shard, and `State::record` tells what has become of them.
    pub fn transient(region: RegionId, sessions: impl IntoIterator<Item = (Key, Record)>) -> Self {
        let mut state = Self { is_transient: true, ..Self::new(region, 1) };
        sessions.into_iter().for_each(|(key, record)| state.add_transient(key, record));
        state
    }

    /// Adds a session to such a state, which has none under this key yet.
    pub fn add_transient(&mut self, key: Key, record: Record) {
        let record = Arc::new(record);
        self.index.insert(&key, &record);
        self.warmth.enter(&record);
        self.records.insert(&key, record);
    }
}

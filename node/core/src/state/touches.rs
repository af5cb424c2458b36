//! The idle deadlines that this replica has confirmed as a leader without logging them: see [`crate::touch`].
//!
//! They are kept beside the records, where they need no memory of their own. They are not replicated, and [`State::apply`] never
//! looks at them.

use super::State;
use crate::{
    ids::{Key, Stamp},
    session::Record,
};

/// How many records one page of touches looks at, and how many it returns.
const LOOKS_MAX: usize = 16_384;
const PAGE_MAX: usize = 512;

impl State {
    /// The unlogged deadline of `record`, which is the current one under `key`.
    pub fn touched(&self, key: &Key, record: &Record) -> Option<Stamp> {
        self.records.last_use(key)?.touched(record)
    }

    /// The record under `key` without its owner and fields, and its unlogged deadline. This copies no packed record.
    pub fn times_of(&self, key: &Key) -> Option<(Record, Option<Stamp>)> {
        let (record, last_use) = self.records.times(key)?;
        let touched = last_use.touched(&record);
        Some((record, touched))
    }

    /// Keeps such a deadline until it is logged, or the session gets another version. Returns false if it is too far ahead.
    pub fn note_touch(&self, key: &Key, record: &Record, deadline: Stamp) -> bool {
        self.records.last_use(key).is_some_and(|last_use| last_use.touch(record, deadline))
    }

    /// Some sessions whose unlogged deadline is further ahead than `allowed_ms`, from a [position](Key::position) on. Also returns
    /// where to continue.
    pub fn touched_page(&self, from: u64, allowed_ms: impl Fn(&Key, &Record) -> u64) -> (Vec<Key>, Option<u64>) {
        let (mut page, mut last) = (Vec::new(), None);
        for (looks, (position, last_use)) in self.records.last_uses(from).enumerate() {
            if position > from && (looks >= LOOKS_MAX || page.len() >= PAGE_MAX) {
                return (page, Some(position));
            }
            if last_use.is_touched() && last.replace(position) != Some(position) {
                let due = self.records.at(position).filter(|(key, record)| {
                    let is_far = |deadline| deadline - record.idle_deadline > allowed_ms(key, record);
                    self.touched(key, record).is_some_and(is_far) && self.orders(key, record)
                });
                page.extend(due.map(|(key, _)| key));
            }
        }
        (page, None)
    }
}

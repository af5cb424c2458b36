//! Recognises `MULTI DEL HSET` on one key as a save.
//!
//! As a delete and a new session, it would win over all that another region did to the old one: saves, and a logout.

use super::{Ended, Event, apply_context::ApplyContext};
use crate::{Life, Record};
use std::sync::Arc;

impl ApplyContext<'_> {
    /// Gives the sessions that the effects from `first` on have deleted and written again their identity back.
    pub(super) fn continue_rewritten(&mut self, first: usize) {
        for ended in std::mem::take(&mut self.state.ended) {
            match self.rewritten(&ended, first) {
                Some(after) => self.continue_session(&ended, &after, first),
                None => self.state.ended.push(ended),
            }
        }
    }

    fn rewritten(&self, Ended { key, before, is_revoked }: &Ended, first: usize) -> Option<Arc<Record>> {
        let after = self.state.records.get(key).filter(|after| after.life == Life::Live && !is_revoked)?;
        let user = |record: &Record| record.owner.as_ref().map(|owner| owner.user.clone()).unwrap_or_default();
        let mut events = self.effects[first..].iter().filter(|effect| effect.key == *key).map(|effect| effect.event);
        let is_save = events.all(|event| !matches!(event, Event::Expired | Event::RenameFrom | Event::RenameTo));
        (is_save && before.incarnation < after.incarnation && user(before) == user(&after)).then_some(after)
    }

    fn continue_session(&mut self, Ended { key, before, .. }: &Ended, after: &Record, first: usize) {
        let continued =
            |record: &Record| Record { incarnation: before.incarnation, home: before.home, ..record.clone() };
        let saved = self.place(key, continued(after), Event::Set);
        self.effects.pop();
        // Watchers still hear of each step, but no tombstone must reach them or another region: it would end the session.
        for effect in self.effects[first..].iter_mut().filter(|effect| effect.key == *key) {
            (effect.record, effect.edited, effect.deleted) = (saved.clone().into(), None, None);
        }
    }
}

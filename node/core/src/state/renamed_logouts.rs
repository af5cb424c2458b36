//! Ends a session that one side of a partition has logged out while the other side renamed it.
//!
//! The tombstone of a rename names the new id. Reconciliation sees it beside the logout, and leaves a [`Departure`] for the shard's
//! leader, who ends the session wherever its new id is.

use super::{ANSWER_MS_MAX, Departure, Edition, Meanwhile, apply_context::ApplyContext};
use crate::{
    command::Outcome,
    ids::{Key, Stamp},
    logins::user_of,
    session::{Life, Owner, Record},
};

/// The labels under which a tombstone has the new id, for a session without and with a user.
const NEW_ID: [&[u8]; 2] = [b"sojourn:renamed", b"sojourn:renamed-login"];

impl Record {
    /// For the tombstone of a rename: the new id, and whether the session had a user.
    pub(crate) fn renamed_to(&self) -> Option<(&[u8], bool)> {
        let labels = &self.owner.as_ref().filter(|_| self.life != Life::Live)?.labels;
        [false, true].into_iter().find_map(|had_user| Some((&**labels.get(NEW_ID[usize::from(had_user)])?, had_user)))
    }
}

impl ApplyContext<'_> {
    /// What the tombstone of `old` keeps of its rename. Clients must not see it: the old id may be known to an attacker.
    pub(super) fn link_to(&self, old: &Record, to: &Key) -> Option<Box<Owner>> {
        (self.state.edition >= Edition::Format14 && !self.state.is_alone() && !old.is_brief()).then(|| {
            let label = NEW_ID[usize::from(user_of(old.owner.as_deref()).is_some())];
            Box::new(Owner { labels: [(label.into(), to.id().into())].into(), ..Owner::default() })
        })
    }

    /// Compares a former primary's last record with the one that was written here from `epoch` on.
    pub(super) fn note_renamed_logout(&mut self, key: &Key, mine: &Record, current: &Record, epoch: u32) {
        for (renamed, other) in [(mine, current), (current, mine)] {
            if current.version.epoch >= epoch && is_logout_beside(other, renamed) {
                self.follow_rename(key, renamed);
            }
        }
    }

    /// See [`super::cross_shard_rename::MoveStep::LogOut`].
    pub(super) fn log_out_renamed(&mut self, key: &Key, renamed_at: Stamp) -> Outcome {
        let live = self.live(key);
        let Some(record) = self.state.records.get(key) else { return Outcome::Count(0) };
        if live.is_none() {
            self.follow_rename(key, &record);
        } else if record.incarnation.stamp.abs_diff(renamed_at) <= ANSWER_MS_MAX {
            // A session from another time only has the same id.
            self.end_logged_out(key);
        }
        Outcome::Count(1)
    }

    fn follow_rename(&mut self, key: &Key, tombstone: &Record) {
        let Some(Ok(to)) = tombstone.renamed_to().map(|(id, _)| Key::new(key.namespace(), id)) else { return };
        let departures = &mut self.state.moves.departures;
        if let Some(unfinished) = departures.get_mut(key).filter(|it| it.view.is_some()) {
            unfinished.meanwhile = Meanwhile::Destroyed;
            return;
        }
        let (rules, version, since) = (self.command_rules, tombstone.version, tombstone.written);
        let (view, meanwhile) = (None, Meanwhile::LoggedOutElsewhere);
        departures.insert(key.clone(), Departure { to, replace: false, rules, version, since, view, meanwhile });
    }
}

/// A timeout that is only somewhat shorter may be that of an earlier save.
fn is_logout_beside(record: &Record, renamed: &Record) -> bool {
    let Some((_, had_user)) = renamed.renamed_to() else { return false };
    match record.life.get() {
        Life::Dead { expired: false, .. } => record.idle_deadline != Record::RENAMED,
        Life::Dead { expired: true, .. } => record.is_brief(),
        Life::Live => record.is_brief() || had_user && user_of(record.owner.as_deref()).is_none(),
    }
}

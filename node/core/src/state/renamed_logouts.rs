//! Ends a session that one side of a partition has logged out while the other side renamed it.
//!
//! A renamed session and the tombstone of its rename both have its [`Origin`]. Reconciliation sees that tombstone beside the logout,
//! and [revokes](super::revocations) the origin like a user. That reaches the session under any id, whoever is its primary by then.
//!
//! The renames of format 14 name only the new id. For those, reconciliation leaves a [`Departure`] for the shard's leader to follow.

use super::{ANSWER_MS_MAX, Departure, Edition, Meanwhile, apply_context::ApplyContext};
use crate::{
    command::Outcome,
    ids::{Key, Stamp},
    logins::{Login, Origin, user_of},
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
    /// The origin that a rename gives the session `old`, unless it has one. A lock needs none, nor does a cluster of one region.
    pub(super) fn origin_after_rename(&self, from: &Key, old: &Record) -> Option<Origin> {
        let is_needed = self.state.edition >= Edition::Format15 && !self.state.is_alone() && !old.is_brief();
        old.login().origin.or_else(|| is_needed.then(|| Origin::new(from, old.incarnation)))
    }

    /// What the tombstone of `old` keeps of its rename. Clients must not see it: the old id may be known to an attacker.
    pub(super) fn link_to(&self, from: &Key, old: &Record, to: &Key) -> Option<Box<Owner>> {
        (self.state.edition >= Edition::Format14 && !self.state.is_alone() && !old.is_brief()).then(|| {
            let label = NEW_ID[usize::from(user_of(old.owner.as_deref()).is_some())];
            let login = Login { origin: self.origin_after_rename(from, old), ..Login::default() };
            Box::new(Owner { labels: [(label.into(), to.id().into())].into(), login, ..Owner::default() })
        })
    }

    /// Compares a former primary's last record with the one that was written here from `epoch` on.
    pub(super) fn note_renamed_logout(&mut self, key: &Key, mine: &Record, current: &Record, epoch: u32) {
        if current.version.epoch < epoch {
            return;
        }
        for (renamed, other) in [(mine, current), (current, mine)] {
            let is_logout = is_logout_beside(other, renamed);
            match renamed.login().origin.filter(|_| self.state.edition >= Edition::Format15) {
                Some(origin) if is_logout || has_returned(key, origin, renamed) && has_deleted(other, origin) => {
                    self.revoke_origin(key.namespace(), origin);
                }
                None if is_logout => self.follow_rename(key, renamed),
                Some(_) | None => {}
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

/// Whether a session was renamed back to its first id.
fn has_returned(key: &Key, origin: Origin, record: &Record) -> bool {
    record.life == Life::Live && origin.id_hash == Origin::new(key, record.incarnation).id_hash
}

/// Whether this tombstone under a session's first id would have won the merge with it.
fn has_deleted(record: &Record, origin: Origin) -> bool {
    let is_delete = matches!(record.life.get(), Life::Dead { expired: false, .. }) && !record.is_emptied();
    is_delete && record.idle_deadline != Record::RENAMED && record.incarnation.stamp >= origin.stamp
}

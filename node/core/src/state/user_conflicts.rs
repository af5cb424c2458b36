//! Keeps a change of a session's user when reconciliation prefers the other side's save.

use super::{Edition, apply_context::ApplyContext};
use crate::{
    ids::{Key, NEVER},
    logins::{Ban, login_time, user_of},
    reconciliation::Settled,
    session::{Body, Fields, Life, Record, Version},
};

impl ApplyContext<'_> {
    /// Ends the winner of a conflict if the loser has logged its user out, and gives it the user that the loser has named.
    pub(super) fn keeping_user_change(&mut self, key: &Key, mut settled: Settled) -> Settled {
        if self.state.edition >= Edition::Format14
            && let Settled::Journaled { record: Some(winner), loser } = &mut settled
            && winner.life == Life::Live
        {
            let lacks_name = has_lost_name(winner, loser);
            if lacks_name && self.state.orders(key, winner) {
                winner.version = self.next_version(key, winner.home, winner.version);
                winner.owner.clone_from(&loser.owner);
            } else if lacks_name || has_lost_logout(winner, loser) {
                // Only its primary can change a session, but a tombstone merges anywhere.
                let is_named = lacks_name || winner.login().named_at.is_some();
                *winner = self.banned_tombstone(key, winner, if is_named { Ban::All } else { Ban::Logins });
            }
        }
        settled
    }

    fn banned_tombstone(&mut self, key: &Key, old: &Record, ban: Ban) -> Record {
        let incarnation = old.incarnation.destroyed_at(self.stamp);
        let collect_at = incarnation.stamp.saturating_add(ban.duration_ms().max(self.rules_of(key).tombstone_ms));
        Record {
            incarnation,
            version: Version { sequence: self.state.next_sequence(key.slot(), old.version.sequence), ..old.version },
            life: Life::Dead { at: self.stamp, collect_at, expired: false }.into(),
            written: self.stamp,
            absolute_deadline: NEVER,
            ban: Some(ban),
            owner: None,
            ..old.with_body(Body::Hot(Fields::new()))
        }
    }
}

fn has_lost_name(winner: &Record, loser: &Record) -> bool {
    let was_always_anonymous = user_of(winner.owner.as_deref()).is_none() && winner.login().logged_in_at.is_none();
    loser.login().named_at.is_some() && winner.incarnation == loser.incarnation && was_always_anonymous
}

/// A session without a user keeps the time of its last login. One with another user has a later time.
fn has_lost_logout(winner: &Record, loser: &Record) -> bool {
    let Some(user) = user_of(winner.owner.as_deref()) else { return false };
    let logged_in = login_time(winner.owner.as_deref(), winner.incarnation);
    loser.login().logged_in_at.is_some_and(|login| match user_of(loser.owner.as_deref()) {
        None => logged_in <= loser.written,
        Some(other) => other != user && logged_in < login,
    })
}

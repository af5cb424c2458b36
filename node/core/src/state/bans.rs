//! Keeps a slow request's save from bringing back a session that was ended on purpose.
//!
//! The id cannot simply be refused: Laravel and PHP go on using a visitor's cookie, and need an anonymous session under it to show
//! the login form. So a tombstone says which writes it bans, and an anonymous session that replaces it inherits the ban.
//!
//! A login that merely expires leaves no ban. Its tombstone, or the anonymous session after it, keeps enough to tell later whether a
//! revocation or its lifetime would have ended it.

use super::{Edition, apply_context::ApplyContext};
use crate::{
    clock::CLOCKS_APART_MS_MAX,
    command::{MintedIds, Refusal, Rules},
    ids::{Key, Stamp},
    logins::{Ban, Login, user_of},
    policy::TOMBSTONE_MS_MIN,
    session::{Life, Owner, Record},
};

/// How long the id of a user's session stays banned: longer than any request runs.
pub(super) const LOGIN_BAN_MS: u64 = 60 * 60_000;

impl Ban {
    pub(super) fn duration_ms(self) -> u64 {
        if self == Self::Saves { TOMBSTONE_MS_MIN } else { LOGIN_BAN_MS }
    }

    /// The ban that a record puts on its id at `now`, and when that ends.
    pub(super) fn of(record: &Record, now: Stamp) -> Option<(Self, Stamp)> {
        let (ban, until) = match record.life.get() {
            Life::Live => (Self::Logins, record.login().anonymous_until?),
            Life::Dead { at, .. } => record.ban.map(|ban| (ban, at.saturating_add(ban.duration_ms())))?,
        };
        (now < until).then_some((ban, until))
    }
}

/// A session that has reached its idle deadline.
#[derive(Clone, Copy)]
pub(super) struct Expired {
    pub at: Stamp,
    /// When its lifetime began, if that is limited.
    pub created: Option<Stamp>,
}

impl ApplyContext<'_> {
    /// Whether a live session has or had a login that late saves must not prolong.
    pub(super) fn has_tracked_login(&self, record: &Record) -> bool {
        let is_limited = || record.login().created_at.is_some() && user_of(record.owner.as_deref()).is_some();
        self.state.edition >= Edition::Format14 && (record.login().logged_in_at.is_some() || is_limited())
    }

    /// Whether this is the recent tombstone of such a session. It has no labels, but is kept for longer than others.
    pub(super) fn had_tracked_login(&self, record: &Record) -> bool {
        let Life::Dead { at, collect_at, .. } = record.life.get() else { return false };
        let until = at.saturating_add(LOGIN_BAN_MS);
        self.stamp < until && until <= collect_at
    }

    /// The session that a save after `known` may resume.
    pub(super) fn expired_before(&self, known: &Record) -> Option<Expired> {
        if !known.is_expiry() {
            let at = known.login().former_expired_at.filter(|at| self.stamp < at.saturating_add(LOGIN_BAN_MS))?;
            return Some(Expired { at, created: known.login().former_created_at });
        }
        let lifetime_ms = self.rules.logins.lifetime_ms;
        // Otherwise the deadline may be the one that counts from the last write.
        let is_creation =
            |start: &Stamp| *start <= known.incarnation.stamp && (1..=self.rules.absolute_ms).contains(&lifetime_ms);
        let created = known.absolute_deadline.checked_sub(lifetime_ms).filter(is_creation);
        Some(Expired { at: known.idle_deadline.min(known.written), created })
    }

    /// The ban that the end of `old` leaves.
    pub(super) fn ban_after(&self, key: &Key, old: &Record, expired: bool) -> Option<Ban> {
        if self.state.edition < Edition::Format14 {
            return None;
        }
        let rules = self.rules_of(key).logins;
        let is_timed_out = old.login().created_at.is_some() && self.stamp >= old.absolute_deadline
            || rules.start_of(old).is_some_and(|start| self.stamp >= start.saturating_add(rules.lifetime_ms));
        if old.login().named_at.is_some() {
            // However it ends: a late save would create a session that no revocation finds.
            Some(Ban::All)
        } else if user_of(old.owner.as_deref()).is_some() {
            // A revoked session may be ended by the shard's leader, whose commands do not have the namespace's rules.
            let is_revoked = old.login().logged_in_at.is_some() && self.state.is_revoked(key, old)
                || self.state.is_logged_out(key, old);
            (is_timed_out || is_revoked || rules.protects_logouts && !expired).then_some(Ban::Logins)
        } else if old.login().logged_in_at.is_some() && (is_timed_out || rules.protects_logouts && !expired)
            // The tombstone has no room for what this session knew of its predecessor.
            || old.life == Life::Live && self.expired_before(old).is_some()
        {
            Some(Ban::Logins)
        } else {
            Ban::of(old, self.stamp).map(|(ban, _)| ban).or(is_timed_out.then_some(Ban::Saves))
        }
    }

    /// Whether a write with this owner may not follow `known`, the record under `key`.
    pub(super) fn is_banned(&self, key: &Key, known: &Record, owner: Option<&Owner>) -> bool {
        if self.state.edition < Edition::Format14 {
            return false;
        }
        let (rules, user) = (self.rules.logins, user_of(owner));
        match Ban::of(known, self.stamp) {
            Some((Ban::All, _)) => true,
            Some((Ban::Logins, _)) => user.is_some(),
            Some((Ban::Saves, _)) => self.is_save && !rules.reads_users,
            None => user.and_then(|_| self.expired_before(known)).is_some_and(|Expired { at, created }| {
                let is_over = |start: Stamp| self.stamp >= start.saturating_add(rules.lifetime_ms);
                rules.lifetime_ms > 0 && created.is_some_and(is_over)
                    || rules.protects_logouts && self.was_revoked_since(key, at, user)
            }),
        }
    }

    /// The owner of a session that is renamed or copied to `to`. Bans belong to ids, so it gets those of `to` in place of its own.
    pub(super) fn owner_under(&self, to: &Key, mut owner: Option<Box<Owner>>) -> Result<Option<Box<Owner>>, Refusal> {
        // `restore --undelete` and the copies of a store migration may reuse any id.
        if self.state.edition < Edition::Format14 || self.command_rules.minted_ids == MintedIds::AsOthers {
            return Ok(owner);
        }
        let known = self.state.records.get(to);
        if known.as_ref().is_some_and(|known| self.is_banned(to, known, owner.as_deref())) {
            return Err(Refusal::Destroyed);
        }
        let (has_user, login) = (user_of(owner.as_deref()).is_some(), Login::of(owner.as_deref()).clone());
        self.with_inherited_ban(known.as_deref(), has_user, login).store(&mut owner);
        Ok(owner)
    }

    /// Whether `key` has a session that reached its idle deadline, and that nobody has used or revoked for `idle_ms`.
    pub(super) fn may_resume(&self, key: &Key, idle_ms: u64, owner: Option<&Owner>) -> bool {
        self.state.records.get(key).is_some_and(|ended| {
            let last_use = ended.idle_deadline.saturating_sub(ended.idle_timeout_ms);
            ended.is_expiry()
                && Ban::of(&ended, self.stamp).is_none()
                && last_use <= self.stamp.saturating_sub(idle_ms)
                && !self.was_revoked_since(key, ended.idle_deadline, user_of(owner))
        })
    }

    /// Whether a revocation may have missed a session because that had expired. No epoch is left of it, so clocks decide.
    fn was_revoked_since(&self, key: &Key, expired_at: Stamp, user: Option<&[u8]>) -> bool {
        let (Some(user), MintedIds::UsedOnce { absolute_ms }) = (user, self.command_rules.minted_ids) else {
            return false;
        };
        self.state.revocation(key.namespace(), user).is_some_and(|revocation| {
            let expired_ms = self.stamp.saturating_sub(expired_at).saturating_add(CLOCKS_APART_MS_MAX);
            let age_ms = revocation.age_ms(&Rules { absolute_ms, ..self.rules }, self.stamp);
            // A cutoff is dated back by the same margin.
            let cutoff_ms = self.stamp.saturating_sub(revocation.cutoff.of(key)).saturating_sub(CLOCKS_APART_MS_MAX);
            // A logout epoch is no lower than the time at which it was drawn.
            let is_logged_out =
                revocation.logouts.values().any(|it| self.stamp.saturating_sub(it.of(key)) <= expired_ms);
            revocation.epoch() > 0 && age_ms.is_none_or(|age_ms| age_ms <= expired_ms)
                || cutoff_ms <= expired_ms
                || is_logged_out
        })
    }

    /// Handles a logout that finds its session gone. Another request may have loaded it in time, and still save it.
    pub(super) fn ban_expired(&mut self, key: &Key) {
        let is_open = |ended: &Record| {
            let may_be_login = self.had_tracked_login(ended) || ended.is_expiry() && !ended.is_brief();
            may_be_login && Ban::of(ended, self.stamp).is_none()
        };
        if self.rules.logins.protects_logouts && self.state.records.get(key).is_some_and(|ended| is_open(&ended)) {
            self.end_logged_out(key);
        }
    }
}

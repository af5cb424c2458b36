//! Gives sessions their users, and carries their [`Login`] from one version, and one id, to the next.

use super::{Edition, apply_context::ApplyContext, streams::told_as};
use crate::{
    command::{Outcome, Refusal},
    ids::{Key, NEVER},
    logins::{Ban, Login, Unreadable, user_of},
    session::{Fields, Life, Owner, Record},
};

impl ApplyContext<'_> {
    /// `record` with the login that follows from `known`, the record that it replaces under `key`, and within its lifetime.
    pub(super) fn with_login(&self, key: &Key, known: Option<&Record>, mut record: Record) -> Record {
        if self.state.edition < Edition::Format14 {
            return record;
        }
        let (rules, old) = (self.rules.logins, known.filter(|known| known.life == Life::Live));
        let user = user_of(record.owner.as_deref());
        let same_login = old.filter(|old| user.is_some() && user_of(old.owner.as_deref()) == user);

        let is_limited = rules.lifetime_ms > 0 && (self.is_save || user.is_some());
        // A save that spans the idle deadline must not restart the lifetime.
        let resumed = known.filter(|_| is_limited && (user.is_some() || !rules.reads_users));
        let created_at = resumed
            .and_then(|known| self.expired_before(known)?.created)
            .or_else(|| old?.login().created_at)
            .or(is_limited.then_some(record.incarnation.stamp));
        // Passport logs out by saving without the user, and then deleting. That delete has to know of the login.
        let former_login = old.filter(|_| user.is_none() && rules.protects_logouts);
        let logged_in_at = same_login.or(former_login).and_then(|old| old.login().logged_in_at).or_else(|| {
            (rules.records_logins && user.is_some()).then(|| same_login.map_or(self.stamp, |old| old.incarnation.stamp))
        });
        let logout_epochs = match same_login {
            Some(old) => old.login().logout_epochs.clone(),
            None => self.state.logout_epochs(key, user).collect(),
        };
        let named_at = same_login.and_then(|old| old.login().named_at);
        let origin = old.and_then(|old| old.login().origin);

        let login = Login { created_at, logged_in_at, named_at, logout_epochs, origin, ..Login::default() };
        self.with_inherited_ban(known, user.is_some(), login).store(&mut record.owner);
        record.owner.iter_mut().for_each(|owner| owner.labels.retain(|name, _| !Login::is_label(name)));
        if let Some(start) = rules.start_of(&record) {
            record.absolute_deadline = record.absolute_deadline.min(start.saturating_add(rules.lifetime_ms));
            if record.idle_deadline != NEVER {
                record.idle_deadline = record.idle_deadline.min(record.absolute_deadline);
            }
        }
        record
    }

    /// Whether [`Self::with_login`] certainly leaves this login of a live session as it is, in a write that is no save.
    pub(super) fn keeps_login(&self, login: &Login, has_user: bool) -> bool {
        let (&Login { created_at, logged_in_at, named_at, origin, .. }, rules) = (login, self.rules.logins);
        let is_complete = if has_user {
            (created_at.is_some() || rules.lifetime_ms == 0) && (logged_in_at.is_some() || !rules.records_logins)
        } else {
            named_at.is_none() && (logged_in_at.is_none() || rules.protects_logouts)
        };
        is_complete && *login == Login { created_at, logged_in_at, named_at, origin, ..Login::default() }
    }

    /// Has an anonymous session protect its id as `known`, the record that it replaces, did.
    pub(super) fn with_inherited_ban(&self, known: Option<&Record>, has_user: bool, login: Login) -> Login {
        let (rules, known) = (self.rules.logins, known.filter(|_| !has_user));
        let ban = known.and_then(|known| Ban::of(known, self.stamp)).filter(|(ban, _)| *ban == Ban::Logins);
        let is_tracked = |known: &&Record| {
            known.life == Life::Live || (rules.protects_logouts || rules.reads_users) && self.had_tracked_login(known)
        };
        let expired = known.filter(is_tracked).and_then(|known| self.expired_before(known));
        Login {
            anonymous_until: ban.map(|(_, until)| until),
            former_expired_at: expired.map(|expired| expired.at),
            former_created_at: expired.and_then(|expired| expired.created),
            ..login
        }
    }

    /// The owner of the live session `record` once it is renamed.
    pub(super) fn owner_after_rename(&self, from: &Key, to: &Key, record: &Record) -> Option<Box<Owner>> {
        let mut owner = self.owner_of_copy(to, record.owner.clone());
        if let Some(origin) = self.origin_after_rename(from, record) {
            owner.get_or_insert_default().login.origin = Some(origin);
        }
        owner
    }

    /// The owner of a copy under `to`, which is a session of its own. A logout that has spared the original did so by its id.
    pub(super) fn owner_of_copy(&self, to: &Key, owner: Option<Box<Owner>>) -> Option<Box<Owner>> {
        let mut owner = owner?;
        owner.login.origin = None;
        for (region, epoch) in Vec::from_iter(self.state.logout_epochs(to, user_of(Some(&owner)))) {
            let known = owner.login.logout_epochs.entry(region).or_default();
            *known = epoch.max(*known);
        }
        Some(owner)
    }

    /// What the tombstone of `old` keeps of the reason for its deletion.
    pub(super) fn note_of_cause(&self, key: &Key, old: &Record) -> Option<Box<Owner>> {
        let ended_by = match old.life.get() {
            _ if self.state.edition < Edition::Format15 => None,
            Life::Live => self.state.revoked_by(key, old).or(self.command_rules.logins.end_cause),
            Life::Dead { .. } => old.login().ended_by,
        };
        ended_by.map(|_| Box::new(Owner { login: Login { ended_by, ..Login::default() }, ..Owner::default() }))
    }

    /// The owner after a save that replaces the whole value. A named user stays, unless the value has another one.
    pub(super) fn owner_after_save(&self, old: Option<&Record>, found: Option<Box<Owner>>) -> Option<Box<Owner>> {
        let named = old.and_then(|old| old.owner.as_ref()).filter(|owner| {
            self.state.edition >= Edition::Format14
                && owner.login.named_at.is_some()
                && user_of(found.as_deref()).is_none_or(|user| *user == *owner.user)
        });
        let Some(mut owner) = named.cloned() else { return found };
        owner.labels.extend(found.into_iter().flat_map(|found| found.labels));
        if self.state.edition >= Edition::Format15 {
            Unreadable::set(None, &mut owner);
        }
        Some(owner)
    }

    /// The owner of `old` with another user, if one is given, and these labels. An empty value removes its label.
    pub(super) fn changed_owner(
        &self,
        key: &Key,
        old: Option<&Record>,
        user: Option<Box<[u8]>>,
        labels: &Fields,
    ) -> Result<Box<Owner>, Refusal> {
        let mut owner = old.and_then(|old| old.owner.clone()).unwrap_or_default();
        if let Some(user) = user.filter(|user| *user != owner.user) {
            (owner.revocation_epoch, owner.user) = (self.state.login_epoch(key.namespace(), &user), user);
        }
        for (name, value) in labels.iter().filter(|(name, _)| !Login::is_label(name)) {
            if value.is_empty() {
                owner.labels.remove(name);
            } else {
                owner.labels.insert(name.into(), value.into());
            }
        }
        if old.is_some_and(|old| self.is_banned(key, old, Some(&owner))) { Err(Refusal::Destroyed) } else { Ok(owner) }
    }

    pub(super) fn name_user(&mut self, key: &Key, user: Box<[u8]>, labels: &Fields) -> Result<Outcome, Refusal> {
        let Some(old) = self.live(key) else { return Ok(Outcome::Count(0)) };
        // Other regions are sent the whole record.
        Self::fields(&old)?;
        let named = (!user.is_empty()).then_some(self.stamp);
        let mut owner = self.changed_owner(key, Some(&old), Some(user), labels)?;
        owner.labels.retain(|name, _| labels.get(name).is_some());
        let version = self.next_version(key, old.home, old.version);
        self.rules.logins.records_logins = true;
        let record = Record { version, written: self.stamp, owner: Some(owner), ..Record::clone(&old) };
        let mut record = self.with_login(key, Some(&old), record);
        record.owner.get_or_insert_default().login.named_at = named;
        self.place(key, record, told_as(&old));
        Ok(Outcome::Count(1))
    }
}

//! Decides by their effect which writes are logouts, and so must survive the loss of their region: those that end a session or its id,
//! shorten its life, take its user away or name one. Locks are exempt: keys whose timeout has been short since their creation.

use crate::{
    Key, Life, Op, Record, RegionId, Rules, Stamp,
    command::MoveStep,
    expiry::Times,
    key_leases::{KEYS_MAX, Tenure},
    logins::{Login, Unreadable, user_of},
    policy::EXACT_LIFETIME_MS_MAX,
};
use std::collections::BTreeMap;

/// By how much a refresh may bring a deadline forward. Clients state whole seconds, and requests take time to arrive.
const ROUNDING_MS: u64 = 2_000;

/// How soon after a write without a TTL an `EXPIRE` counts as its second half.
const SECOND_HALF_MS: u64 = 2_000;

/// What another region has to log before a write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// The entry with this index.
    Entry(u64),
    /// The key's last change. That may be an earlier attempt of this logout.
    LastChange,
}

/// What a shard's leader knows about the sessions whose life was shortened or whose user was changed. Their records do not show it.
#[derive(Debug, Default)]
pub struct Logouts {
    tenure: Option<Tenure>,
    /// Of what was written until then, nothing is known.
    since: Stamp,
    /// By key: the index of the entry, and when to forget it.
    shortened: BTreeMap<Key, (u64, Stamp)>,
    /// The same for sessions that have ended. Until that is confirmed, deleting a lock with their id could bring them back.
    ended: BTreeMap<Key, (u64, Stamp)>,
}

impl Logouts {
    /// Call this before each use.
    pub fn observe(&mut self, tenure: Tenure, now: Stamp) {
        if self.tenure != Some(tenure) || self.shortened.len() >= KEYS_MAX {
            *self = Self { tenure: Some(tenure), since: now, ..Self::default() };
        }
        if self.ended.len() >= KEYS_MAX {
            let middle = self.ended.values().map(|(index, _)| *index).sum::<u64>() / KEYS_MAX as u64;
            self.ended.retain(|_, (index, _)| *index > middle);
        }
    }

    /// Frees the memory of sessions that have ended, or no longer look like locks.
    pub fn prune(&mut self, now: Stamp) {
        self.shortened.retain(|_, (_, until)| now < *until);
        self.ended.retain(|_, (_, until)| now < *until);
    }

    /// Whether `op` is known to act on a lock in region `here`. `GETDEL` does not: it redeems one-time codes.
    pub fn is_lock(&self, here: RegionId, (key, op): (&Key, &Op), record: &Record) -> bool {
        if matches!(op, Op::GetDelete) {
            return false;
        }
        let is_as_created = record.life == Life::Live && record.written <= record.incarnation.stamp;
        let is_observed = record.incarnation.stamp > self.since && record.incarnation.region == here;
        record.is_brief() && (is_as_created || is_observed) && !self.shortened.contains_key(key)
    }

    /// What must be confirmed after `op` was applied in the entry `index`, or answered from memory. `before` is the live record
    /// from when it was proposed.
    pub fn classify(
        &mut self,
        here: RegionId,
        (key, op, rules): (&Key, &Op, &Rules),
        (before, after): (Option<&Record>, &Record),
        index: Option<u64>,
    ) -> Option<Confirmation> {
        if matches!(op, Op::NameUser { .. }) && after.life == Life::Live {
            return Some(index.map_or(Confirmation::LastChange, Confirmation::Entry));
        }
        if before.is_none() && after.life == Life::Live {
            if let Some((key, logout)) = self.shortened.remove_entry(key) {
                self.ended.entry(key).and_modify(|last| *last = logout.max(*last)).or_insert(logout);
            }
            return None;
        }
        if self.is_lock(here, (key, op), before.unwrap_or(after)) {
            let may_end =
                after.life != Life::Live || matches!(op, Op::Rename { .. } | Op::Copy { .. } | Op::CopyIn { .. });
            return self.ended.get(key).filter(|_| may_end).map(|(index, _)| Confirmation::Entry(*index));
        }
        // A rename between shards is confirmed when it is settled, and a burial with the delete that follows it.
        if matches!(op, Op::Bury | Op::Move { step: MoveStep::Depart { .. } }) {
            return None;
        }
        let forget_at = after.written.saturating_add(EXACT_LIFETIME_MS_MAX);
        let earlier = self.shortened.get_mut(key).map(|(index, until)| {
            *until = if after.is_brief() { forget_at } else { *until };
            Confirmation::Entry(*index)
        });
        let Some(before) = before.filter(|_| !after.is_expiry()) else {
            return could_log_out(op).then_some(Confirmation::LastChange);
        };
        if after.life != Life::Live || after.incarnation != before.incarnation {
            self.ended.extend(index.map(|index| (key.clone(), (index, forget_at))));
            return Some(index.map_or(Confirmation::LastChange, Confirmation::Entry));
        }
        let Record { idle_timeout_ms, idle_deadline, absolute_deadline, .. } = *after;
        let times = Times { idle_timeout_ms, idle_deadline, absolute_deadline };
        // Indexing corrects the user of a session without changing its contents.
        let logs_out = loses_user(before, user_of(after.owner.as_deref())) && !matches!(op, Op::SetOwner { .. });
        if let Some(index) = index.filter(|_| logs_out || shortens(before, &times, rules, after.written)) {
            self.shortened.insert(key.clone(), (index, forget_at));
            return Some(Confirmation::Entry(index));
        }
        let was_logged_out = || {
            let is_recent = after.written < before.written.saturating_add(EXACT_LIFETIME_MS_MAX);
            is_recent && user_of(after.owner.as_deref()).is_none() && after.login().logged_in_at.is_some()
        };
        let may_repeat_inherited =
            before.written <= self.since && (before.is_brief() && sets_deadline(op) || was_logged_out());
        earlier.or(may_repeat_inherited.then_some(Confirmation::LastChange))
    }

    /// Whether a delete that has turned `before` into the tombstone `after` has logged nobody out. Ask only where
    /// [`Policy::confirms_only_users`](crate::policy::Policy::confirms_only_users), and then wait for [`Self::earlier_logout`].
    pub fn ends_no_login(&self, key: &Key, before: &Record, after: &Record) -> bool {
        // Without an owner, the value was not read.
        let is_anonymous = before.owner.as_deref().is_some_and(|it| it.user.is_empty() && Unreadable::of(it).is_none());
        if !is_anonymous || after.life == Life::Live {
            return false;
        }
        // `before` lacks the writes that were in flight. A login among them shows in the ban, or as a gap between the versions.
        let Login { logged_in_at, anonymous_until, .. } = before.login();
        if logged_in_at.is_none() && anonymous_until.is_none() && after.ban.is_none() {
            return true;
        }
        after.version.sequence == before.version.sequence + 1 && self.earlier_logout(key).is_some()
    }

    /// The last logout under a key, as far as it is known. Passport removes the user before it deletes the session.
    pub fn earlier_logout(&self, key: &Key) -> Option<Confirmation> {
        let known = [&self.shortened, &self.ended].into_iter().filter_map(|logouts| logouts.get(key));
        known.map(|(index, _)| *index).max().map(Confirmation::Entry)
    }

    /// What must be confirmed before a retry of `op` is answered from the deduplication table. The key may have been used again
    /// since the first attempt, so its record does not show whether that was a logout.
    pub fn classify_retry(&self, key: &Key, op: &Op, now: Stamp) -> Option<Confirmation> {
        let may_be_inherited = now < self.since.saturating_add(EXACT_LIFETIME_MS_MAX) && could_log_out(op);
        let known = self.ended.get(key).map(|(index, _)| Confirmation::Entry(*index));
        known.or(may_be_inherited.then_some(Confirmation::LastChange))
    }
}

/// Whether `op` is a logout for some sessions.
fn could_log_out(op: &Op) -> bool {
    op.deletes()
        || may_empty(op, 0)
        || sets_deadline(op)
        || matches!(op, Op::Move { .. } | Op::Rename { .. } | Op::Login { .. })
}

/// Predicts whether `op` will be a logout for the session `record`. A wrong guess only costs time.
pub fn may_log_out(op: &Op, rules: &Rules, record: &Record, now: Stamp) -> bool {
    match op {
        Op::Move { step } => matches!(step, MoveStep::Settle { .. } | MoveStep::LogOut { .. }),
        _ if record.life != Life::Live => op.deletes(),
        Op::Rename { .. } | Op::Login { .. } | Op::NameUser { .. } => true,
        Op::Set { owner, .. } | Op::Put { owner: owner @ Some(_), .. } | Op::Patch { owner: owner @ Some(_), .. }
            if loses_user(record, user_of(owner.as_deref())) && record.login().named_at.is_none() =>
        {
            true
        }
        Op::HashSetOwned { user: Some(user), .. } | Op::HashRemoveOwned { user: Some(user), .. }
            if loses_user(record, Some(user)) =>
        {
            true
        }
        Op::Set { expiry, .. }
        | Op::SetExpiry { expiry, .. }
        | Op::GetExpire { expiry }
        | Op::CompareExpire { expiry, .. }
        | Op::Restore { expiry, .. }
        | Op::Put { expiry, .. }
        | Op::Patch { expiry, .. } => {
            let times = Times::after(now, rules, *expiry, Some(record));
            times.idle_deadline <= now || shortens(record, &times, rules, now)
        }
        _ => op.deletes() || may_empty(op, record.field_count()),
    }
}

fn loses_user(record: &Record, next_user: Option<&[u8]>) -> bool {
    user_of(record.owner.as_deref()).is_some_and(|user| Some(user) != next_user)
}

fn sets_deadline(op: &Op) -> bool {
    matches!(op, Op::SetExpiry { .. } | Op::GetExpire { .. } | Op::CompareExpire { .. })
}

/// Whether `op` may remove the last of so many fields.
fn may_empty(op: &Op, fields: u64) -> bool {
    match op {
        Op::HashRemove { names }
        | Op::HashRemoveOwned { names, .. }
        | Op::SetRemove { members: names }
        | Op::SortedRemove { members: names } => names.len() as u64 >= fields,
        Op::SetPop { count, .. } | Op::SortedPop { count, .. } | Op::ListPop { count, .. } => *count >= fields,
        Op::ListMove { .. } => fields <= 1,
        Op::SortedRemoveByScore { .. }
        | Op::SortedRemoveByRank { .. }
        | Op::ListTrim { .. }
        | Op::ListRemove { .. } => true,
        _ => false,
    }
}

fn shortens(before: &Record, after: &Times, rules: &Rules, now: Stamp) -> bool {
    if after.deadline().saturating_add(ROUNDING_MS) >= before.deadline() {
        return false;
    }
    // A new leader logs the latest deadline that its predecessor can have granted, which the next refresh takes back.
    let is_refresh =
        before.idle_timeout_ms > 0 && after.idle_timeout_ms.abs_diff(before.idle_timeout_ms) <= ROUNDING_MS;
    let has_no_ttl = before.idle_timeout_ms == rules.capped_ms(rules.idle_timeout_ms);
    let first_half =
        if after.idle_timeout_ms > EXACT_LIFETIME_MS_MAX { before.written } else { before.incarnation.stamp };
    let is_first_ttl = has_no_ttl && now <= first_half.saturating_add(SECOND_HALF_MS);
    !is_refresh && !is_first_ttl
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Command, Condition, Expiry, Fields, NamespaceId, Owner, State,
        command::ExpireCondition,
        policy::{AfterDestroy, Policy},
    };
    use std::sync::Arc;

    const HERE: RegionId = RegionId(0);

    fn key(id: &str) -> Key {
        Key::new(NamespaceId(0), id.as_bytes()).expect("an id")
    }

    fn set(expiry: Expiry) -> Op {
        Op::Set { value: Box::default(), expiry, condition: Condition::Always, get: false, owner: None }
    }

    fn after(seconds: u64) -> Expiry {
        if seconds == 0 { Expiry::At { ms: 0 } } else { Expiry::After { ms: seconds * 1_000 } }
    }

    fn expire(seconds: u64) -> Op {
        Op::SetExpiry { expiry: after(seconds), condition: ExpireCondition::Always }
    }

    /// Applies operations `pause_ms` apart, the last one in `term`, and returns what each has to have confirmed.
    fn confirmations(pause_ms: u64, term: u64, ops: &[Op]) -> Vec<Option<Confirmation>> {
        let (mut state, mut logouts, key) = (State::new(HERE, 1), Logouts::default(), key("s"));
        logouts.observe(Tenure { term: 1, slots_changed: 0 }, 0);
        let apply = |(index, op): (u64, &Op)| {
            let (now, mut command) = (index * pause_ms, Command::internal(key.clone(), op.clone()));
            (command.rules.logins.protects_logouts, command.rules.logins.records_logins) = (true, true);
            if index == ops.len() as u64 {
                logouts.observe(Tenure { term, slots_changed: 0 }, now);
            }
            let before = state.record(&key).filter(|record| record.is_live(now));
            state.apply(now, command.clone(), &mut Vec::new());
            let records = (before.as_deref(), &*state.record(&key).expect("a record"));
            let wanted = logouts.classify(HERE, (&key, op, &command.rules), records, Some(index));
            if wanted == Some(Confirmation::Entry(index)) {
                assert!(may_log_out(op, &command.rules, &before.expect("a session"), now), "{op:?} was not predicted");
            }
            wanted
        };
        (1..).zip(ops).map(apply).collect()
    }

    #[test]
    fn whatever_ends_or_shortens_a_session_is_confirmed() {
        let rename = Op::Rename { to: key("new"), replace: true };
        for logout in [Op::Destroy, Op::GetDelete, expire(0), expire(1), expire(600), set(after(60)), rename] {
            let ops = [set(after(3_600)), logout];
            assert_eq!(confirmations(10, 1, &ops), [None, Some(Confirmation::Entry(2))], "{ops:?}");
        }
        let fields = Fields::from_slices(vec![(b"a", b"1"), (b"b", b"2")]);
        let remove = |name: &[u8]| Op::HashRemove { names: vec![name.into()] };
        let ops = [Op::HashSet { fields, only_new: false }, remove(b"a"), remove(b"b"), remove(b"b")];
        assert_eq!(
            confirmations(10, 1, &ops),
            [None, None, Some(Confirmation::Entry(3)), Some(Confirmation::LastChange)]
        );
        assert_eq!(confirmations(5_000, 1, &[set(Expiry::Default), expire(30)])[1], Some(Confirmation::Entry(2)));
    }

    #[test]
    fn a_shortened_session_is_no_lock_even_to_the_next_leader() {
        for (term, of_retry) in [(1, Confirmation::Entry(2)), (2, Confirmation::LastChange)] {
            let last = |op| confirmations(10, term, &[set(after(3_600)), expire(30), op])[2];
            assert_eq!((last(Op::Destroy), last(expire(30))), (Some(Confirmation::Entry(3)), Some(of_retry)));
        }
    }

    #[test]
    fn a_lock_under_the_id_of_a_session_is_deleted_after_its_logout() {
        let logout = Some(Confirmation::Entry(2));
        assert_eq!(
            confirmations(10, 1, &[set(after(3_600)), Op::Destroy, set(after(20)), Op::Destroy]),
            [None, logout, None, logout]
        );
    }

    #[test]
    fn a_one_time_code_is_redeemed_with_confirmation() {
        assert_eq!(
            confirmations(10, 1, &[set(after(30)), Op::GetDelete, Op::GetDelete]),
            [None, Some(Confirmation::Entry(2)), Some(Confirmation::LastChange)]
        );
    }

    #[test]
    fn removing_replacing_or_naming_a_user_is_confirmed() {
        let save = |user: &str| {
            let owner = Some(Box::new(Owner { user: user.as_bytes().into(), ..Owner::default() }));
            Op::Set { value: Box::default(), expiry: after(3_600), condition: Condition::Always, get: false, owner }
        };
        for (term, of_retry) in [(1, Confirmation::Entry(4)), (2, Confirmation::LastChange)] {
            assert_eq!(
                confirmations(10, term, &["", "ann", "ann", "", ""].map(save)),
                [None, None, None, Some(Confirmation::Entry(4)), Some(of_retry)]
            );
        }
        assert_eq!(confirmations(10, 1, &["ann", "bob"].map(save)), [None, Some(Confirmation::Entry(2))]);
        let name = Op::NameUser { user: (*b"ann").into(), labels: Fields::new() };
        assert_eq!(confirmations(10, 1, &[save(""), name, save("")]), [None, Some(Confirmation::Entry(2)), None]);
    }

    /// Saves a session with these users in turn, and deletes it. Returns what the delete waits for, unless it is a logout itself.
    /// The leader has proposed it while the last `in_flight` saves were not applied.
    fn wait_of_delete(users: &[&str], in_flight: usize, term: u64) -> Option<Option<Confirmation>> {
        let (mut state, mut logouts, key) = (State::new(HERE, 1), Logouts::default(), key("s"));
        let policy = Policy { after_destroy: AfterDestroy::Anonymous, ..Policy::default() };
        let (rules, mut versions) = (policy.rules(false), Vec::<Arc<Record>>::new());
        logouts.observe(Tenure { term: 1, slots_changed: 0 }, 0);
        for (index, user) in (1..).zip(users) {
            let mut owner = Owner { user: user.replace('?', "").into_bytes().into(), ..Owner::default() };
            Unreadable::set((*user == "?").then_some(Unreadable::Value), &mut owner);
            let (expiry, owner) = (after(3_600), Some(Box::new(owner)));
            let op = Op::Set { value: Box::default(), expiry, condition: Condition::Always, get: false, owner };
            state.apply(index, Command::new(key.clone(), rules, op.clone()), &mut Vec::new());
            let saved = state.record(&key).expect("saved");
            logouts.classify(HERE, (&key, &op, &rules), (versions.last().map(|it| &**it), &saved), Some(index));
            versions.push(saved);
        }
        logouts.observe(Tenure { term, slots_changed: 0 }, 9);
        state.apply(9, Command::new(key.clone(), rules, Op::Destroy), &mut Vec::new());
        let (before, tombstone) = (&versions[users.len() - 1 - in_flight], state.record(&key).expect("a tombstone"));
        logouts.ends_no_login(&key, before, &tombstone).then(|| logouts.earlier_logout(&key))
    }

    #[test]
    fn deleting_an_anonymous_session_waits_only_for_the_logout_before_it() {
        assert_eq!(wait_of_delete(&["", ""], 0, 2), Some(None));
        assert_eq!(wait_of_delete(&["ann", ""], 0, 1), Some(Some(Confirmation::Entry(2))));
        assert_eq!(wait_of_delete(&["ann"], 0, 1), None);
        assert_eq!(wait_of_delete(&["?"], 0, 1), None, "it may have a user");
        assert_eq!(wait_of_delete(&["ann", ""], 0, 2), None, "the next leader does not know that logout");
        assert_eq!(wait_of_delete(&["", "ann"], 1, 1), None, "a login was in flight");
        assert_eq!(wait_of_delete(&["ann", "", "ann"], 1, 1), None, "a second login was in flight");
    }

    #[test]
    fn locks_saves_and_refreshes_stay_local() {
        for (term, ops) in [
            (2, vec![set(after(30)), Op::Destroy]),
            (1, vec![set(after(30)), expire(60), expire(5), Op::Destroy, Op::Destroy]),
            (1, vec![set(Expiry::Default), expire(10), Op::Destroy]),
            (2, vec![set(after(3_600)), expire(3_599), set(after(3_598)), set(Expiry::Default), expire(3_600)]),
        ] {
            assert_eq!(confirmations(10, term, &ops), vec![None; ops.len()], "{ops:?}");
        }
    }
}

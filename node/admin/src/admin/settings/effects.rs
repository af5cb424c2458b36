//! Counts the existing sessions that stricter limits would end, shorten, lock out or keep from being saved.

use crate::api::SessionEffect;
use sojourn_core::{Kind, Stamp, View, logins::user_of, policy::Policy};
use std::collections::HashMap;

/// What the limits depend on.
#[derive(Clone, Copy)]
pub struct Session<'a> {
    user: Option<&'a [u8]>,
    /// When its `max_lifetime` starts; `None` if that does not apply to it.
    created: Option<Stamp>,
    /// 0 for none; `None` if the namespace's idle timeouts do not apply to it.
    idle_timeout_ms: Option<u64>,
    bytes: u64,
    is_minted: bool,
}

impl<'a> Session<'a> {
    /// `is_session` is false for a key outside the namespace's `session_keys`, which only counts for sizes and quotas.
    pub fn of(view: &'a View, is_minted: bool, is_session: bool) -> Self {
        let (owner, is_saved) = (view.owner.as_deref(), matches!(view.kind, Kind::String | Kind::Hash));
        let user = user_of(owner).filter(|_| is_session);
        let created = owner.and_then(|owner| owner.login.created_at).unwrap_or(view.incarnation.stamp);
        let created = (is_session && !is_minted && (is_saved || user.is_some())).then_some(created);
        Self {
            user,
            created,
            idle_timeout_ms: is_session.then_some(view.idle_timeout_ms),
            bytes: view.bytes,
            is_minted,
        }
    }
}

/// The limits that become stricter, and the sessions seen so far.
#[derive(Default)]
pub struct Tally {
    now: Stamp,
    per_user_max: Option<u64>,
    lifetime_ms: Option<u64>,
    idle_timeout_ms_max: Option<u64>,
    /// What sessions without a TTL of their own have now, if they get less.
    former_idle_timeout_ms: Option<u64>,
    shortens_foreign_ids: bool,
    size_max: Option<u64>,
    sessions_max: Option<u64>,
    bytes_max: Option<u64>,
    refuses_foreign_ids: bool,
    /// Whether a session limit will meet other users than those that sessions are labelled with now.
    limits_unknown_users: bool,
    by_user: HashMap<Box<[u8]>, u64>,
    too_old: u64,
    above_idle_max: u64,
    with_former_idle_timeout: u64,
    too_large: u64,
    foreign: u64,
    sessions: u64,
    bytes: u64,
}

impl Tally {
    /// `None` if no limit becomes stricter, so that no session needs to be read.
    pub fn new(old: &Policy, new: &Policy, now: Stamp) -> Option<Self> {
        let stricter = |limit: fn(&Policy) -> u64| {
            Some(limit(new)).filter(|new| *new > 0 && (limit(old) == 0 || *new < limit(old)))
        };
        let finds_same_users = (old.fields, &old.user_path, &old.guest_ids, &old.session_keys)
            == (new.fields, &new.user_path, &new.guest_ids, &new.session_keys);
        let tally = Self {
            now,
            per_user_max: stricter(|policy| policy.login_limits.sessions_per_user).filter(|_| finds_same_users),
            limits_unknown_users: !finds_same_users && new.login_limits.sessions_per_user > 0,
            lifetime_ms: stricter(|policy| policy.login_limits.lifetime_ms),
            idle_timeout_ms_max: stricter(|policy| policy.idle_timeout_ms_max),
            former_idle_timeout_ms: stricter(|policy| policy.idle_timeout_ms)
                .map(|new| (new, default_idle_timeout_ms(old)))
                .and_then(|(new, former)| (former == 0 || new < former).then_some(former)),
            shortens_foreign_ids: stricter(|policy| policy.foreign_absolute_ms).is_some(),
            size_max: stricter(|policy| policy.size_bytes_max),
            sessions_max: stricter(|policy| policy.sessions_max),
            bytes_max: stricter(|policy| policy.bytes_max),
            refuses_foreign_ids: old.foreign_ids && !new.foreign_ids,
            ..Self::default()
        };
        let limits = [tally.per_user_max, tally.lifetime_ms, tally.size_max, tally.sessions_max, tally.bytes_max];
        let idle_timeouts = [tally.idle_timeout_ms_max, tally.former_idle_timeout_ms];
        let is_stricter = tally.refuses_foreign_ids || tally.shortens_foreign_ids || tally.limits_unknown_users;
        (is_stricter || limits.iter().chain(&idle_timeouts).any(Option::is_some)).then_some(tally)
    }

    pub fn add(&mut self, Session { user, created, idle_timeout_ms, bytes, is_minted }: Session<'_>) {
        if let Some(user) = user.filter(|_| self.per_user_max.is_some()) {
            *self.by_user.entry(user.into()).or_default() += 1;
        }
        let ends = created.zip(self.lifetime_ms).map(|(created, ms)| created.saturating_add(ms));
        self.too_old += u64::from(ends.is_some_and(|ends| ends <= self.now));
        if let Some(ms) = idle_timeout_ms {
            self.above_idle_max += u64::from(self.idle_timeout_ms_max.is_some_and(|max| ms > max));
            self.with_former_idle_timeout += u64::from(self.former_idle_timeout_ms == Some(ms));
        }
        self.too_large += u64::from(self.size_max.is_some_and(|max| bytes > max));
        self.foreign += u64::from(!is_minted);
        self.sessions += 1;
        self.bytes += bytes;
    }

    /// `complete` says whether all sessions were seen.
    pub fn effects(&self, complete: bool) -> Vec<SessionEffect> {
        let excess = |max: u64| self.by_user.values().map(|count| count.saturating_sub(max)).sum();
        let if_full = |held: u64, max: u64| if held >= max { self.sessions } else { 0 };
        let full = "Rejects new sessions until enough others end: the quota is used up by";
        let counts = [
            (
                "max_sessions_per_user",
                self.per_user_max.map(excess),
                "Ends",
                " above the limit: now for users who logged in during the last ten minutes, else at their next login",
            ),
            ("max_lifetime", self.lifetime_ms.map(|_| self.too_old), "Ends", " above that age, at the next write"),
            (
                "idle_timeout",
                self.former_idle_timeout_ms.map(|_| self.with_former_idle_timeout),
                "Ends none now, but shortens the idle timeout of",
                " from the next save that sets no TTL",
            ),
            (
                "idle_timeout_max",
                self.idle_timeout_ms_max.map(|_| self.above_idle_max),
                "Ends none now, but shortens the idle timeout of",
                " from the next save",
            ),
            (
                "foreign_absolute_timeout",
                self.shortens_foreign_ids.then_some(self.foreign),
                "Ends none now, but shortens the lifetime of",
                " from the next write",
            ),
            ("size_max", self.size_max.map(|_| self.too_large), "Rejects further saves of", " above that size"),
            ("max_sessions", self.sessions_max.map(|max| if_full(self.sessions, max)), full, ""),
            ("max_bytes", self.bytes_max.map(|max| if_full(self.bytes, max)), full, ""),
            (
                "foreign_ids",
                self.refuses_foreign_ids.then_some(self.foreign),
                "Rejects requests for",
                " with a client-supplied id",
            ),
        ];
        let effects = counts
            .into_iter()
            .filter_map(|(setting, count, before, after)| effect(Some(setting), count?, complete, (before, after)));
        let uncounted = (self.limits_unknown_users && (self.sessions > 0 || !complete)).then(|| SessionEffect {
            setting: Some("max_sessions_per_user".to_owned()),
            sessions: 0,
            complete: false,
            text: "Ends the sessions above the limit. They cannot be counted, because users will be found differently: make \
                   that change without a limit first."
                .to_owned(),
        });
        effects.chain(uncounted).collect()
    }
}

/// The idle timeout of a session whose client sets no TTL; 0 for none.
fn default_idle_timeout_ms(policy: &Policy) -> u64 {
    match policy.idle_timeout_ms_max {
        0 => policy.idle_timeout_ms,
        max => policy.idle_timeout_ms.min(max),
    }
}

/// The effect of dropping a namespace.
pub fn dropped(sessions: u64, complete: bool) -> Option<SessionEffect> {
    effect(None, sessions, complete, ("Deletes", " in all regions"))
}

fn effect(
    setting: Option<&str>,
    sessions: u64,
    complete: bool,
    (before, after): (&str, &str),
) -> Option<SessionEffect> {
    let counted = format!("{sessions} session{}", if sessions == 1 { "" } else { "s" });
    let text = match (complete, sessions) {
        (true, 0) => return None,
        (true, _) => format!("{before} {counted}{after}."),
        (false, 0) => "No affected session was found, but not all could be counted from this node.".to_owned(),
        (false, _) => format!("{before} at least {counted}{after}. Not all could be counted from this node."),
    };
    Some(SessionEffect { setting: setting.map(str::to_owned), sessions, complete, text })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_gateway::notation::change;

    /// Ada has three sessions, Bob has one, and one is anonymous. They are 1 to 5 hours old and have 100 to 500 bytes,
    /// and idle timeouts of 0 to 4 hours.
    fn counted(setting: &str, from: &str, to: &str, complete: bool) -> Option<Vec<SessionEffect>> {
        const HOUR_MS: u64 = 3_600_000;
        let [old, new] = [from, to].map(|value| {
            let mut policy = Policy::default();
            change(&mut policy, setting, value).expect("valid");
            policy
        });
        let mut tally = Tally::new(&old, &new, 10 * HOUR_MS)?;
        for (at, user) in (1..).zip([Some("ada"), Some("ada"), Some("ada"), Some("bob"), None]) {
            let (user, created) = (user.map(str::as_bytes), Some((10 - at) * HOUR_MS));
            let idle_timeout_ms = Some((at - 1) * HOUR_MS);
            tally.add(Session { user, created, idle_timeout_ms, bytes: at * 100, is_minted: at == 1 });
        }
        Some(tally.effects(complete))
    }

    #[test]
    fn stricter_limits_count_the_sessions_beyond_them() {
        for (setting, from, to, expected) in [
            ("max_sessions_per_user", "none", "1", 2),
            ("max_sessions_per_user", "5", "2", 1),
            ("max_sessions_per_user", "5", "3", 0),
            ("max_lifetime", "none", "3h", 3),
            ("idle_timeout", "none", "1h", 1),
            ("idle_timeout", "2h", "1h", 1),
            ("idle_timeout", "90m", "1h", 0),
            ("idle_timeout_max", "none", "1h", 3),
            ("foreign_absolute_timeout", "400d", "30d", 4),
            ("size_max", "1MiB", "400B", 1),
            ("max_sessions", "none", "5", 5),
            ("max_sessions", "none", "6", 0),
            ("max_bytes", "none", "1KiB", 5),
            ("foreign_ids", "true", "false", 4),
        ] {
            let effects = counted(setting, from, to, true).expect("stricter");
            assert_eq!(effects.iter().map(|effect| effect.sessions).sum::<u64>(), expected, "{setting} = {to}");
            assert_eq!(effects.len(), usize::from(expected > 0));
        }
    }

    #[test]
    fn a_lifetime_ends_no_key_that_is_not_a_session() {
        let view = View { kind: Kind::String, ..View::default() };
        assert_eq!([true, false].map(|is_session| Session::of(&view, false, is_session).created), [Some(0), None]);
    }

    #[test]
    fn a_limit_for_users_that_are_not_known_yet_is_never_reported_as_harmless() {
        let mut new = Policy::default();
        for (setting, value) in [("fields", "json"), ("user_path", "user"), ("max_sessions_per_user", "1")] {
            change(&mut new, setting, value).expect("valid");
        }
        let mut tally = Tally::new(&Policy::default(), &new, 0).expect("stricter");
        assert_eq!(tally.effects(true), [], "there are no sessions");
        tally.add(Session { user: None, created: None, idle_timeout_ms: None, bytes: 100, is_minted: false });
        assert!(matches!(&tally.effects(true)[..], [SessionEffect { complete: false, .. }]));
    }

    #[test]
    fn looser_limits_read_no_sessions() {
        for (setting, from, to) in
            [("max_sessions_per_user", "1", "2"), ("max_lifetime", "1h", "none"), ("idle_timeout", "1h", "2h")]
        {
            assert_eq!(counted(setting, from, to, true), None);
        }
    }

    #[test]
    fn a_partial_count_is_never_reported_as_harmless() {
        let text = |limit| counted("max_sessions_per_user", "none", limit, false).expect("stricter").remove(0).text;
        assert!(
            text("1").starts_with("Ends at least 2 sessions above") && text("3").contains("not all could be counted")
        );
    }
}

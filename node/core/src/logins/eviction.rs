//! Chooses the sessions that a user's session limit ends.

use super::sort_newest_first;
use crate::query::Line;
use std::cmp::Reverse;

/// Which of a user's sessions a login beyond the limit ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Eviction {
    /// The one with the oldest login.
    #[default]
    Oldest,
    /// The one that has been unused for longest.
    LeastRecentlyUsed,
}

/// The sessions beyond `limit` among all those of a user, whose [`View::written`](crate::View::written) is their last use.
pub fn excess_sessions(mut sessions: Vec<Line>, limit: usize, eviction: Eviction) -> Vec<Line> {
    sort_newest_first(&mut sessions);
    // The newest login always stays. Otherwise a busy device could keep its user from logging in on another.
    if let (Eviction::LeastRecentlyUsed, [newest, older @ ..]) = (eviction, &mut sessions[..]) {
        // Uses since that login count alike, so that regions which check at different moments choose the same session.
        older.sort_by_key(|line| Reverse(line.view.written.min(newest.view.login_time() + 1)));
    }
    sessions.split_off(limit.min(sessions.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Fields, Incarnation, Kind, RegionId, Version, View};

    /// The ids that end, of sessions with these times of login and last use in seconds.
    fn ended(eviction: Eviction, limit: usize, sessions: &[(&str, u64, u64)]) -> Vec<String> {
        let line = |(id, login, used): &(&str, u64, u64)| {
            let view = View {
                kind: Kind::String,
                incarnation: Incarnation { stamp: login * 1_000, region: RegionId(0) },
                version: Version::default(),
                home: RegionId(0),
                written: used * 1_000,
                idle_timeout_ms: 0,
                idle_deadline: u64::MAX,
                absolute_deadline: u64::MAX,
                owner: None,
                field_count: 0,
                bytes: 0,
                fields: Fields::new(),
            };
            Line { id: id.as_bytes().into(), view }
        };
        let excess = excess_sessions(sessions.iter().map(line).collect(), limit, eviction);
        excess.iter().map(|line| String::from_utf8_lossy(&line.id).into_owned()).collect()
    }

    #[test]
    fn a_device_in_use_outlasts_an_idle_one_but_not_the_newest_login() {
        let sessions = [("phone", 0, 101), ("tablet", 10, 20), ("laptop", 100, 100)];
        assert_eq!(ended(Eviction::Oldest, 2, &sessions), ["phone"]);
        assert_eq!(ended(Eviction::LeastRecentlyUsed, 2, &sessions), ["tablet"]);
        assert_eq!(ended(Eviction::LeastRecentlyUsed, 1, &sessions), ["phone", "tablet"]);
        assert!(ended(Eviction::LeastRecentlyUsed, 4, &sessions).is_empty());
    }

    #[test]
    fn checks_at_different_moments_end_the_same_one_of_two_busy_devices() {
        for (phone, tablet) in [(101, 102), (103, 102)] {
            let sessions = [("phone", 0, phone), ("tablet", 10, tablet), ("laptop", 100, 100)];
            assert_eq!(ended(Eviction::LeastRecentlyUsed, 2, &sessions), ["phone"]);
        }
    }

    #[test]
    fn a_login_just_before_the_newest_ends_only_if_it_is_the_least_recently_used() {
        let ended_with_phone_used_at = |second| {
            ended(Eviction::LeastRecentlyUsed, 2, &[("phone", 0, second), ("tablet", 99, 99), ("laptop", 100, 100)])
        };
        assert_eq!([20, 100].map(ended_with_phone_used_at), [["phone"], ["tablet"]]);
    }
}

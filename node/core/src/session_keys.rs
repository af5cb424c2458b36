//! Which of a namespace's keys are sessions. Applications keep caches, locks and indexes beside them.

use crate::{glob, minted_ids};
use std::fmt;

/// Keys that the released Node and Python packages save to try out `user_path`.
const PROBE_PREFIXES: [&[u8]; 2] = [b"sojourn-session-probe:", b"sojourn-check-"];

/// The range of `N` in `?{N}`, and from which length on a run of `?` is shown that way.
const REPEATS_MAX: usize = 256;
const REPEATS_SHOWN_MIN: usize = 8;

/// Every write is matched against the patterns, so their size is bounded.
const PATTERNS_BYTES_MAX: usize = 1_024;

/// The setting `session_keys`. Without patterns, every key is a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionKeys {
    /// [Globs](glob). A session matches one of them, and none of those that begin with `!`.
    pub patterns: Vec<String>,
}

impl SessionKeys {
    /// Reads globs that are separated by commas, in which `?{32}` stands for 32 characters. Returns `None` if they are too long, or
    /// if all are exclusions.
    pub fn parse(text: &str) -> Option<Self> {
        let patterns = text.split(',').map(str::trim).filter(|pattern| !pattern.is_empty());
        let patterns = Vec::from_iter(patterns.map(expand_repeats));
        let includes_any = patterns.is_empty() || patterns.iter().any(|pattern| !pattern.starts_with('!'));
        let bytes: usize = patterns.iter().map(String::len).sum();
        (includes_any && bytes <= PATTERNS_BYTES_MAX).then_some(Self { patterns })
    }

    /// Whether an operator has said which keys are sessions.
    pub fn is_set(&self) -> bool {
        !self.patterns.is_empty()
    }

    /// Whether the key with this id is a session. One with a minted id always is.
    pub fn includes(&self, id: &[u8]) -> bool {
        !self.is_set()
            || self.matches(id)
            || PROBE_PREFIXES.iter().any(|prefix| id.starts_with(prefix))
            || minted_ids::stated(id).is_some()
    }

    /// Whether the patterns themselves select this id.
    pub fn matches(&self, id: &[u8]) -> bool {
        let mut included = self.patterns.iter().filter(|pattern| !pattern.starts_with('!'));
        let mut excluded = self.patterns.iter().filter_map(|pattern| pattern.strip_prefix('!'));
        included.any(|pattern| glob::matches(pattern.as_bytes(), id))
            && !excluded.any(|pattern| glob::matches(pattern.as_bytes(), id))
    }
}

impl fmt::Display for SessionKeys {
    /// The text that [`Self::parse`] reads back.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.patterns.join(",");
        let mut rest = text.as_str();
        while let Some((before, from)) = rest.find('?').map(|at| rest.split_at(at)) {
            let length = (from.len() - from.trim_start_matches('?').len()).min(REPEATS_MAX);
            rest = &from[length..];
            // A brace that follows must not be read as the number of repeats.
            if length >= REPEATS_SHOWN_MIN || rest.starts_with('{') {
                write!(f, "{before}?{{{length}}}")?;
            } else {
                write!(f, "{before}{}", &from[..length])?;
            }
        }
        f.write_str(rest)
    }
}

fn expand_repeats(pattern: &str) -> String {
    let mut parts = pattern.split("?{");
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let repeated = part.split_once('}').and_then(|(count, rest)| Some((count.parse::<usize>().ok()?, rest)));
        match repeated.filter(|(count, _)| (1..=REPEATS_MAX).contains(count)) {
            Some((count, rest)) => expanded.extend(["?".repeat(count).as_str(), rest]),
            None => expanded.extend(["?{", part]),
        }
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::{AfterDestroy, LoginLimits, Policy};

    fn keys(text: &str) -> SessionKeys {
        SessionKeys::parse(text).expect(text)
    }

    #[test]
    fn a_session_matches_a_pattern_and_no_exclusion() {
        let keys = keys("sess:*, !*_LOCK, ?{8}");
        for (id, is_session) in [
            ("sess:1", true),
            ("sess:1_LOCK", false),
            ("12345678", true),
            ("123456789", false),
            ("sojourn-session-probe:1", true),
        ] {
            assert_eq!(keys.includes(id.as_bytes()), is_session, "{id}");
        }
        assert!(SessionKeys::default().includes(b"anything"));
        assert_eq!(SessionKeys::parse("!cache:*"), None);
        assert_eq!(SessionKeys::parse(&"?{256}".repeat(5)), None);
    }

    #[test]
    fn patterns_read_back_as_they_are_shown() {
        assert_eq!(keys("a:?{32},!b??").to_string(), "a:?{32},!b??");
        for text in ["", "?{2}{3}", "?{tag}:*", "?{0}", "?{256}?{256}?", "\\??{9}", "ä?{40}"] {
            assert_eq!(keys(&keys(text).to_string()), keys(text), "{text}");
        }
    }

    #[test]
    fn other_keys_get_no_timeouts_and_no_late_save_rules() {
        let policy = Policy {
            session_keys: keys("sess:*"),
            idle_timeout_ms: 1_000,
            idle_timeout_ms_max: 2_000,
            after_destroy: AfterDestroy::Refuse,
            login_limits: LoginLimits { lifetime_ms: 3_000, sessions_per_user: 1, ..LoginLimits::default() },
            ..Policy::default()
        };
        assert_eq!(policy.rules_for([b"cache:1".as_slice()]), Policy::default().rules(false));
        assert_eq!(policy.rules_for([b"cache:1".as_slice(), b"sess:1"]), policy.rules(false));
    }
}

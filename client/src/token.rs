//! Tokens record what an application has seen of a session, so that later reads return nothing older, whichever node
//! answers.

use crate::SessionId;
use parking_lot::Mutex;
use sojourn_core::{Incarnation, RegionId, Version};
use sojourn_proto::sessions::v1;
use std::{collections::HashMap, fmt, mem, str::FromStr};

/// A consistency token: it records the latest state of a session that a client has seen, so that later reads return
/// nothing older. Store its text in a cookie beside the id, and pass it on with the next request. It is not secret.
///
/// ```no_run
/// # use sojourn_client::{BadToken, Client, SessionId, Token};
/// # fn example(client: Client, id: SessionId, cookie: &str) -> Result<(), BadToken> {
/// client.resume(&id, cookie.parse::<Token>()?);
/// // Read and write the session here.
/// let next_cookie = client.token(&id).map(|token| token.to_string());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token(sojourn_core::Token);

impl Token {
    /// Whether whoever has seen this has seen the `other`, too.
    pub(crate) fn covers(self, Self(other): Self) -> bool {
        self.0.joined(other) == self.0
    }

    /// Whether it was seen of a session that another store decides on.
    pub(crate) fn is_of_other_store(self) -> bool {
        self.0.incarnation.is_of_other_store()
    }

    /// What somebody has seen who has seen both.
    pub(crate) fn joined(self, Self(other): Self) -> Self {
        Self(self.0.joined(other))
    }

    /// What a write shows that came right after this, so that nobody else has written the session in between. Versions are counted
    /// slot by slot: a write shows more than this, too, if another session of the slot was written first.
    pub(crate) fn successor(self) -> Self {
        let Self(token) = self;
        let version = Version { sequence: token.version.sequence.saturating_add(1), ..token.version };
        Self(sojourn_core::Token { version, ..token })
    }

    /// The least that whoever has seen this change has seen; `None` if the session ended, or if the node is too old to tell.
    pub(crate) fn after(change: &v1::Change) -> Option<Self> {
        let v1::Incarnation { stamp_ms: stamp, region } = change.incarnation?;
        let incarnation = Incarnation { stamp, region: RegionId(u16::try_from(region).ok()?) };
        let version = change.version?.into();
        let changed = Self(sojourn_core::Token { incarnation, version, ended: false });
        match change.kind() {
            // Another session may have had the new id, and been replaced.
            v1::ChangeKind::Written | v1::ChangeKind::RenamedTo => Some(changed),
            // A touch leaves the version as it is. So only a later one shows it for certain.
            v1::ChangeKind::Touched => Some(changed.successor()),
            // Nothing that was kept shows an end.
            _ => None,
        }
    }
}

/// The text is not a valid consistency token. Continue without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid consistency token; continue without it")]
pub struct BadToken;

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Token {
    type Err = BadToken;

    fn from_str(text: &str) -> Result<Self, BadToken> {
        text.parse().map(Self).map_err(|_| BadToken)
    }
}

/// How many sessions' tokens a client remembers at least. Beyond that it forgets the ones that were stored longest
/// ago.
const TOKENS_KEPT_MIN: usize = 32_768;

/// The tokens of a client, by session, in two generations.
#[derive(Default)]
pub(crate) struct Tokens(Mutex<Known>);

#[derive(Default)]
struct Known {
    young: HashMap<SessionId, Token>,
    /// The previous generation. It is dropped as a whole once `young` is full again.
    old: HashMap<SessionId, Token>,
}

impl Tokens {
    /// What was seen of a session, if the token is still remembered.
    pub fn get(&self, id: &SessionId) -> Option<Token> {
        let known = self.0.lock();
        known.young.get(id).or_else(|| known.old.get(id)).copied()
    }

    /// Adds to what was seen of a session.
    pub fn see(&self, id: &SessionId, Token(seen): Token) {
        let mut known = self.0.lock();
        let before = known.young.get(id).or_else(|| known.old.get(id)).map(|Token(before)| *before);
        if before.is_none() && known.young.len() >= TOKENS_KEPT_MIN {
            known.old = mem::take(&mut known.young);
        }
        known.young.insert(id.clone(), Token(before.map_or(seen, |before| before.joined(seen))));
    }

    /// Records the token in a node's answer. A text that is not a token is ignored.
    pub fn hear(&self, id: &SessionId, text: &str) {
        if let Ok(token) = text.parse() {
            self.see(id, token);
        }
    }

    /// Notes that a session has ended, if a token for it is remembered.
    pub fn end(&self, id: &SessionId) {
        if let Some(Token(token)) = self.get(id) {
            self.see(id, Token(token.ended()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> SessionId {
        SessionId::new(number.to_string())
    }

    fn token(text: &str) -> Token {
        text.parse().expect("a token")
    }

    #[test]
    fn what_was_seen_is_never_less() {
        let tokens = Tokens::default();
        tokens.hear(&id(1), "5.0.1.0.7");
        tokens.hear(&id(1), "5.0.1.0.6");
        tokens.hear(&id(1), "nonsense");
        assert_eq!(tokens.get(&id(1)), Some(token("5.0.1.0.7")));
        tokens.end(&id(1));
        tokens.end(&id(2));
        assert_eq!((tokens.get(&id(1)), tokens.get(&id(2))), (Some(token("5.0.1.0.7.x")), None));
        tokens.see(&id(1), token("6.0.1.0.1"));
        assert_eq!(tokens.get(&id(1)).expect("another one").to_string(), "6.0.1.0.1");
    }

    #[test]
    fn what_shows_a_later_state_shows_a_change() {
        let change = |kind: v1::ChangeKind, sequence| v1::Change {
            kind: kind.into(),
            version: Some(v1::Version { epoch: 1, home_epoch: 0, sequence }),
            incarnation: Some(v1::Incarnation { stamp_ms: 5, region: 0 }),
            ..Default::default()
        };
        let shows =
            |text: &str, change: v1::Change| token(text).covers(Token::after(&change).expect("it tells enough"));
        assert!(shows("5.0.1.0.7", change(v1::ChangeKind::Written, 7)));
        assert!(!shows("5.0.1.0.7", change(v1::ChangeKind::Written, 8)));
        assert!(!shows("4.0.1.0.9", change(v1::ChangeKind::Written, 7)), "an earlier session under the id");
        assert!(!shows("5.0.1.0.7", change(v1::ChangeKind::Touched, 7)), "its deadline may be another one");
        assert!(shows("5.0.1.0.7", change(v1::ChangeKind::Touched, 6)));
        assert!(shows("5.0.1.0.7", change(v1::ChangeKind::RenamedTo, 7)));
        assert!(!shows("4.0.1.0.9", change(v1::ChangeKind::RenamedTo, 7)), "the session that had the id before");
        assert_eq!(Token::after(&change(v1::ChangeKind::Destroyed, 7)), None);
        let earlier_node = v1::Change { incarnation: None, ..change(v1::ChangeKind::Written, 7) };
        assert_eq!(Token::after(&earlier_node), None);
    }

    #[test]
    fn sessions_that_were_not_met_for_long_are_forgotten() {
        let tokens = Tokens::default();
        for number in 0..=2 * TOKENS_KEPT_MIN {
            tokens.see(&id(number), token("5.0.1.0.7"));
        }
        let known = |number| tokens.get(&id(number)).is_some();
        assert!(!known(0) && known(TOKENS_KEPT_MIN + 1) && known(2 * TOKENS_KEPT_MIN));
    }
}

//! Commands on sessions and their parameters: the input of `State::apply`.
//!
//! A command carries everything that the decision depends on (policy, defaults, randomness), so that every replica
//! decides the same.

use crate::{
    ids::{Key, NEVER, Stamp},
    policy::Policy,
};
use std::collections::BTreeSet;

pub use crate::{
    operations::{Contents, Op},
    outcome::{Outcome, Refusal},
    rules::{MintedIds, Rules},
    state::cross_shard_rename::MoveStep,
};

/// Identifies a write so that it can be retried: a request that is applied twice returns the same answer and changes
/// nothing the second time.
///
/// `origin` is a number that a sender draws at random when it starts; `sequence` counts its writes from 1. The sender
/// has received the answers to all writes below `settled` and never sends those again, so a shard forgets them at
/// once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Request {
    /// The sender; 0 for writes that are not deduplicated (those of a shard's own leader).
    pub origin: u64,
    /// The number of the write.
    pub sequence: u64,
    /// The lowest sequence that the sender may still retry.
    pub settled: u64,
}

/// One write to one session, or several in one shard.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    /// Identifies the request for retries.
    pub request: Request,
    /// The session; for [`Op::Exec`] any of those that it names.
    pub key: Key,
    /// The rules that apply to it.
    pub rules: Rules,
    /// The idle deadline that the leader has in memory, if it is later than the logged one. It is applied before
    /// `op`.
    pub touched: Option<Stamp>,
    /// The sessions that its saves mean, if it has waited. It is refused as a whole if one of them was deleted.
    pub based_on: Vec<crate::late_saves::Basis>,
    /// The operation.
    pub op: Op,
}

impl Command {
    /// A write without a request id. The node that is asked gives it one.
    pub fn new(key: Key, rules: Rules, op: Op) -> Self {
        Self { request: Request::default(), key, rules, touched: None, based_on: Vec::new(), op }
    }

    /// The same for a write that no client has asked for. It goes by the default policy.
    pub fn internal(key: Key, op: Op) -> Self {
        Self::new(key, Policy::default().rules(false), op)
    }

    /// Adds the keys of all sessions that the command names, including those that it may change.
    pub fn push_keys<'a>(&'a self, keys: &mut Vec<&'a Key>) {
        keys.push(&self.key);
        self.op.push_keys(keys);
    }

    /// The keys that it names, each once, beginning with its own.
    pub fn keys(&self) -> Vec<&Key> {
        let (mut keys, mut seen) = (Vec::new(), BTreeSet::new());
        self.push_keys(&mut keys);
        if keys.len() > 1 {
            keys.retain(|key| seen.insert(*key));
        }
        keys
    }

    /// Whether it creates its session whatever there was before.
    pub fn replaces(&self) -> bool {
        matches!(self.op, Op::Set { condition: Condition::Always, get: false, .. })
            && !self.rules.of(self.key.id(), 0).refuse_after_destroy
    }
}

/// A deadline as a client states it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// Keep the current deadline; a new session gets the namespace's default.
    Keep,
    /// Reset to the namespace's default, as a plain `SET` does.
    Default,
    /// This long after the stamp of the write.
    After {
        /// Milliseconds, at least 1.
        ms: u64,
    },
    /// At this time; a time in the past ends the session.
    At {
        /// Milliseconds since the Unix epoch.
        ms: Stamp,
    },
    /// No idle deadline: only the absolute deadline applies.
    Never,
}

/// The condition of a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// Always.
    #[default]
    Always,
    /// Only if no live session exists (`NX`).
    IfAbsent,
    /// Only if a live session exists (`XX`).
    IfPresent,
    /// Only if the session has reached its idle deadline, and was neither deleted nor revoked.
    IfExpired {
        /// How long ago the caller read it. After a later use, the caller's value may be outdated.
        idle_ms: u64,
    },
    /// As `IfAbsent`, for a new session that has to reuse an id. It lifts the protection of that id against late saves.
    Restart,
}

impl Condition {
    pub(crate) fn is_met(self, exists: bool) -> bool {
        match self {
            Self::Always => true,
            Self::IfAbsent | Self::IfExpired { .. } | Self::Restart => !exists,
            Self::IfPresent => exists,
        }
    }
}

/// The condition of `EXPIRE` and related commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpireCondition {
    /// Always.
    #[default]
    Always,
    /// Only if the session has no idle deadline.
    IfNone,
    /// Only if it has one.
    IfSome,
    /// Only if later than the current deadline; no deadline counts as infinitely late.
    IfLater,
    /// Only if earlier than the current deadline; no deadline counts as infinitely late.
    IfEarlier,
    /// Only if it has one, and the new one is earlier.
    IfSomeEarlier,
}

impl ExpireCondition {
    /// Whether a session whose idle deadline is `current` may get the `new` one.
    pub(crate) fn is_met(self, current: Option<Stamp>, new: Stamp) -> bool {
        match self {
            Self::Always => true,
            Self::IfNone => current.is_none(),
            Self::IfSome => current.is_some(),
            Self::IfLater => current.is_some_and(|current| new > current),
            Self::IfEarlier => new < current.unwrap_or(NEVER),
            Self::IfSomeEarlier => current.is_some_and(|current| new < current),
        }
    }
}

/// The conditions of `ZADD`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScoreRules {
    /// `NX` or `XX`, per member.
    pub condition: Condition,
    /// Update only to a greater score.
    pub only_greater: bool,
    /// Update only to a lesser score.
    pub only_less: bool,
    /// Count changed members too, not only new ones.
    pub count_changed: bool,
}

/// An end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListEnd {
    /// The left one, where the list begins.
    Head,
    /// The right one.
    Tail,
}

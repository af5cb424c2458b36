//! The phases in which a namespace's sessions move here from another store, and back.
//!
//! | phase | who answers | who is written |
//! | --- | --- | --- |
//! | 1 | the old store | the old store |
//! | 2 | the old store | both, for a share of the sessions |
//! | 3 | the old store | both; what was there before is copied |
//! | 4 | Sojourn, and the old store for what Sojourn has never seen | both |
//! | 5 | Sojourn | Sojourn |
//!
//! Sessions are destroyed in both stores in every phase. Nodes learn of a phase one after the other. Phases 1 to 3 get along
//! with each other, because the old store has every acknowledged write in them; so do 4 and 5. Only between 3 and 4 would it
//! matter which store a node asks, so writes wait until the other one answers ([`Migration::is_held`]).

mod notes;

pub use notes::{Note, NotedCommand, has_notes, named_sessions, note_key};

use crate::ids::{Key, NamespaceId, RegionId, Stamp};
use std::collections::BTreeMap;

/// The reserved namespace in which each shard notes the sessions that one of the stores may lack.
pub const NOTES: NamespaceId = NamespaceId(u32::MAX - 1);

/// The reserved namespace where migrations keep what they have reached.
pub const PROGRESS: NamespaceId = NamespaceId(u32::MAX - 2);

/// How far a migration is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// 1: requests are passed on to the old store.
    Relayed,
    /// 2: the same, and Sojourn keeps copies of a share of the sessions.
    Sampled,
    /// 3: the same with all sessions, old ones included.
    Copied,
    /// 4: Sojourn answers, and the old store is kept up to date.
    Switched,
    /// 5: Sojourn is alone.
    Alone,
}

impl Phase {
    /// All phases in order.
    pub const ALL: [Self; 5] = [Self::Relayed, Self::Sampled, Self::Copied, Self::Switched, Self::Alone];

    /// The number, 1 to 5.
    pub fn number(self) -> u8 {
        self as u8 + 1
    }

    /// The phase with this number.
    pub fn of(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|phase| phase.number() == number)
    }

    /// A short name for programs.
    pub fn mode(self) -> &'static str {
        match self {
            Self::Relayed => "old_only",
            Self::Sampled => "dual_write_partial",
            Self::Copied => "dual_write",
            Self::Switched => "new_first",
            Self::Alone => "new_only",
        }
    }

    /// What the phase means, in a sentence.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Relayed => "The old store serves all requests; Sojourn proxies them and stores nothing.",
            Self::Sampled => "The old store serves reads; a percentage of sessions is written to both stores.",
            Self::Copied => {
                "The old store serves reads; all sessions are written to both stores, and existing sessions are \
                 backfilled."
            }
            Self::Switched => {
                "Sojourn serves reads; the old store is kept up to date and is the fallback for sessions that \
                 Sojourn has never seen."
            }
            Self::Alone => "Sojourn serves all requests; only logouts are still sent to the old store.",
        }
    }
}

/// A migration as all nodes know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Migration {
    /// Where the old store is and how it keeps sessions, by the names of the settings. No passwords.
    pub store: BTreeMap<String, String>,
    /// The home region of the migrated sessions. Its primary talks to the old store, and until phase 5 serves all writes.
    pub region: RegionId,
    /// How far it is.
    pub phase: Phase,
    /// The phase to which it returns by itself, step by step; `phase` if it does not return.
    pub target: Phase,
    /// The share of sessions that are written to both stores in phase 2, in percent.
    pub percent: u8,
    /// In phase 4: sessions that Sojourn has never seen are looked up in the old store. Not after phase 5, or after
    /// the old store may have forgotten something: then only Sojourn knows what was destroyed.
    pub falls_back: bool,
    /// Whether the store that does not answer has been given everything: in phase 3 Sojourn, in phase 4 the old store.
    pub is_copied: bool,
    /// Whether copying is paused.
    pub paused: bool,
    /// When the phase began, by the clock of the node that was asked for it.
    pub since: Stamp,
    /// Whether writes wait, because the other store is about to answer. Agreed like the phase itself, so that it holds however
    /// late that change is committed, and for a successor too.
    pub is_held: bool,
    /// The old stores of further regions, in the form of `store`. Each region is the home of the sessions from its store.
    pub other_stores: BTreeMap<RegionId, BTreeMap<String, String>>,
}

/// A namespace's migration with the number of its last change. The number stays when the migration has ended, so that a
/// change that was decided on an older state is noticed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moving {
    /// Raised with each change.
    pub epoch: u64,
    /// The migration; `None` if there is none.
    pub migration: Option<Migration>,
}

impl Moving {
    /// Whether `next` may replace this: it is the same, or the change that follows.
    pub fn accepts(&self, next: &Self) -> bool {
        next == self || next.epoch == self.epoch + 1
    }

    /// The state after a change to `migration`.
    #[must_use]
    pub fn changed(&self, migration: Option<Migration>) -> Self {
        Self { epoch: self.epoch + 1, migration }
    }
}

/// How one session is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    /// The old store decides and answers.
    Old {
        /// Whether Sojourn keeps a copy.
        copied: bool,
    },
    /// Sojourn decides and answers, and the old store gets a copy.
    New {
        /// Whether the old store is asked for a session that was never seen here.
        falls_back: bool,
    },
    /// Sojourn alone.
    Alone,
}

impl Migration {
    /// A migration in its first phase.
    pub fn new(store: BTreeMap<String, String>, region: RegionId, percent: u8, now: Stamp) -> Self {
        Self {
            store,
            region,
            phase: Phase::Relayed,
            target: Phase::Relayed,
            percent,
            falls_back: true,
            is_copied: false,
            paused: false,
            since: now,
            is_held: false,
            other_stores: BTreeMap::new(),
        }
    }

    /// All old stores with their regions, the first one first.
    pub fn stores(&self) -> impl Iterator<Item = (RegionId, &BTreeMap<String, String>)> {
        [(self.region, &self.store)].into_iter().chain(self.other_stores.iter().map(|(home, store)| (*home, store)))
    }

    /// Whether a session's home region says which old store has it. Then sessions must not be rehomed.
    pub fn has_several_stores(&self) -> bool {
        !self.other_stores.is_empty()
    }

    /// Whether only the primaries of the regions with an old store can have a session that has not been replicated yet. After
    /// phase 5, other regions may have their own.
    pub fn has_only_migrated_sessions(&self) -> bool {
        self.phase < Phase::Switched || self.phase == Phase::Switched && self.falls_back
    }

    /// How a session is served. In phase 2 the share is chosen by a hash of the id, so a session stays in it or outside.
    pub fn course(&self, key: &Key) -> Course {
        match self.phase {
            Phase::Relayed => Course::Old { copied: false },
            Phase::Sampled => Course::Old { copied: key.hash() % 100 < u64::from(self.percent) },
            Phase::Copied => Course::Old { copied: true },
            Phase::Switched => Course::New { falls_back: self.falls_back },
            Phase::Alone => Course::Alone,
        }
    }

    /// Whether the migration is on its way to an earlier phase.
    pub fn returns(&self) -> bool {
        self.target < self.phase
    }

    /// Whether a round in phase 4 has to wait for the writes of other regions. After phase 5 that holds even without a rollback,
    /// since one that is asked for later may take over the round that is in progress.
    pub fn round_needs_all_regions(&self) -> bool {
        self.returns() || !self.has_only_migrated_sessions()
    }

    /// The migration one phase further; `None` in the last one. What has to be true before is in [`Reached::blockers`].
    ///
    /// Phase 5 takes two steps. In it, every region creates sessions, so all primaries must first stop assuming that they
    /// [have every session](Self::has_only_migrated_sessions).
    pub fn advanced(&self, now: Stamp) -> Option<Self> {
        if self.phase == Phase::Switched && self.falls_back {
            return Some(Self { falls_back: false, ..self.clone() });
        }
        let phase = Phase::of(self.phase.number() + 1)?;
        let is_copied = phase >= Phase::Switched;
        Some(Self { phase, target: phase, falls_back: true, is_copied, paused: false, since: now, ..self.clone() })
    }

    /// Whether another store answers after this change. Then nothing may be written until every node knows it.
    pub fn changes_store(&self, next: &Self) -> bool {
        (self.phase < Phase::Switched) != (next.phase < Phase::Switched)
    }

    /// The migration with the wish to return to an earlier phase, or to stay in the present one after all; `None` if it is neither.
    pub fn returning(&self, target: Phase) -> Option<Self> {
        // The old store may be lost for good, and then nothing would ever return to it.
        let stays = self.returns() && target == self.phase;
        (target < self.phase || stays).then(|| Self { target, paused: false, ..self.clone() })
    }

    /// The step that is due by itself, if any. Whoever leads the migration's region takes it.
    pub fn next(&self, reached: &Reached, now: Stamp) -> Option<Self> {
        if !self.returns() || !reached.is_known_everywhere {
            return None;
        }
        let step = |phase| Self { phase, is_copied: false, since: now, ..self.clone() };
        match self.phase {
            // Sojourn alone knows what was written and destroyed since, so the old store gets everything first.
            Phase::Alone => Some(Self { falls_back: false, ..step(Phase::Switched) }),
            Phase::Switched if self.is_copied && reached.behind == 0 => {
                Some(Self { is_copied: true, ..step(Phase::Copied) })
            }
            Phase::Copied | Phase::Sampled => Some(step(self.target)),
            Phase::Switched | Phase::Relayed => None,
        }
    }
}

/// What a migration has reached, as far as it decides about its next phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reached {
    /// Whether every node that has to know the last change serves by it.
    pub is_known_everywhere: bool,
    /// How many sessions one of the stores may lack.
    pub behind: u64,
    /// Whether Sojourn was given all sessions before, so that copying them again is a comparison.
    pub was_copied: bool,
    /// How many sessions were compared in both stores.
    pub compared: u64,
    /// How many of them differed.
    pub different: u64,
    /// When a session was last found only in the old store, in phase 4.
    pub last_fallback: Option<Stamp>,
    /// How long sessions live that are not used.
    pub idle_timeout_ms: u64,
}

/// Seconds for people, rounded up.
fn span(seconds: u64) -> String {
    match seconds {
        0..=119 => format!("{seconds} s"),
        120..=7_199 => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{} h", seconds.div_ceil(3_600)),
    }
}

/// Why the next phase cannot begin yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Blocker {
    /// The migration returns to an earlier phase.
    #[error("a rollback to phase {to} is in progress; wait for it to finish, or cancel it with `rollback --to {from}`")]
    Returns {
        /// The phase where it is.
        from: u8,
        /// The phase that it returns to.
        to: u8,
    },
    /// Some node still serves by the phase before.
    #[error("not all nodes have applied the current phase yet; remove any node that is permanently down")]
    NotKnown,
    /// Older sessions are still being copied.
    #[error("the backfill of existing sessions is not complete")]
    NotCopied,
    /// All sessions are being compared.
    #[error("the comparison of all sessions is not complete")]
    NotCompared,
    /// The two stores differ.
    #[error(
        "{different} of {compared} compared sessions differed: if an instance of the application still uses the old store \
         directly, point it at Sojourn; then advance again"
    )]
    Different {
        /// How many differ.
        different: u64,
        /// Of how many.
        compared: u64,
    },
    /// A session that only the old store has may still come.
    #[error("some sessions may still exist only in the old store: wait {} more, until a full idle timeout has passed \
         without a fallback read", span(*.0))]
    FallbacksLately(u64),
    /// There is no further phase.
    #[error("this is the last phase")]
    Last,
}

impl Reached {
    /// What keeps a migration from its next phase.
    pub fn blockers(&self, migration: &Migration, now: Stamp) -> Vec<Blocker> {
        let mut blockers = Vec::new();
        if migration.returns() {
            return vec![Blocker::Returns { from: migration.phase.number(), to: migration.target.number() }];
        }
        if !self.is_known_everywhere {
            blockers.push(Blocker::NotKnown);
        }
        match migration.phase {
            Phase::Relayed | Phase::Sampled => {}
            Phase::Copied => {
                if !migration.is_copied {
                    blockers.push(if self.was_copied { Blocker::NotCompared } else { Blocker::NotCopied });
                }
                if self.different > 0 {
                    blockers.push(Blocker::Different { different: self.different, compared: self.compared });
                }
            }
            Phase::Switched => {
                let quiet_since = self.last_fallback.unwrap_or(0).max(migration.since);
                let quiet_ms = now.saturating_sub(quiet_since);
                if migration.falls_back && quiet_ms < self.idle_timeout_ms {
                    blockers.push(Blocker::FallbacksLately((self.idle_timeout_ms - quiet_ms).div_ceil(1_000)));
                }
            }
            Phase::Alone => blockers.push(Blocker::Last),
        }
        blockers
    }
}

#[cfg(test)]
mod tests;

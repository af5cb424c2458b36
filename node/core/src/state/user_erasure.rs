//! A shard's part in erasing a user.
//!
//! An erasure is a [revocation](super::revocations) with a mark, so it reaches every shard of every region in the same way. The mark
//! keeps the user's revoked sessions out of the outbox and the conflict log.

use super::State;
use crate::{ids::NamespaceId, session::Owner};

/// How long an erasure is remembered, in ms: by default, no session in an earlier backup lives longer.
pub(super) const ERASURE_MS: u64 = 400 * 24 * 60 * 60_000;

/// The erasures that a shard knows, and what it may still hold of those users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardErasures {
    /// See [`State::erasure_digest`].
    pub digest: u64,
    /// Whether it has sessions of erased users whose deletion is not logged or replicated yet.
    pub has_sessions: bool,
    /// The clock of the deduplication table, in ms.
    pub results_clock_ms: u64,
    /// When, by that clock, the oldest result that may have contents was stored. Results do not name their user.
    pub oldest_result_ms: Option<u64>,
}

impl State {
    /// One number for all erasures that the shard knows; 0 if there are none.
    pub fn erasure_digest(&self) -> u64 {
        self.revocations.erasure_digest
    }

    pub(super) fn erasures(&self, with_remains: bool) -> ShardErasures {
        let has_sessions = |(namespace, user)| self.hidden(namespace, user).next().is_some();
        ShardErasures {
            digest: self.erasure_digest(),
            // What is kept aside while a slot moves cannot be searched.
            has_sessions: with_remains && (self.is_parted() || self.revocations.erased_users().any(has_sessions)),
            results_clock_ms: self.answers.known().clock_ms,
            oldest_result_ms: with_remains.then(|| self.answers.oldest_with_contents()).flatten(),
        }
    }

    /// Whether a session with this owner is revoked, and its user erased.
    pub(super) fn is_erased(&self, namespace: NamespaceId, owner: Option<&Owner>) -> bool {
        let Some(owner) = owner.filter(|_| self.erasure_digest() != 0) else { return false };
        let known = self.revocations.get(namespace, &self.residency.revoked_as(namespace, &owner.user));
        known.is_some_and(|known| known.erased_at > 0 && owner.revocation_epoch < known.epoch())
    }

    pub(super) fn erase_from_outbox(&mut self) {
        let mut outbox = std::mem::take(&mut self.outbox);
        for writes in outbox.values_mut() {
            writes.retain(|key, record| !self.is_erased(key.namespace(), record.owner.as_deref()));
        }
        outbox.retain(|_, writes| !writes.is_empty());
        self.outbox = outbox;
    }
}

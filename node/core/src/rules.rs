//! The rules by which a write is decided, and what they say of ids that Sojourn minted.

use crate::{
    ids::{RegionId, Stamp},
    logins::LoginRules,
    minted_ids::{self, Minted},
    policy::TOMBSTONE_MS_MIN,
};

/// The part of a namespace's policy that decides a write, resolved by the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// The idle timeout of a session that is created without one; 0 for none.
    pub idle_timeout_ms: u64,
    /// The longest idle timeout that a client may set; 0 for no limit.
    pub idle_timeout_ms_max: u64,
    /// The absolute lifetime: counted from creation for minted ids, from the last write for foreign ids.
    pub absolute_ms: u64,
    /// Whether every write extends the absolute deadline (foreign ids).
    pub absolute_moves: bool,
    /// The largest allowed size of all fields, as counted by [`Fields::bytes`](crate::Fields::bytes).
    pub size_bytes_max: u64,
    /// Whether an id that was destroyed or expired may not be created again as long as its tombstone exists.
    pub refuse_after_destroy: bool,
    /// The minimum time that a tombstone is kept.
    pub tombstone_ms: u64,
    /// What applies instead to sessions whose ids Sojourn minted: see [`Rules::of`].
    pub minted_ids: MintedIds,
    /// Set by the node that carries out a store migration for this home region. The command creates sessions with that home,
    /// whichever region is its primary, and keeps the home of a key that has one. So one epoch fences all of the migration's writes.
    pub migration_home: Option<RegionId>,
    /// Set for a client's write that bypasses a store migration, as in phase 5. No leader proposes it in an earlier phase.
    pub bypasses_migration: bool,
    /// Format 14's form of [`Command::based_on`](crate::Command::based_on): sessions that were deleted after this time are not created again.
    pub delayed_since: Option<Stamp>,
    /// Whether the command's key had a session then. It does not overwrite one that has replaced that.
    pub had_session: bool,
    /// Set for a connection's save, unless it follows that connection's delete. If it is held on its way, the leader names its sessions.
    pub is_guarded: bool,
    /// The lifetime of sessions, and what is recorded of logins and logouts.
    pub logins: LoginRules,
}

/// How a command treats the sessions whose ids Sojourn minted, whichever of its keys they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MintedIds {
    /// Like all others. The commands of the first release mean this.
    #[default]
    AsOthers,
    /// Each as its id states, and each id is used only once.
    UsedOnce {
        /// How long sessions with minted ids live at most in the namespace. It tells when an id was minted.
        absolute_ms: u64,
    },
    /// The same, for a command that comes with an id that was minted for it, so that nobody can have used it.
    New,
}

/// How long after an id was minted a command may be the first to use it. Tombstones are kept for longer, so until then
/// an id without one was not used before. The time also covers the difference between two clocks.
const FIRST_USE_MS_MAX: u64 = 60_000;

impl Rules {
    /// The rules for the session with this id, among all that a command names.
    ///
    /// A minted id is used only once, whatever the policy says, and it states when its session ends at the latest. Each
    /// write sets that deadline again.
    #[must_use]
    pub fn of(&self, id: &[u8], now: Stamp) -> Self {
        let Some(minted) = self.minted(id) else { return *self };
        let absolute_ms = minted.absolute_deadline.saturating_sub(now);
        Self {
            absolute_ms,
            absolute_moves: true,
            refuse_after_destroy: true,
            tombstone_ms: absolute_ms.max(TOMBSTONE_MS_MIN),
            logins: LoginRules { lifetime_ms: 0, ..self.logins },
            ..*self
        }
    }

    /// What the id states, if it was minted and that matters to the command.
    pub(crate) fn minted(&self, id: &[u8]) -> Option<Minted> {
        match self.minted_ids {
            MintedIds::AsOthers => None,
            MintedIds::UsedOnce { .. } | MintedIds::New => minted_ids::stated(id),
        }
    }

    /// Whether an id without a session or a tombstone counts as used before. This is so of all minted ids that are not
    /// new any more, because an id is minted for a session that is created at once. So no tombstone has to be kept for
    /// each session that expires.
    pub(crate) fn is_used_up(&self, id: &[u8], now: Stamp) -> bool {
        let MintedIds::UsedOnce { absolute_ms } = self.minted_ids else { return false };
        minted_ids::stated(id).is_some_and(|minted| {
            let minted_at = minted.absolute_deadline.saturating_sub(absolute_ms);
            minted_at.abs_diff(now) > FIRST_USE_MS_MAX
        })
    }

    /// Limits an idle timeout to the namespace's maximum.
    pub(crate) fn capped_ms(&self, ms: u64) -> u64 {
        if self.idle_timeout_ms_max == 0 { ms } else { ms.min(self.idle_timeout_ms_max) }
    }
}

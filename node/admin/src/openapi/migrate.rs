//! Schemas of the response types that `sojourn-migrate` defines.

use super::schemas::*;
use std::collections::BTreeMap;

mirrors! {
    /// The scan of the non-authoritative store, with which a pass begins.
    // The original is not exported, so its fields are not checked.
    #[schemars(rename = "MigrationScan")]
    struct Ahead {
        /// Where the scan continues.
        cursor: Option<String>,
        /// Sessions scanned.
        seen: u64,
        /// Whether the scan is complete.
        is_done: bool,
    }

    /// Progress of the current pass over all sessions, and the last comparison.
    #[schemars(rename = "MigrationProgress")]
    struct Progress for sojourn_migrate::Progress {
        /// Start of the phase that this pass belongs to.
        phase_since: UnixMs,
        /// 0 while running, 2 when complete. Older versions also report 1.
        stage: u8,
        /// Where the pass continues.
        cursor: Option<String>,
        /// Estimated sessions to examine.
        total: u64,
        /// Sessions examined.
        seen: u64,
        /// Sessions written.
        copied: u64,
        /// Sessions that could not be read and are left behind.
        unreadable: u64,
        /// Why the last of them could not be read.
        reason: Option<String>,
        /// When the pass began.
        began_at: UnixMs,
        /// When progress was last saved.
        saved_at: UnixMs,
        /// Why the pass is stalled.
        trouble: Option<String>,
        /// Sessions in the last comparison.
        compared: u64,
        /// How many of them differed.
        different: u64,
        /// When that was.
        compared_at: UnixMs,
        ahead: Ahead,
        /// Whether an earlier pass copied all sessions to Sojourn.
        was_copied: bool,
        /// Whether phase 4 is waiting for this pass.
        is_awaited: bool,
        /// Identifies the run of the old store's server that this progress applies to.
        run_id: Option<String>,
        /// When possible data loss in the old store was last detected in phase 4.
        forgot_at: Option<UnixMs>,
        /// Epoch of the migrating region's primary when this pass began.
        primary_epoch: Option<u32>,
        /// Whether this is the first pass since a failover or failback.
        follows_handover: bool,
        /// Which of several old stores the pass is at. Absent for the first.
        #[serde(default, skip_serializing_if = "omitted")]
        store_index: usize,
        /// Ids whose session is taken from another region's store. Absent if 0.
        #[serde(default, skip_serializing_if = "omitted")]
        duplicates: u64,
        /// As `run_id`, for the old stores after the first.
        #[serde(default, skip_serializing_if = "omitted")]
        other_run_ids: Vec<Option<String>>,
    }

    /// The migration of a namespace from or to another store.
    #[schemars(rename = "Migration")]
    struct MigrationStatus for sojourn_migrate::MigrationStatus {
        /// Namespace name.
        namespace: String,
        /// Phase, 1 to 5.
        #[serde(rename = "currentPhase")]
        current_phase: u8,
        /// Percentage of sessions written to both stores.
        percentage: u8,
        /// Name of the phase.
        mode: MigrationMode,
        /// The phase, explained as text.
        meaning: String,
        /// When the phase began.
        since: UnixMs,
        /// The target phase of a rollback in progress.
        returns_to: Option<u8>,
        /// What prevents the next phase; empty if nothing does.
        blocked_by: Vec<String>,
        /// Whether copying is paused.
        paused: bool,
        /// Whether all sessions have been copied.
        is_copied: bool,
        store: Store,
        /// All old stores by region, if there are several.
        #[serde(default, skip_serializing_if = "omitted")]
        stores: BTreeMap<String, Store>,
        /// Problems with the old store, by node name.
        trouble: BTreeMap<String, String>,
        /// Why client requests fail because of the old store.
        failing: Option<String>,
        /// Sessions still to be written to the other store.
        behind: u64,
        /// Sessions that the old store rejected, with reasons. They are lost if it becomes authoritative again.
        refused: BTreeMap<String, String>,
        progress: Progress,
    }

    /// The result of checking a store.
    #[schemars(rename = "StoreReport")]
    struct StoreStatus for sojourn_migrate::StoreStatus {
        /// Its product name and version.
        version: String,
        /// Warnings, each with a fix.
        warnings: Vec<String>,
        /// Problems that would log users out or prevent logins. Starting then needs `force`.
        obstacles: Vec<String>,
        /// Omitted settings that were detected from the server.
        found_settings: BTreeMap<String, String>,
        /// Estimated number of sessions.
        sessions: u64,
        /// Readable sessions in a sample.
        readable: u64,
        /// Unreadable sessions in the sample.
        unreadable: u64,
        /// Size of the largest session in the sample.
        largest_bytes: u64,
        /// Estimated copy rate.
        copied_per_s: u64,
    }

    /// An entry that cannot be migrated.
    struct UnreadableEntry for sojourn_migrate::UnreadableEntry {
        /// Its id in the old store, with U+FFFD for invalid UTF-8.
        id: String,
        /// Why.
        reason: String,
    }

    /// Entries of the old store that cannot be migrated.
    struct UnreadablePage for sojourn_migrate::UnreadablePage {
        entries: Vec<UnreadableEntry>,
        /// Null on the last page.
        next: Option<String>,
    }
}

//! What a migration has reached, kept as a session of Sojourn so that it survives whoever works on it.

use crate::{mover::SessionMover, questions::Tally};
use serde::{Deserialize, Serialize};
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_core::{
    Answer, Command, Condition, Expiry, Fields, Key, NamespaceId, Op, Projection, Query, Stamp, migration::PROGRESS,
};
use std::collections::BTreeMap;

/// The last stage: everything was looked at.
pub(crate) const DONE: u8 = 2;

/// Progress of the current pass over all sessions, and the last comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "MigrationProgress"))]
pub struct Progress {
    /// Start of the phase that this pass belongs to.
    #[cfg_attr(feature = "schema", schemars(with = "sojourn_gateway::schemas::UnixMs"))]
    pub phase_since: Stamp,
    /// 0 while running, 2 when complete. Older versions also report 1.
    pub stage: u8,
    /// Where the pass continues.
    pub cursor: Option<String>,
    /// Estimated sessions to examine.
    pub total: u64,
    /// Sessions examined.
    pub seen: u64,
    /// Sessions written.
    pub copied: u64,
    /// Sessions that could not be read and are left behind.
    pub unreadable: u64,
    /// Why the last of them could not be read.
    pub reason: Option<String>,
    /// When the pass began.
    #[cfg_attr(feature = "schema", schemars(with = "sojourn_gateway::schemas::UnixMs"))]
    pub began_at: Stamp,
    /// When progress was last saved.
    #[cfg_attr(feature = "schema", schemars(with = "sojourn_gateway::schemas::UnixMs"))]
    pub saved_at: Stamp,
    /// Why the pass is stalled.
    pub trouble: Option<String>,
    /// Sessions in the last comparison.
    pub compared: u64,
    /// How many of them differed.
    pub different: u64,
    /// When that was.
    #[cfg_attr(feature = "schema", schemars(with = "sojourn_gateway::schemas::UnixMs"))]
    pub compared_at: Stamp,
    /// How far the store that does not answer is listed, which comes first.
    pub ahead: Ahead,
    /// Whether an earlier pass copied all sessions to Sojourn.
    pub was_copied: bool,
    /// Whether phase 4 is waiting for this pass.
    pub is_awaited: bool,
    /// Identifies the run of the old store's server that this progress applies to.
    pub run_id: Option<String>,
    /// When possible data loss in the old store was last detected in phase 4.
    #[cfg_attr(feature = "schema", schemars(with = "Option<sojourn_gateway::schemas::UnixMs>"))]
    pub forgot_at: Option<Stamp>,
    /// Epoch of the migrating region's primary when this pass began.
    pub primary_epoch: Option<u32>,
    /// Whether this is the first pass since a failover or failback.
    pub follows_handover: bool,
    /// Which of several old stores the pass is at. Absent for the first.
    #[serde(skip_serializing_if = "is_default")]
    pub store_index: usize,
    /// Ids whose session is taken from another region's store. Absent if 0.
    #[serde(skip_serializing_if = "is_default")]
    pub duplicates: u64,
    /// As `run_id`, for the old stores after the first.
    #[serde(skip_serializing_if = "is_default")]
    pub other_run_ids: Vec<Option<String>>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The scan of the non-authoritative store, with which a pass begins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "MigrationScan"))]
pub struct Ahead {
    /// Where the scan continues.
    pub cursor: Option<String>,
    /// Sessions scanned.
    pub seen: u64,
    /// Whether the scan is complete.
    pub is_done: bool,
}

impl Progress {
    /// Whether Sojourn has been given all sessions, by this round or an earlier one.
    pub fn is_whole(&self) -> bool {
        self.was_copied || self.stage == DONE
    }

    /// The beginning of another round.
    pub(crate) fn again(self) -> Self {
        let (was_copied, Self { run_id, other_run_ids, forgot_at, primary_epoch, .. }) = (self.is_whole(), self);
        Self { was_copied, run_id, other_run_ids, forgot_at, primary_epoch, ..Self::default() }
    }

    /// The noted run of the old store with this index.
    pub(crate) fn run_of(&self, store: usize) -> Option<&String> {
        store.checked_sub(1).map_or(self.run_id.as_ref(), |other| self.other_run_ids.get(other)?.as_ref())
    }

    /// The noted runs of those old stores that are not in the run of `run_ids`.
    pub(crate) fn ended_runs(&self, run_ids: &[Option<String>]) -> Vec<Option<&String>> {
        let runs = run_ids.iter().enumerate().map(|(store, now)| (self.run_of(store), now.as_ref()));
        runs.filter(|(noted, now)| noted != now).map(|(noted, _)| noted).collect()
    }

    pub(crate) fn set_run_ids(&mut self, run_ids: Vec<Option<String>>) {
        let mut run_ids = run_ids.into_iter();
        (self.run_id, self.other_run_ids) = (run_ids.next().flatten(), run_ids.collect());
    }

    /// Whether the last round began under another primary than the one with this `epoch`.
    pub(crate) fn is_of_other_primary(&self, epoch: Option<u32>) -> bool {
        self.primary_epoch.zip(epoch).is_some_and(|(then, now)| then != now)
    }

    /// Adds a page.
    pub(crate) fn add(&mut self, tally: Tally) {
        self.seen += tally.seen;
        self.copied += tally.different;
        self.unreadable += tally.unreadable;
        self.reason = tally.reason.or(self.reason.take());
    }
}

/// When a session was last found in the old store only, in the same place.
const FALLBACK: &[u8] = b"fallback";

/// The list of sessions that the old store does not take, such as half an emoji in a `jsonb` column; as many as one session can hold.
/// They must not keep all others from going back. The old store is left without them, not with an earlier version, and operators are
/// told.
const REFUSED: &str = "refused";

/// Where one kind of thing that is known about a namespace's migration is kept.
fn place(kind: &str, namespace: NamespaceId) -> Option<Key> {
    Key::new(PROGRESS, format!("{kind}:{}", namespace.0).as_bytes()).ok()
}

impl SessionMover {
    /// What was reached; the default if nothing was yet.
    pub(crate) async fn progress(&self, namespace: NamespaceId) -> Result<Progress, Unavailable> {
        let fields = self.read_progress("job", namespace).await?;
        Ok(fields.get(b"").and_then(|text| serde_json::from_slice(text).ok()).unwrap_or_default())
    }

    pub(crate) async fn save(&self, namespace: NamespaceId, progress: &mut Progress) -> Result<(), Unavailable> {
        progress.saved_at = self.backend.now_ms();
        let value = serde_json::to_vec(progress).unwrap_or_default().into();
        let op = Op::Set { value, expiry: Expiry::Never, condition: Condition::Always, get: false, owner: None };
        self.write_progress("job", namespace, op).await
    }

    /// When a session was last found in the old store only.
    pub(crate) async fn last_fallback(&self, namespace: NamespaceId) -> Result<Option<Stamp>, Unavailable> {
        let fields = self.read_progress("fallback", namespace).await?;
        Ok(fields.get(FALLBACK).and_then(|text| std::str::from_utf8(text).ok()?.parse().ok()))
    }

    /// Notes that a session was found in the old store only.
    pub(crate) async fn note_fallback(&self, key: &Key) {
        let now = self.backend.now_ms().to_string().into_bytes();
        let op = Op::HashSet { fields: Fields::from_pairs([(FALLBACK.into(), now.into())]), only_new: false };
        // The gate to phase 5 would open early if this were lost, so it is waited for.
        if let Err(error) = self.write_progress("fallback", key.namespace(), op).await {
            tracing::warn!(%error, "migration: cannot record a read that fell back to the source store, so phase 5 may be allowed too early");
        }
    }

    /// The sessions that were refused since the last round began, by the names that listings give them, with the reasons.
    pub(crate) async fn refused(&self, namespace: NamespaceId) -> Result<BTreeMap<String, String>, Unavailable> {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let fields = self.read_progress(REFUSED, namespace).await?;
        Ok(fields.iter().map(|(session, reason)| (text(session), text(reason))).collect())
    }

    pub(crate) async fn note_refused(&self, key: &Key, reason: &str) -> Result<(), Unavailable> {
        let session = self.backend.region().mint_key.pseudonym(key.namespace(), key.id());
        tracing::warn!(
            session,
            reason,
            "migration: the old store rejected a session, which will be lost if the migration is rolled back"
        );
        let fields = Fields::from_slices(vec![(session.as_bytes(), reason.as_bytes())]);
        self.write_progress(REFUSED, key.namespace(), Op::HashSet { fields, only_new: false }).await
    }

    /// A round finds them all again.
    pub(crate) async fn forget_refused(&self, namespace: NamespaceId) -> Result<(), Unavailable> {
        if self.refused(namespace).await?.is_empty() {
            return Ok(());
        }
        self.write_progress(REFUSED, namespace, Op::Destroy).await
    }

    async fn read_progress(&self, kind: &str, namespace: NamespaceId) -> Result<Fields, Unavailable> {
        let Some(key) = place(kind, namespace) else { return Ok(Fields::new()) };
        // Unlike an ordinary read, this one does not look for an unknown key in all regions, any of which may be down.
        let query = Query::GetAtHome { key: key.clone(), projection: Projection::Whole };
        let view = match self.backend.read_one(None, query).await? {
            Answer::Seen { view, .. } => view,
            _elsewhere => self.backend.read_session(key, Projection::Whole).await?,
        };
        Ok(view.map_or_else(Fields::new, |view| view.fields))
    }

    async fn write_progress(&self, kind: &str, namespace: NamespaceId, op: Op) -> Result<(), Unavailable> {
        let Some(key) = place(kind, namespace) else { return Ok(()) };
        self.write_here(Command::internal(key, op)).await.map(drop)
    }
}

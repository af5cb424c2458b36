//! Finds ids that two residency areas each have a session for, and records them in the conflict log.
//!
//! While an area is unreachable, a write of one of its ids creates a second session elsewhere. Pinned sessions are not replicated
//! between areas, so no stream reveals that. A region therefore stores until when it was in contact with all areas, since it cannot store
//! anything in isolation. After an outage or a change of coordinator, it asks them about each pinned session that it has created since.

use crate::{
    backend::{Backend, Unavailable, pages::Pages},
    controller::{Controller, Next, Schedule, StepResult},
    pipeline::store::Store,
    routing::{ForwardScope, SessionRouter},
    shards::staleness::LOST_AFTER,
};
use futures::future::{join_all, try_join_all};
use sojourn_core::{
    Answer, Command, Condition, Expiry, Key, NamespaceId, Op, Projection, Query, RegionId, Stamp,
    control::{ControlState, Phase},
    migration::PROGRESS,
    query::{Filter, Line},
    state::{Conflict, Side},
};
use sojourn_proto::sessions::Failure;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

/// How often other areas are probed. Except in isolation, a duplicate can arise only after [`LOST_AFTER`] without an answer.
const PROBE_EVERY: Duration = Duration::from_secs(2);

/// How often the stored time advances. After an outage, up to this much more is checked than necessary.
const STORE_EVERY: Duration = Duration::from_secs(60);

/// How long before the last contact a duplicate may have been created, in ms. Covers probes in flight and clock skew.
const MARGIN_MS: u64 = 60_000;

/// How many sessions are looked up at once.
const PAGE: u64 = 64;

/// The format whose nodes all know this kind of entry.
const SINCE_FORMAT: u8 = 12;

/// Looks for duplicate ids after an outage between areas.
pub struct DuplicateIdCheck {
    store: Store,
    reachable_since: Instant,
    /// When this node last checked whether it serves in isolation.
    checked_at: Instant,
    /// When this node stored the time of the last contact, unless there may have been an outage since.
    stored_at: Option<Instant>,
}

impl DuplicateIdCheck {
    /// The controller for a node.
    pub fn new(store: Store) -> Self {
        Self { store, reachable_since: Instant::now(), checked_at: Instant::now(), stored_at: None }
    }

    /// Notes an outage if another area does not answer, or this node has served in isolation, which a probe can outlast.
    fn observe(&mut self, are_areas_reachable: bool) {
        let period = std::mem::replace(&mut self.checked_at, Instant::now()).elapsed();
        if !are_areas_reachable || self.store.host.has_served_in_isolation_within(period) {
            self.reachable_since = Instant::now();
            self.stored_at = None;
        }
    }
}

impl Controller for DuplicateIdCheck {
    const NAME: &'static str = "duplicate_id_check";

    fn schedule(&self) -> Schedule {
        Schedule::every(PROBE_EVERY).on_coordinator().delayed().long_running()
    }

    async fn step(&mut self) -> StepResult {
        let store = self.store.clone();
        let Some(check) = Check::of(&store) else { return Ok(self.stand_by()) };
        self.observe(check.are_areas_reachable().await);
        let done = match self.stored_at {
            _ if !check.can_store() => Ok(()),
            Some(at) if at.elapsed() < STORE_EVERY => Ok(()),
            // By then the returned area has had time to apply the deletes that it missed.
            None if self.reachable_since.elapsed() <= LOST_AFTER => check.begin().await,
            stored_at => check.advance(stored_at.is_none()).await.map(|()| self.stored_at = Some(Instant::now())),
        };
        done.inspect_err(|error| tracing::debug!(%error, "cannot check for ids that exist in two areas; will retry"))?;
        Ok(Next::Scheduled)
    }

    fn stand_by(&mut self) -> Next {
        (self.reachable_since, self.stored_at) = (Instant::now(), None);
        Next::Scheduled
    }
}

struct Check<'a> {
    store: &'a Store,
    router: &'a SessionRouter,
    world: Arc<ControlState>,
    /// Where the start of the unchecked period is stored.
    marker: Key,
}

impl<'a> Check<'a> {
    fn of(store: &'a Store) -> Option<Self> {
        let (router, world) = (store.host.router.get()?, store.host.world()?);
        let marker = Key::new(PROGRESS, format!("area-outage:{}", router.here.0).as_bytes()).ok()?;
        let applies = router.written.now() >= SINCE_FORMAT;
        (applies && !world.residency.staying.is_empty()).then_some(Self { store, router, world, marker })
    }

    /// The primaries of all home regions in other areas; `None` for one that has none in its area.
    fn primaries(&self, key: &Key) -> impl Iterator<Item = Option<RegionId>> {
        let residency = &self.world.residency;
        let others = self.world.members().filter(|home| !residency.is_same_area(home.id, self.router.here));
        others.map(|home| home.acting(key.slot()).filter(|primary| residency.is_same_area(*primary, home.id)))
    }

    async fn are_areas_reachable(&self) -> bool {
        let answers = |primary: Option<RegionId>| async move {
            let Some(primary) = primary else { return false };
            let probe =
                self.router.regions.read(primary, self.marker.clone(), Projection::Summary, self.router.new_deadline());
            matches!(timeout(LOST_AFTER / 2, probe).await, Ok(Ok(_)))
        };
        join_all(self.primaries(&self.marker).map(answers)).await.into_iter().all(|answers| answers)
    }

    fn can_store(&self) -> bool {
        let is_primary = self.world.regions.get(&self.router.here).is_some_and(|own| own.phase == Phase::Serving);
        is_primary && !self.store.host.leases.has_waiver()
    }

    /// Starts the first unchecked period.
    async fn begin(&self) -> Result<(), Failure> {
        if self.unchecked_since().await?.is_some() { Ok(()) } else { self.store_contact(self.store.now_ms()).await }
    }

    /// Starts the next unchecked period, after looking for duplicates if the last one `had_outage`.
    async fn advance(&self, had_outage: bool) -> Result<(), Failure> {
        let began = self.store.now_ms();
        if had_outage && let Some(since) = self.unchecked_since().await? {
            self.look_up_all(since).await?;
        }
        self.store_contact(began).await
    }

    async fn store_contact(&self, at: Stamp) -> Result<(), Failure> {
        let value = at.saturating_sub(MARGIN_MS).to_be_bytes().into();
        let op = Op::Set { value, expiry: Expiry::Never, condition: Condition::Always, get: false, owner: None };
        self.write(Command::internal(self.marker.clone(), op)).await
    }

    async fn unchecked_since(&self) -> Result<Option<Stamp>, Unavailable> {
        let query = Query::GetAtHome { key: self.marker.clone(), projection: Projection::Whole };
        let Answer::Seen { view: Some(view), .. } = self.store.read_one(None, query).await? else { return Ok(None) };
        Ok(view.fields.get(b"").and_then(|value| value.try_into().ok()).map(u64::from_be_bytes))
    }

    async fn look_up_all(&self, since: Stamp) -> Result<(), Failure> {
        let is_new = |line: &&Line| line.view.home == self.router.here && line.view.incarnation.stamp >= since;
        for namespace in &self.world.residency.staying {
            let mut pages = Pages::of(Arc::new(self.store.clone()), (*namespace, Filter::default()), PAGE, &[])?;
            while let Some(page) = pages.next().await {
                try_join_all(page?.lines.iter().filter(is_new).map(|line| self.look_up(*namespace, line))).await?;
            }
        }
        Ok(())
    }

    /// Records a conflict for each other area that has a session with this id.
    async fn look_up(&self, namespace: NamespaceId, line: &Line) -> Result<(), Failure> {
        let is_unique = |key: &Key| self.router.minted_in(key).is_some();
        let Some(key) = Key::new(namespace, &line.id).ok().filter(|key| !is_unique(key)) else { return Ok(()) };
        for primary in self.primaries(&key) {
            let primary = primary.ok_or(Unavailable::POSTPONED)?;
            let theirs = match self
                .router
                .regions
                .read(primary, key.clone(), Projection::Summary, self.router.new_deadline())
                .await?
            {
                // The other area's user and labels must not be stored here.
                Answer::Seen { view: Some(view), .. } if view.incarnation != line.view.incarnation => {
                    Side { owner: None, ..Side::summary(&view) }
                }
                Answer::Withheld(home) => Side::withheld(home, line.view.kind),
                _none => continue,
            };
            let conflict = Conflict::duplicate(key.clone(), self.store.now_ms(), Side::summary(&line.view), theirs);
            if let Some(command) = conflict.command() {
                self.write(command).await?;
            }
        }
        Ok(())
    }

    async fn write(&self, command: Command) -> Result<(), Failure> {
        let written = self.store.write_within(ForwardScope::Region, vec![command]).await;
        Ok(written.into_iter().try_for_each(|outcome| outcome.map(drop))?)
    }
}

//! Executes the planner's steps for reads.

use super::{LeaderView, key_leases::take_lease, lookups::token_of, not_proposed, waits::WaitReason};
use crate::{backend::Unavailable, shards::staleness::Staleness};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Bug, Key, Life, Projection, Query, Record, RegionId, Token,
    key_leases::{Granted, Intent},
    policy::Consistency,
    request_routing::{OrderedBy, ReadStep, ShardView, plan_read},
};
use sojourn_storage::env::{millis, spawn};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::time::{Instant, timeout_at};

/// Where a read is answered.
pub enum AnswerSource {
    /// In this region, from a local copy if another region orders the session.
    Here {
        /// How old the local copy may be; zero if this region orders the session.
        age: Duration,
    },
    /// In this region, under a read lease, as long as the local replica has this version.
    Leased(Token),
    /// Not here. This is the answer, mostly from another region.
    Elsewhere(Answer),
}

/// In this region, which orders the session.
pub(crate) const HERE: AnswerSource = AnswerSource::Here { age: Duration::ZERO };

/// Finds out where a query is answered, and asks other regions if it has to.
pub(crate) async fn route(view: &LeaderView<'_>, query: &Query) -> Result<AnswerSource, WriteError> {
    let (key, projection, token) = match query {
        Query::Get { key, projection } => (key, projection, None),
        Query::GetSince { key, projection, token } => (key, projection, *token),
        Query::GetAtHome { key, .. } | Query::GetLeased { key, .. } => return as_primary(view, key),
        Query::GetCopy { key, .. } => return Ok(from_any_replica(view, key)),
        _of_many => return Ok(HERE),
    };
    if view.may_be_replaced(key)
        && let Some((_, answer)) =
            Box::pin(view.router.find_replacement(view.held, key, projection, view.deadline)).await.found
    {
        view.router.still_answers(view.held, std::slice::from_ref(key)).await?;
        return as_asked(query, answer).map(AnswerSource::Elsewhere);
    }
    match plan_read(view, key, token) {
        ReadStep::Serve => Ok(HERE),
        step => Box::pin(Read { view, key, projection, token }.run(query, step)).await,
    }
}

/// Whether a query can be read without asking another region.
pub(crate) fn is_immediate(view: &LeaderView<'_>, query: &Query) -> bool {
    let (key, token) = match query {
        Query::Get { key, .. } => (key, None),
        Query::GetSince { key, token, .. } => (key, *token),
        // Only a lookup that finds nothing. One that finds a session may have to recall a third region's lease.
        Query::GetLeased { key, .. } => return view.record(key).is_none(),
        other => return !matches!(other, Query::GetAtHome { .. }),
    };
    plan_read(view, key, token).is_local() && !view.may_be_replaced(key)
}

/// For another region, which takes this one for the primary.
fn as_primary(view: &LeaderView<'_>, key: &Key) -> Result<AnswerSource, WriteError> {
    Ok(AnswerSource::Elsewhere(match view.place(key) {
        OrderedBy::Here | OrderedBy::Unknown => return Ok(HERE),
        OrderedBy::Nobody(home) => return Err(WriteError::NotActing(home)),
        OrderedBy::Astray(to) => Answer::SlotMoved { to },
        OrderedBy::Away(region) => {
            // Without a record, only the id or a recent request points there, and the session may not exist.
            let is_live = |known: Arc<Record>| known.life == Life::Live && view.now < known.absolute_deadline;
            let may_arrive =
                view.record(key).is_some_and(is_live) || view.state(|state| state.is_tombstone_in_transit(key));
            if may_arrive { Answer::Elsewhere(region) } else { Answer::EndedElsewhere(region) }
        }
    }))
}

fn from_any_replica(view: &LeaderView<'_>, key: &Key) -> AnswerSource {
    let age = match view.place(key) {
        OrderedBy::Astray(to) => return AnswerSource::Elsewhere(Answer::SlotMoved { to }),
        OrderedBy::Here => view.frozen_home(key).is_none().then_some(Duration::ZERO),
        OrderedBy::Away(_) | OrderedBy::Nobody(_) | OrderedBy::Unknown => view.age_of_old_replica(key),
    };
    age.map_or(AnswerSource::Elsewhere(Answer::Record(None)), |age| AnswerSource::Here { age })
}

/// A read of one key by a reader that has seen `token`.
struct Read<'a> {
    view: &'a LeaderView<'a>,
    key: &'a Key,
    projection: &'a Projection,
    token: Option<Token>,
}

/// Another region's answer, or the step that follows instead.
type Progress = std::ops::ControlFlow<Answer, ReadStep>;

impl Read<'_> {
    async fn run(self, query: &Query, mut step: ReadStep) -> Result<AnswerSource, WriteError> {
        let LeaderView { router, held, deadline, .. } = *self.view;
        loop {
            if !step.is_local() {
                router.reconcile_keys(held, &[self.key]).await?;
            }
            let progress = match step {
                ReadStep::Serve => return Ok(HERE),
                ReadStep::Miss | ReadStep::LookUp if router.plants.has(Bug::MissWithoutAsking) => return Ok(HERE),
                ReadStep::ServeReplica(age) => return Ok(AnswerSource::Here { age }),
                ReadStep::ServeLeased(version) => {
                    self.renew_lease();
                    return Ok(AnswerSource::Leased(version));
                }
                ReadStep::Miss => {
                    self.renew_lease();
                    Progress::Break(Answer::Record(None))
                }
                ReadStep::Redirect(to) => return Ok(AnswerSource::Elsewhere(Answer::SlotMoved { to })),
                ReadStep::AwaitPrimary(home) => return Err(WriteError::NotActing(home)),
                ReadStep::CatchUp(primary) => Progress::Continue(self.catch_up(primary).await),
                ReadStep::Forward(primary) => self.forward(primary).await?,
                ReadStep::LookUp | ReadStep::Verify => self.look_up(step == ReadStep::Verify).await?,
                ReadStep::AwaitArrival(home) => self.after_arrival(home).await?,
            };
            step = match progress {
                Progress::Continue(next) => next,
                Progress::Break(Answer::Elsewhere(home) | Answer::EndedElsewhere(home))
                    if !router.has_passed(deadline) =>
                {
                    ReadStep::AwaitArrival(home)
                }
                Progress::Break(answer) => {
                    if step != ReadStep::Miss {
                        router.still_answers(held, std::slice::from_ref(self.key)).await?;
                    }
                    return as_asked(query, answer).map(AnswerSource::Elsewhere);
                }
            };
        }
    }

    async fn catch_up(&self, primary: RegionId) -> ReadStep {
        let namespace = self.view.region.namespaces.get(&self.key.namespace());
        let deadline = Instant::now() + Duration::from_millis(namespace.map_or(0, |known| known.policy.wait_fresh_ms));
        loop {
            let mut fed = pin!(self.view.held.group.machine().fed());
            fed.as_mut().enable();
            match plan_read(self.view, self.key, self.token) {
                ReadStep::CatchUp(_) if timeout_at(deadline, fed).await.is_ok() => {}
                ReadStep::CatchUp(_) => return ReadStep::Forward(primary),
                step => return step,
            }
        }
    }

    async fn look_up(&self, verifies: bool) -> Result<Progress, WriteError> {
        let (view, has_seen) = (self.view, verifies || self.token.is_some_and(|token| !token.ended));
        let is_later = |answer: &Answer| {
            token_of(answer)
                .zip(view.version(self.key))
                .is_some_and(|(found, known)| found.incarnation > known.incarnation)
        };
        Ok(match view.router.search(view.held, self.key, self.projection, has_seen, view.deadline).await?.found {
            Some((region, answer)) if region != view.here() && (!verifies || is_later(&answer)) => {
                Progress::Break(answer)
            }
            None if !verifies => Progress::Break(Answer::Record(None)),
            Some(_) | None => Progress::Continue(ReadStep::Serve),
        })
    }

    async fn forward(&self, primary: RegionId) -> Result<Progress, WriteError> {
        let Self { view, key, .. } = self;
        view.router.waits.count(WaitReason::RemoteRead);
        let is_hinted = view.record(key).is_none() && view.minted_in(key).is_none();
        let (asked, answer) = self.ask_candidates(primary).await;
        let is_unknown = matches!(answer, Ok(Answer::Seen { token: None, .. }));
        // A third region may have created the key since the recent request that led there. Or since this replica's version: a region
        // that has given the key's tombstone away grants a lease on its absence, which counts only with those of all others.
        let may_be_outdated = || {
            view.record(key).is_some() && view.in_transit(key).is_none() && view.consistency(key) == Consistency::Strong
        };
        if is_unknown && (is_hinted || may_be_outdated()) {
            return Ok(Progress::Continue(ReadStep::LookUp));
        }
        // The replica must not answer until it has caught up with this answer. Noting that every time would keep the replica of a busy
        // session from ever answering.
        let is_shown = answer.as_ref().is_ok_and(|answer| shows(view.record(key).as_deref(), answer));
        // A lost region's stream never clears a hint that points there.
        let points_to_lost = |copies: &Arc<Staleness>| {
            answer.is_ok() && copies.found(key).is_some_and(|found| self.is_failed_over(found))
        };
        if let Some(copies) = view.held.updated_staleness().filter(|copies| !is_shown || points_to_lost(copies)) {
            copies.note_remote_session(key, asked);
        }
        Ok(match view.in_transit(key).filter(|_| is_unknown) {
            Some(home) => Progress::Continue(ReadStep::AwaitArrival(home)),
            None => Progress::Break(answer.map_err(|error| not_proposed(asked, &error))?),
        })
    }

    /// Asks the `primary` that the replica names. If this region has lately written or found the key elsewhere, that region is asked
    /// first. Returns which one has answered.
    async fn ask_candidates(&self, primary: RegionId) -> (RegionId, Result<Answer, Unavailable>) {
        let found = self.view.held.updated_staleness().and_then(|copies| copies.found(self.key));
        if let Some(found) = found.filter(|found| *found != primary && !self.is_failed_over(*found))
            && let answer @ Ok(Answer::Seen { token: Some(_), .. }) = self.ask(found).await
        {
            return (found, answer);
        }
        match self.ask(primary).await {
            // Without a record here, no move is known to be in progress, so there is no arrival to wait for.
            Ok(Answer::EndedElsewhere(other)) if self.view.record(self.key).is_none() => {
                match other == self.view.here() {
                    true => (primary, Ok(Answer::Seen { view: None, token: None, age_ms: 0 })),
                    false => (other, self.ask(other).await),
                }
            }
            answer => (primary, answer),
        }
    }

    /// Reads at a region, with a request for a read lease if the namespace uses them.
    async fn ask(&self, region: RegionId) -> Result<Answer, Unavailable> {
        let (LeaderView { router, held, .. }, key, projection) = (self.view, self.key, self.projection.clone());
        let is_leased = self.view.consistency(key) == Consistency::Strong && !self.view.reads_at_home(key);
        let request = || router.with_leases(held, |table, _, now_ms| table.request(key, now_ms)).ok();
        let Some(ticket) = is_leased.then(request).flatten() else {
            return router.regions.read(region, key.clone(), projection, self.view.deadline).await;
        };
        let mut answer =
            router.regions.lease(region, key.clone(), projection, Intent::Read, self.view.deadline).await?;
        let is_granted = take_lease(&mut answer).is_some();
        if let Answer::Seen { token, .. } = answer {
            // One region's absence lease is of no use.
            let granted = (is_granted && token.is_some()).then_some(Granted::Fully);
            router.shard_leases(held).table.lock().receive(key, ticket, token, granted);
        }
        Ok(answer)
    }

    async fn after_arrival(&self, home: RegionId) -> Result<Progress, WriteError> {
        let LeaderView { router, held, deadline, .. } = *self.view;
        let region = router.wait_for_arrival(held, home, self.key, deadline).await?;
        if region == router.here {
            return Ok(Progress::Continue(ReadStep::Serve));
        }
        let answer = router.regions.read(region, self.key.clone(), self.projection.clone(), deadline).await;
        held.updated_staleness().iter().for_each(|copies| copies.note_remote_session(self.key, region));
        answer.map(Progress::Break).map_err(|error| not_proposed(region, &error))
    }

    /// Renews the lease that has just answered, in the background, if it is half over. If that fails, the next read asks by itself.
    fn renew_lease(&self) {
        let LeaderView { router, held, .. } = *self.view;
        if !router.reserves(self.key)
            || router.with_leases(held, |table, _, now_ms| table.take_renewal(self.key, now_ms)) != Ok(true)
        {
            return;
        }
        let (router, held, key) = (router.clone(), held.clone(), self.key.clone());
        drop(spawn(async move {
            let Ok(view) = LeaderView::new(&router, &held, router.new_deadline()) else { return };
            let read = Read { view: &view, key: &key, projection: &Projection::Summary, token: None };
            match view.place(&key) {
                OrderedBy::Away(region) if !view.may_be_collected(&key) => drop(read.ask(region).await),
                _absent => drop(
                    router
                        .ask_everywhere(&held, (&key, read.projection), false, Some(Intent::Read), view.deadline)
                        .await,
                ),
            }
        }));
    }

    /// Whether another region is primary for no home region.
    fn is_failed_over(&self, region: RegionId) -> bool {
        region != self.view.here() && !self.view.router.acting_regions().contains(&region)
    }
}

/// Whether the local copy includes what the region that orders the session has answered.
fn shows(copy: Option<&Record>, answer: &Answer) -> bool {
    match (copy, answer) {
        (Some(copy), Answer::Seen { token: Some(token), .. }) => token.is_reached_by(copy),
        (Some(copy), Answer::Seen { token: None, .. }) => copy.life != Life::Live,
        (Some(_) | None, _) => false,
    }
}

/// Another region's answer, in the form that the query asked for.
///
/// # Errors
/// That region no longer orders the session.
pub(crate) fn as_asked(query: &Query, answer: Answer) -> Result<Answer, WriteError> {
    match (query, answer) {
        (_, Answer::Elsewhere(home) | Answer::EndedElsewhere(home)) => Err(WriteError::HomeAway(home)),
        // The region that orders the session knows none, so the one that the caller has seen is over.
        (Query::GetSince { token, .. }, Answer::Seen { view: None, token: None, .. } | Answer::Record(None)) => {
            Ok(Answer::Seen { view: None, token: token.map(Token::ended), age_ms: 0 })
        }
        (Query::Get { .. }, Answer::Seen { view, .. }) => Ok(Answer::Record(view)),
        (_, answer) => Ok(answer),
    }
}

/// Adds the age of the local copy to an answer.
pub(crate) fn aged(answer: Answer, age: Duration) -> Answer {
    match answer {
        Answer::Seen { view, token, .. } => Answer::Seen { view, token, age_ms: millis(age) },
        answer => answer,
    }
}

//! Reads of sessions that another region may order. The local copy answers if it is fresh enough, otherwise the
//! region that orders the session does.

use super::{ARRIVE_TIMEOUT, OrderedBy, SessionRouter, areas::is_partial, not_proposed, waits::WaitReason};
use crate::{
    backend::{
        Unavailable,
        moving::{FENCED_MIGRATION_SINCE, migration_of},
    },
    shards::{Shard, staleness::Staleness},
};
use futures::{
    future::{FutureExt, join_all},
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Bug, Key, Life, Projection, Query, Record, RegionId, Stamp, State, Token,
    key_leases::{Intent, version_of},
    policy::{Consistency, Policy, Reads},
    replica_reads::{self, ReplicaStatus, replica_status},
};
use sojourn_storage::env::millis;
use std::{sync::Arc, time::Duration};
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

/// What each region that was asked has answered.
type Answers = Vec<(RegionId, Result<Answer, Unavailable>)>;

/// What the other regions know of an id.
pub(super) struct Searched {
    /// The region that orders its latest session, and its answer.
    pub found: Option<(RegionId, Answer)>,
    /// Whether the id counts as missing although a region that may have it could not be asked.
    pub is_partial: bool,
}

/// Whether the local copy of a session may answer.
enum CopyFreshness {
    /// It may. It is at most this old.
    Answers(Duration),
    /// Not yet: the caller has seen a later state, which the copy will soon have.
    Behind,
    /// It may not.
    Stale,
}

impl SessionRouter {
    /// Asks all other regions which of them orders the latest session with this id. A session that has ended counts
    /// too, because the next one with its id is ordered where it was. If the caller `has_seen` a session, every region
    /// has to answer, however long it was silent. If the session has moved here meanwhile, the answer only says so.
    ///
    /// # Errors
    /// No region orders it, but one that might does not answer, or the session may belong to a home region for which
    /// nobody acts.
    pub(crate) async fn find(
        &self,
        held: &Shard,
        key: &Key,
        projection: &Projection,
        has_seen: bool,
    ) -> Result<Option<(RegionId, Answer)>, WriteError> {
        Ok(self.search(held, key, projection, has_seen).await?.found)
    }

    /// As [`Self::find`], and says whether all who may have the session were asked.
    pub(super) async fn search(
        &self,
        held: &Shard,
        key: &Key,
        projection: &Projection,
        has_seen: bool,
    ) -> Result<Searched, WriteError> {
        let (reserves, is_local) = (self.reserves(key), self.consistency(key) == Consistency::Local);
        if reserves
            && !has_seen
            && let Some(known) = self.leased_absence(held, key)?
        {
            return Ok(known);
        }
        if is_local && !has_seen && self.is_missing_in_fresh_replicas(held, key) {
            return Ok(Searched { found: None, is_partial: false });
        }
        self.waits.count(WaitReason::Lookup);
        if reserves || is_local || self.may_be_anywhere_in_migration(key) {
            let intent = reserves.then_some(Intent::Read);
            return Box::pin(self.ask_everywhere(held, (key, projection), has_seen, intent)).await;
        }
        // Before format 12, and while a store migration knows where all sessions are, only primaries are asked.
        // A region that comes back meanwhile is not among those that are asked, and may have sessions that no other has.
        let orphaned = self.orphaned(key);
        let answers = self.ask_all(held, key, projection).await;
        self.evaluate(held, (key, projection), has_seen, (Some(orphaned), answers)).await
    }

    /// The result of a search with these `answers`. If home regions without a primary matter, `orphaned` has those from before.
    pub(super) async fn evaluate(
        &self,
        held: &Shard,
        (key, projection): (&Key, &Projection),
        has_seen: bool,
        (orphaned, answers): (Option<Vec<(RegionId, bool)>>, Answers),
    ) -> Result<Searched, WriteError> {
        let at = |region, answer| Ok(Searched { found: Some((region, answer)), is_partial: false });
        let (mut latest, mut silent, mut sent_to, copies) = (None, None, None, held.updated_staleness());
        let mut is_partial = false;
        for (region, answer) in answers {
            match answer {
                Ok(answer @ Answer::Withheld(_)) => return at(region, answer),
                Ok(Answer::Elsewhere(home)) => sent_to = Some(home),
                // The region that orders the id is asked, too, and knows better.
                Ok(Answer::EndedElsewhere(_)) => {}
                Ok(answer) => {
                    let found = token_of(&answer).map(|token| (token.incarnation, region, answer));
                    latest = latest.into_iter().chain(found).max_by_key(|(incarnation, ..)| *incarnation);
                }
                Err(_) if !has_seen && copies.as_ref().is_some_and(|copies| self.goes_without(copies, region, key)) => {
                    is_partial = true
                }
                Err(error) => silent = Some(not_proposed(region, &error)),
            }
        }
        if let Some((_, region, answer)) = latest {
            copies.iter().for_each(|copies| copies.note_remote_session(key, region));
            return at(region, answer);
        }
        if let (None, Some(home)) = (silent, sent_to) {
            // A region knows the session but does not order it: the session is moving to a region that has not
            // received it yet.
            let region = self.wait_for_arrival(held, home, key, Instant::now() + ARRIVE_TIMEOUT).await?;
            if region == self.here {
                return at(region, Answer::Elsewhere(region));
            }
            let answer = self.regions.read(region, key.clone(), projection.clone()).await;
            let answer = answer.map_err(|error| not_proposed(region, &error))?;
            copies.iter().for_each(|copies| copies.note_remote_session(key, region));
            return at(region, answer);
        }
        let orphaned = orphaned.map(|before| [before, self.orphaned(key)].concat()).unwrap_or_default();
        let awaited = orphaned.iter().find(|(home, lasts)| !lasts || has_seen || !self.may_miss(key, *home));
        match silent.or(awaited.map(|(home, _)| WriteError::NotActing(*home))) {
            Some(silent) => Err(silent),
            None => Ok(Searched { found: None, is_partial: is_partial || !orphaned.is_empty() }),
        }
    }

    /// What the regions that act answer about a session. Where asking all is the usual way to a session, one that has it alive ends the
    /// wait for those that are further away.
    async fn ask_all(&self, held: &Shard, key: &Key, projection: &Projection) -> Answers {
        let ask =
            |region| self.regions.read(region, key.clone(), projection.clone()).map(move |answer| (region, answer));
        let asked = self.may_order(key).into_iter().map(ask);
        if !is_partial(held, key) {
            return join_all(asked).await;
        }
        let (mut asked, mut answers) = (FuturesUnordered::from_iter(asked), Vec::new());
        while let Some(answer) = asked.next().await {
            if matches!(answer.1, Ok(Answer::Seen { view: Some(_), .. } | Answer::Withheld(_))) {
                return vec![answer];
            }
            answers.push(answer);
        }
        answers
    }

    /// Finds out where a read is answered: elsewhere only if the local copy may not answer.
    pub(crate) async fn read(&self, held: &Shard, now: Stamp, query: &Query) -> Result<AnswerSource, WriteError> {
        let (key, projection, token) = match query {
            Query::Get { key, projection } => (key, projection, None),
            Query::GetSince { key, projection, token } => (key, projection, *token),
            Query::GetAtHome { key, .. } | Query::GetLeased { key, .. } => {
                return match self.place(held, key) {
                    OrderedBy::Here | OrderedBy::Unknown => Ok(HERE),
                    OrderedBy::Astray(to) => Ok(AnswerSource::Elsewhere(Answer::SlotMoved { to })),
                    OrderedBy::Away(region) => {
                        // Without a record, only the id or a recent request points there, and the session may not exist.
                        let is_live = |known: Arc<Record>| known.life == Life::Live && now < known.absolute_deadline;
                        let may_arrive = held.group.machine().record(key).is_some_and(is_live)
                            || held.group.machine().audit(|state| state.is_tombstone_in_transit(key));
                        let answer = if may_arrive { Answer::Elsewhere } else { Answer::EndedElsewhere };
                        Ok(AnswerSource::Elsewhere(answer(region)))
                    }
                    OrderedBy::Nobody(home) => Err(WriteError::NotActing(home)),
                };
            }
            Query::GetCopy { key, .. } => {
                return Ok(match self.place(held, key) {
                    OrderedBy::Here if frozen_home(held, key).is_some() => {
                        AnswerSource::Elsewhere(Answer::Record(None))
                    }
                    OrderedBy::Here => HERE,
                    OrderedBy::Astray(to) => AnswerSource::Elsewhere(Answer::SlotMoved { to }),
                    OrderedBy::Away(_) | OrderedBy::Nobody(_) | OrderedBy::Unknown => {
                        let age = self.age_of_old_copy(held, now, key);
                        age.map_or(AnswerSource::Elsewhere(Answer::Record(None)), |age| AnswerSource::Here { age })
                    }
                });
            }
            _of_many => return Ok(HERE),
        };
        let answer = match self.place_of_read(held, now, key) {
            OrderedBy::Here if is_replaced(held, key, token) => match self.find(held, key, projection, true).await? {
                Some((_, answer)) if is_replaced(held, key, token_of(&answer)) => answer,
                Some(_) | None => return Ok(HERE),
            },
            OrderedBy::Here => {
                // An earlier primary may have committed the move, and the destination may have written since.
                let Some(home) = frozen_home(held, key) else { return Ok(HERE) };
                return self.read_after(held, home, query).await;
            }
            // Not left to the shard's state. The slot may arrive before that is read, but without the copy of a
            // session that is still on its way from another region, which would then seem to be missing.
            OrderedBy::Astray(to) => return Ok(AnswerSource::Elsewhere(Answer::SlotMoved { to })),
            OrderedBy::Nobody(home) => return Err(WriteError::NotActing(home)),
            OrderedBy::Away(home) => {
                if self.consistency(key) == Consistency::Strong {
                    if let Some(version) = self.leased_version(held, now, (key, token))? {
                        return Ok(AnswerSource::Leased(version));
                    }
                } else if let Some(age) = self.age_of_copy(held, now, home, (key, token)).await {
                    return Ok(AnswerSource::Here { age });
                }
                self.waits.count(WaitReason::RemoteRead);
                let is_hinted = held.group.machine().record(key).is_none() && self.minted_in(key).is_none();
                let (asked, answer) = self.read_at(held, home, (key, projection)).await;
                // The answer may be later than the next update of the local copy, so the copy must not answer until
                // it has caught up with it. That is not needed if the copy shows the answer already: otherwise a
                // session that is read all the time would never be answered from its copy.
                let known = held.group.machine().record(key);
                // Only a recent request led there, and a third region may have created the key since.
                if matches!(answer, Ok(Answer::Seen { token: None, .. })) && is_hinted {
                    return Box::pin(self.read_unknown(held, query, (key, projection, token))).await;
                }
                let is_shown = answer.as_ref().is_ok_and(|answer| shows(known.as_deref(), answer));
                // A lost region's stream never clears a hint that points there.
                let points_to_lost = |copies: &Arc<Staleness>| {
                    answer.is_ok() && copies.found(key).is_some_and(|found| self.is_failed_over(found))
                };
                if let Some(copies) = held.updated_staleness().filter(|copies| !is_shown || points_to_lost(copies)) {
                    copies.note_remote_session(key, asked);
                }
                let answer = answer.map_err(|error| not_proposed(asked, &error))?;
                match self.still_to_come(held, key, &answer) {
                    Some(home) => return self.read_after(held, home, query).await,
                    None => answer,
                }
            }
            OrderedBy::Unknown if self.plants.has(Bug::MissWithoutAsking) => return Ok(HERE),
            OrderedBy::Unknown => return self.read_unknown(held, query, (key, projection, token)).await,
        };
        as_asked(query, answer).map(AnswerSource::Elsewhere)
    }

    /// Reads a key in whichever region has it.
    async fn read_unknown(
        &self,
        held: &Shard,
        query: &Query,
        (key, projection, token): (&Key, &Projection, Option<Token>),
    ) -> Result<AnswerSource, WriteError> {
        let answer = match self.find(held, key, projection, token.is_some_and(|token| !token.ended)).await? {
            Some((region, _)) if region == self.here => return Ok(HERE),
            Some((_, answer)) => answer,
            None => Answer::Record(None),
        };
        as_asked(query, answer).map(AnswerSource::Elsewhere)
    }

    /// The local replica of a session whose primary is `region`, if it is alive and may answer a read at once.
    pub(super) fn usable_replica(&self, held: &Shard, now: Stamp, region: RegionId, key: &Key) -> Option<Arc<Record>> {
        let is_alive = |state: &State, record: &Record| state.is_alive(now, &|_, _| None, key, record);
        let replica =
            held.group.machine().audit(|state| state.record(key).filter(|record| is_alive(state, record)).cloned())?;
        let is_usable = if self.consistency(key) == Consistency::Strong {
            self.leased_version(held, now, (key, None)) == Ok(Some(version_of(&replica)))
        } else {
            let is_fresh = matches!(self.freshness(held, now, region, (key, None)), CopyFreshness::Answers(_));
            let is_current = || held.group.machine().record(key).is_some_and(|record| Arc::ptr_eq(&record, &replica));
            is_fresh && is_current() && !self.reads_at_home(key) && !is_unfollowed(held, key)
        };
        is_usable.then_some(replica)
    }

    pub(crate) fn place_of_read(&self, held: &Shard, now: Stamp, key: &Key) -> OrderedBy {
        match self.place(held, key) {
            OrderedBy::Here | OrderedBy::Away(_) if self.may_be_collected(held, now, key) => OrderedBy::Unknown,
            place => place,
        }
    }

    /// Reads at the region that orders a session according to the local copy. If this region has lately written or
    /// found a session with this id elsewhere, and the copy does not show that yet, the region there is asked first.
    /// Returns which region has answered, and its answer.
    async fn read_at(
        &self,
        held: &Shard,
        region: RegionId,
        (key, projection): (&Key, &Projection),
    ) -> (RegionId, Result<Answer, Unavailable>) {
        let read = |region| self.read_at_primary(held, region, (key, projection));
        let found = held.updated_staleness().and_then(|copies| copies.found(key));
        if let Some(found) = found.filter(|found| *found != region && !self.is_failed_over(*found)) {
            let answer = read(found).await;
            // Otherwise that region has given the session away since, or does not answer.
            if let Ok(Answer::Seen { token: Some(_), .. }) = answer {
                return (found, answer);
            }
        }
        match read(region).await {
            // Without a record here, no move is known to be in progress, so there is no arrival to wait for.
            Ok(Answer::EndedElsewhere(other)) if held.group.machine().record(key).is_none() => {
                if other == self.here {
                    (region, Ok(Answer::Seen { view: None, token: None, age_ms: 0 }))
                } else {
                    (other, read(other).await)
                }
            }
            answer => (region, answer),
        }
    }

    /// Whether another region is primary for no home region.
    fn is_failed_over(&self, region: RegionId) -> bool {
        region != self.here && !self.acting_regions().contains(&region)
    }

    /// Reads a session that is moving to `home`, once it has arrived.
    async fn read_after(&self, held: &Shard, home: RegionId, query: &Query) -> Result<AnswerSource, WriteError> {
        let (Query::Get { key, projection } | Query::GetSince { key, projection, .. }) = query else {
            return Err(WriteError::HomeAway(home));
        };
        let region = self.wait_for_arrival(held, home, key, Instant::now() + ARRIVE_TIMEOUT).await?;
        if region == self.here {
            return Ok(HERE);
        }
        let answer = self.regions.read(region, key.clone(), projection.clone()).await;
        held.updated_staleness().iter().for_each(|copies| copies.note_remote_session(key, region));
        as_asked(query, answer.map_err(|error| not_proposed(region, &error))?).map(AnswerSource::Elsewhere)
    }

    /// How old the local copy may be, if it may answer. If it will be able to in a moment, waits for that, as long as
    /// the namespace allows.
    async fn age_of_copy(
        &self,
        held: &Shard,
        now: Stamp,
        home: RegionId,
        (key, token): (&Key, Option<Token>),
    ) -> Option<Duration> {
        let agreed = self.agreed.machine().now();
        let policy = agreed.namespaces.get(&key.namespace()).map(|namespace| &namespace.policy);
        let Policy { reads, wait_fresh_ms, .. } = policy?;
        if *reads == Reads::Home || is_unfollowed(held, key) {
            return None;
        }
        let deadline = Instant::now() + Duration::from_millis(*wait_fresh_ms);
        let sessions = held.group.machine();
        loop {
            let fed = sessions.fed();
            tokio::pin!(fed);
            fed.as_mut().enable();
            match self.freshness(held, now, home, (key, token)) {
                CopyFreshness::Answers(age) => return Some(age),
                CopyFreshness::Behind => timeout_at(deadline, fed).await.ok()?,
                CopyFreshness::Stale => return None,
            }
        }
    }

    /// How old the local copy of a session may be, if that is known. For callers to whom an old copy is better than an answer
    /// that takes long, as while the session's home is being replaced.
    fn age_of_old_copy(&self, held: &Shard, now: Stamp, key: &Key) -> Option<Duration> {
        let sessions = held.group.machine();
        let record = sessions.record(key)?;
        // Whoever orders the session may know a later deadline that is not logged yet.
        let may_live_on = record.life == Life::Live && record.deadline() <= now;
        // Another region acts for the home region by now, and may have writes from before that are missing here.
        let is_behind = self.acting(record.home, key).is_some() && sessions.lacks(record.home);
        // A region that is cut off must not go on with sessions that the others have ended since.
        if may_live_on || is_behind || record.is_frozen() || is_unfollowed(held, key) || !sessions.vouches(&self.leases)
        {
            return None;
        }
        held.updated_staleness()?.age_of_home(record.home, key.slot())
    }

    /// Whether a key's namespace is being migrated, and any region may have created the key.
    pub(super) fn may_be_anywhere_in_migration(&self, key: &Key) -> bool {
        self.written.now() >= FENCED_MIGRATION_SINCE
            && migration_of(&self.agreed.machine().now(), key).is_some_and(|it| !it.has_only_migrated_sessions())
    }

    /// Whether this region is the primary for one of the old stores of a key's namespace.
    fn carries_out_migration(&self, key: &Key) -> bool {
        let region = self.agreed.machine().now();
        let is_here = |(home, _)| self.acting(home, key) == Some(self.here);
        migration_of(&region, key).is_some_and(|migration| migration.stores().any(is_here))
    }

    fn freshness(
        &self,
        held: &Shard,
        now: Stamp,
        home: RegionId,
        (key, token): (&Key, Option<Token>),
    ) -> CopyFreshness {
        let Some(copies) = held.updated_staleness() else { return CopyFreshness::Stale };
        let Some(age) = copies.age(home, key.slot()) else { return CopyFreshness::Stale };
        // This region may have missed a rollback. Only the migration itself still reads Sojourn's own records then.
        if copies.is_in_old_store(home, key) && !self.carries_out_migration(key) {
            return CopyFreshness::Stale;
        }
        match held.group.machine().audit(|state| replica_status(state, key, token, now)) {
            ReplicaStatus::Stale => CopyFreshness::Stale,
            ReplicaStatus::Behind => CopyFreshness::Behind,
            // The region that should act for the session's home region did not do so when it was last heard, not yet
            // or not any more.
            ReplicaStatus::Usable(of) if !copies.acts_for(home, of, key.slot()) => CopyFreshness::Stale,
            // Needed even if the copy has all that the caller has seen: this region may have ended the session
            // elsewhere since.
            ReplicaStatus::Usable(_) if copies.answers_for(home, key) => CopyFreshness::Answers(age),
            ReplicaStatus::Usable(_) => CopyFreshness::Stale,
        }
    }
}

/// Whether the local record is of another area, so that it is not told of later changes.
fn is_unfollowed(held: &Shard, key: &Key) -> bool {
    held.group.machine().audit(|state| replica_reads::is_unfollowed(state, key))
}

/// The home region of the local record, if it is frozen for a move.
fn frozen_home(held: &Shard, key: &Key) -> Option<RegionId> {
    held.group.machine().audit(|state| state.record(key).filter(|record| record.is_frozen()).map(|record| record.home))
}

/// Whether the local copy includes what the region that orders the session has answered.
fn shows(copy: Option<&Record>, answer: &Answer) -> bool {
    match (copy, answer) {
        (Some(copy), Answer::Seen { token: Some(token), .. }) => token.is_reached_by(copy),
        (Some(copy), Answer::Seen { token: None, .. }) => copy.life != Life::Live,
        (Some(_) | None, _) => false,
    }
}

/// The token in the answer of a region that orders the session; `None` if it does not, or knows no such session.
fn token_of(answer: &Answer) -> Option<Token> {
    match answer {
        Answer::Seen { token, .. } => *token,
        _not_ordered => None,
    }
}

/// Whether a later session with this id has been seen than the one that is known here.
fn is_replaced(held: &Shard, key: &Key, seen: Option<Token>) -> bool {
    let known = held.group.machine().record(key);
    known.zip(seen).is_some_and(|(known, seen)| seen.incarnation > known.incarnation)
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

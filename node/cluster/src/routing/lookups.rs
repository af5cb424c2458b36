//! Finds the primary of a key that is unknown here, and decides when it counts as missing. `rounds` collects the answers.

use super::{Deadline, LeaderView, SessionRouter, not_proposed, view::is_partial, waits::WaitReason};
use crate::{
    backend::{
        Unavailable,
        moving::{FENCED_MIGRATION_SINCE, migration_of},
    },
    shards::Shard,
};
use futures::{
    future::{FutureExt, join_all},
    stream::{self, FuturesUnordered, StreamExt},
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Command, Key, Projection, RegionId, Token,
    key_leases::Intent,
    policy::{Consistency, Reads},
    request_routing::{Findings, Location, ShardView, WriteStep, plan_write, serves_minted_id},
};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;

/// How many lookups of one batch are in flight.
const CONCURRENT_MAX: usize = 256;

/// How long an operation that creates a session in any case waits for regions that may have one with the same id.
pub(super) const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(1);

/// What each region that was asked has answered.
type Answers = Vec<(RegionId, Result<Answer, Unavailable>)>;

/// What the other regions know of an id.
pub(super) struct Searched {
    /// The region that orders its latest session, and its answer.
    pub found: Option<(RegionId, Answer)>,
    /// Whether a region that may have the id could not be asked.
    pub is_partial: bool,
}

/// Looks up all keys that the planner asks for on behalf of these commands, in one concurrent round.
pub(super) async fn look_up(
    view: &LeaderView<'_>,
    commands: &[Command],
    findings: &Findings,
) -> Result<Vec<(Key, Location)>, WriteError> {
    let mut wanted = BTreeMap::<Key, bool>::new();
    for command in commands {
        if let WriteStep::LookUp(keys) = plan_write(view, command, findings) {
            let is_required = !command.replaces() || is_partial(view.held, &command.key);
            keys.into_iter().for_each(|key| *wanted.entry(key).or_default() |= is_required);
        }
    }
    let lookups = Vec::from_iter(wanted.into_iter().map(|(key, is_required)| async move {
        let search = || view.router.search(view.held, &key, &Projection::Summary, false, view.deadline);
        let searched = if view.may_be_replaced(&key) {
            Some(Box::pin(view.router.find_replacement(view.held, &key, &Projection::Summary, view.deadline)).await)
        } else if is_required {
            Some(search().await?)
        } else {
            timeout(OPTIONAL_TIMEOUT, search()).await.ok().and_then(Result::ok)
        };
        let location = match searched {
            Some(Searched { found: Some((region, answer)), is_partial: true })
                if view.router.is_reusable_tombstone(view.held, &key, &answer) =>
            {
                Location::UncertainEnd(region)
            }
            Some(Searched { found: Some((region, _)), .. }) => Location::At(region),
            Some(Searched { is_partial: true, .. }) => Location::Uncertain,
            Some(_) => Location::Missing,
            None => Location::Unanswered,
        };
        Ok((key, location))
    }));
    concurrently(lookups).await.into_iter().collect()
}

impl SessionRouter {
    /// Asks all other regions which of them orders the latest session with this id. A session that has ended counts
    /// too, because the next one with its id is ordered where it was. If the caller `has_seen` a session, every region
    /// has to answer, however long it was silent. If the session has moved here meanwhile, the answer only says so.
    ///
    /// # Errors
    /// No region orders it, but one that might does not answer, or the session may belong to a home region for which
    /// nobody acts.
    pub(super) async fn search(
        &self,
        held: &Shard,
        key: &Key,
        projection: &Projection,
        has_seen: bool,
        deadline: Deadline,
    ) -> Result<Searched, WriteError> {
        let (reserves, is_local) = (self.reserves(key), self.consistency(key) == Consistency::Local);
        self.waits.count(WaitReason::Lookup);
        if reserves || is_local || self.may_be_anywhere_in_migration(key) {
            let intent = reserves.then_some(Intent::Read);
            return Box::pin(self.ask_everywhere(held, (key, projection), has_seen, intent, deadline)).await;
        }
        // Before format 12, and while a store migration knows where all sessions are, only primaries are asked.
        // A region that comes back meanwhile is not among those that are asked, and may have sessions that no other has.
        let orphaned = self.orphaned(key);
        let answers = self.ask_all(held, key, projection, deadline).await;
        self.evaluate(held, (key, projection), has_seen, (Some(orphaned), answers), deadline).await
    }

    /// The result of a search with these `answers`. If home regions without a primary matter, `orphaned` has those from before.
    pub(super) async fn evaluate(
        &self,
        held: &Shard,
        (key, projection): (&Key, &Projection),
        has_seen: bool,
        (orphaned, answers): (Option<Vec<(RegionId, bool)>>, Answers),
        deadline: Deadline,
    ) -> Result<Searched, WriteError> {
        let at = |region, answer| Ok(Searched { found: Some((region, answer)), is_partial: false });
        let (mut latest, mut silent, mut sent_to, copies) = (None, None, None, held.updated_staleness());
        let (mut is_partial, has_all_answers) = (false, answers.len() >= self.replicating_regions().len());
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
                Err(_)
                    if !has_seen
                        && copies.as_ref().is_some_and(|copies| self.goes_without(held, copies, region, key)) =>
                {
                    is_partial = true
                }
                Err(error) => silent = Some(not_proposed(region, &error)),
            }
        }
        if let Some((_, region, answer)) = latest {
            let is_partial = is_partial || silent.is_some() || !has_all_answers;
            // Otherwise the next write would go there without a lookup.
            let is_certain = !(is_partial && self.is_reusable_tombstone(held, key, &answer));
            copies.iter().for_each(|copies| copies.note_remote_write(key, region, is_certain));
            return Ok(Searched { found: Some((region, answer)), is_partial });
        }
        if let (None, Some(home)) = (silent, sent_to) {
            // A region knows the session but does not order it: the session is moving to a region that has not
            // received it yet.
            let region = self.wait_for_arrival(held, home, key, deadline).await?;
            if region == self.here {
                return at(region, Answer::Elsewhere(region));
            }
            let answer = self.regions.read(region, key.clone(), projection.clone(), deadline).await;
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
    async fn ask_all(&self, held: &Shard, key: &Key, projection: &Projection, deadline: Deadline) -> Answers {
        let ask = |region| {
            self.regions.read(region, key.clone(), projection.clone(), deadline).map(move |answer| (region, answer))
        };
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

    /// Whether a key's namespace is being migrated, and any region may have created the key.
    pub(super) fn may_be_anywhere_in_migration(&self, key: &Key) -> bool {
        self.written.now() >= FENCED_MIGRATION_SINCE
            && migration_of(&self.agreed.machine().now(), key).is_some_and(|it| !it.has_only_migrated_sessions())
    }

    /// Whether an id may count as missing although a region that may have it cannot be asked. Otherwise no new visitor could get a
    /// session anywhere for as long. Not if the id was minted for a region that it serves, or the namespace prefers errors.
    pub(super) fn may_miss(&self, key: &Key, region: RegionId) -> bool {
        let agreed = self.agreed.machine().now();
        let policy = agreed.namespaces.get(&key.namespace()).map(|namespace| &namespace.policy);
        let is_there =
            |home| self.world.borrow().as_ref().is_some_and(|world| serves_minted_id(world, region, home, key));
        policy.is_some_and(|policy| policy.reads != Reads::Home) && !self.minted_in(key).is_some_and(is_there)
    }
}

/// The token in the answer of a region that orders the session; `None` if it does not, or knows no such session.
pub(super) fn token_of(answer: &Answer) -> Option<Token> {
    match answer {
        Answer::Seen { token, .. } => *token,
        _not_ordered => None,
    }
}

/// Runs all to their end, even after one has failed.
pub(crate) async fn concurrently<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    stream::iter(futures).buffer_unordered(CONCURRENT_MAX).collect().await
}

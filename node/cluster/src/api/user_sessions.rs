//! Lists a user's sessions and ends some of them: what a "Your devices" page needs.
//!
//! A listing uses this region's replicas, and asks only other residency areas. Ending sessions asks every primary, because it must
//! not miss a login that has not replicated yet. Each session then ends by an ordinary delete, which is confirmed like any logout.
//! A cutoff (`super::other_devices`) ends those that no primary knows of.

use super::{Api, Horizon, NamespaceScope, other_devices::OtherSessions, user_lookup};
use crate::backend::{
    Backend, USER_SESSIONS_SINCE, Unavailable, region_name,
    user_sessions::{Survey, keep_latest_copies, survey},
};
use sojourn_core::{
    Command, Key, NamespaceId, Op, Outcome, Refusal, RegionId, Rules,
    lease::RECONNECT_WAIT_MS,
    logins::{EndCause, Selection, sort_newest_first},
    migration::Phase,
    query::Line,
};
use sojourn_proto::sessions::{
    Failure,
    users::{EndUserSessions, GetEndCause, ListUserSessions, user_session},
    v1,
};
use std::{collections::BTreeSet, time::Duration};
use tokio::{
    sync::OnceCell,
    time::{Instant, sleep, timeout},
};

/// Until when attempts are repeated while a region fails over, and the pause between them.
const RETRY_FOR: Duration = Duration::from_millis(RECONNECT_WAIT_MS);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// After how long without an answer this region may be partitioned.
const PARTITIONED_AFTER: Duration = Duration::from_secs(1);

/// How many sessions are deleted by one batch of writes.
const DELETES_MAX: usize = 256;

/// Checks that all nodes know the commands for a user's sessions.
///
/// # Errors
/// An upgrade is not finalized.
pub fn check_supported(backend: &dyn Backend) -> Result<(), Unavailable> {
    if backend.written_format() >= USER_SESSIONS_SINCE {
        return Ok(());
    }
    Err(Unavailable::Refused(format!(
        "this request needs data format {USER_SESSIONS_SINCE}: upgrade all nodes, then run `sojourn cluster upgrade finalize`"
    )))
}

/// Checks that the index has all of a namespace's sessions, and returns the rules for ending them for this cause.
///
/// # Errors
/// As [`check_supported`], or a migration's old store still answers.
pub fn check_indexed(backend: &dyn Backend, namespace: NamespaceId, cause: EndCause) -> Result<Rules, Unavailable> {
    check_supported(backend)?;
    let region = backend.region();
    let policy = &region.namespaces.get(&namespace).ok_or(Unavailable::Loading)?.policy;
    if policy.moving.migration.as_ref().is_some_and(|migration| migration.phase < Phase::Switched) {
        let reason = "this request needs all sessions in Sojourn, but the namespace's old store still answers: \
                      complete the migration, or revoke all of the user's sessions";
        return Err(Unavailable::Refused(reason.to_owned()));
    }
    Ok(policy.logout_rules(cause))
}

/// The name of a session's home region.
pub fn home_name(backend: &dyn Backend, home: RegionId) -> String {
    let own = backend.region();
    if home == own.region { own.name.clone() } else { region_name(home, backend.world().as_deref()) }
}

/// A user's sessions, newest first. [`View::written`](sojourn_core::View::written) is the last known use.
///
/// # Errors
/// As [`check_indexed`], or a shard or another area does not answer.
pub async fn list(backend: &dyn Backend, namespace: NamespaceId, user: &[u8]) -> Result<Vec<Line>, Unavailable> {
    check_indexed(backend, namespace, EndCause::Logout)?;
    let deadline = Instant::now() + RETRY_FOR;
    loop {
        let horizon = Horizon::of(backend, namespace);
        let is_abroad = |home| horizon.as_ref().is_some_and(|horizon| !horizon.includes(home));
        let Survey { current: mut lines, replicas, failure } = survey(backend, (namespace, user), is_abroad).await;
        if let Some(failure) = failure {
            pause_or_fail(failure, deadline).await?;
            continue;
        }
        lines.extend(replicas);
        keep_latest_copies(&mut lines);
        sort_newest_first(&mut lines);
        return Ok(lines);
    }
}

/// What [`end`] has done.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ended {
    /// How many sessions it deleted.
    pub count: u64,
    /// Whether the user had any that are known. [`user_lookup`] tells whether there may be others.
    pub has_sessions: bool,
}

/// Ends some of a user's sessions in all regions.
///
/// # Errors
/// As [`check_indexed`], or a region does not answer. The sessions in the other regions have ended then.
pub async fn end(
    backend: &dyn Backend,
    namespace: NamespaceId,
    user: &[u8],
    selection: &Selection,
) -> Result<Ended, Unavailable> {
    let (rules, began) = (check_indexed(backend, namespace, EndCause::Logout)?, Instant::now());
    let deadline = began + RETRY_FOR;
    let mut deleting = Box::pin(find_and_delete(backend, (namespace, rules), user, selection, deadline));
    let Selection::Except(spared) = selection else { return deleting.await };
    let others = OtherSessions { backend, namespace, rules, user, spared, began, epoch: OnceCell::new() };
    let (deleted, cut_off) = match timeout(PARTITIONED_AFTER, &mut deleting).await {
        Ok(deleted) => (deleted, Ok(0)),
        // This region may be partitioned. Then the request fails, but takes effect like a delete: here now, and elsewhere later.
        Err(_elapsed) => tokio::join!(deleting, others.cut_off_here()),
    };
    let Ended { mut count, has_sessions } = deleted?;
    count += cut_off.unwrap_or(0);
    while let Err(failure) = others.cut_off_everywhere(&mut count).await {
        pause_or_fail(failure, deadline).await?;
    }
    Ok(Ended { count, has_sessions: has_sessions || count > 0 })
}

async fn find_and_delete(
    backend: &dyn Backend,
    (namespace, rules): (NamespaceId, Rules),
    user: &[u8],
    selection: &Selection,
    deadline: Instant,
) -> Result<Ended, Unavailable> {
    let is_one = matches!(selection, Selection::Handle(_));
    // A delete that was applied but not confirmed is repeated, although no later survey shows its session.
    let (mut ended, mut seen, mut pending) = (Ended::default(), BTreeSet::new(), Vec::new());
    let mut asks_all = !is_one;
    loop {
        let Survey { current, replicas, failure } = survey(backend, (namespace, user), move |_| asks_all).await;
        let lines = Vec::from_iter(current.into_iter().chain(replicas));
        for line in &lines {
            ended.has_sessions = true;
            if selection.includes(line) && seen.insert(line.id.clone()) {
                pending.extend(Key::new(namespace, &line.id));
            }
        }
        if !asks_all && seen.is_empty() {
            asks_all = true;
            continue;
        }
        let expected = pending.len() as u64;
        let (count, undeleted) = delete(backend, rules, &mut pending).await;
        ended.count += count;
        match undeleted.or(failure.filter(|_| !is_one || seen.is_empty())) {
            Some(failure) => pause_or_fail(failure, deadline).await?,
            // A session that was gone may have got another id since the survey.
            None if count < expected && !is_one => {
                pause_or_fail(Unavailable::in_use(backend.region().region, backend.world().as_deref()), deadline)
                    .await?;
            }
            None if matches!(selection, Selection::Label { .. }) => {
                return check_labels_known(backend, namespace, &lines).map(|()| ended);
            }
            None => return Ok(ended),
        }
    }
}

/// With `abroad = refuse`, other areas report a user's sessions without their labels.
fn check_labels_known(backend: &dyn Backend, namespace: NamespaceId, lines: &[Line]) -> Result<(), Unavailable> {
    let hides_labels = backend.region().namespaces.get(&namespace).is_some_and(|it| it.policy.refuses_abroad());
    let Some(horizon) = Horizon::of(backend, namespace).filter(|_| hides_labels) else { return Ok(()) };
    let Some(abroad) = lines.iter().find(|line| !horizon.includes(line.view.home)) else { return Ok(()) };
    let home = home_name(backend, abroad.view.home);
    Err(Unavailable::Refused(format!(
        "the user also has sessions in {home}, whose labels stay in that area (`abroad = refuse`): those in this area have ended; \
         send the request to {home} too, or revoke the user"
    )))
}

/// Deletes sessions. Returns how many lived, and the error for those that it leaves in `keys`.
pub(crate) async fn delete(backend: &dyn Backend, rules: Rules, keys: &mut Vec<Key>) -> (u64, Option<Unavailable>) {
    let (mut count, mut failure) = (0, None);
    for batch in std::mem::take(keys).chunks(DELETES_MAX) {
        let commands = batch.iter().map(|key| Command::new(key.clone(), rules, Op::Destroy)).collect();
        for (key, outcome) in batch.iter().zip(backend.write(commands).await) {
            failure = Some(match outcome {
                Ok(Outcome::Refused(Refusal::Elsewhere { home } | Refusal::Fenced { home, .. })) => {
                    Unavailable::not_acting(home, backend.world().as_deref())
                }
                Ok(Outcome::Refused(refusal)) => Unavailable::Undecided(format!("a session was not ended: {refusal}")),
                Ok(outcome) => {
                    count += u64::from(outcome == Outcome::Count(1));
                    continue;
                }
                Err(error) => error,
            });
            keys.push(key.clone());
        }
    }
    (count, failure)
}

async fn pause_or_fail(failure: Unavailable, deadline: Instant) -> Result<(), Unavailable> {
    let may_pass = failure.may_be_partition() || matches!(failure, Unavailable::InUse { .. } | Unavailable::Loading);
    if !may_pass || Instant::now() + RETRY_PAUSE > deadline {
        return Err(failure);
    }
    sleep(RETRY_PAUSE).await;
    Ok(())
}

impl Api {
    /// See [`list`].
    ///
    /// # Errors
    /// As [`list`] and [`user_lookup::check`].
    pub async fn list_user_sessions(
        &self,
        scope: &NamespaceScope<'_>,
        call: ListUserSessions,
    ) -> Result<v1::ListUserSessionsResponse, Failure> {
        let lines = list(&*self.backend, scope.id(), &call.user).await?;
        if lines.is_empty() {
            user_lookup::check_for(&*self.backend, scope.id(), false, true).await?;
        }
        let shown = |line: &Line| user_session(line, &call.current_id, home_name(&*self.backend, line.view.home));
        Ok(v1::ListUserSessionsResponse { sessions: lines.iter().map(shown).collect() })
    }

    /// See [`end`].
    ///
    /// # Errors
    /// As [`end`] and [`user_lookup::check`].
    pub async fn end_user_sessions(
        &self,
        scope: &NamespaceScope<'_>,
        call: EndUserSessions,
    ) -> Result<v1::EndUserSessionsResponse, Failure> {
        let Ended { count, has_sessions } = end(&*self.backend, scope.id(), &call.user, &call.selection).await?;
        // A handle comes from a listing, so its session has a known user.
        if !has_sessions || !matches!(call.selection, Selection::Handle(_)) {
            user_lookup::check_for(&*self.backend, scope.id(), has_sessions, true).await?;
        }
        Ok(v1::EndUserSessionsResponse { ended: count })
    }

    /// Why a session has ended, if this region has its tombstone.
    ///
    /// # Errors
    /// The id is not valid in the namespace.
    pub async fn get_end_cause(
        &self,
        scope: &NamespaceScope<'_>,
        call: GetEndCause,
    ) -> Result<v1::GetEndCauseResponse, Failure> {
        let (key, _) = scope.key(&call.id)?;
        Ok(self.backend.end_cause(key).await.into())
    }
}

//! Ends the excess sessions of users who exceed `max_sessions_per_user`.
//!
//! A login does not wait for this. The leader of each shard that stores it, in every region, checks its user a moment later. So
//! concurrent logins in different regions are caught once they have replicated. All regions sort sessions alike, and count only
//! those that their primaries confirm: concurrent checks end the same sessions, and a stale replica causes no logout. The
//! exception is the least recently used session, if it is used between two concurrent checks: then the next one ends as well.

use crate::{
    api::{Horizon, user_sessions},
    backend::{
        Backend, Unavailable, formats,
        user_sessions::{Survey, in_this_region, survey},
    },
    controller::{Controller, Next, Schedule, StepResult},
    pipeline::store::Store,
};
use futures::{StreamExt, stream};
use sojourn_consensus::shard::Notice;
use sojourn_core::{
    Answer, Key, NamespaceId, Query, ShardId,
    logins::{EndCause, excess_sessions, login_time, user_of},
    query::{Cursor, Filter, PAGE_COUNT_MAX},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::broadcast::{Receiver, error::RecvError},
    time::{Instant, sleep},
};

/// The pause between steps without any limit, and with one.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);

/// How old a login must be to count. Django creates the new id before it deletes the old one, which must not cost a third session.
const SETTLE_MS: u64 = 1_000;

/// Streams skip versions, so a save this soon after a login may be the first that another region sees of it.
const FIRST_SAVE_MS: u64 = 5_000;

/// How far back a leader looks for logins that nobody may have checked.
const RESCAN_MS: u64 = 10 * 60_000;

/// The pause before a failed check is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// How many users may wait for a check, and how many are checked at a time.
const PENDING_MAX: usize = 100_000;
const CONCURRENT_MAX: usize = 64;

type User = (NamespaceId, Box<[u8]>);

/// What a node is responsible for. After a change, it may have missed logins.
#[derive(Default, PartialEq)]
struct Scope {
    limits: BTreeMap<NamespaceId, u64>,
    /// The shards that it leads, with their terms.
    shards: BTreeMap<ShardId, u64>,
    /// Changes with every failover and failback.
    epoch: Option<u64>,
}

pub(crate) struct SessionLimit {
    store: Store,
    scope: Scope,
    /// `None` without any limit: shards then need not produce notices.
    notices: Option<Receiver<Arc<Notice>>>,
    /// When to check each user.
    pending: BTreeMap<User, Instant>,
    /// The unfinished searches for recent logins.
    rescans: Vec<(ShardId, NamespaceId, Option<Cursor>)>,
    has_missed: bool,
}

impl Controller for SessionLimit {
    const NAME: &'static str = "session_limit";

    fn schedule(&self) -> Schedule {
        Schedule::every(IDLE_PAUSE)
    }

    async fn step(&mut self) -> StepResult {
        let Some(scope) = self.current_scope() else {
            *self = Self::new(self.store.clone());
            return Ok(Next::Scheduled);
        };
        let mut notices = self.notices.take().unwrap_or_else(|| self.store.subscribe());
        self.has_missed |= scope != self.scope;
        self.scope = scope;
        self.rescan_page();

        let (now, store) = (Instant::now(), self.store.clone());
        let due = Vec::from_iter(self.pending.iter().filter(|(_, at)| **at <= now).map(|(user, _)| user.clone()));
        self.pending.retain(|_, at| *at > now);
        let unfinished = tokio::select! {
            biased;
            unfinished = check_all(&store, due) => unfinished,
            () = self.listen(&mut notices) => return Ok(Next::Done),
        };
        self.notices = Some(notices);
        unfinished.into_iter().for_each(|(user, delay)| self.check_later(user, delay));
        Ok(Next::Now)
    }
}

impl SessionLimit {
    pub fn new(store: Store) -> Self {
        Self {
            store,
            scope: Scope::default(),
            notices: None,
            pending: BTreeMap::new(),
            rescans: Vec::new(),
            has_missed: false,
        }
    }

    /// `None` if no namespace has a limit.
    fn current_scope(&self) -> Option<Scope> {
        let (host, region) = (&self.store.host, self.store.region());
        let limits = region.namespaces.keys().filter_map(|id| Some((*id, limit_of(&self.store, *id)?)));
        let limits = Some(BTreeMap::from_iter(limits)).filter(|limits| !limits.is_empty())?;
        let shards = host.led().iter().map(|led| (led.shard, led.term)).collect();
        Some(Scope { limits, shards, epoch: host.world().map(|world| world.last_epoch.into()) })
    }

    fn check_later(&mut self, user: User, delay: Duration) {
        if self.pending.len() < PENDING_MAX {
            self.pending.entry(user).or_insert_with(|| Instant::now() + delay);
        } else {
            self.has_missed = true;
        }
    }

    /// Notes logins until the node stops.
    async fn listen(&mut self, notices: &mut Receiver<Arc<Notice>>) {
        loop {
            match notices.recv().await.as_deref() {
                Ok(Notice::Changed { key, shard, record, created, .. }) => {
                    let owner = record.owner.as_deref();
                    if self.scope.shards.contains_key(shard)
                        && self.scope.limits.contains_key(&key.namespace())
                        && let Some(user) = user_of(owner)
                        && (*created
                            || record.written.saturating_sub(login_time(owner, record.incarnation)) < FIRST_SAVE_MS)
                    {
                        self.check_later((key.namespace(), user.into()), Duration::from_millis(SETTLE_MS));
                    }
                }
                Ok(Notice::Published { .. }) => {}
                Ok(Notice::Skipped { .. }) | Err(RecvError::Lagged(_)) => self.has_missed = true,
                Err(RecvError::Closed) => return,
            }
        }
    }

    /// Searches one page of a local replica for recent logins.
    fn rescan_page(&mut self) {
        if self.rescans.is_empty() && std::mem::take(&mut self.has_missed) {
            let Scope { limits, shards, .. } = &self.scope;
            self.rescans.extend(shards.keys().flat_map(|shard| limits.keys().map(|id| (*shard, *id, None))));
        }
        let Some((shard, namespace, from)) = self.rescans.pop() else { return };
        let Some(sessions) = self.store.host.sessions(shard) else { return };
        let (filter, now) = (Filter { has_user: true, ..Filter::default() }, self.store.now_ms());
        let query = Query::Scan { namespace, filter, from, count: PAGE_COUNT_MAX / 2, until: None };
        let answer = sessions.audit(|state| state.query(now, &|key, record| state.touched(key, record), &query).0);
        let Answer::Page { lines, next } = answer else { return };
        self.rescans.extend(next.map(|next| (shard, namespace, Some(next))));
        let recent = lines.into_iter().filter(|line| now.saturating_sub(line.view.login_time()) < RESCAN_MS);
        recent.filter_map(|line| line.view.owner).for_each(|owner| self.check_later((namespace, owner.user), PAUSE));
    }
}

/// A migration suspends the limit: copied sessions have no time of login.
fn limit_of(store: &Store, namespace: NamespaceId) -> Option<u64> {
    let region = store.region();
    let policy = &region.namespaces.get(&namespace)?.policy;
    Some(policy.login_limits.sessions_per_user).filter(|limit| *limit > 0 && policy.moving.migration.is_none())
}

/// Checks users, and pauses. Returns those to check again, and how soon.
async fn check_all(store: &Store, users: Vec<User>) -> Vec<(User, Duration)> {
    let checks = stream::iter(users).map(|user| async move {
        match check(store, user.0, &user.1).await {
            Ok(is_settled) => (!is_settled).then_some((user, Duration::from_millis(SETTLE_MS))),
            Err(error) => {
                tracing::debug!(%error, "cannot enforce a user's session limit; will retry");
                Some((user, RETRY_PAUSE))
            }
        }
    });
    let unfinished: Vec<_> = checks.buffer_unordered(CONCURRENT_MAX).collect().await;
    sleep(PAUSE).await;
    unfinished.into_iter().flatten().collect()
}

/// Ends a user's excess sessions. Returns false if some were too new to count, or were moving.
async fn check(store: &Store, namespace: NamespaceId, user: &[u8]) -> Result<bool, Unavailable> {
    let Some(limit) = limit_of(store, namespace).and_then(|limit| usize::try_from(limit).ok()) else { return Ok(true) };
    let eviction = match store.region().namespaces.get(&namespace) {
        Some(known) if !formats::is_guest(&known.policy, user) => known.policy.login_limits.eviction,
        _ => return Ok(true),
    };
    let rules = user_sessions::check_indexed(store, namespace, EndCause::Limit)?;
    if Horizon::of(store, namespace).is_none() && in_this_region(store, namespace, user).await?.len() <= limit {
        return Ok(true);
    }
    let settled_until = store.now_ms().saturating_sub(SETTLE_MS);
    let Survey { mut current, replicas, failure } = survey(store, (namespace, user), |_| true).await;
    let known = BTreeSet::from_iter(current.iter().chain(&replicas).map(|line| &line.id)).len();
    current.retain(|line| line.view.login_time() <= settled_until);
    let is_settled = known <= limit.max(current.len());
    let excess = excess_sessions(current, limit, eviction);
    let mut excess = Vec::from_iter(excess.iter().filter_map(|line| Key::new(namespace, &line.id).ok()));
    let (_, undeleted) = user_sessions::delete(store, rules, &mut excess).await;
    undeleted.or(failure).map_or(Ok(is_settled), Err)
}

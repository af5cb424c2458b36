//! Lets the requests of a client's connection wait through a failover. Requests outside such a scope fail instead: their callers
//! retry by themselves.

use parking_lot::Mutex;
use sojourn_core::{Key, Token, lease::Connectivity, request_routing::retry::Sharing, timing::HICCUP};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{task::futures::TaskLocalFuture, time::Instant};

/// For how long a connection counts as shared, and for how long its requests fail at once after one was given up.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// For how long after a wait a connection's requests count as delayed: they have queued behind it, or save what it has read.
const DELAYED_FOR: Duration = Duration::from_secs(2);

/// A save that may have been queued for less in a paused process is applied, as any slow request's is. Such pauses are common on a
/// busy machine, and nobody knows which requests are older than they are.
const LONG_PAUSE: Duration = Duration::from_secs(3);

/// How many keys a connection remembers.
const KEYS_MAX: usize = 16_384;

tokio::task_local! {
    static CURRENT: FailoverWait;
}

/// What the requests of one connection share.
#[derive(Clone, Default)]
pub struct FailoverWait(Arc<Mutex<History>>);

#[derive(Default)]
struct History {
    queued: Option<Instant>,
    gave_up: Option<Instant>,
    oldest_request: Option<Instant>,
    held_since: Option<Instant>,
    /// When a process pause began during which the latest requests may have been sent, and when they were read.
    pause: Option<(Instant, Instant)>,
    is_overdue: bool,
    has_disconnected: bool,
    last_write: Option<(Key, Token)>,
    /// When the first request arrived that an outage has delayed, and when the last one was seen waiting.
    delayed: Option<(Instant, Instant)>,
    /// The keys that this connection has deleted since then, or since its oldest request arrived.
    deleted: BTreeSet<Key>,
    last_delete: Option<Instant>,
    /// The sessions that the delayed requests concern, unless the client was told that they are gone.
    awaited: BTreeSet<Key>,
    /// Whether all requests have been answered since.
    has_been_idle: bool,
}

impl History {
    fn delayed_since(&self) -> Option<Instant> {
        self.delayed.filter(|(_, last)| last.elapsed() < DELAYED_FOR).map(|(since, _)| since)
    }

    /// A busy connection may never be idle, so the pause is also forgotten with time.
    fn recent_pause(&self) -> Option<(Instant, Instant)> {
        self.pause.filter(|(_, read)| read.elapsed() < DELAYED_FOR || self.delayed_since().is_some())
    }

    fn long_pause_began(&self) -> Option<Instant> {
        self.recent_pause().filter(|(began, read)| *read >= *began + LONG_PAUSE).map(|(began, _)| began)
    }
}

impl FailoverWait {
    /// Runs `connection` so that its requests wait.
    pub fn scope<F: Future>(&self, connection: F) -> TaskLocalFuture<Self, F> {
        CURRENT.scope(self.clone(), connection)
    }

    /// Notes that a request has arrived while an earlier one was waiting. Replies are ordered, so a wait would stall other users.
    pub fn note_queued(&self) {
        self.0.lock().queued = Some(Instant::now());
    }

    /// Notes when the oldest request without a reply arrived. A command may queue, or take several steps, before it begins to wait.
    pub fn note_oldest_request(&self, arrived: Instant) {
        let mut history = self.0.lock();
        history.oldest_request = Some(arrived);
        let is_delayed = history.held_since.or(history.delayed_since()).or(history.long_pause_began()).is_some();
        if history.last_delete < Some(arrived) && !is_delayed {
            history.deleted.clear();
        }
    }

    /// Sets since when admission control has held the requests that start next. It lets logouts overtake them.
    pub fn set_held_since(&self, since: Option<Instant>) {
        self.0.lock().held_since = since;
    }

    /// Notes that the requests that start next may have been sent during a process pause, which `began` then.
    pub fn note_pause(&self, began: Instant) {
        self.0.lock().pause = Some((began, Instant::now()));
    }

    pub(crate) fn follows_pause(&self) -> bool {
        self.0.lock().recent_pause().is_some()
    }

    /// Whether this node itself has held the requests: for admission, or in a long pause.
    pub(crate) fn is_held(&self) -> bool {
        let history = self.0.lock();
        history.held_since.or(history.long_pause_began()).is_some()
    }

    /// Keeps requests that an outage has delayed marked as such through a wait for admission, which `began` then.
    pub fn prolong_delay(&self, began: Instant) {
        if let Some((_, last)) = self.0.lock().delayed.as_mut().filter(|(_, last)| began < *last + DELAYED_FOR) {
            *last += began.max(*last).elapsed();
        }
    }

    pub(crate) fn longest_wait(&self) -> Duration {
        self.0.lock().oldest_request.map_or(Duration::ZERO, |arrived| arrived.elapsed())
    }

    /// Notes that a request has waited in vain. Those behind it do not wait for their region to reconnect, because their users may
    /// have moved on.
    pub(crate) fn note_overdue(&self) {
        self.0.lock().is_overdue = true;
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.0.lock().is_overdue
    }

    /// Notes that the client has hung up, which ends that wait for all its requests.
    pub fn note_disconnected(&self) {
        self.0.lock().has_disconnected = true;
    }

    pub(crate) fn has_disconnected(&self) -> bool {
        self.0.lock().has_disconnected
    }

    /// That of the connection whose task this is.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Whether that has happened lately.
    pub fn is_shared(&self) -> bool {
        self.0.lock().queued.is_some_and(|at| at.elapsed() < REMEMBERED_FOR)
    }

    pub(crate) fn note_gave_up(&self) {
        self.0.lock().gave_up = Some(Instant::now());
    }

    pub(crate) fn sharing(&self) -> Sharing {
        match self.is_shared() {
            true if self.0.lock().gave_up.is_some_and(|at| at.elapsed() < REMEMBERED_FOR) => Sharing::Stalled,
            true => Sharing::Shared,
            false => Sharing::Alone,
        }
    }

    /// Notes that all requests have been answered. `has_backlog` says that the next ones had arrived by then.
    pub fn note_idle(&self, has_backlog: bool) {
        let mut history = self.0.lock();
        history.has_been_idle = true;
        history.is_overdue = false;
        history.held_since = None;
        history.pause = history.recent_pause().filter(|_| has_backlog);
        if history.delayed_since().is_none() {
            history.awaited.clear();
        }
    }

    /// Notes that a request for these sessions is waiting for an outage to end.
    pub(crate) fn note_delayed(&self, sessions: Vec<Key>) {
        let (mut history, now) = (self.0.lock(), Instant::now());
        if history.delayed_since().is_none() || history.awaited.len() >= KEYS_MAX {
            history.awaited.clear();
        }
        history.awaited.extend(sessions);
        history.delayed = Some((history.delayed_since().or(history.oldest_request).unwrap_or(now), now));
        history.has_been_idle = false;
    }

    /// Notes that a read has found no session. A save that is queued behind it was still sent in ignorance of that.
    pub(crate) fn note_missing(&self, key: &Key) {
        self.0.lock().awaited.remove(key);
    }

    /// By how much an outage or this node may have delayed a save of `key` that starts now. A script can queue behind those of
    /// other connections.
    pub(crate) fn delay(&self, key: &Key, connectivity: Connectivity) -> Option<Duration> {
        let history = self.0.lock();
        let behind_wait = history.delayed_since().filter(|_| !history.has_been_idle || history.awaited.contains(key));
        let may_be_delayed = |at: &Instant| {
            connectivity.is_cut_off() || connectivity == Connectivity::Recovering && at.elapsed() >= HICCUP
        };
        let by_outage = behind_wait.or(history.oldest_request.filter(may_be_delayed));
        [by_outage, history.held_since, history.long_pause_began()].into_iter().flatten().min().map(|at| at.elapsed())
    }

    /// Whether a delayed request has concerned a session under `key`, and its client has had no chance to see another one there.
    pub(crate) fn still_awaits(&self, key: &Key) -> bool {
        let history = self.0.lock();
        !history.has_been_idle && history.delayed_since().is_some() && history.awaited.contains(key)
    }

    pub(crate) fn note_deleted(&self, key: &Key) {
        let mut history = self.0.lock();
        if history.deleted.len() >= KEYS_MAX {
            history.deleted.clear();
        }
        history.deleted.insert(key.clone());
        history.last_delete = Some(Instant::now());
    }

    pub(crate) fn has_deleted(&self, key: &Key) -> bool {
        self.0.lock().deleted.contains(key)
    }

    /// A reply can overtake the replication of its write.
    pub(crate) fn note_written(&self, key: &Key, version: Token) {
        self.0.lock().last_write = Some((key.clone(), version));
    }

    pub(crate) fn last_written(&self, key: &Key) -> Option<Token> {
        self.0.lock().last_write.as_ref().filter(|(last, _)| last == key).map(|(_, version)| *version)
    }
}

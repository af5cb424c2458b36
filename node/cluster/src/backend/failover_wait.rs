//! Lets the requests of a client's connection wait through a failover. Requests outside such a scope fail instead: their callers
//! retry by themselves.

use super::pauses::{Pauses, SETTLE};
use parking_lot::Mutex;
use sojourn_core::{Key, Token, lease::Connectivity, request_routing::retry::Sharing, timing::HICCUP};
use std::{collections::BTreeSet, ops::Range, sync::Arc, time::Duration};
use tokio::{task::futures::TaskLocalFuture, time::Instant};

/// For how long a connection counts as shared, and for how long its requests fail at once after one was given up.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// For how long after a wait a connection's requests count as delayed: they have queued behind it, or save what it has read.
const DELAYED_FOR: Duration = Duration::from_secs(2);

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
    pauses: Option<Arc<Pauses>>,
    /// No request without a reply was sent before this, if that is known.
    busy_since: Option<Instant>,
    /// The first and the last fresh read after that. `busy_since` moves on to one when the requests before it are answered.
    fresh_reads: Option<(Instant, Instant)>,
    queued: Option<Instant>,
    gave_up: Option<Instant>,
    oldest_request: Option<Instant>,
    held_since: Option<Instant>,
    is_overdue: bool,
    has_disconnected: bool,
    last_write: Option<(Key, Token)>,
    /// When the first request arrived that an outage has delayed, and when the last one was seen waiting.
    delayed: Option<(Instant, Instant)>,
    /// The keys that this connection has deleted since then, or since its oldest request arrived.
    deleted: BTreeSet<Key>,
    last_delete: Option<Instant>,
    /// The keys that reads have not found after a pause. They count as `deleted` once the client has the replies.
    missed: BTreeSet<Key>,
    /// The sessions that were found by reads which may have queued during a pause. A save of one dates from its read.
    found: BTreeSet<Key>,
    /// The sessions that the delayed requests concern, unless the client was told that they are gone.
    awaited: BTreeSet<Key>,
    /// Whether all requests have been answered since.
    has_been_idle: bool,
}

impl History {
    fn delayed_since(&self) -> Option<Instant> {
        self.delayed.filter(|(_, last)| last.elapsed() < DELAYED_FOR).map(|(since, _)| since)
    }

    /// When a long process pause began, if the present requests may have been sent during it, or belong to pages that began then.
    fn paused_since(&self) -> Option<Instant> {
        let pause = self.pauses.as_ref()?.last_long()?;
        self.busy_since.is_none_or(|since| since < pause.end + SETTLE).then_some(pause.start)
    }

    /// From the end of the last long pause to the arrival of the present requests, unless they may have queued during it.
    fn idle_after_pause(&self) -> Option<Range<Instant>> {
        let (pauses, arrived) = (self.pauses.as_ref()?, self.busy_since?);
        pauses.last_long().filter(|pause| pauses.was_drained_at(pause, arrived)).map(|pause| pause.end..arrived)
    }

    /// Since when an outage or admission control may have delayed a save of `key` that starts now.
    fn waiting_since(&self, key: &Key, connectivity: Connectivity) -> Option<Instant> {
        let behind_wait = self.delayed_since().filter(|_| !self.has_been_idle || self.awaited.contains(key));
        let may_be_delayed = |at: &Instant| {
            connectivity.is_cut_off() || connectivity == Connectivity::Recovering && at.elapsed() >= HICCUP
        };
        let by_outage = behind_wait.or(self.oldest_request.filter(may_be_delayed));
        by_outage.into_iter().chain(self.held_since).min()
    }
}

impl FailoverWait {
    /// For a connection that the node with these pauses has just accepted.
    pub fn new(pauses: Arc<Pauses>) -> Self {
        Self(Arc::new(Mutex::new(History {
            pauses: Some(pauses),
            busy_since: Some(Instant::now()),
            ..History::default()
        })))
    }

    /// For requests of several connections that the last pause has interrupted.
    pub(crate) fn interrupted_by(pauses: Arc<Pauses>) -> Self {
        Self(Arc::new(Mutex::new(History { pauses: Some(pauses), ..History::default() })))
    }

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
        if let Some((first, last)) = history.fresh_reads.filter(|(first, _)| *first <= arrived) {
            history.busy_since = Some(if last <= arrived { last } else { first });
            history.fresh_reads = (last > arrived).then_some((last, last));
        }
        let is_delayed = || history.held_since.or(history.delayed_since()).or(history.paused_since()).is_some();
        if !history.deleted.is_empty() && history.last_delete < Some(arrived) && !is_delayed() {
            history.deleted.clear();
        }
    }

    /// Notes that the connection has had to wait for the bytes that it has just read, and that all earlier requests have started.
    pub fn note_fresh_read(&self) {
        let (mut history, now) = (self.0.lock(), Instant::now());
        history.fresh_reads.get_or_insert((now, now)).1 = now;
    }

    pub(crate) fn follows_pause(&self) -> bool {
        self.0.lock().paused_since().is_some()
    }

    /// Sets since when admission control has held the requests that start next. It lets logouts overtake them.
    pub fn set_held_since(&self, since: Option<Instant>) {
        self.0.lock().held_since = since;
    }

    /// Whether this node itself has held the requests: for admission, or in a long pause.
    pub(crate) fn is_held(&self) -> bool {
        let history = self.0.lock();
        history.held_since.or(history.paused_since()).is_some()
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

    /// Notes that all requests have been answered.
    pub fn note_idle(&self) {
        let mut history = self.0.lock();
        history.has_been_idle = true;
        history.is_overdue = false;
        history.held_since = None;
        // A backlog was sent in ignorance of the replies.
        if history.fresh_reads.is_some() {
            let missed = std::mem::take(&mut history.missed);
            history.deleted.extend(missed);
        }
        if history.delayed_since().is_none() {
            history.awaited.clear();
        }
        if !history.found.is_empty() && history.paused_since().is_none() {
            history.found.clear();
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

    /// As [`Self::note_missing`], while the connection [follows a pause](Self::follows_pause).
    pub(crate) fn note_missing_after_pause(&self, key: Key) {
        let mut history = self.0.lock();
        history.found.remove(&key);
        if history.missed.len() + history.deleted.len() < KEYS_MAX {
            history.missed.insert(key);
        }
    }

    /// Whether the present requests may have queued during the pause that they follow.
    pub(crate) fn may_have_queued(&self) -> bool {
        self.0.lock().idle_after_pause().is_none()
    }

    /// Notes that such a request has read a session.
    pub(crate) fn note_found_after_pause(&self, key: Key) {
        let mut history = self.0.lock();
        if history.found.len() < KEYS_MAX {
            history.found.insert(key);
        }
    }

    /// Notes that all requests have their replies, while the node [is draining](Pauses::is_draining).
    pub fn note_answered(&self) {
        let history = self.0.lock();
        if let Some(pauses) = &history.pauses
            && pauses.last_long().is_some_and(|pause| history.last_delete >= Some(pause.end))
        {
            pauses.note_drained();
        }
    }

    /// By how much an outage or this node may have delayed a save of `key` that starts now. A script can queue behind those of
    /// other connections.
    pub(crate) fn delay(&self, key: &Key, connectivity: Connectivity) -> Option<Duration> {
        let history = self.0.lock();
        let since = history.waiting_since(key, connectivity).into_iter().chain(history.paused_since()).min();
        since.map(|since| since.elapsed())
    }

    /// The part of that delay in which the save had not been sent, so that its client may know of a delete.
    pub(crate) fn unsent(&self, key: &Key, connectivity: Connectivity) -> Option<Range<Instant>> {
        let history = self.0.lock();
        let idle = history.idle_after_pause().filter(|_| !history.found.contains(key))?;
        Some(idle.start..history.waiting_since(key, connectivity).map_or(idle.end, |since| since.min(idle.end)))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::pauses::LOOK_EVERY;
    use sojourn_core::NamespaceId;
    use tokio::time::sleep;

    /// A connection that was idle through a pause of 5 s, and has just read its queue.
    async fn resumed() -> (Arc<Pauses>, FailoverWait) {
        let pauses = Arc::new(Pauses::default());
        let connection = FailoverWait::new(pauses.clone());
        pauses.look();
        sleep(Duration::from_secs(5)).await;
        pauses.look();
        read(&connection, true);
        (pauses, connection)
    }

    fn read(connection: &FailoverWait, is_fresh: bool) {
        if is_fresh {
            connection.note_fresh_read();
        }
        connection.note_idle();
        connection.note_oldest_request(Instant::now());
    }

    async fn run_past_settling(pauses: &Pauses) {
        for _ in 0..10 {
            sleep(LOOK_EVERY).await;
            pauses.look();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_counts_until_its_backlog_is_answered() {
        let (pauses, connection) = resumed().await;
        run_past_settling(&pauses).await;
        assert!(!FailoverWait::new(pauses.clone()).follows_pause());
        read(&connection, false);
        assert!(connection.follows_pause(), "the backlog goes on");

        // A shared connection that is never idle.
        let last_of_backlog = Instant::now();
        sleep(LOOK_EVERY).await;
        connection.note_fresh_read();
        let first_fresh = Instant::now();
        sleep(LOOK_EVERY).await;
        connection.note_fresh_read();
        connection.note_oldest_request(last_of_backlog);
        assert!(connection.follows_pause());
        connection.note_oldest_request(first_fresh);
        assert!(!connection.follows_pause());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_save_that_cannot_have_queued_may_follow_a_delete() {
        let (pauses, queued) = resumed().await;
        let [key, other] = [b"a", b"b"].map(|id| Key::new(NamespaceId(0), id).expect("a key"));
        let was_sent_later = |connection: &FailoverWait, key| connection.unsent(key, Connectivity::Connected).is_some();
        queued.note_found_after_pause(other.clone());

        let deleter = FailoverWait::new(pauses);
        sleep(Duration::from_millis(5)).await;
        deleter.note_answered();
        read(&queued, true);
        assert!(!was_sent_later(&queued, &key), "a reply from memory does not show that other sockets were read");

        deleter.note_deleted(&key);
        sleep(Duration::from_millis(5)).await;
        deleter.note_answered();
        assert!(!was_sent_later(&queued, &key), "it was read before that reply");
        read(&queued, true);
        assert!(was_sent_later(&queued, &key));
        assert!(!was_sent_later(&queued, &other), "its page has read the session during the pause");
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_may_be_used_again_once_the_client_knows_that_it_is_missing() {
        let ((_, connection), key) = (resumed().await, Key::new(NamespaceId(0), b"session").expect("a key"));
        connection.note_missing_after_pause(key.clone());
        read(&connection, false);
        assert!(!connection.has_deleted(&key));
        read(&connection, true);
        assert!(connection.has_deleted(&key));
    }
}

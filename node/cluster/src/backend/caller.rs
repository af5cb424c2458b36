//! What the requests of one Redis connection share.
//!
//! Such requests wait through a failover, because their clients cannot repeat them safely. Others fail instead, and their callers retry.

use parking_lot::Mutex;
use sojourn_core::{Key, Token, late_saves::Basis, request_routing::retry::Sharing};
use std::{collections::BTreeMap, mem::take, sync::Arc, time::Duration};
use tokio::time::Instant;

/// For how long a connection counts as shared, and for how long its requests fail at once after one was given up.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// How many deletes and delayed reads a connection remembers at least.
const KEYS_MAX: usize = 8_192;

/// A connection, as the pipeline knows it. Cheap to clone.
#[derive(Clone)]
pub struct Caller(Arc<Mutex<State>>);

/// What has made a request wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Delay {
    /// A queue of this node, or an election.
    Queue,
    /// An outage or a process pause. It lasts long enough for users to log out, and all that it has held resumes at once.
    Outage,
}

struct State {
    /// No request without a reply was sent before this.
    sent_after: Instant,
    /// When the oldest of them was read.
    read: Instant,
    /// When a request was last seen waiting, for each [`Delay`].
    waited: [Option<Instant>; 2],
    has_called: bool,
    last_shared: Option<Instant>,
    gave_up: Option<Instant>,
    is_overdue: bool,
    has_disconnected: bool,
    last_write: Option<(Key, Token)>,
    /// The keys that it has deleted, while requests may follow that were sent before the replies.
    deleted: BTreeMap<Key, Deletes>,
    /// The sessions that delayed reads have found, each with the number of saves that may follow. The older half is dropped when full.
    delayed_reads: [BTreeMap<Key, (Basis, u32)>; 2],
}

/// Those of one key.
struct Deletes {
    in_flight: u32,
    /// When the last one was answered. The node has known of it since.
    answered: Instant,
}

impl State {
    fn delay(&self) -> Option<Delay> {
        [Delay::Outage, Delay::Queue].into_iter().find(|delay| self.waited[*delay as usize] > Some(self.sent_after))
    }

    fn take_read(&mut self, key: &Key) -> Option<(Basis, u32)> {
        self.delayed_reads.iter_mut().find_map(|reads| reads.remove(key))
    }
}

impl Default for Caller {
    fn default() -> Self {
        let now = Instant::now();
        Self(Arc::new(Mutex::new(State {
            sent_after: now,
            read: now,
            waited: [None; 2],
            has_called: false,
            last_shared: None,
            gave_up: None,
            is_overdue: false,
            has_disconnected: false,
            last_write: None,
            deleted: BTreeMap::new(),
            delayed_reads: Default::default(),
        })))
    }
}

/// What the connection's task reports.
impl Caller {
    /// Notes that all earlier requests have been answered, and that the next one has just been read.
    pub fn note_idle(&self) {
        let mut state = self.0.lock();
        (state.is_overdue, state.read) = (false, Instant::now());
    }

    /// Notes when the oldest request without a reply was read, while later ones run beside it.
    pub fn note_oldest_read(&self, read: Instant) {
        self.0.lock().read = read;
    }

    /// Notes that no request without a reply was sent before `time`. It `is_alone` if no earlier one is in flight.
    pub fn note_sent_after(&self, time: Instant, is_alone: bool) {
        let mut state = self.0.lock();
        if is_alone {
            state.deleted.retain(|_, deletes| deletes.answered > time);
        }
        state.sent_after = time;
    }

    /// Notes that a request is waiting, and with it all that have arrived.
    pub fn note_waiting(&self, delay: Delay) {
        self.0.lock().waited[delay as usize] = Some(Instant::now());
    }

    /// Notes that the client reads these keys, so that its next saves are based on what it finds now.
    pub fn note_reads<'a>(&self, keys: impl Iterator<Item = &'a Key>) {
        let mut state = self.0.lock();
        if state.delay() != Some(Delay::Outage) {
            for key in keys {
                state.take_read(key);
            }
        }
    }

    /// Notes that a request has arrived while an earlier one was waiting. Replies are ordered, so a wait would stall other users.
    pub fn note_shared(&self) {
        self.0.lock().last_shared = Some(Instant::now());
    }

    /// Notes that the client has hung up, which ends the waits of its requests.
    pub fn note_disconnected(&self) {
        self.0.lock().has_disconnected = true;
    }

    /// Whether several users have lately shared the connection.
    pub fn is_shared(&self) -> bool {
        self.0.lock().last_shared.is_some_and(|at| at.elapsed() < REMEMBERED_FOR)
    }

    /// Whether a request has got as far as the pipeline.
    pub fn has_called(&self) -> bool {
        self.0.lock().has_called
    }

    /// Since when the present requests may have been under way, and what has held them.
    pub fn arrival(&self) -> (Instant, Option<Delay>) {
        let state = self.0.lock();
        (state.sent_after, state.delay())
    }
}

/// What the pipeline keeps here.
impl Caller {
    /// As [`Self::arrival`], for a call that begins now.
    pub(crate) fn begin_call(&self) -> (Instant, Option<Delay>) {
        let mut state = self.0.lock();
        state.has_called = true;
        (state.sent_after, state.delay())
    }

    pub(crate) fn longest_wait(&self) -> Duration {
        self.0.lock().read.elapsed()
    }

    /// Notes that a request has waited in vain. Those behind it do not wait for their region to reconnect, because their users may
    /// have moved on.
    pub(crate) fn note_overdue(&self) {
        self.0.lock().is_overdue = true;
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.0.lock().is_overdue
    }

    pub(crate) fn has_disconnected(&self) -> bool {
        self.0.lock().has_disconnected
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

    /// Notes what a delayed read has found.
    pub(crate) fn note_delayed_read(&self, key: &Key, found: Option<Basis>) {
        let mut state = self.0.lock();
        let saves = state.take_read(key).map_or(0, |(_, saves)| saves);
        let [newer, older] = &mut state.delayed_reads;
        if newer.len() >= KEYS_MAX {
            *older = take(newer);
        }
        newer.extend(found.map(|basis| (key.clone(), (basis, saves.saturating_add(1)))));
    }

    /// The session that a delayed read has found under `key`, if its save has yet to come.
    pub(crate) fn delayed_read(&self, key: &Key) -> Option<Basis> {
        self.0.lock().delayed_reads.iter().find_map(|reads| reads.get(key)).map(|(basis, _)| *basis)
    }

    /// Notes that such a save has been applied or refused.
    pub(crate) fn note_saved(&self, key: &Key) {
        let mut state = self.0.lock();
        if let Some((basis, saves @ 2..)) = state.take_read(key) {
            state.delayed_reads[0].insert(key.clone(), (basis, saves - 1));
        }
    }

    /// Notes that the client deletes a key, and so expects no session there.
    pub(crate) fn note_deleted(&self, key: &Key) {
        let mut state = self.0.lock();
        if state.deleted.len() >= KEYS_MAX {
            state.deleted.clear();
        }
        state.take_read(key);
        state.deleted.entry(key.clone()).or_insert(Deletes { in_flight: 0, answered: Instant::now() }).in_flight += 1;
    }

    pub(crate) fn note_delete_answered(&self, key: &Key) {
        if let Some(deletes) = self.0.lock().deleted.get_mut(key) {
            *deletes = Deletes { in_flight: deletes.in_flight.saturating_sub(1), answered: Instant::now() };
        }
    }

    /// Whether a request that was `sent_after` this time follows a delete of `key` which the node may not have known of by then.
    pub(crate) fn has_deleted(&self, key: &Key, sent_after: Instant) -> bool {
        self.0.lock().deleted.get(key).is_some_and(|deletes| deletes.in_flight > 0 || deletes.answered > sent_after)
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
    use sojourn_core::NamespaceId;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn only_requests_that_had_arrived_share_a_wait() {
        let caller = Caller::default();
        sleep(Duration::from_secs(1)).await;
        let during = Instant::now();
        sleep(Duration::from_secs(1)).await;
        caller.note_waiting(Delay::Outage);
        caller.note_sent_after(during, true);
        assert_eq!(caller.arrival().1, Some(Delay::Outage));
        caller.note_sent_after(Instant::now(), true);
        assert_eq!(caller.arrival().1, None);
    }

    #[tokio::test(start_paused = true)]
    async fn each_delayed_read_is_the_basis_of_one_save_until_the_key_is_read_again() {
        let (caller, key) = (Caller::default(), Key::new(NamespaceId(0), b"session").expect("a key"));
        let basis = Some(Basis::since(&key, 7));
        (0..2).for_each(|_| caller.note_delayed_read(&key, basis));
        sleep(Duration::from_secs(3_600)).await;
        for expected in [basis, basis, None] {
            assert_eq!(caller.delayed_read(&key), expected);
            caller.note_saved(&key);
        }
        caller.note_delayed_read(&key, basis);
        caller.note_reads([&key].into_iter());
        assert_eq!(caller.delayed_read(&key), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_delete_counts_for_the_requests_that_were_sent_before_its_reply() {
        let (caller, key) = (Caller::default(), Key::new(NamespaceId(0), b"cache").expect("a key"));
        let sent = Instant::now();
        (0..2).for_each(|_| caller.note_deleted(&key));
        for is_in_flight in [true, false] {
            sleep(Duration::from_millis(1)).await;
            caller.note_delete_answered(&key);
            caller.note_reads([&key].into_iter());
            assert_eq!([sent, Instant::now()].map(|time| caller.has_deleted(&key, time)), [true, is_in_flight]);
        }
    }
}

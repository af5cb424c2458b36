//! The near cache: sessions that were read lately, kept in this process as long as the nodes tell what becomes of them.
//!
//! Three things bound how old an answer may be. A change that is told drops the session, also from reads that are under
//! way. If the nodes fall silent, the cache answers nothing. And because a node may be cut off from its region and
//! still be heard, nothing is answered that was read too long ago.
//!
//! A session that stays in an area is kept only if it was read in that area, and in the region that tells of changes.
//!
//! The application's own patches leave a session in the cache, if the nodes' answer shows that nobody else has written in between. Its
//! age still counts from when it was read.

use crate::{
    Owner, Patch, Session, SessionId,
    clock::{boot_time, millis},
    token::Token,
};
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_proto::sessions::v1;
use std::{
    collections::{BTreeMap, HashMap},
    mem,
    sync::Arc,
    time::Duration,
};
use tokio::task::AbortHandle;

/// How long the cache answers after the last sign of life, and how often nodes give one.
const LEASE: Duration = Duration::from_secs(2);
pub(crate) const SIGN_OF_LIFE_EVERY: Duration = Duration::from_millis(500);

/// What a kept session needs beside its fields and labels, and each of those beside its name and value, in bytes.
const OVERHEAD_BYTES: usize = 512;
const PAIR_OVERHEAD_BYTES: usize = 160;

/// A cache together with the task that keeps it up to date.
pub(crate) struct Near {
    pub cache: Arc<Cache>,
    pub task: AbortHandle,
}

/// The kept sessions.
pub(crate) struct Cache {
    bytes_max: usize,
    age_max: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// When the nodes last gave a sign of life, by [`boot_time`].
    heard_at: Option<Duration>,
    /// The region of the node that tells of changes.
    region: Option<String>,
    young: Generation,
    /// The previous generation. It is dropped as a whole once `young` is full again.
    old: Generation,
    /// The sessions that are being read. What changes meanwhile is not kept.
    reads: HashMap<SessionId, Reads>,
}

#[derive(Default)]
struct Generation {
    sessions: HashMap<SessionId, Kept>,
    bytes: usize,
}

struct Kept {
    session: Session,
    /// What it needs in memory.
    bytes: usize,
    /// What the session shows: whoever has seen more must not be answered with it.
    shows: Token,
    read_at: Duration,
}

#[derive(Default)]
struct Reads {
    under_way: usize,
    /// How often the session may have changed since the first of them began, without a word of what shows the change.
    changes: u64,
    /// What shows all other changes since then.
    shown_by: Option<Token>,
}

/// A read under way.
pub(crate) struct Reading<'a> {
    cache: &'a Cache,
    id: &'a SessionId,
    began: Duration,
    /// What [`Reads::changes`] was when it began.
    changes: u64,
}

/// A write under way. When it ends, the session is forgotten, unless what is kept shows the write.
pub(crate) struct Writing<'a> {
    cache: &'a Cache,
    id: &'a SessionId,
    /// The least that shows the write, if what is kept may show it.
    shown_by: Option<Token>,
}

/// A patch under way.
pub(crate) struct Patching<'a> {
    writing: Writing<'a>,
    reading: Reading<'a>,
    /// What was kept when it began, with the changes that it makes.
    patched: Option<Kept>,
}

impl Drop for Near {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Cache {
    /// A cache for sessions of so many bytes in all.
    pub fn new(bytes_max: usize, age_max: Duration) -> Self {
        Self { bytes_max, age_max, state: Mutex::default() }
    }

    /// A session that is kept and not older than what the caller has `seen`. `now_ms` is the nodes' time.
    pub fn get(&self, id: &SessionId, seen: Option<Token>, now_ms: u64) -> Option<Session> {
        let mut state = self.state.lock();
        let now = boot_time();
        if state.heard_at.is_none_or(|at| now.saturating_sub(at) > LEASE) {
            return None;
        }
        if let Some(kept) = state.young.sessions.get(id) {
            let session = kept.session_at(now, now_ms, self.age_max, seen);
            if session.is_none() {
                state.young.remove(id);
            }
            return session;
        }
        let kept = state.old.remove(id)?;
        let session = kept.session_at(now, now_ms, self.age_max, seen)?;
        self.keep(&mut state, kept);
        Some(session)
    }

    /// Begins a read whose result may be kept.
    pub fn reading<'a>(&'a self, id: &'a SessionId) -> Reading<'a> {
        let mut state = self.state.lock();
        let reads = state.reads.entry(id.clone()).or_default();
        reads.under_way += 1;
        Reading { cache: self, id, began: boot_time(), changes: reads.changes }
    }

    /// Begins a write. The session is forgotten at once.
    pub fn writing<'a>(&'a self, id: &'a SessionId) -> Writing<'a> {
        self.on_change(id, None);
        Writing { cache: self, id, shown_by: None }
    }

    /// Begins a patch. What is kept goes on to answer until that ends, since nobody has to see the changes before.
    pub fn patching<'a>(&'a self, id: &'a SessionId, patch: &Patch) -> Patching<'a> {
        let patched = self.state.lock().kept(id).and_then(|kept| kept.patched(patch));
        Patching { writing: Writing { cache: self, id, shown_by: None }, reading: self.reading(id), patched }
    }

    fn keep(&self, state: &mut State, kept: Kept) {
        let bytes = kept.bytes;
        if bytes > self.bytes_max / 2 {
            return;
        }
        if state.young.bytes + bytes > self.bytes_max / 2 {
            state.old = mem::take(&mut state.young);
        }
        state.forget(&kept.session.id);
        state.young.bytes += bytes;
        state.young.sessions.insert(kept.session.id.clone(), kept);
    }

    /// Forgets a session that has changed, unless what is kept shows the change. `shown_by` is the least that does, if that is known.
    pub fn on_change(&self, id: &SessionId, shown_by: Option<Token>) {
        let mut state = self.state.lock();
        let is_shown = shown_by.is_some_and(|least| state.kept(id).is_some_and(|kept| kept.shows.covers(least)));
        if !is_shown {
            state.forget(id);
        }
        let Some(reads) = state.reads.get_mut(id) else { return };
        match shown_by {
            Some(least) => reads.shown_by = Some(reads.shown_by.map_or(least, |before| before.joined(least))),
            None => reads.changes += 1,
        }
    }

    /// Notes that the nodes have told all that has changed so far.
    pub fn on_sign_of_life(&self) {
        self.state.lock().heard_at = Some(boot_time());
    }

    /// Notes which region tells of changes from now on.
    pub fn listen_to(&self, region: Option<&String>) {
        self.state.lock().region = region.cloned();
    }

    /// Whether the region with this name tells of changes.
    pub fn hears(&self, region: &str) -> bool {
        self.state.lock().region.as_deref() == Some(region)
    }

    /// Forgets everything: changes may have been missed.
    pub fn forget_all(&self) {
        let mut state = self.state.lock();
        (state.young, state.old) = Default::default();
        state.reads.values_mut().for_each(|reads| reads.changes += 1);
    }
}

impl State {
    fn kept(&self, id: &SessionId) -> Option<&Kept> {
        self.young.sessions.get(id).or_else(|| self.old.sessions.get(id))
    }

    fn forget(&mut self, id: &SessionId) {
        self.young.remove(id);
        self.old.remove(id);
    }
}

impl Kept {
    fn new(session: &Session, shows: Token, read_at: Duration) -> Self {
        // Copied, since what came in a message holds all of it in memory.
        let copied = |pairs: &BTreeMap<Bytes, Bytes>| {
            let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
            pairs.iter().map(|(name, value)| (copy(name), copy(value))).collect::<BTreeMap<_, _>>()
        };
        let owner = session.owner.as_ref().map(|Owner { user, revocation_epoch, labels }| Owner {
            user: Bytes::copy_from_slice(user),
            revocation_epoch: *revocation_epoch,
            labels: copied(labels),
        });
        let session = Session { owner, fields: copied(&session.fields), ..session.clone() };
        Self { bytes: memory_bytes(&session), session, shows, read_at }
    }

    /// The session with the changes that a patch makes; `None` if it makes others than the nodes' answer will tell.
    fn patched(&self, patch: &Patch) -> Option<Self> {
        // Only nodes know what becomes of anything but fields.
        if patch.expiry.is_some() || patch.owner.is_some() {
            return None;
        }
        let mut session = self.session.clone();
        // Nodes count some bytes more for each field, and still more where its value was sealed for them.
        let beside = session.bytes.saturating_sub(length(&session.fields)) / session.field_count.max(1);
        session.fields.extend(patch.set.clone());
        for name in &patch.remove {
            session.fields.remove(name);
        }
        session.field_count = session.fields.len() as u64;
        session.bytes = length(&session.fields) + session.field_count * beside;
        Some(Self { bytes: memory_bytes(&session), session, ..*self })
    }

    /// The same once nodes have answered the patch, at `now_ms` by their time.
    fn answered(mut self, shows: Token, answer: &v1::WriteResponse, now_ms: u64) -> Self {
        let session = &mut self.session;
        session.version = answer.version.unwrap_or_default().into();
        session.written_at_ms = now_ms.max(session.written_at_ms);
        if session.idle_timeout_ms > 0 {
            session.idle_deadline_ms = answer.deadline_ms;
        }
        // With an id that the application chose, each write moves this one on, too.
        session.absolute_deadline_ms = answer.deadline_ms.max(session.absolute_deadline_ms);
        Self { shows, ..self }
    }

    /// The session, if it is still good for a caller who has `seen` so much.
    fn session_at(&self, now: Duration, now_ms: u64, age_max: Duration, seen: Option<Token>) -> Option<Session> {
        let age = Duration::from_millis(self.session.age_ms) + now.saturating_sub(self.read_at);
        let is_live = now_ms < self.session.idle_deadline_ms.min(self.session.absolute_deadline_ms);
        if age > age_max || !is_live || seen.is_some_and(|seen| !self.shows.covers(seen)) {
            return None;
        }
        Some(Session { age_ms: millis(age), ..self.session.clone() })
    }
}

/// What a kept session needs in memory.
fn memory_bytes(session: &Session) -> usize {
    let pairs = session.owner.iter().flat_map(|owner| &owner.labels).chain(&session.fields);
    OVERHEAD_BYTES + pairs.map(|(name, value)| PAIR_OVERHEAD_BYTES + name.len() + value.len()).sum::<usize>()
}

/// The length of all names and values.
fn length(fields: &BTreeMap<Bytes, Bytes>) -> u64 {
    fields.iter().map(|(name, value)| (name.len() + value.len()) as u64).sum()
}

impl Generation {
    fn remove(&mut self, id: &SessionId) -> Option<Kept> {
        let kept = self.sessions.remove(id)?;
        self.bytes -= kept.bytes;
        Some(kept)
    }
}

impl Reading<'_> {
    /// Keeps what was read, unless it has changed since.
    pub fn keep(self, session: &Session, shows: Token) {
        // Nodes do not tell of all changes to sessions that another store decides on.
        if !shows.is_of_other_store() {
            let kept = Kept::new(session, shows, self.began);
            self.keep_copy(kept);
        }
    }

    fn keep_copy(self, kept: Kept) {
        let mut state = self.cache.state.lock();
        let shows_all = |reads: &Reads| {
            reads.changes == self.changes && reads.shown_by.is_none_or(|least| kept.shows.covers(least))
        };
        if state.reads.get(self.id).is_some_and(shows_all) {
            self.cache.keep(&mut state, kept);
        }
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock();
        if let Some(reads) = state.reads.get_mut(self.id) {
            reads.under_way -= 1;
            if reads.under_way == 0 {
                state.reads.remove(self.id);
            }
        }
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        self.cache.on_change(self.id, self.shown_by);
    }
}

impl Patching<'_> {
    /// Ends a patch that nodes have answered, at `now_ms` by their time. The session stays in the cache if nobody else has changed it.
    pub fn end(self, answer: &v1::WriteResponse, now_ms: u64) {
        let Self { mut writing, reading, patched } = self;
        let (Ok(shows), Some(kept)) = (answer.token.parse::<Token>(), patched) else { return };
        // Otherwise it is forgotten, whatever is kept: when a namespace goes back to another store, versions begin anew, and what is
        // kept may seem to be later than the patch.
        if answer.stored_as_sent && shows == kept.shows.successor() {
            writing.shown_by = Some(shows);
            reading.keep_copy(kept.answered(shows, answer, now_ms));
        }
    }
}

#[cfg(test)]
mod tests;

//! Session fields that are on disk only ("cold"): loaded before they are needed, evicted when memory is short.

use super::{Sessions, engine_rows, write_waits::Period};
use crate::trace::{Reason, waiting};
use parking_lot::Mutex;
use sojourn_core::{
    Answer, Command, Fields, Key, NamespaceId, Query, Record, Stamp, State,
    query::Filter,
    state::{ColdSession, EVICTION_LOOKS_MAX},
};
use sojourn_storage::engine::{GroupRows, GroupStorage};
use std::{io, sync::Arc};
use tokio::{sync::RwLock, time::Instant};

/// The shard's part of the engine, and a lock that prevents its content from being replaced while it is read.
pub(super) struct ColdFields {
    pub part: GroupStorage,
    pub replaced: RwLock<()>,
    /// When fields were last loaded for an entry, while the entries after it waited.
    warmed: Mutex<Option<Period>>,
}

impl ColdFields {
    /// Reads cold fields from `part`.
    pub fn new(part: GroupStorage) -> Self {
        Self { part, replaced: RwLock::default(), warmed: Mutex::default() }
    }

    /// Evicts fields if the node exceeds its memory budget.
    pub fn make_room(&self, state: &mut State) {
        let memory = self.part.memory();
        let grown_bytes = state.hot_bytes().saturating_sub(memory.bytes());
        let excess = memory.report(state.hot_bytes());
        if excess > 0 {
            state.evict_after_growth(excess, grown_bytes);
            memory.report(state.hot_bytes());
        }
    }
}

impl Sessions {
    /// Evicts some fields if the node exceeds its memory budget. Applying an entry does that too, but there may be none, and it
    /// gives up sooner.
    pub fn evict_excess(&self) {
        let (memory, mut state) = (self.cold_fields.part.memory(), self.state.write());
        let excess = memory.report(state.hot_bytes());
        state.evict_fields(excess, EVICTION_LOOKS_MAX);
        memory.report(state.hot_bytes());
    }

    /// Answers a read at `now`. Also returns the session's key if the session was treated as ended because its
    /// deadline has passed, although no entry has logged that yet.
    ///
    /// # Errors
    /// The engine does not return fields that it should have.
    pub async fn query(&self, now: Stamp, query: &Query) -> io::Result<(Answer, Option<Key>)> {
        if let Query::Count { namespace, filter } = query
            && *filter != Filter::default()
        {
            return Ok((Box::pin(self.count(now, *namespace, filter)).await, None));
        }
        if let Query::Slots { .. } = query {
            return Ok((Box::pin(self.slots(now, query)).await?, None));
        }
        loop {
            let cold = {
                let known = self.touches.known();
                let state = self.state.read();
                let cold = state.cold_for_queries([query]);
                if cold.is_empty() {
                    return Ok(state.query(now, &|key, record| known.deadline(now, &state, key, record), query));
                }
                cold
            };
            let _as_it_is = self.cold_fields.replaced.read().await;
            let fetched = Box::pin(self.fetch(&cold)).await?;
            let known = self.touches.known();
            let mut state = self.state.write();
            self.restore(&mut state, &cold, fetched)?;
            // Answered before fields are evicted: there is always enough memory for one session at a time.
            let answer = state
                .cold_for_queries([query])
                .is_empty()
                .then(|| state.query(now, &|key, record| known.deadline(now, &state, key, record), query));
            self.cold_fields.make_room(&mut state);
            if let Some(answer) = answer {
                return Ok(answer);
            }
        }
    }

    /// Whether a read would wait for the disk or for the log, or would return more than `bytes_max`.
    pub fn is_slow(&self, now: Stamp, query: &Query, bytes_max: u64) -> bool {
        self.state.read().is_slow(now, query, bytes_max)
    }

    /// Answers a query for the sessions of slots that are moving, with all fields.
    async fn slots(&self, now: Stamp, query: &Query) -> io::Result<Answer> {
        let answer = self.state.read().query(now, &|_, _| None, query).0;
        let Answer::Slots(mut page) = answer else { return Ok(answer) };
        for (key, record) in std::mem::take(&mut page.records) {
            let record =
                if record.is_cold() { self.whole(&key).await?.map(Arc::unwrap_or_clone) } else { Some(record) };
            page.records.extend(record.map(|record| (key, record)));
        }
        Ok(Answer::Slots(page))
    }

    /// Counts page by page, so that writes do not have to wait for the whole count.
    async fn count(&self, now: Stamp, namespace: NamespaceId, filter: &Filter) -> Answer {
        let (mut sessions, mut bytes, mut from) = (0, 0, None);
        loop {
            let (counted, next) = {
                let known = self.touches.known();
                let state = self.state.read();
                let touched = |key: &Key, record: &Record| known.deadline(now, &state, key, record);
                state.count_page(now, &touched, namespace, filter, from)
            };
            sessions += counted.sessions;
            bytes += counted.bytes;
            if next.is_none() {
                return Answer::Total { sessions, bytes, expiring: None };
            }
            from = next;
            tokio::task::yield_now().await;
        }
    }

    /// Loads the cold fields that `commands` need. They stay in memory until the commands are applied, even beyond
    /// the memory budget.
    pub(super) async fn fetch_for(&self, commands: &[Command]) -> io::Result<()> {
        let cold = self.state.read().cold_for_commands(commands);
        if cold.is_empty() {
            return Ok(());
        }
        let began = Instant::now();
        let _as_it_is = self.cold_fields.replaced.read().await;
        let fetched = self.fetch(&cold).await?;
        *self.cold_fields.warmed.lock() = Some((began, Instant::now()));
        let mut state = self.state.write();
        self.restore(&mut state, &cold, fetched)?;
        state.pin_fields(cold.into_iter().map(|session| session.key));
        Ok(())
    }

    /// When this shard last waited for its disk to apply an entry.
    pub(super) fn warmed(&self) -> Option<Period> {
        *self.cold_fields.warmed.lock()
    }

    pub(super) async fn fetch(&self, cold: &[ColdSession]) -> io::Result<Vec<Option<Fields>>> {
        let keys: Vec<Key> = cold.iter().map(|session| session.key.clone()).collect();
        let read = move |stored: &GroupRows| keys.iter().map(|key| engine_rows::read_fields(stored, key)).collect();
        waiting(Reason::Disk, self.cold_fields.part.read(read)).await
    }

    fn restore(&self, state: &mut State, cold: &[ColdSession], fetched: Vec<Option<Fields>>) -> io::Result<()> {
        for (session, fields) in cold.iter().zip(fetched) {
            match fields {
                Some(fields) => state.restore_fields(session, fields),
                None if state.is_still(session) => return Err(self.lost()),
                None => {}
            }
        }
        Ok(())
    }

    /// Reports fields that the engine should have.
    pub(super) fn lost(&self) -> io::Error {
        let text = "the storage engine is missing the fields of a session";
        self.cold_fields.part.corruption.raise(text);
        io::Error::new(io::ErrorKind::InvalidData, text)
    }
}

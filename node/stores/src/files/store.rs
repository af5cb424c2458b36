//! Reads and writes the files of session-file-store, on threads that may block.

use super::{
    contents::{Contents, Form, Rules},
    directory::Directory,
};
use crate::{
    Found, Health, ScanPage, SessionStore, StoreError, StoredSession, blocking::Threads, clock::now_ms,
    limiter::Deadline,
};
use async_trait::async_trait;
use parking_lot::Mutex;
use sojourn_core::Stamp;
use std::{sync::Arc, time::Duration};

/// A directory of sessions.
pub struct FileStore {
    files: Arc<Files>,
    threads: Threads,
}

struct Files {
    directory: Directory,
    rules: Rules,
    /// The ids in order, while somebody pages through them: reading a large directory again for each page would take ages.
    listed: Mutex<Option<Arc<Vec<String>>>>,
}

impl FileStore {
    /// A store that looks at the directory when it is first used.
    pub fn new(directory: Directory, rules: Rules, timeout: Duration) -> Self {
        Self { files: Arc::new(Files { directory, rules, listed: Mutex::default() }), threads: Threads::new(timeout) }
    }

    async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce(&Files, &Deadline) -> Result<R, StoreError> + Send + 'static,
    ) -> Result<R, StoreError> {
        let files = self.files.clone();
        self.threads.run(move |call| work(&files, call)).await?
    }
}

#[async_trait]
impl SessionStore for FileStore {
    async fn get(&self, ids: &[Box<[u8]>]) -> Result<Vec<Found>, StoreError> {
        let files = self.files.clone();
        self.threads.each(ids.to_vec(), move |id| files.get(&id)).await?.into_iter().collect()
    }

    async fn set(&self, id: &[u8], session: &StoredSession) -> Result<(), StoreError> {
        let (id, session) = (id.to_vec(), session.clone());
        self.run(move |files, call| files.set(&id, &session, call)).await
    }

    async fn touch(&self, id: &[u8], deadline: Option<Stamp>) -> Result<bool, StoreError> {
        let id = id.to_vec();
        self.run(move |files, call| files.touch(&id, deadline, call)).await
    }

    async fn destroy(&self, ids: &[Box<[u8]>]) -> Result<(), StoreError> {
        let ids = ids.to_vec();
        self.run(move |files, call| {
            ids.iter().try_for_each(|id| call.check().and_then(|()| files.directory.remove(id)))
        })
        .await
    }

    async fn scan(&self, from: Option<&str>, count: usize) -> Result<ScanPage, StoreError> {
        let from = from.map(str::to_owned);
        self.run(move |files, _| files.scan(from.as_deref(), count.max(1))).await
    }

    async fn count(&self) -> Result<u64, StoreError> {
        self.run(|files, _| Ok(files.directory.ids()?.len() as u64)).await
    }

    async fn check(&self) -> Result<Health, StoreError> {
        self.run(|files, _| {
            files.directory.check()?;
            Ok(Health { version: "a directory of session-file-store".to_owned(), ..Health::default() })
        })
        .await
    }
}

impl Files {
    /// The contents of a session's file, or what else there is.
    fn read(&self, id: &[u8]) -> Result<Result<Contents, Found>, StoreError> {
        let unreadable = |reason: &str| Ok(Err(Found::Unreadable(reason.to_owned())));
        let file = match self.directory.read(id) {
            Ok(Some(file)) => file,
            Ok(None) => return Ok(Err(Found::Nothing)),
            Err(StoreError::Unfit(_)) => return unreadable("it is not a regular file"),
            Err(error) => return Err(error),
        };
        let Ok(file) = String::from_utf8(file) else { return unreadable("its file is not valid UTF-8") };
        match Contents::read(&file, &self.rules) {
            Ok(contents) if contents.deadline(&self.rules).is_some_and(|end| end < now_ms()) => Ok(Err(Found::Nothing)),
            Ok(contents) => Ok(Ok(contents)),
            Err(reason) => unreadable(reason),
        }
    }

    fn get(&self, id: &[u8]) -> Result<Found, StoreError> {
        Ok(match self.read(id)? {
            Ok(contents) => {
                let deadline = contents.deadline(&self.rules);
                Found::Session(StoredSession::value(contents.into_json()?, deadline))
            }
            Err(other) => other,
        })
    }

    fn set(&self, id: &[u8], session: &StoredSession, call: &Deadline) -> Result<(), StoreError> {
        let json = session
            .as_value()
            .ok_or_else(|| StoreError::Unfit("it has multiple fields instead of a single JSON value".to_owned()))?;
        let usual = if self.rules.sealer.is_some() { Form::Sealed } else { Form::Plain };
        let form = self.directory.read(id)?.and_then(|old| Form::of(&old)).unwrap_or(usual);
        if self.rules.sealer.as_ref().is_some_and(|sealer| !sealer.has_opened()) {
            // Any other file shows how the application seals.
            self.directory.ids()?.first().map(|id| self.read(id.as_bytes())).transpose()?;
        }
        self.directory.write(id, &Contents::new(json, form)?.write(session.deadline, &self.rules)?, call)
    }

    fn touch(&self, id: &[u8], deadline: Option<Stamp>, call: &Deadline) -> Result<bool, StoreError> {
        let Ok(contents) = self.read(id)? else { return Ok(false) };
        self.directory.write(id, &contents.write(deadline, &self.rules)?, call)?;
        Ok(true)
    }

    fn scan(&self, from: Option<&str>, count: usize) -> Result<ScanPage, StoreError> {
        let known = self.listed.lock().clone();
        let ids = match known {
            Some(ids) if from.is_some() => ids,
            // The beginning, or the first page after a restart.
            _ => Arc::new(self.directory.ids()?),
        };
        let begin = from.map_or(0, |from| ids.partition_point(|id| id.as_str() <= from));
        let page = &ids[begin..ids.len().min(begin + count)];
        let next = page.last().filter(|_| begin + page.len() < ids.len()).cloned();
        let page = page.iter().map(|id| id.as_bytes().into()).collect();
        *self.listed.lock() = next.is_some().then_some(ids);
        Ok(ScanPage { ids: page, next })
    }
}

//! The audit log: who did what from where.
//!
//! Each node records what is asked of it, in files of its own. An action that changes something is on disk before it is carried
//! out, so a disk that is full stops administration. Sessions do not depend on the log.

mod chain;
mod date;
mod ending;
mod line;
mod read;
mod repeats;
mod request;
#[cfg(test)]
mod tests;
mod verify;
mod writer;

pub use chain::AuditOptions;
pub use date::rfc3339;
pub use ending::Ending;
pub use line::{Entry, LOGIN, Line, Outcome, PORT, Target, Who};
pub use read::{Page, Wanted};
pub use request::{Fields, target};
pub use verify::{Checker, Flaw, Report};

use line::Draft;
use parking_lot::Mutex;
use repeats::{Repeats, TOGETHER};
use sojourn_storage::env::{Disk, Env};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::{mpsc, oneshot};
use writer::{End, Job};

/// How many lines wait to be written; whoever has another one waits, too.
const QUEUE_MAX: usize = 1_024;

/// Why something is not in the log. [`AuditError::mend`] says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuditError {
    /// There is no room.
    #[error("cannot write the audit log in {0}: the disk is full")]
    Full(PathBuf),
    /// The disk or the file system failed.
    #[error("cannot access the audit log in {directory}: {reason}")]
    Disk {
        /// The log's directory.
        directory: PathBuf,
        /// What the file system says.
        reason: String,
    },
    /// The log was closed.
    #[error("the audit log is closed because the node is shutting down")]
    Closed,
}

impl AuditError {
    fn of(directory: &Path, error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full(directory.to_owned()),
            _ => Self::Disk { directory: directory.to_owned(), reason: error.to_string() },
        }
    }

    /// What to do about it.
    pub fn mend(&self) -> &'static str {
        match self {
            Self::Full(_) => {
                "free space on that disk, then try again; session requests are not blocked by the audit log"
            }
            Self::Disk { .. } => {
                "fix the directory or its disk, then try again; session requests are not blocked by the audit log"
            }
            Self::Closed => "use another node",
        }
    }
}

/// The audit log of a node. Cheap to clone.
#[derive(Clone)]
pub struct Audit(Arc<Inner>);

struct Inner {
    env: Env,
    options: AuditOptions,
    jobs: mpsc::Sender<Job>,
    end: End,
    repeats: Mutex<Repeats>,
    /// Files are read by one request at a time, since each may take some memory.
    reading: tokio::sync::Mutex<()>,
}

impl Audit {
    /// Opens the log, and creates it if there is none. If that fails, the node's own log says so, and it is tried again for each
    /// record.
    pub fn open(env: &Env, options: AuditOptions) -> Self {
        let (jobs, queue) = mpsc::channel(QUEUE_MAX);
        let end = End::default();
        let writer = writer::run(env.clone(), options.clone(), end.clone(), queue);
        env.spawn.spawn_blocking("audit", Box::pin(writer));
        let (repeats, reading) = (Mutex::new(Repeats::new(env.clock.boot())), tokio::sync::Mutex::default());
        Self(Arc::new(Inner { env: env.clone(), options, jobs, end, repeats, reading }))
    }

    /// The name of the node whose log this is.
    pub fn node(&self) -> &str {
        &self.0.options.node
    }

    /// Records an entry and returns the number of its line, which is durable then.
    ///
    /// # Errors
    /// The entry is not recorded: what it is about must not be done.
    pub async fn record(&self, entry: Entry) -> Result<u64, AuditError> {
        self.ask(|told| Job::Write(Draft::once(entry), Some(told))).await
    }

    /// As [`Audit::record`] for requests of which one follows the other, such as the pages of an export. Returns `None` without a
    /// line of its own if there was one for an equal entry in the last seconds.
    ///
    /// # Errors
    /// As [`Audit::record`].
    pub async fn record_first(&self, entry: &Entry) -> Result<Option<u64>, AuditError> {
        let entry = entry.clone().shortened();
        if self.0.repeats.lock().is_recorded(&entry) {
            return Ok(None);
        }
        let number = self.record(entry.clone()).await?;
        let has_to_tell = self.0.repeats.lock().remember(entry);
        self.tell_later(has_to_tell);
        Ok(Some(number))
    }

    /// Records how something ended that line `begun` had announced. Does not wait, since it is done anyway.
    pub fn conclude(&self, begun: u64, entry: Entry) {
        let draft = Draft { begun: Some(begun), ..Draft::once(entry) };
        if self.0.jobs.try_send(Job::Write(draft, None)).is_err() {
            tracing::warn!(begun, "outcome of an action not recorded: the audit log is overloaded or closed");
        }
    }

    /// Counts an entry that may come very often, such as a refused login. There is one line for all equal ones of ten seconds.
    /// Those that clients cause name a [`PORT`], and have a line each only while there are few.
    /// Never blocks.
    pub fn note(&self, entry: Entry) {
        let has_to_tell = self.0.repeats.lock().count(entry.shortened());
        self.tell_later(has_to_tell);
    }

    fn tell_later(&self, has_to_tell: bool) {
        if has_to_tell {
            let log = Arc::downgrade(&self.0);
            self.0.env.spawn("audit-repeats", async move {
                tokio::time::sleep(TOGETHER).await;
                if let Some(log) = log.upgrade() {
                    Self(log).tell_repeats().await;
                }
            });
        }
    }

    async fn tell_repeats(&self) {
        let counts = self.0.repeats.lock().take(self.0.env.clock.boot());
        for (entry, count) in counts {
            let draft = Draft { count, ..Draft::once(entry) };
            // Fails only if the log is closed.
            let _closed = self.0.jobs.send(Job::Write(draft, None)).await;
        }
    }

    /// Writes down what was counted, and records nothing from then on.
    pub async fn close(&self) {
        self.tell_repeats().await;
        // An error was told in the node's own log.
        let _told = self.ask(Job::Close).await;
    }

    /// Finds lines.
    ///
    /// # Errors
    /// The log cannot be read.
    pub async fn page(&self, wanted: Wanted) -> Result<Page, AuditError> {
        self.read(move |disk, directory, end| {
            let end = end.lock().as_ref().map_or(0, |end| end.number);
            read::page(disk, directory, &wanted, end)
        })
        .await
    }

    /// Checks the whole log.
    ///
    /// # Errors
    /// The log cannot be read.
    pub async fn verify(&self) -> Result<Report, AuditError> {
        self.read(|disk, directory, end| verify::verify(disk, directory, || end.lock().clone())).await
    }

    /// Reads files on a thread of its own.
    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Disk, &Path, &End) -> io::Result<T> + Send + 'static,
    ) -> Result<T, AuditError> {
        let _alone = self.0.reading.lock().await;
        self.ask(Job::Flush).await?;
        let (tell, told) = oneshot::channel();
        let (disk, directory, end) = (self.0.env.disk.clone(), self.0.options.directory.clone(), self.0.end.clone());
        let reader = async move {
            let read = work(&*disk, &directory, &end).map_err(|error| AuditError::of(&directory, &error));
            // Whoever asked may have gone.
            let _heard = tell.send(read);
        };
        self.0.env.spawn.spawn_blocking("audit-reader", Box::pin(reader));
        told.await.map_err(|_| AuditError::Closed)?
    }

    async fn ask<T>(&self, job: impl FnOnce(oneshot::Sender<Result<T, AuditError>>) -> Job) -> Result<T, AuditError> {
        let (tell, told) = oneshot::channel();
        self.0.jobs.send(job(tell)).await.map_err(|_| AuditError::Closed)?;
        told.await.map_err(|_| AuditError::Closed)?
    }
}

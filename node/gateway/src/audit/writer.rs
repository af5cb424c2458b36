//! Writes the audit log on a thread of its own. Whoever waits for a line shares its sync with those who came meanwhile.

use super::{
    AuditError, AuditOptions,
    chain::Chain,
    line::{Draft, Link},
};
use parking_lot::Mutex;
use sojourn_storage::env::Env;
use std::{io, sync::Arc};
use tokio::sync::{mpsc, oneshot};

/// How many lines are written at once.
const BATCH_MAX: usize = 16;

/// The last durable line; `None` while the log cannot be opened.
pub type End = Arc<Mutex<Option<Link>>>;

/// What the writer is asked to do.
pub enum Job {
    /// Writes a line, and tells its number if somebody waits for it.
    Write(Draft, Option<oneshot::Sender<Result<u64, AuditError>>>),
    /// Writes what came before, and tells whether the log can be read.
    Flush(oneshot::Sender<Result<(), AuditError>>),
    /// The same, and writes nothing more.
    Close(oneshot::Sender<Result<(), AuditError>>),
}

/// Writes what comes in until it is told to close, or nobody is left to ask.
pub async fn run(env: Env, options: AuditOptions, end: End, mut jobs: mpsc::Receiver<Job>) {
    let mut writer = Writer { env, options, chain: None, end, is_failing: false };
    // At the start, so that a person hears of trouble before the first action is refused.
    let _told = writer.write(Vec::new()).await;
    while let Some(first) = jobs.recv().await {
        let (mut drafts, mut waiting, mut flushed, mut is_closed) = (Vec::new(), Vec::new(), None, false);
        let mut next = Some(first);
        while let Some(job) = next {
            match job {
                Job::Write(draft, told) => {
                    drafts.push(draft);
                    waiting.push(told);
                }
                Job::Flush(told) => flushed = Some(told),
                Job::Close(told) => (flushed, is_closed) = (Some(told), true),
            }
            next = if drafts.len() < BATCH_MAX && flushed.is_none() { jobs.try_recv().ok() } else { None };
        }
        let written = writer.write(drafts).await;
        // Whoever asked may have gone.
        for (at, told) in waiting.into_iter().enumerate() {
            let number = written.as_ref().map(|numbers| numbers[at]).map_err(Clone::clone);
            let _heard = told.map(|told| told.send(number));
        }
        let opened = if writer.chain.is_some() { Ok(()) } else { written.map(drop) };
        let _heard = flushed.map(|told| told.send(opened));
        if is_closed {
            return;
        }
    }
}

struct Writer {
    env: Env,
    options: AuditOptions,
    /// Opened when it is needed, so that a disk that was full or away is no reason to restart the node.
    chain: Option<Chain>,
    end: End,
    is_failing: bool,
}

impl Writer {
    async fn write(&mut self, drafts: Vec<Draft>) -> Result<Vec<u64>, AuditError> {
        let written = self.append(&drafts).await;
        match &written {
            Ok(_) if std::mem::take(&mut self.is_failing) => tracing::info!("audit log is writable again"),
            Err(error) if !std::mem::replace(&mut self.is_failing, true) => {
                tracing::error!(%error, "cannot write the audit log; rejecting admin requests until it recovers");
            }
            Ok(_) | Err(_) => {}
        }
        written.map_err(|error| AuditError::of(&self.options.directory, &error))
    }

    async fn append(&mut self, drafts: &[Draft]) -> io::Result<Vec<u64>> {
        let chain = match &mut self.chain {
            Some(chain) => chain,
            None => self.chain.insert(Chain::open(&self.env, &self.options)?),
        };
        if drafts.is_empty() {
            *self.end.lock() = Some(chain.end().clone());
            return Ok(Vec::new());
        }
        let numbers = chain.append(drafts).await?;
        *self.end.lock() = Some(chain.end().clone());
        // Only after the line that says so can be seen, since somebody may be verifying the log.
        chain.remove_outdated();
        Ok(numbers)
    }
}

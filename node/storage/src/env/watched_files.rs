//! Notices when files change that a node reads while it runs. They are polled, because not all file systems report changes.

use super::{Env, FileMark};
use std::{path::PathBuf, time::Duration};
use tokio::sync::Notify;

/// How often the files are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(3);

/// Of the whole process, as the signal is that asks for it.
static READ_ANEW: Notify = Notify::const_new();

/// Has all watched files read anew at once, whether they have changed or not.
pub fn read_watched_files() {
    READ_ANEW.notify_waiters();
}

/// Files that are read together.
pub struct WatchedFiles {
    env: Env,
    paths: Vec<PathBuf>,
    seen: Vec<Option<FileMark>>,
}

impl WatchedFiles {
    /// Begins to watch. Do that before the files are read, so that one which changes meanwhile is read again.
    pub fn new(env: &Env, paths: impl IntoIterator<Item = PathBuf>) -> Self {
        let mut files = Self { env: env.clone(), paths: paths.into_iter().collect(), seen: Vec::new() };
        files.seen = files.marks();
        files
    }

    /// Waits for a few seconds at most. Returns whether the files have to be read anew.
    pub async fn look(&mut self) -> bool {
        let is_asked = tokio::time::timeout(LOOK_EVERY, READ_ANEW.notified()).await.is_ok();
        let marks = self.marks();
        std::mem::replace(&mut self.seen, marks) != self.seen || is_asked
    }

    fn marks(&self) -> Vec<Option<FileMark>> {
        self.paths.iter().map(|path| self.env.disk.mark(path).ok()).collect()
    }
}

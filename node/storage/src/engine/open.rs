//! Opens a node's storage engine, and gives each Raft group access to its part of it.

use super::{Engine, FileEngine, FjallEngine, Memory, MemoryShare, Readers, Visit, blocking};
use crate::{
    env::{CorruptionAlarm, Env},
    log::GroupId,
};
use std::{io, path::PathBuf, sync::Arc};

/// Which engine to use, its directory, and the memory budget for sessions.
#[derive(Clone, Debug)]
pub struct StorageOptions {
    /// Which engine.
    pub kind: EngineKind,
    /// Its directory.
    pub directory: PathBuf,
    /// The most memory that session fields may take, in bytes. Beyond it, the fields of the least recently used
    /// sessions are kept on disk only. What is needed to find a session (its key, times and owner) always stays in
    /// memory and is not counted.
    pub memory_bytes_max: u64,
}

/// The available engines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EngineKind {
    /// [`FjallEngine`], for real nodes.
    #[default]
    Fjall,
    /// [`FileEngine`], for simulations.
    Files,
}

impl StorageOptions {
    /// Options for simulations: [`FileEngine`] and unlimited memory.
    pub fn simulated(directory: impl Into<PathBuf>) -> Self {
        Self { kind: EngineKind::Files, directory: directory.into(), memory_bytes_max: u64::MAX }
    }
}

/// A node's storage engine, its reader threads and its memory budget. Cheap to clone.
#[derive(Clone)]
pub struct Storage {
    env: Env,
    engine: Arc<dyn Engine>,
    readers: Readers,
    memory: Arc<Memory>,
}

impl Storage {
    /// Opens the engine, blocking the caller.
    ///
    /// # Errors
    /// The files cannot be read or are damaged, or another process uses them.
    pub fn open(env: &Env, options: &StorageOptions) -> io::Result<Self> {
        let open = || -> io::Result<Arc<dyn Engine>> {
            match options.kind {
                EngineKind::Fjall => Ok(Arc::new(FjallEngine::open(&options.directory, env.corruption.clone())?)),
                EngineKind::Files => Ok(Arc::new(FileEngine::open(env.disk.clone(), &options.directory)?)),
            }
        };
        let engine = open().map_err(|error| {
            let directory = options.directory.display();
            io::Error::new(error.kind(), format!("cannot open the storage engine in {directory}: {error}"))
        })?;
        let memory = Memory::new(options.memory_bytes_max);
        Ok(Self { env: env.clone(), engine, readers: Readers::start(env), memory })
    }

    /// Closes the engine's files. Groups that are still in use get errors from then on.
    pub async fn close(&self) {
        let engine = self.engine.clone();
        let closed = blocking(&self.env, "engine-close", async move {
            engine.close();
            Ok(())
        });
        if let Err(error) = closed.await {
            tracing::warn!(%error, "the storage engine did not close cleanly");
        }
    }

    /// The engine itself.
    pub fn engine(&self) -> &Arc<dyn Engine> {
        &self.engine
    }

    /// The memory budget for session fields, and its use.
    pub fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    /// The part of the engine that belongs to `group`.
    pub fn part(&self, group: GroupId) -> GroupStorage {
        let (memory, corruption) = (MemoryShare::new(self.memory.clone()), self.env.corruption.clone());
        let rows = GroupRows { engine: self.engine.clone(), group };
        GroupStorage { rows, readers: self.readers.clone(), memory, corruption }
    }
}

/// One group's part of the storage engine.
pub struct GroupStorage {
    /// For threads that may block; others use [`Self::read`].
    pub rows: GroupRows,
    readers: Readers,
    memory: MemoryShare,
    /// For rows that are missing although they were written.
    pub corruption: CorruptionAlarm,
}

impl GroupStorage {
    /// Runs `job` without blocking the caller's thread.
    ///
    /// # Errors
    /// The error of `job`.
    pub async fn read<T: Send + 'static>(
        &self,
        job: impl FnOnce(&GroupRows) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let rows = self.rows.clone();
        self.readers.read(move || job(&rows)).await
    }

    /// This group's share of the memory budget for session fields.
    pub fn memory(&self) -> &MemoryShare {
        &self.memory
    }
}

/// Reads one group's rows as of the last write. Its methods block on the disk.
#[derive(Clone)]
pub struct GroupRows {
    engine: Arc<dyn Engine>,
    group: GroupId,
}

impl GroupRows {
    /// The value of `key`.
    ///
    /// # Errors
    /// The error of the disk.
    pub fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.engine.read(self.group, &[key.to_vec()])?.pop().flatten())
    }

    /// Visits the rows whose keys begin with `prefix`, in key order and as of one write.
    ///
    /// # Errors
    /// The error of the disk or of `visit`.
    pub fn scan(&self, prefix: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let mut end = prefix.to_vec();
        while end.pop_if(|last| *last == u8::MAX).is_some() {}
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        self.engine.view(self.group)?.scan(prefix, &end, visit)
    }
}

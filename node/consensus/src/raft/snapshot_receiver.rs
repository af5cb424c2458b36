//! Receives a snapshot for one group.
//!
//! The received part is kept under the snapshot's name, so that an interrupted transfer continues where it stopped.

use super::{
    snapshot::PieceHead,
    snapshot_file::{SYNC_BYTES, SnapshotFile, remove_if_present},
};
use bytes::Bytes;
use sojourn_storage::{
    engine::blocking,
    env::{DiskFile, Env},
    log::Pacer,
};
use std::{io, path::PathBuf, sync::Arc};

/// Receives one group's snapshot, piece by piece.
pub struct SnapshotReceiver {
    env: Env,
    pacer: Pacer,
    directory: PathBuf,
    partial: Option<Partial>,
}

#[derive(Clone)]
struct Partial {
    name: String,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    received: u64,
    synced: u64,
    pacer: Pacer,
}

impl Partial {
    async fn add(&mut self, piece: &[u8]) -> io::Result<()> {
        self.file.write_at(self.received, piece)?;
        self.received += piece.len() as u64;
        // Synced in small steps, because syncing much at once would delay the syncs of the log.
        if self.received - self.synced >= SYNC_BYTES {
            self.file.sync().await?;
            self.synced = self.received;
        }
        self.pacer.pass(piece.len());
        Ok(())
    }
}

impl SnapshotReceiver {
    /// Stores received pieces in `directory`, which has to exist.
    pub fn new(env: Env, pacer: Pacer, directory: PathBuf) -> Self {
        Self { env, pacer, directory, partial: None }
    }

    /// Stores a piece. Returns the offset at which to continue, or the complete snapshot.
    ///
    /// # Errors
    /// The error of the disk. Names that contain a path are refused.
    pub async fn take(&mut self, head: &PieceHead, piece: Bytes) -> io::Result<Result<SnapshotFile, u64>> {
        if head.name.is_empty() || head.name.contains(['/', '\\']) || head.name.starts_with('.') {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "invalid snapshot name"));
        }
        let mut partial = match &self.partial {
            Some(partial) if partial.name == head.name => partial.clone(),
            Some(_) | None => self.begin(&head.name)?,
        };
        if head.offset == partial.received && !piece.is_empty() {
            partial = blocking(&self.env, "snapshot-receive", async move {
                partial.add(&piece).await?;
                Ok(partial)
            })
            .await?;
        }
        if partial.received < head.length {
            let next = partial.received;
            self.partial = Some(partial);
            return Ok(Err(next));
        }
        self.partial = None;
        self.complete(partial, head.length).await.map(Ok)
    }

    /// Deletes a complete snapshot.
    ///
    /// # Errors
    /// The error of the disk.
    pub async fn remove(&self, file: SnapshotFile) -> io::Result<()> {
        let env = self.env.clone();
        blocking(&self.env, "snapshot-remove", async move { file.remove(&env).await }).await
    }

    /// Deletes what was received so far. A transfer that goes on begins anew.
    ///
    /// # Errors
    /// The error of the disk.
    pub fn give_up(&mut self) -> io::Result<()> {
        self.partial.take().map_or(Ok(()), |given_up| remove_if_present(&*self.env.disk, &given_up.path))
    }

    fn begin(&mut self, name: &str) -> io::Result<Partial> {
        self.give_up()?;
        let path = self.directory.join(format!("{name}.partial"));
        let file = self.env.disk.open(&path, true)?.into();
        let partial = Partial { name: name.to_owned(), path, file, received: 0, synced: 0, pacer: self.pacer.clone() };
        self.partial = Some(partial.clone());
        Ok(partial)
    }

    async fn complete(&self, partial: Partial, length: u64) -> io::Result<SnapshotFile> {
        let (disk, directory) = (self.env.disk.clone(), self.directory.clone());
        blocking(&self.env, "snapshot-receive", async move {
            partial.file.set_length(length)?;
            partial.file.sync().await?;
            let whole = directory.join(&partial.name);
            disk.rename(&partial.path, &whole)?;
            disk.sync_directory(&directory)?;
            SnapshotFile::open(&disk, &whole)
        })
        .await
    }
}

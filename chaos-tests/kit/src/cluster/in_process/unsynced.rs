//! A disk for nodes that live and die inside of a test. What they have written is there as long as the machine runs, so they need not
//! wait for syncs, and the space that their logs reserve need not be written.

use sojourn_storage::env::{Disk, DiskFile, DiskLock, Env, FileMark, RealDisk, RealEnv, SyncFuture};
use std::{io, path::Path, sync::Arc};

/// This machine with such a disk.
pub fn env() -> Env {
    Env { disk: Arc::new(UnsyncedDisk), ..RealEnv::current() }
}

struct UnsyncedDisk;

impl Disk for UnsyncedDisk {
    fn open(&self, path: &Path, create: bool) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(UnsyncedFile(RealDisk.open(path, create)?)))
    }

    fn read(&self, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
        RealDisk.read(path, bytes_max)
    }

    fn mark(&self, path: &Path) -> io::Result<FileMark> {
        RealDisk.mark(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(directory)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_directory(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_directory(&self, _directory: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        RealDisk.lock(path)
    }
}

struct UnsyncedFile(Box<dyn DiskFile>);

impl DiskFile for UnsyncedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(offset, bytes)
    }

    /// Files grow at their end only. What an earlier process left there goes.
    fn allocate(&self, offset: u64, length: u64) -> io::Result<()> {
        self.0.set_length(offset)?;
        self.0.set_length(offset + length)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.0.set_length(length)
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn sync(&self) -> SyncFuture<'_> {
        Box::pin(async { Ok(()) })
    }
}

//! Mounts that only the run sees, and that end with it.

use anyhow::Context;
use rustix::thread::{UnshareFlags, unshare_unsafe};
use sojourn_test_kit::run;
use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::NamedTempFile;

/// Proof that mounts do not affect the machine.
#[derive(Clone, Copy)]
pub struct Private(());

impl Private {
    /// Applies to this thread and to those that it starts from now on.
    pub fn enter() -> anyhow::Result<Self> {
        // SAFETY: this thread goes on sharing its file descriptors.
        #[allow(unsafe_code)]
        unsafe { unshare_unsafe(UnshareFlags::NEWNS) }.context("cannot create a mount namespace")?;
        run(Command::new("mount").args(["--make-rprivate", "/"]))?;
        Ok(Self(()))
    }

    pub fn bind(self, file: &Path, target: &str) -> anyhow::Result<()> {
        run(Command::new("mount").arg("--bind").arg(file).arg(target)).map(drop)
    }

    pub fn disk(self, path: PathBuf) -> anyhow::Result<Disk> {
        fs::create_dir_all(&path)?;
        run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=1g", "sojourn"]).arg(&path))?;
        Ok(Disk(path))
    }
}

/// A node's disk. It is in memory, so that nodes do not wait for each other's syncs.
pub struct Disk(PathBuf);

impl Disk {
    /// Fills it, until the result is dropped.
    pub fn fill(&self) -> anyhow::Result<NamedTempFile> {
        let (mut ballast, bytes) = (NamedTempFile::new_in(&self.0)?, vec![b'x'; 1 << 20]);
        while ballast.write_all(&bytes).is_ok() {}
        Ok(ballast)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A failure leaves only an empty directory behind.
        let _failed = run(Command::new("umount").arg("--lazy").arg(&self.0));
    }
}

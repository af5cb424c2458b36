//! A disk in memory that can be filled. Only this process and what it starts see it, and it ends with them.

use anyhow::Context;
use rustix::thread::{UnshareFlags, unshare_unsafe};
use sojourn_test_kit::run;
use std::{fs, io::Write, os::unix::fs::symlink, path::Path, process::Command};
use tempfile::{NamedTempFile, TempDir};

const SIZE: &str = "size=1g";

pub(super) struct SmallDisk(TempDir);

impl SmallDisk {
    /// Mounts one for this thread and for the threads that it starts from now on.
    pub fn mount() -> anyhow::Result<Self> {
        // SAFETY: this thread goes on sharing its open files.
        #[allow(unsafe_code)]
        unsafe { unshare_unsafe(UnshareFlags::NEWNS) }.context("only root may mount a small one")?;
        run(Command::new("mount").args(["--make-rprivate", "/"]))?;
        let place = tempfile::tempdir()?;
        run(Command::new("mount").args(["-t", "tmpfs", "-o", SIZE, "sojourn"]).arg(place.path()))?;
        Ok(Self(place))
    }

    /// Moves a directory here, and leaves a link in its place.
    pub fn take(&self, directory: &Path) -> anyhow::Result<()> {
        let here = self.0.path().join("data");
        run(Command::new("cp").arg("-a").arg(directory).arg(&here))?;
        fs::remove_dir_all(directory)?;
        Ok(symlink(here, directory)?)
    }

    /// Fills it, until what is returned is dropped.
    pub fn fill(&self) -> anyhow::Result<NamedTempFile> {
        let (mut ballast, bytes) = (NamedTempFile::new_in(self.0.path())?, vec![b'x'; 1 << 20]);
        while ballast.write_all(&bytes).is_ok() {}
        Ok(ballast)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Else an empty directory is left behind.
        let _busy = run(Command::new("umount").arg(self.0.path()));
    }
}

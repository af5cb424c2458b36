//! The interfaces of [`Env`], implemented with the operating system.

use super::{Clock, Disk, DiskFile, DiskLock, Env, FileMark, PlantedBugs, Random, Spawn, SyncFuture, Work, millis};
use rand::TryRng;
use std::{
    fs,
    io::{self, Read},
    os::unix::fs::{FileExt, MetadataExt},
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Builds the [`Env`] of a real node.
pub struct RealEnv;

impl RealEnv {
    /// An environment on the operating system; tasks run on the tokio runtime that calls this.
    pub fn current() -> Env {
        Env {
            clock: Arc::new(RealClock { workers: tokio::runtime::Handle::current().metrics().num_workers() }),
            disk: Arc::new(RealDisk),
            spawn: Arc::new(TokioSpawn { handle: tokio::runtime::Handle::current() }),
            random: Arc::new(OsRandom),
            corruption: super::CorruptionAlarm::default(),
            planted_bugs: PlantedBugs::default(),
        }
    }
}

/// `CLOCK_REALTIME` and `CLOCK_BOOTTIME`.
pub struct RealClock {
    /// Worker threads of the runtime.
    workers: usize,
}

impl Clock for RealClock {
    fn wall_ms(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis)
    }

    fn boot(&self) -> Duration {
        read(rustix::time::ClockId::Boottime)
    }

    fn processor_time(&self) -> Option<Duration> {
        Some(read(rustix::time::ClockId::ProcessCPUTime))
    }

    fn processors(&self) -> usize {
        self.workers
    }
}

fn read(clock: rustix::time::ClockId) -> Duration {
    let reading = rustix::time::clock_gettime(clock);
    let seconds = u64::try_from(reading.tv_sec).unwrap_or(0);
    let nanoseconds = u32::try_from(reading.tv_nsec).unwrap_or(0);
    Duration::new(seconds, nanoseconds)
}

struct OsRandom;

impl Random for OsRandom {
    fn next_u64(&self) -> u64 {
        // A node without random numbers must not issue session ids.
        #[allow(clippy::expect_used)]
        rand::rngs::SysRng.try_next_u64().expect("the operating system's random number generator failed")
    }
}

struct TokioSpawn {
    handle: tokio::runtime::Handle,
}

impl Spawn for TokioSpawn {
    fn spawn(&self, _name: &'static str, work: Work) {
        drop(self.handle.spawn(work));
    }

    fn spawn_blocking(&self, name: &'static str, work: Work) {
        let started =
            std::thread::Builder::new().name(name.to_owned()).spawn(move || futures::executor::block_on(work));
        if let Err(error) = started {
            tracing::error!(%error, name, "cannot start a thread; raise the process's thread limit");
            std::process::abort();
        }
    }

    fn rest(&self, time: Duration) -> Work {
        Box::pin(async move { std::thread::sleep(time) })
    }

    fn pause(&self, time: Duration) {
        std::thread::sleep(time);
    }

    fn discard(&self, what: Box<dyn Send>) {
        self.spawn_blocking("discard", Box::pin(async move { drop(what) }));
    }

    fn discard_in_steps(&self, mut step: Box<dyn FnMut() -> bool + Send>) {
        drop(self.handle.spawn(async move {
            while step() {
                tokio::task::yield_now().await;
            }
        }));
    }
}

/// The operating system's file system.
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, create: bool) -> io::Result<Box<dyn DiskFile>> {
        let file = fs::OpenOptions::new().read(true).write(true).create(create).truncate(false).open(path)?;
        Ok(Box::new(RealFile(file)))
    }

    fn read(&self, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
        let file = fs::File::open(path)?;
        if file.metadata()?.len() > bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let mut bytes = Vec::new();
        file.take(bytes_max).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn mark(&self, path: &Path) -> io::Result<FileMark> {
        let metadata = fs::metadata(path)?;
        // The inode number is included because a file moved into another one's place may have the same age and
        // length. The time is that of the last change of contents or rights: who may read a file at last reads it.
        let changed = metadata.ctime().cast_unsigned().wrapping_mul(1_000_000_000);
        let changed = changed.wrapping_add(metadata.ctime_nsec().cast_unsigned());
        Ok(FileMark { length_bytes: metadata.len(), state: u128::from(metadata.ino()) << 64 | u128::from(changed) })
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort();
        Ok(names)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        fs::File::open(directory)?.sync_all()
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        let file = fs::OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
        rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive)?;
        Ok(Box::new(file))
    }
}

struct RealFile(fs::File);

impl DiskFile for RealFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.0.read_at(&mut buffer[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn allocate(&self, offset: u64, length: u64) -> io::Result<()> {
        // Written, not only reserved: a write into an unwritten extent would cost a journal commit at each sync.
        const ZEROES: &[u8] = &[0; 1 << 16];
        let end = offset + length;
        for at in (offset..end).step_by(ZEROES.len()) {
            let step = usize::try_from(end - at).map_or(ZEROES.len(), |left| left.min(ZEROES.len()));
            self.0.write_all_at(&ZEROES[..step], at)?;
        }
        self.0.sync_data()
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn sync(&self) -> SyncFuture<'_> {
        Box::pin(async { self.0.sync_data() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use std::{os::unix::fs::PermissionsExt, thread};

    #[test]
    fn a_file_with_other_rights_has_another_mark() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("key");
        fs::write(&file, "secret").expect("written");
        let mark = || RealDisk.mark(&file).expect("a file");
        let before = mark();
        // File systems have clocks that move every few ms.
        let is_another = (0..1_000_000).any(|_| {
            fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("its own file");
            mark() != before
        });
        assert!(is_another);
    }

    #[tokio::test]
    async fn what_is_discarded_in_steps_leaves_others_their_turns() {
        const STEPS: usize = 10;
        let steps = Arc::new(Mutex::new(Vec::new()));
        let noted = steps.clone();
        RealEnv::current().spawn.discard_in_steps(Box::new(move || {
            let mut noted = noted.lock();
            noted.push(thread::current().id());
            noted.len() < STEPS
        }));
        let mut turns = 0;
        while steps.lock().len() < STEPS {
            tokio::task::yield_now().await;
            turns += 1;
        }
        assert!(turns > 1, "all steps came at once");
        assert_eq!(*steps.lock(), [thread::current().id(); STEPS]);
    }
}

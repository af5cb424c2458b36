//! The steward: prepares segments ahead of the writer and recycles those that are no longer needed.
//!
//! A segment gets its final name only after its header is durable, and segments are removed oldest first, one durable
//! step at a time. So recovery only ever has to accept a sequence of names without a gap.

use super::{
    LogFailure, LogOptions, OpenError, Shared, TaskGuard,
    format::SegmentHeader,
    state::{Renewal, Segment},
};
use crate::env::{Disk, DiskFile, Env};
use std::{
    io, mem,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

/// How many recycled files are kept for reuse; further ones are removed.
const SPARES_MAX: usize = 2;

/// How much of a new file is zeroed and synced at a time, unless the writer needs more. It is small because the
/// writer's own sync may have to wait for this one.
pub(super) const PIECE_BYTES: u64 = 256 << 10;

/// The same for the first file of a new log, for which its node waits. Whoever else writes to this disk may wait for one such piece.
const FIRST_PIECE_BYTES: u64 = 4 << 20;

/// After preparing a piece that the writer does not need yet, the disk is left alone for this many times as long as
/// the piece took. Nodes that share a disk often start together and would otherwise slow each other down.
const REST_FACTOR: u32 = 100;
const REST_MAX: Duration = Duration::from_millis(200);

/// How often a rest is interrupted to check whether the writer needs space soon.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Space is prepared this many times as fast as the writer fills its segment, until one whole segment is ready. That
/// is early enough for the largest entries. A second one is ready by the time the writer's segment is full.
const PACE: u64 = 4;

pub(super) async fn run(shared: Arc<Shared>) {
    let guard = TaskGuard { shared: &shared, name: "prepare" };
    let mut spares = Spares::default();
    // Space is asked for several times a second until there is some. Lines that say so would themselves fill the disk.
    let mut is_full = false;
    loop {
        match next(&shared, &mut spares) {
            Job::Wait => shared.steward_wake.notified().await,
            Job::Rest(rest) => shared.env.spawn.rest(rest).await,
            Job::End => break,
            Job::Full => {
                if !mem::replace(&mut is_full, true) {
                    let bytes_max = shared.options.log_bytes_max;
                    tracing::warn!(
                        bytes_max,
                        "the write-ahead log has reached log_bytes_max; appends will be rejected once its last segment \
                         is full"
                    );
                }
            }
            Job::Recycle(segment) => {
                if let Err(failure) = recycle(&shared, *segment, &mut spares.whole) {
                    shared.poison(failure);
                }
                shared.space_refused.store(false, Relaxed);
            }
            Job::Remove(spare) => {
                let disk = &*shared.env.disk;
                if let Err(error) = disk.remove(&spare).and_then(|()| disk.sync_directory(&shared.options.directory)) {
                    shared.poison(LogFailure::new("remove", &spare, &error));
                }
            }
            Job::Grow(bytes) => {
                if let Err(error) = spares.grow(&shared, bytes) {
                    if !mem::replace(&mut is_full, true) {
                        tracing::warn!(%error, "cannot allocate a write-ahead log segment; appends will be rejected \
                                                once the last segment is full");
                    }
                    shared.space_refused.store(true, Relaxed);
                }
            }
            Job::Prepare(sequence, spare) => match prepare(&shared.env, &shared.options, sequence, &spare).await {
                Ok(segment) => {
                    take_in(&shared, segment);
                    if mem::take(&mut is_full) {
                        tracing::info!("write-ahead log space is available again");
                    }
                }
                Err(failure) => shared.poison(failure),
            },
        }
    }
    drop(guard);
}

enum Job {
    Wait,
    Rest(Duration),
    End,
    /// Say that the log may not become larger.
    Full,
    Recycle(Box<Segment>),
    /// Delete a spare file.
    Remove(PathBuf),
    /// Extend the new file by this many bytes.
    Grow(u64),
    /// Turn a spare file into the segment with this sequence number.
    Prepare(u64, PathBuf),
}

fn next(shared: &Shared, spares: &mut Spares) -> Job {
    let options = &shared.options;
    let mut state = shared.state.lock();
    if state.closing || state.failure.is_some() {
        return Job::End;
    }
    if let Some(segment) = state.retired.pop_front() {
        return Job::Recycle(Box::new(segment));
    }
    if state.renewal == Renewal::Wanted {
        if let Some(spare) = spares.whole.pop() {
            return Job::Remove(spare);
        }
        state.renewal = Renewal::Through(state.ahead.back().map_or(state.current, |last| last.header.sequence));
        shared.writer_wake.notify_one();
    }
    if state.segments.keys().next().is_some_and(|oldest| state.renewal != Renewal::None && !state.is_old(*oldest)) {
        state.renewal = Renewal::None;
    }
    if state.ahead.len() >= options.segments_ahead || shared.space_refused.load(Relaxed) {
        return Job::Wait;
    }
    let used: u64 = state.segments.values().chain(&state.ahead).map(|segment| segment.header.capacity_bytes).sum();
    // Existing spares already count towards the limit; without one, a new file has to fit beside the rest.
    if used + spares.files().max(1) * options.segment_bytes > options.log_bytes_max {
        shared.space_refused.store(true, Relaxed);
        return Job::Full;
    }
    if let Some(spare) = spares.whole.pop() {
        let last = state.ahead.back().or(state.segments.values().next_back());
        return Job::Prepare(last.map_or(1, |segment| segment.header.sequence + 1), spare);
    }
    let ready = state.ahead.len() as u64 * options.segment_bytes + spares.growing.as_ref().map_or(0, |new| new.bytes);
    let wanted = PACE * state.offset;
    let beyond_one = wanted.saturating_sub(options.segment_bytes);
    let behind = (wanted - beyond_one + beyond_one / (PACE - 1)).saturating_sub(ready);
    if behind >= PIECE_BYTES {
        return Job::Grow(behind);
    }
    if state.is_old(state.current) {
        return Job::Grow(FIRST_PIECE_BYTES);
    }
    // One whole segment is ready. The next one grows as the writer advances, and the writer wakes this task for it.
    if !state.ahead.is_empty() {
        return Job::Wait;
    }
    let rest = spares.rest.min(LOOK_EVERY);
    spares.rest -= rest;
    if rest.is_zero() { Job::Grow(PIECE_BYTES) } else { Job::Rest(rest) }
}

fn take_in(shared: &Shared, segment: Segment) {
    let mut state = shared.state.lock();
    state.ahead.push_back(segment);
    state.queue_owed_purges(&shared.options);
    drop(state);
    shared.writer_wake.notify_one();
}

/// Files that are not segments yet, or no longer.
#[derive(Default)]
struct Spares {
    /// Files with the size of a segment.
    whole: Vec<PathBuf>,
    /// A new file that is still being extended to that size.
    growing: Option<Growing>,
    /// How long to leave the disk alone before the next piece.
    rest: Duration,
}

impl Spares {
    fn files(&self) -> u64 {
        self.whole.len() as u64 + u64::from(self.growing.is_some())
    }

    /// Extends the new file, creating it if there is none. After an error the file is gone.
    fn grow(&mut self, shared: &Shared, bytes: u64) -> io::Result<()> {
        let Shared { env, options, .. } = shared;
        let started = env.clock.boot();
        let mut growing = match self.growing.take() {
            Some(growing) => growing,
            None => Growing::begin(&*env.disk, &options.directory)?,
        };
        growing.grow(&*env.disk, bytes.min(options.segment_bytes - growing.bytes))?;
        if growing.bytes == options.segment_bytes {
            self.whole.push(growing.path);
        } else {
            self.growing = Some(growing);
        }
        self.rest = (env.clock.boot().saturating_sub(started) * REST_FACTOR).min(REST_MAX);
        Ok(())
    }
}

/// A file that is being filled with zeroes; `bytes` of them are on disk.
struct Growing {
    path: PathBuf,
    file: Box<dyn DiskFile>,
    bytes: u64,
}

impl Growing {
    fn begin(disk: &dyn Disk, directory: &Path) -> io::Result<Self> {
        let path = directory.join(format!("{SPARE_PREFIX}new"));
        let file = disk.open(&path, true)?;
        Ok(Self { path, file, bytes: 0 })
    }

    /// If the disk is full, removes the file, so that others on the same disk can use its space.
    fn grow(&mut self, disk: &dyn Disk, bytes: u64) -> io::Result<()> {
        self.file.allocate(self.bytes, bytes).inspect_err(|_| drop(disk.remove(&self.path)))?;
        self.bytes += bytes;
        Ok(())
    }
}

/// Creates the first segment of a log.
pub(super) async fn begin(env: &Env, options: &LogOptions) -> Result<Segment, OpenError> {
    let allocate = || {
        let mut file = Growing::begin(&*env.disk, &options.directory)?;
        while file.bytes < options.segment_bytes {
            file.grow(&*env.disk, FIRST_PIECE_BYTES.min(options.segment_bytes - file.bytes))?;
        }
        Ok(file.path)
    };
    let spare = allocate().map_err(OpenError::disk("allocate", segment_path(&options.directory, 1)))?;
    prepare(env, options, 1, &spare).await.map_err(|failure| OpenError::Disk {
        doing: failure.doing,
        path: failure.file.clone(),
        error: failure.as_io(),
    })
}

/// Turns a file of the right size into the next segment.
async fn prepare(env: &Env, options: &LogOptions, sequence: u64, spare: &Path) -> Result<Segment, LogFailure> {
    let failed = |doing, path: &Path| {
        let path = path.to_owned();
        move |error: io::Error| LogFailure::new(doing, &path, &error)
    };
    let (disk, directory) = (&*env.disk, &*options.directory);
    let file = disk.open(spare, false).map_err(failed("open", spare))?;
    let header = SegmentHeader { sequence, salt: env.random.next_u64(), capacity_bytes: options.segment_bytes };
    file.write_at(0, &header.encode()).map_err(failed("write", spare))?;
    file.sync().await.map_err(failed("sync", spare))?;
    let path = segment_path(directory, sequence);
    disk.rename(spare, &path).map_err(failed("rename", spare))?;
    disk.sync_directory(directory).map_err(failed("sync", directory))?;
    Ok(Segment { header, path, file: file.into(), highest: Default::default() })
}

/// Removes a retired segment from the log. Its file is reused only if nobody reads from it any more; otherwise it is
/// deleted.
fn recycle(shared: &Shared, segment: Segment, spares: &mut Vec<PathBuf>) -> Result<(), LogFailure> {
    let disk = &*shared.env.disk;
    let directory = &shared.options.directory;
    let Segment { header, path, file, .. } = segment;
    let fits = header.capacity_bytes == shared.options.segment_bytes && !shared.state.lock().is_old(header.sequence);
    let reusable = Arc::strong_count(&file) == 1 && fits;
    drop(file);
    if reusable && spares.len() < SPARES_MAX {
        let spare = directory.join(format!("{SPARE_PREFIX}{:016x}", header.sequence));
        disk.rename(&path, &spare).map_err(|error| LogFailure::new("rename", &path, &error))?;
        spares.push(spare);
    } else {
        disk.remove(&path).map_err(|error| LogFailure::new("remove", &path, &error))?;
    }
    shared.state.lock().counted.segments_recycled_total += 1;
    disk.sync_directory(directory).map_err(|error| LogFailure::new("sync", directory, &error))
}

/// How the names of files begin that are not part of the log.
pub(super) const SPARE_PREFIX: &str = "spare-";
const SEGMENT_SUFFIX: &str = ".segment";

/// The sequence number in the name of a segment; `None` for other files.
pub(super) fn sequence_of(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SEGMENT_SUFFIX).filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}

pub(super) fn segment_path(directory: &Path, sequence: u64) -> PathBuf {
    directory.join(format!("{sequence:016x}{SEGMENT_SUFFIX}"))
}

//! How figures went in the last hour, day and month: three rings of records of one size, in memory and on disk.
//!
//! They take 125 KB together, whatever happens. They are a help and no data: nothing waits for the disk, and records that a crash
//! has damaged or a full disk refused are missing.

use super::ring::{DAY, HOUR, MONTH, Record, Ring};
use crate::api::stats::StatsHistory;
use sojourn_storage::env::{Disk, DiskFile};
use std::{path::Path, sync::Arc};

/// The figures of a record. Their order is that on disk: another one comes last, and needs a line in [`FILES`].
pub const FIGURES: [&str; 15] = [
    "sessions",
    "average_bytes",
    "created_per_s",
    "expired_per_s",
    "destroyed_per_s",
    "reads_per_s",
    "writes_per_s",
    "read_p50_ms",
    "read_p99_ms",
    "write_p50_ms",
    "write_p99_ms",
    "lag_ms",
    "disk_percent",
    "alerts",
    "failed_per_s",
];

/// How the names of files begin, and how many figures their records have. All are read; the last is written.
const FILES: [(&str, usize); 2] = [("figures-1-", 14), ("figures-2-", FIGURES.len())];

/// The values of [`FIGURES`] at one moment; NaN for what is not known.
pub type Values = [f32; FIGURES.len()];

/// A record is its time in ms, then the values, all little-endian.
const RECORD_BYTES: usize = 8 + 4 * FIGURES.len();

/// How often [`History::add`] is called, in ms.
pub const STEP_MS: u64 = HOUR.step_ms;

/// Bytes that belong into a file at this place.
pub struct Unwritten {
    file: Arc<dyn DiskFile>,
    offset: u64,
    bytes: Vec<u8>,
}

impl Unwritten {
    /// Writes them. This may block.
    pub fn write(self) {
        if let Err(error) = self.file.write_at(self.offset, &self.bytes) {
            tracing::debug!(%error, "failed to write the dashboard history");
        }
    }
}

/// The rings.
pub struct History([StoredRing; 3]);

struct StoredRing {
    ring: Ring<{ FIGURES.len() }>,
    file: Option<Arc<dyn DiskFile>>,
}

impl History {
    /// Reads what the directory has. Without a disk to write to, it is kept in memory only.
    pub fn open(disk: &dyn Disk, directory: &Path) -> Self {
        Self([HOUR, DAY, MONTH].map(|span| {
            let (mut ring, mut file) = (Ring::new(span), None);
            for (prefix, figures) in FILES {
                let is_written = figures == FIGURES.len();
                file = disk
                    .open(&directory.join(format!("{prefix}{}", span.name)), is_written)
                    .ok()
                    .map(Arc::<dyn DiskFile>::from);
                let mut bytes = vec![0; span.steps * (8 + 4 * figures)];
                let read = file.as_ref().and_then(|file| file.read_at(0, &mut bytes).ok()).unwrap_or_default();
                for (position, record) in bytes[..read].chunks_exact(8 + 4 * figures).map(decode).enumerate() {
                    ring.restore(position, record);
                }
            }
            if file.is_none() {
                let directory = directory.display();
                tracing::warn!(%directory, "cannot open the dashboard history file; keeping history in memory only");
            }
            StoredRing { ring, file }
        }))
    }

    /// Adds the values of `now`. What it returns has to be written.
    pub fn add(&mut self, now: u64, values: Values) -> Vec<Unwritten> {
        let add = |StoredRing { ring, file }: &mut StoredRing| {
            let (position, record) = ring.add(now, values);
            Some(Unwritten { file: file.clone()?, offset: (position * RECORD_BYTES) as u64, bytes: encode(record) })
        };
        self.0.iter_mut().filter_map(add).collect()
    }

    /// One span until `now`; `None` if there is none of this name.
    pub fn read(&self, span: &str, now: u64) -> Option<StatsHistory> {
        let StoredRing { ring, .. } = self.0.iter().find(|stored| stored.ring.span.name == span)?;
        let figures = FIGURES.iter().enumerate().map(|(at, name)| ((*name).to_owned(), ring.series(at, now))).collect();
        Some(StatsHistory { step_ms: ring.span.step_ms, from: ring.start(now), figures, ..StatsHistory::default() })
    }

    /// What a figure was on average in the last day, without the last half hour; `None` with less than an hour of that.
    pub fn usual(&self, figure: &str, now: u64) -> Option<f64> {
        const LATELY: usize = 15;
        const LEAST: usize = 30;
        let at = FIGURES.iter().position(|name| *name == figure)?;
        let day = self.0[1].ring.series(at, now);
        let known: Vec<f64> = day[..day.len() - LATELY].iter().flatten().copied().map(f64::from).collect();
        (known.len() >= LEAST).then(|| known.iter().sum::<f64>() / known.len() as f64)
    }
}

fn encode((at, values): Record<{ FIGURES.len() }>) -> Vec<u8> {
    at.to_le_bytes().into_iter().chain(values.iter().flat_map(|value| value.to_le_bytes())).collect()
}

fn decode(bytes: &[u8]) -> Record<{ FIGURES.len() }> {
    let (at, values) = bytes.split_at(8);
    let mut record = (at.try_into().map_or(0, u64::from_le_bytes), [f32::NAN; FIGURES.len()]);
    for (value, bytes) in record.1.iter_mut().zip(values.as_chunks().0) {
        *value = f32::from_le_bytes(*bytes);
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_storage::env::simulated::SimulatedDisk;

    const T: u64 = 1_700_000_000_000;

    fn sessions(count: f32) -> Values {
        let mut values = [f32::NAN; FIGURES.len()];
        values[0] = count;
        values
    }

    #[test]
    fn figures_outlive_a_restart_and_old_ones_make_room() {
        let disk = SimulatedDisk::new(1);
        let directory = Path::new("/dashboard");
        disk.create_directory(directory).expect("a directory");
        let mut history = History::open(&disk, directory);
        for step in 0..400 {
            history.add(T + step * STEP_MS, sessions(step as f32)).into_iter().for_each(Unwritten::write);
        }
        let now = T + 401 * STEP_MS;
        let history = History::open(&disk, directory);
        let hour = history.read("hour", now).expect("a span");
        let known = &hour.figures["sessions"];
        assert_eq!((known.len(), known[0], known[357], known[358]), (360, Some(42.0), Some(399.0), None));
        assert_eq!((hour.from, &hour.figures["alerts"][357]), (T + 42 * STEP_MS, &None));
        // A step of the day has the mean of twelve.
        let day = history.read("day", now).expect("a span").figures["sessions"].clone();
        assert_eq!(day.iter().flatten().count(), 34);
        assert!(day.iter().flatten().any(|mean| mean.fract() == 0.5), "{day:?}");
        assert!(history.read("year", now).is_none());
    }

    #[test]
    fn records_with_fewer_figures_are_read() {
        let (disk, at) = (SimulatedDisk::new(1), T / 3_600_000 * 3_600_000);
        disk.create_directory(Path::new("/d")).expect("a directory");
        let earlier = disk.open(Path::new("/d/figures-1-hour"), true).expect("a file");
        earlier.write_at(0, &encode((at, sessions(7.0)))[..64]).expect("written");
        let hour = History::open(&disk, Path::new("/d")).read("hour", at).expect("a span");
        assert_eq!((hour.figures["sessions"][359], hour.figures["failed_per_s"][359]), (Some(7.0), None));
    }

    #[test]
    fn what_is_usual_needs_an_hour() {
        let mut history = History::open(&SimulatedDisk::new(1), Path::new("/nowhere"));
        for step in 0..600 {
            history.add(T + step * STEP_MS, sessions(if step < 424 { 5.0 } else { 500.0 }));
        }
        assert_eq!(history.usual("sessions", T + 300 * STEP_MS), None);
        assert_eq!(history.usual("sessions", T + 599 * STEP_MS), Some(5.0));
    }
}

//! Locates addresses with a MaxMind DB file: the built-in one, or one that an operator configures.
//!
//! A file is read and checked as a whole before it is used, and again whenever it changes. The check decodes every
//! record once, so no lookup ever meets a damaged one. A new file that fails the check is refused with a line in the
//! log, and the old one stays in use.

pub(crate) mod database;
#[cfg(test)]
mod tests;

pub use database::{About, Database};

use crate::controller::{Controller, Next, Schedule, StepResult};
use parking_lot::RwLock;
use sojourn_core::routing::ClientLocation;
use sojourn_storage::{
    engine::blocking,
    env::{Env, FileMark},
};
use std::{
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// How often the file is checked for changes. This is done by polling, because not all file systems report changes.
const LOOK_EVERY: Duration = Duration::from_secs(3);

/// The largest database file in bytes. The largest available ones take half of it.
pub const DATABASE_BYTES_MAX: u64 = 1 << 30;

/// Why a file cannot be used, and how to fix that.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GeoError {
    /// The file does not exist.
    #[error(
        "the geo-IP database {file} does not exist: correct `geo.database`, or omit it to use the built-in database"
    )]
    Missing {
        /// The file.
        file: String,
    },
    /// The file cannot be read.
    #[error("cannot read the geo-IP database {file}: {reason}")]
    Unreadable {
        /// The file.
        file: String,
        /// The error of the operating system.
        reason: String,
    },
    /// The file is not a database, or a part of it is missing.
    #[error(
        "the geo-IP database {file} is corrupt or not a MaxMind DB file ({reason}): download it again and decompress \
         it"
    )]
    Damaged {
        /// The file.
        file: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The database has no countries.
    #[error(
        "the geo-IP database {file} has type {kind:?} and contains no country records: use a country or city database"
    )]
    NoCountries {
        /// The file.
        file: String,
        /// The type that the database states.
        kind: String,
    },
}

/// The database in use. It is shared, and replaced as a whole.
pub struct Geo {
    file: Option<PathBuf>,
    current: RwLock<Arc<Database>>,
}

impl Geo {
    /// The built-in database.
    ///
    /// # Errors
    /// It is damaged, which is an error of the build.
    pub fn built_in() -> Result<Arc<Self>, GeoError> {
        Ok(Arc::new(Self { file: None, current: RwLock::new(Arc::new(Database::built_in()?)) }))
    }

    /// Reads a file. Also returns the controller that reads it again whenever it changes.
    ///
    /// # Errors
    /// The file cannot be used.
    pub async fn open(env: &Env, file: &Path) -> Result<(Arc<Self>, GeoReload), GeoError> {
        // Take the file's mark first, so that a change during the reading is noticed.
        let mark = env.disk.mark(file).map_err(|error| unreadable(file, &error));
        let database = load(env, file).await?;
        let geo = Arc::new(Self { file: Some(file.to_owned()), current: RwLock::new(Arc::new(database)) });
        Ok((geo.clone(), GeoReload { env: env.clone(), geo, file: file.to_owned(), seen: mark, result: Ok(()) }))
    }

    /// The location of an address; empty if the database does not know it.
    pub fn place(&self, address: IpAddr) -> ClientLocation {
        self.database().place(address)
    }

    /// The present database.
    pub fn database(&self) -> Arc<Database> {
        self.current.read().clone()
    }

    /// The database file; none for the built-in one.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }
}

/// Reads the file again whenever it has changed. It counts as failing for as long as the file is unusable.
pub struct GeoReload {
    env: Env,
    geo: Arc<Geo>,
    file: PathBuf,
    seen: Result<FileMark, GeoError>,
    result: Result<(), GeoError>,
}

impl Controller for GeoReload {
    const NAME: &'static str = "geo_reload";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).delayed()
    }

    async fn step(&mut self) -> StepResult {
        let mark = self.env.disk.mark(&self.file).map_err(|error| unreadable(&self.file, &error));
        if mark != self.seen {
            self.seen = mark;
            self.result = load(&self.env, &self.file).await.map(|database| {
                let About { kind, built_ms, networks } = database.about();
                tracing::info!(file = %self.file.display(), kind, built_ms, networks, "reloaded the geo-IP database");
                *self.geo.current.write() = Arc::new(database);
            });
        }
        self.result.clone()?;
        Ok(Next::Scheduled)
    }

    fn on_new_error(&self, error: &str) {
        tracing::warn!(%error, "cannot reload the geo-IP database; keeping the loaded one");
    }
}

/// Reads and checks a file on a thread where it delays no other task.
///
/// # Errors
/// The file cannot be used.
pub async fn load(env: &Env, file: &Path) -> Result<Database, GeoError> {
    let (disk, path) = (env.disk.clone(), file.to_owned());
    let work = async move { Ok(Database::checked(&path.display().to_string(), disk.read(&path, DATABASE_BYTES_MAX)?)) };
    blocking(env, "geo-load", work).await.map_err(|error| unreadable(file, &error))?
}

fn unreadable(file: &Path, error: &io::Error) -> GeoError {
    let (file, reason) = (file.display().to_string(), error.to_string());
    match error.kind() {
        io::ErrorKind::NotFound => GeoError::Missing { file },
        io::ErrorKind::FileTooLarge => {
            GeoError::Unreadable { file, reason: format!("it is larger than {DATABASE_BYTES_MAX} bytes") }
        }
        _ => GeoError::Unreadable { file, reason },
    }
}

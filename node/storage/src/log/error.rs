//! Errors of the log, and what an operator can do about them.

use std::{io, path::PathBuf};

/// Why the log did not open. Nothing on the disk was changed in a way that would make a later attempt miss data.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk returned an error.
    #[error("log: cannot {doing} {}: {error}; check the disk, its free space and the directory's permissions", path.display())]
    Disk {
        /// What was being done, as a verb.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the disk.
        error: io::Error,
    },
    /// Another process, or another log in this process, uses the directory.
    #[error("log: {} is in use by another process; stop it, or choose another data directory", directory.display())]
    Locked {
        /// The log's directory.
        directory: PathBuf,
    },
    /// A segment was written by another version of the format.
    #[error(
        "log: {} has format version {found}, this build reads version {supported}; start it with the build that wrote it",
        file.display()
    )]
    Version {
        /// The segment.
        file: PathBuf,
        /// Its version.
        found: u32,
        /// The one version this build reads.
        supported: u32,
    },
    /// The log is damaged before its end, so acknowledged operations are missing.
    #[error("log: {} is corrupt at byte {offset}: {what}", file.display())]
    Damaged {
        /// The segment.
        file: PathBuf,
        /// Where in the segment, in bytes.
        offset: u64,
        /// What was found there.
        what: String,
    },
    /// The options contradict each other.
    #[error("log: {0}")]
    Options(&'static str),
}

impl OpenError {
    pub(super) fn disk(doing: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |error| Self::Disk { doing, path, error }
    }
}

/// A disk error after which nothing can be acknowledged any more; the node has to stop.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "log: cannot {doing} {}: {error}; the node is stopping because the data may not be on disk and a retry would not \
     be safe: check the disk, then restart the node",
    file.display()
)]
pub struct LogFailure {
    /// What was being done, as a verb.
    pub doing: &'static str,
    /// The file or directory.
    pub file: PathBuf,
    /// The kind of the disk's error.
    pub kind: io::ErrorKind,
    /// The text of the disk's error.
    pub error: String,
}

impl LogFailure {
    pub(super) fn new(doing: &'static str, file: impl Into<PathBuf>, error: &io::Error) -> Self {
        Self { doing, file: file.into(), kind: error.kind(), error: error.to_string() }
    }

    pub(super) fn as_io(&self) -> io::Error {
        io::Error::new(self.kind, self.clone())
    }
}

/// Why an operation was refused. The log itself is unharmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refused {
    #[error(
        "log: out of space; free disk space or raise `limits.log_bytes_max`; writes resume once space is available"
    )]
    NoRoom,
    #[error("log: the write queue is full; retry after earlier appends have been synced")]
    QueueFull,
    #[error("log: an entry is larger than half a segment; raise the segment size or send smaller entries")]
    TooLarge,
    #[error("log: vote, committed and purged values are limited to {} bytes", super::STATE_VALUE_BYTES_MAX)]
    StateTooLarge,
    #[error("log: entries must follow the last one without a gap")]
    Hole,
    #[error("log: entries up to this index were purged")]
    Purged,
    #[error("log: closed")]
    Closed,
}

impl Refused {
    pub(super) fn as_io(self) -> io::Error {
        let kind = match self {
            Self::NoRoom => io::ErrorKind::StorageFull,
            Self::QueueFull => io::ErrorKind::WouldBlock,
            Self::TooLarge | Self::StateTooLarge | Self::Hole => io::ErrorKind::InvalidInput,
            Self::Purged => io::ErrorKind::NotFound,
            Self::Closed => io::ErrorKind::BrokenPipe,
        };
        io::Error::new(kind, self)
    }
}

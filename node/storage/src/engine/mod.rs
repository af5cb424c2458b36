//! Storage engines: they keep the state of each Raft group on disk, as of one log index.
//!
//! Writes do not wait for an engine. Behind the hot path, the changes of many log entries are written in batches.
//! Each batch is atomic and represents one applied index, and the log is purged only up to that index. Sessions that
//! were evicted from memory are read back from the engine. An engine knows nothing about sessions: it stores rows of
//! bytes, ordered by key, separately for each group.

mod corruption;
mod files;
mod fjall;
mod memory_budget;
mod open;
mod preflight;
mod readers;
#[cfg(test)]
mod tests;
mod upkeep;

pub use corruption::is_reading_files;
pub use files::FileEngine;
pub use fjall::FjallEngine;
pub use memory_budget::{Memory, MemoryShare};
pub use open::{EngineKind, GroupRows, GroupStorage, Storage, StorageOptions};
pub use readers::{Readers, blocking};

use crate::log::GroupId;
use futures::future::BoxFuture;
use std::io;

/// A key and its new value, or `None` to remove it.
pub type Row = (Vec<u8>, Option<Vec<u8>>);

/// Rows that are made one after another.
pub type Rows<'a> = Box<dyn Iterator<Item = Row> + Send + 'a>;

/// A callback that receives rows in key order.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> io::Result<()>;

/// Stores rows of bytes for each group. Keys are not empty, and their first byte is below [`KEY_FIRST_BYTE_MAX`].
///
/// Methods block on the disk, and futures complete without a reactor, so run both on threads of their own. An error
/// of kind `StorageFull` leaves everything unchanged and the call may be retried; after any other error the node has
/// to stop.
pub trait Engine: Send + Sync + 'static {
    /// Writes rows atomically: after a crash either all of them are there or none. Each key may occur once. The rows
    /// are durable when the future completes.
    fn write(&self, group: GroupId, rows: Vec<Row>) -> BoxFuture<'_, io::Result<()>>;

    /// Like [`Engine::write`], for many rows, which have to come in ascending order of their keys. An engine that can writes
    /// each one before it takes the next, so that they are never all in memory.
    fn write_in_order<'a>(&'a self, group: GroupId, rows: Rows<'a>) -> BoxFuture<'a, io::Result<()>> {
        self.write(group, rows.collect())
    }

    /// The values of `keys` as of the last write, in the order of `keys`.
    ///
    /// # Errors
    /// The error of the disk.
    fn read(&self, group: GroupId, keys: &[Vec<u8>]) -> io::Result<Vec<Option<Vec<u8>>>>;

    /// A consistent view of the group's rows as they are now; later writes do not change it.
    ///
    /// # Errors
    /// The error of the disk.
    fn view(&self, group: GroupId) -> io::Result<Box<dyn View>>;

    /// Starts replacing all rows of a group. The group keeps its old rows until the replacement is committed, and for
    /// good if the replacement is dropped.
    ///
    /// # Errors
    /// The error of the disk.
    fn replace(&self, group: GroupId) -> io::Result<Box<dyn Replacement>>;

    /// Roughly how many bytes the group's rows take on the disk.
    fn stored_bytes(&self, group: GroupId) -> u64;

    /// Whether files with replaced rows may be left, because a view or a compaction still uses them.
    fn has_remains(&self) -> bool {
        false
    }

    /// Closes the files so that another process can open them; later calls fail.
    fn close(&self) {}
}

/// First bytes from this one on are reserved: engines store their own metadata under such keys.
pub const KEY_FIRST_BYTE_MAX: u8 = 0xf0;

/// A consistent view of a group's rows at one moment.
pub trait View: Send + Sync {
    /// Visits the rows with keys from `from` (inclusive) to `to` (exclusive), in key order.
    ///
    /// # Errors
    /// The error of the disk or of `visit`.
    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()>;
}

/// New content of a group that is being written.
pub trait Replacement: Send {
    /// Adds a row; keys have to come in ascending order.
    ///
    /// # Errors
    /// The error of the disk.
    fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()>;

    /// Replaces the group's old content atomically: after a crash the group has either the old rows or the new ones.
    /// This is quick, because most rows are on disk already. The new content is durable when the future completes.
    fn commit(self: Box<Self>) -> BoxFuture<'static, io::Result<()>>;
}

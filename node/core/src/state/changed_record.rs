//! A record as a write has left it. Most replicas never look at it, so that of an extension stays packed until one does.

use super::records::PackedRecord;
use crate::session::Record;
use bytes::{Bytes, BytesMut};
use std::{
    borrow::Cow,
    fmt,
    ops::Deref,
    sync::{Arc, OnceLock},
};

/// A block is freed with the last copy in it. The change feed drops them in order, so little stays unused.
const BLOCK_BYTES: usize = 32 << 10;

/// See the module's documentation.
#[derive(Clone)]
pub struct ChangedRecord {
    /// Empty if the record came unpacked.
    packed: Bytes,
    unpacked: OnceLock<Arc<Record>>,
}

impl ChangedRecord {
    /// The record, shared.
    pub fn to_arc(&self) -> Arc<Record> {
        self.unpacked().clone()
    }

    /// The record, perhaps without its owner and fields. This unpacks nothing.
    pub fn header(&self) -> Cow<'_, Record> {
        match self.unpacked.get() {
            Some(record) => Cow::Borrowed(record),
            None => Cow::Owned(PackedRecord(&*self.packed).header().0),
        }
    }

    fn unpacked(&self) -> &Arc<Record> {
        self.unpacked.get_or_init(|| PackedRecord(&*self.packed).unpack())
    }
}

impl Deref for ChangedRecord {
    type Target = Record;

    fn deref(&self) -> &Record {
        self.unpacked()
    }
}

impl From<Arc<Record>> for ChangedRecord {
    fn from(record: Arc<Record>) -> Self {
        Self { packed: Bytes::new(), unpacked: record.into() }
    }
}

impl fmt::Debug for ChangedRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.unpacked().fmt(f)
    }
}

/// The memory for the next packed copies.
#[derive(Default)]
pub(super) struct ChangedRecords {
    block: BytesMut,
    /// Some states live for one command, so the first copy gets no more than it needs.
    is_used: bool,
}

impl ChangedRecords {
    pub fn copy(&mut self, packed: &PackedRecord) -> ChangedRecord {
        if std::mem::replace(&mut self.is_used, true) && self.block.capacity() < packed.0.len() {
            self.block.reserve(BLOCK_BYTES);
        }
        self.block.extend_from_slice(&packed.0);
        ChangedRecord { packed: self.block.split().freeze(), unpacked: OnceLock::new() }
    }
}

impl fmt::Debug for ChangedRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChangedRecords").finish_non_exhaustive()
    }
}

//! How a shard is stored in the engine: rows whose keys sort like the sessions.
//!
//! The rows that a restart needs come first and are small: one for the shard itself, one per revoked user, and one head
//! per session. Fields have rows of their own after all heads and are read when they are needed. A touch rewrites only the head.
//! The fields of a large session have [several rows](super::block_rows).

use super::{
    Fragments,
    block_rows::{self, BLOCKS_SINCE, BlockRows},
};
use crate::raft::{Loading, Unsaved, container, malformed, open_container};
use sojourn_core::{
    Body, Fields, Key, NamespaceId, Record, State,
    state::{Change, Changes, Meta, Revocation, RevocationChanges, UserRevocations},
};
use sojourn_proto::wire::{Wire, WireError, Writer, decode_all, decode_container, encode};
use sojourn_storage::engine::{GroupRows, Rows};
use std::{io, sync::Arc};

/// Key tag of the row for the shard itself, and of those for revoked users, whose keys continue.
const META: u8 = 1;
/// The key of the row with the fragments of an incomplete entry.
const FRAGMENTS: [u8; 2] = [META, 0];
/// Key tag of a session's head, which is its record without the fields.
const HEAD: u8 = 2;
/// Key tag of a session's fields; missing if it has none, or has them in blocks.
const FIELDS: u8 = 3;

/// The size of a row's key with a typical id of 37 bytes, and that of a typical head.
const ROW_KEY_BYTES: u64 = 50;
const HEAD_BYTES: u64 = 50;

/// Roughly the size of all rows of a shard before compression, which the engine does not report.
pub(super) fn estimated_bytes(state: &State) -> u64 {
    let fields: u64 = state.namespaces().map(|(_, usage)| usage.sessions * ROW_KEY_BYTES + usage.bytes).sum();
    state.record_count() as u64 * (ROW_KEY_BYTES + HEAD_BYTES) + fields
}

fn row_key(tag: u8, key: &Key) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 + 8 + 4 + key.id().len());
    bytes.push(tag);
    // Namespace and id follow in the same order as in [`Key`].
    bytes.extend_from_slice(&key.position().to_be_bytes());
    bytes.extend_from_slice(&key.namespace().0.to_be_bytes());
    bytes.extend_from_slice(key.id());
    bytes
}

/// Reads the fields of a session, if the engine has them.
pub(super) fn read_fields(stored: &GroupRows, key: &Key) -> io::Result<Option<Fields>> {
    match stored.get(&row_key(FIELDS, key))? {
        Some(value) => fields_of(&value).map(Some),
        None => block_rows::read(stored, key),
    }
}

/// Decodes the fields of a session.
pub(super) fn fields_of(value: &[u8]) -> io::Result<Fields> {
    decode_all(value).map_err(unreadable)
}

fn unreadable(error: WireError) -> io::Error {
    malformed(&format!("cannot decode a session in the storage engine ({error})"))
}

fn user_key(namespace: NamespaceId, user: &[u8]) -> Vec<u8> {
    [&[META], &namespace.0.to_be_bytes()[..], user].concat()
}

fn key_of(bytes: &[u8]) -> io::Result<Key> {
    let (namespace, id) =
        bytes.get(8..).and_then(<[u8]>::split_first_chunk).ok_or_else(|| malformed("truncated key"))?;
    let namespace = NamespaceId(u32::from_be_bytes(*namespace));
    Key::new(namespace, id).map_err(|error| malformed(&error.to_string()))
}

/// The head of a record. If the record has fields, the head only states their size and number.
fn head_of(record: &Record) -> Vec<u8> {
    let record = if record.field_count() == 0 { record.with_body(Body::Hot(Fields::new())) } else { record.head() };
    let mut head = Writer::default();
    head.reserve(64);
    record.put(&mut head);
    head.into_bytes()
}

/// Fields on disk only have not changed.
fn writes_fields(change: &Change) -> bool {
    change.body && !change.record.as_deref().is_some_and(Record::is_cold)
}

fn fields_after(change: &Change) -> Option<&Fields> {
    change.record.as_deref()?.fields()
}

/// The changes of a shard as of one log entry.
pub(super) struct UnsavedSessions {
    /// The version in which they are written.
    pub version: u8,
    pub meta: Meta,
    pub changes: Arc<Changes>,
    pub revocations: Arc<RevocationChanges>,
    pub fragments: Fragments,
    /// What the engine has so far.
    pub stored: GroupRows,
}

impl Unsaved for UnsavedSessions {
    fn rows(&self) -> io::Result<Rows<'_>> {
        let meta =
            [(vec![META], Some(container(self.version, &self.meta))), (FRAGMENTS.into(), self.fragments.bytes())];
        let users = self.revocations.iter().map(move |((namespace, user), revocation)| {
            (user_key(*namespace, user), revocation.as_ref().map(|revocation| container(self.version, revocation)))
        });
        let heads =
            self.changes.iter().map(|(key, change)| (row_key(HEAD, &key), change.record.as_deref().map(head_of)));
        let has_blocks = |fields: &&Fields| self.version >= BLOCKS_SINCE && fields.layout_hash().is_some();
        let mut blocks = BlockRows::default();
        for (key, change) in self.changes.of_large_sessions().filter(|(_, change)| writes_fields(change)) {
            let (base, fields) = (change.base.as_deref(), fields_after(change).filter(has_blocks));
            if base.is_some() || fields.is_some() {
                blocks.replace(&self.stored, key, base.and_then(Record::fields), fields)?;
            }
        }
        let fields = self.changes.of_fields().filter(|(_, change)| writes_fields(change)).map(move |(key, change)| {
            let fields = fields_after(&change).filter(|fields| !fields.is_empty() && !has_blocks(fields));
            (row_key(FIELDS, &key), fields.map(encode))
        });
        Ok(Box::new(meta.into_iter().chain(users).chain(heads).chain(fields).chain(blocks.into_rows())))
    }
}

/// A shard's state while it is loaded from the engine.
#[derive(Default)]
pub struct LoadingSessions {
    /// With the version in which it is written.
    meta: Option<(u8, Meta)>,
    revocations: UserRevocations,
    records: Vec<(Key, Record)>,
    fragments: Fragments,
}

impl Loading for LoadingSessions {
    const KEY_END: &'static [u8] = &[FIELDS];
    /// With the version in which it is written; `None` if the engine has no state of this shard.
    type Loaded = Option<(u8, State, Fragments)>;

    fn take(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        match key.split_first() {
            Some((&META, [])) => self.meta = Some(open_container(value).map_err(unreadable)?),
            Some(_) if key == FRAGMENTS => self.fragments = Fragments::of(value),
            Some((&META, user)) => {
                let (namespace, user) = user.split_first_chunk().ok_or_else(|| malformed("truncated key"))?;
                let revocation: Revocation = decode_container(value).map_err(unreadable)?;
                let users = self.revocations.entry(NamespaceId(u32::from_be_bytes(*namespace))).or_default();
                users.insert(user.into(), revocation);
            }
            Some((&HEAD, rest)) => self.records.push((key_of(rest)?, decode_all(value).map_err(unreadable)?)),
            Some(_) | None => {}
        }
        Ok(())
    }

    fn complete(self) -> Option<(u8, State, Fragments)> {
        let (version, mut meta) = self.meta?;
        // The first release stored them here, and with each checkpoint all of them again.
        let inherited = std::mem::replace(&mut meta.revocations, self.revocations);
        let mut state = State::restore(meta, self.records);
        if !inherited.is_empty() {
            state.inherit_revocations(inherited);
        }
        Some((version, state, self.fragments))
    }
}

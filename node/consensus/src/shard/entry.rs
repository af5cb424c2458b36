//! The content of one log entry of a shard: a timestamp and a batch of commands.
//!
//! Commands are encoded once, where they enter the region. They stay in this form while they are forwarded, proposed,
//! logged and replicated, until each replica applies them.

use crate::raft::{Proposal, malformed, open_container};
use bytes::Bytes;
use sojourn_core::{Command, Key, Op, RegionId, Stamp, state::Edition, touch};
use sojourn_proto::wire::{FORMAT_VERSION, Reader, Wire, WireError, Writer, put_varint};
use std::{io, sync::Arc, time::Duration};

/// Commands of one caller that are logged together, in order, in one entry.
#[derive(Clone, Debug)]
pub struct WriteBatch {
    count: u32,
    bytes: Bytes,
    /// The sessions that the commands name.
    keys: Arc<[Key]>,
    /// The commands, so that the leader can plan them without decoding. Bulk work does without.
    commands: Option<Arc<[Command]>>,
    /// Whether they were decoded from `bytes`.
    was_received: bool,
    /// Whether all of them might be mere touches, which need not be logged.
    may_touch: bool,
    /// See [`WriteBatch::needs_lease`].
    is_told: bool,
    /// See [`WriteBatch::delay_max`].
    delay_max: Duration,
    /// See [`WriteBatch::settles`].
    settles: Option<RegionId>,
    /// See [`WriteBatch::begins_move`].
    begins_move: bool,
    /// See [`WriteBatch::clears`].
    clears: bool,
    /// See [`WriteBatch::bypasses_migration`].
    bypasses_migration: bool,
}

impl WriteBatch {
    /// A batch of `commands`.
    pub fn new(commands: &[Command]) -> Self {
        let batch = Self::of(commands, encode_commands(commands));
        Self { commands: batch.may_touch.then(|| commands.into()), ..batch }
    }

    /// The same, which keeps them beside their bytes.
    pub fn sharing(commands: Arc<[Command]>) -> Self {
        let batch = Self::of(&commands, encode_commands(&commands));
        Self { commands: Some(commands), ..batch }
    }

    fn of(commands: &[Command], bytes: Bytes) -> Self {
        let mut keys = Vec::with_capacity(commands.len());
        commands.iter().for_each(|command| command.push_keys(&mut keys));
        let keys = keys.into_iter().cloned().collect();
        let may_touch = commands.iter().all(|command| touch::may_touch(&command.op));
        let is_told = !commands.iter().all(|command| command.op.is_of_shard());
        let settles = commands.iter().find_map(|command| match command.op {
            Op::Settle { home, .. } => Some(home),
            _ => None,
        });
        let begins_move = commands.iter().any(|command| command.op.destination().is_some());
        let clears = commands.iter().any(|command| matches!(command.op, Op::Clear { .. }));
        let count = u32::try_from(commands.len()).unwrap_or(u32::MAX);
        let bypasses_migration = commands.iter().any(|command| command.rules.bypasses_migration);
        Self {
            count,
            bytes,
            keys,
            commands: None,
            was_received: false,
            may_touch,
            is_told,
            delay_max: Duration::ZERO,
            settles,
            begins_move,
            clears,
            bypasses_migration,
        }
    }

    /// Also logs the deadlines of these sessions that the leader has only in memory, before the commands.
    pub fn absorbing(mut self, keys: &[Key]) -> Self {
        self.keys = self.keys.iter().chain(keys).cloned().collect();
        self.may_touch = false;
        self
    }

    /// See [`Self::delay_max`].
    pub fn delayed_by_at_most(mut self, delay_max: Duration) -> Self {
        self.delay_max = delay_max;
        self
    }

    /// Decodes a batch that another node encoded in `version`, so that invalid commands are never proposed.
    ///
    /// # Errors
    /// The bytes are not exactly `count` commands.
    pub fn received(version: u8, count: u32, bytes: Bytes) -> io::Result<Self> {
        let mut reader = Reader::in_version(version, &bytes);
        let commands: Result<Vec<Command>, _> = (0..count).map(|_| Command::take(&mut reader)).collect();
        match commands.and_then(|commands| reader.finish().map(|()| commands)) {
            Ok(commands) if version == FORMAT_VERSION => {
                let batch = Self::of(&commands, bytes);
                Ok(Self { commands: Some(commands.into()), was_received: true, ..batch })
            }
            Ok(commands) => Ok(Self::sharing(commands.into())),
            Err(error) => Err(malformed(&error.to_string())),
        }
    }

    /// The commands.
    pub fn commands(&self) -> Arc<[Command]> {
        self.commands.clone().unwrap_or_else(|| self.decode().collect())
    }

    /// Adds the commands exactly as the other replicas will decode them.
    pub(super) fn push_logged(&self, logged: &mut Vec<Command>) {
        match self.commands.as_ref().filter(|_| self.was_received) {
            Some(commands) => logged.extend_from_slice(commands),
            None => logged.extend(self.decode()),
        }
    }

    pub(super) fn was_received(&self) -> bool {
        self.was_received
    }

    fn decode(&self) -> impl Iterator<Item = Command> {
        let mut reader = Reader::new(&self.bytes);
        // They were encoded by this program or checked on arrival, so decoding cannot fail.
        (0..self.count).map_while(move |_| Command::take(&mut reader).ok())
    }

    /// The number of commands.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// The sessions that the commands name.
    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// Whether the outcomes may be returned only with a valid lease, because a caller takes them for the current
    /// state of sessions. `false` if the shard runs all commands for its own purposes.
    pub fn needs_lease(&self) -> bool {
        self.is_told
    }

    /// If the batch settles what a returning region wrote: the home region concerned, wherever those sessions have
    /// their home by now.
    pub fn settles(&self) -> Option<RegionId> {
        self.settles
    }

    /// Whether the batch freezes a session for a move to another home region, or moves a tombstone there.
    pub fn begins_move(&self) -> bool {
        self.begins_move
    }

    /// Whether it clears a namespace, and so changes sessions that it does not name.
    pub fn clears(&self) -> bool {
        self.clears
    }

    /// Whether one of its commands was routed by phase 5 of a store migration.
    pub fn bypasses_migration(&self) -> bool {
        self.bypasses_migration
    }

    /// How long the batch may wait to share an entry with others. Zero if a client waits for it.
    pub fn delay_max(&self) -> Duration {
        self.delay_max
    }

    /// The commands, if all of them might be mere touches, which need not be logged.
    pub fn touches(&self) -> Option<&Arc<[Command]>> {
        self.commands.as_ref().filter(|_| self.may_touch)
    }

    /// The encoded commands, in the version of this build.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The encoded commands, in the version that the region writes.
    ///
    /// # Errors
    /// That version does not have one of them.
    pub fn bytes_in(&self, version: u8) -> Result<Bytes, WireError> {
        if version == FORMAT_VERSION {
            return Ok(self.bytes.clone());
        }
        let mut out = Writer::new(version);
        self.commands().iter().for_each(|command| command.put(&mut out));
        out.finish().map(Into::into)
    }
}

fn encode_commands(commands: &[Command]) -> Bytes {
    let mut out = Writer::default();
    out.reserve(128 * commands.len());
    commands.iter().for_each(|command| command.put(&mut out));
    out.into_bytes().into()
}

/// What a log entry holds.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The version in which it is written.
    pub version: u8,
    /// The leader's time when it proposed the entry.
    pub stamp: Stamp,
    /// The commands, in order.
    pub commands: Vec<Command>,
}

impl Entry {
    /// The rules by which its commands are applied.
    pub fn edition(&self) -> Edition {
        match self.version {
            ..4 => Edition::Format3,
            4..7 => Edition::Format4,
            7 => Edition::Format7,
            8 => Edition::Format8,
            9 => Edition::Format9,
            10 => Edition::Format10,
            11 => Edition::Format11,
            12 => Edition::Format12,
            13 => Edition::Format13,
            14 => Edition::Format14,
            _ => Edition::Format15,
        }
    }
}

/// Encodes an entry: `version u8 | timestamp | count | commands`.
///
/// # Errors
/// The version does not have one of the commands.
pub fn encode<'a>(
    version: u8,
    stamp: Stamp,
    batches: impl Iterator<Item = &'a WriteBatch> + Clone,
) -> Result<Proposal, WireError> {
    let mut out = Writer::of_container(version);
    out.reserve(batches.clone().map(|batch| batch.bytes.len()).sum::<usize>() + 16);
    stamp.put(&mut out);
    put_varint(batches.clone().map(|batch| u64::from(batch.count)).sum(), &mut out);
    for batch in batches {
        out.extend_from_slice(&batch.bytes_in(version)?);
    }
    out.finish().map(|bytes| Proposal(bytes.into()))
}

/// Decodes what `encode` wrote.
///
/// # Errors
/// The entry has an unknown format.
pub fn decode(proposal: &Proposal) -> io::Result<Entry> {
    let (version, (stamp, commands)) =
        open_container(&proposal.0).map_err(|error| malformed(&format!("cannot decode a log entry: {error}")))?;
    Ok(Entry { version, stamp, commands })
}

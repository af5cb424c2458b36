//! A small record and its key in one allocation. This form never leaves memory, so it may change with any release.
//!
//! Numbers take as many bytes as they need, and times count from the last write. That leaves about 30 bytes beside id and value.

use super::Summary;
use crate::{
    Token,
    digest::Share,
    fields::FlatFields,
    ids::{Key, RegionId},
    logins::Login,
    session::{Body, Fields, Incarnation, Kind, Life, Owner, Record, Version},
};
use std::{fmt, ops::Deref, sync::Arc};

/// Above this size the saving is small, and the copy for each look is not.
const PACKED_BYTES_MAX: usize = 768;

/// Enough for the numbers between the name and the owner.
const HEADER_BYTES_MAX: usize = 128;

/// The low bits of the flags are a position in this list.
const KINDS: [Kind; 5] = [Kind::String, Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List];
const KIND_MASK: u8 = 0b111;
const DEAD: u8 = 1 << 3;
const OWNED: u8 = 1 << 4;
const COLD: u8 = 1 << 5;
const PAIRS: u8 = 1 << 6;

pub(super) const NO_BODY: Body = Body::Cold { bytes: 0, field_count: 0 };

const CACHE_LINE_BYTES: usize = 64;

pub(in crate::state) struct PackedRecord<Bytes = Box<[u8]>>(pub Bytes);

impl PackedRecord {
    /// `None` if the record is too large, or frozen for a move.
    pub fn new(key: &Key, record: &Record) -> Option<Self> {
        Packer::<PACKED_BYTES_MAX>::new().record(key, record).map(|bytes| Self(bytes.into()))
    }

    /// Becomes `record`, in the same memory if that has its size, as most new versions do. Returns false, and stays as it is, if
    /// `record` cannot be packed.
    pub fn replace(&mut self, key: &Key, record: &Record) -> bool {
        match Packer::<PACKED_BYTES_MAX>::new().record(key, record) {
            Some(bytes) if bytes.len() == self.0.len() => self.0.copy_from_slice(bytes),
            Some(bytes) => self.0 = bytes.into(),
            None => return false,
        }
        true
    }

    /// Takes the version and the times of a live record from `header`. The memory stays unless a number needs more or fewer bytes.
    pub fn replace_header(&mut self, header: &Record) {
        let (mut rest, mut packer) = (Unpacker(&self.0), Packer::<HEADER_BYTES_MAX>::new());
        let mut after_name = Unpacker(&self.0);
        after_name.sized();
        let start = self.0.len() - after_name.0.len();
        let (flags, _times) = rest.times();
        let end = self.0.len() - rest.0.len();
        packer.header(flags, header).expect("eleven numbers fit");
        match &packer.buffer[..packer.length] {
            numbers if numbers.len() == end - start => self.0[start..end].copy_from_slice(numbers),
            numbers => self.0 = [&self.0[..start], numbers, &self.0[end..]].concat().into(),
        }
    }
}

/// The owner of a packed record, where it is stored.
pub(in crate::state) struct PackedOwner<'a> {
    pub user: &'a [u8],
    revocation_epoch: u64,
    /// Names and values in turn.
    labels: &'a [u8],
}

impl<'a> PackedOwner<'a> {
    /// `None` if one of its labels is invalid.
    pub fn login(&self) -> Option<Login> {
        let mut login = Login::default();
        self.labels().all(|(name, value)| login.read_label(name, value) || !Login::is_label(name)).then_some(login)
    }

    fn labels(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let mut rest = Unpacker(self.labels);
        std::iter::from_fn(move || (!rest.0.is_empty()).then(|| (rest.sized(), rest.sized())))
    }

    fn to_owner(&self) -> Box<Owner> {
        let mut owner =
            Box::new(Owner { user: self.user.into(), revocation_epoch: self.revocation_epoch, ..Owner::default() });
        self.labels().for_each(|(name, value)| owner.add_stored_label(name, value));
        owner
    }
}

impl<Bytes: Deref<Target = [u8]>> PackedRecord<Bytes> {
    /// See [`Key::name`].
    pub fn name(&self) -> &[u8] {
        Unpacker(&self.0).sized()
    }

    pub fn home_and_version(&self) -> (RegionId, Token) {
        let Header { flags, incarnation, version, home, .. } = Unpacker(&self.0).header();
        (home, Token { incarnation, version, ended: flags & DEAD != 0 })
    }

    /// See [`Records::summary`](super::Records::summary).
    pub fn summary(&self) -> Summary {
        let mut rest = Unpacker(&self.0);
        let Header { flags, written, .. } = rest.header();
        let (_timeout, idle, absolute) = (rest.number(), rest.number(), rest.number());
        let deadline = written.wrapping_add(idle).min(written.wrapping_add(absolute));
        Summary {
            deadline: (flags & DEAD == 0).then_some(deadline),
            is_cold: flags & COLD != 0,
            bytes: self.0.len() as u64,
        }
    }

    pub fn unpack(&self) -> Arc<Record> {
        Arc::new(self.to_record())
    }

    pub fn to_record(&self) -> Record {
        #[cfg(test)]
        super::tests::UNPACKED.set(super::tests::UNPACKED.get() + 1);
        let (times, owner, fields) = self.parts();
        let owner = owner.map(|owner| owner.to_owner());
        match fields {
            Some(fields) => Record { owner, body: Body::Hot(fields.to_fields()), ..times },
            None => Record { owner, ..times },
        }
    }

    /// The [head](Record::head) of the record, with its owner apart. This takes no allocation for a live one.
    pub fn header(&self) -> (Record, Option<PackedOwner<'_>>) {
        let (mut header, owner, fields) = self.parts();
        if let Some((bytes, field_count)) = fields.map(|fields| fields.size()) {
            header.body = Body::Cold { bytes, field_count };
        }
        (header, owner)
    }

    /// The [`digest::share`](crate::digest::share) of this record with another header.
    pub fn share(&self, key: &Key, header: &Record) -> u64 {
        let (_, owner, _) = self.parts();
        let mut share = Share::new(key, header, owner.as_ref().map(|owner| (owner.user, owner.revocation_epoch)));
        owner.iter().flat_map(PackedOwner::labels).for_each(|(name, value)| share.add_label(name, value));
        share.0
    }

    /// The first has the size of the fields if they are on disk only.
    fn parts(&self) -> (Record, Option<PackedOwner<'_>>, Option<FlatFields<'_>>) {
        let mut rest = Unpacker(&self.0);
        let (flags, mut times) = rest.times();
        let owner = (flags & OWNED != 0).then(|| rest.owner());
        if flags & COLD != 0 {
            times.body = Body::Cold { bytes: rest.number(), field_count: rest.number() };
            return (times, owner, None);
        }
        (times, owner, Some(if flags & PAIRS != 0 { FlatFields::Pairs(rest.0) } else { FlatFields::Value(rest.0) }))
    }

    /// The record without its owner and fields, which takes no allocation.
    pub fn times(&self) -> Record {
        Unpacker(&self.0).times().1
    }
}

/// Reads a byte of each cache line of packed records.
pub(in crate::state) fn prefetch<'a>(records: impl Iterator<Item = &'a [u8]>) {
    let samples = records.flat_map(|bytes| bytes.iter().step_by(CACHE_LINE_BYTES).chain(bytes.last()));
    std::hint::black_box(samples.fold(0, |sum, byte| sum ^ byte));
}

impl fmt::Debug for PackedRecord {
    /// Without the id, which is a credential.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.unpack().fmt(f)
    }
}

/// Its methods return `None` when the buffer is full.
struct Packer<const BYTES: usize> {
    buffer: [u8; BYTES],
    length: usize,
}

impl<const BYTES: usize> Packer<BYTES> {
    fn new() -> Self {
        Self { buffer: [0; BYTES], length: 0 }
    }

    fn record(&mut self, key: &Key, record: &Record) -> Option<&[u8]> {
        let Record { kind, ref life, written, ref owner, ref body, .. } = *record;
        let (mut flags, contents) = match record.fields().map(Fields::flat) {
            None => (COLD, &[][..]),
            Some(flat) => match flat? {
                FlatFields::Value(bytes) => (0, bytes),
                FlatFields::Pairs(bytes) => (PAIRS, bytes),
            },
        };
        if contents.len() > PACKED_BYTES_MAX || record.is_frozen() {
            return None;
        }
        flags |= KINDS.iter().position(|known| *known == kind)? as u8;
        flags |= if *life == Life::Live { 0 } else { DEAD } | if owner.is_some() { OWNED } else { 0 };
        self.sized(key.name())?;
        self.header(flags, record)?;
        if let Life::Dead { at, collect_at, expired } = life.get() {
            self.numbers([written.wrapping_sub(at), collect_at.wrapping_sub(written), expired.into()])?;
        }
        if let Some(owner) = owner.as_deref() {
            self.sized(&owner.user)?;
            let mut fits = self.numbers([owner.revocation_epoch, owner.stored_label_count()]);
            owner.for_each_stored_label(|name, value| fits = fits.and(self.sized(name)).and(self.sized(value)));
            fits?;
        }
        if let Body::Cold { bytes, field_count } = *body {
            self.numbers([bytes, field_count])?;
        }
        self.bytes(contents)?;
        Some(&self.buffer[..self.length])
    }

    fn header(&mut self, flags: u8, record: &Record) -> Option<()> {
        let Record {
            incarnation,
            version,
            home,
            written,
            idle_timeout_ms,
            idle_deadline,
            absolute_deadline: _,
            ban: _,
            kind: _,
            life: _,
            owner: _,
            body: _,
        } = *record;
        self.numbers([flags.into(), written, written.wrapping_sub(incarnation.stamp), incarnation.region.0.into()])?;
        self.numbers([version.epoch.into(), version.home_epoch.into(), version.sequence, home.0.into()])?;
        self.numbers([
            idle_timeout_ms,
            idle_deadline.wrapping_sub(written),
            record.stored_deadline().wrapping_sub(written),
        ])
    }

    fn bytes(&mut self, bytes: &[u8]) -> Option<()> {
        self.buffer.get_mut(self.length..self.length + bytes.len())?.copy_from_slice(bytes);
        self.length += bytes.len();
        Some(())
    }

    fn numbers<const N: usize>(&mut self, numbers: [u64; N]) -> Option<()> {
        for mut number in numbers {
            while number >= 0x80 {
                self.bytes(&[number as u8 | 0x80])?;
                number >>= 7;
            }
            self.bytes(&[number as u8])?;
        }
        Some(())
    }

    fn sized(&mut self, bytes: &[u8]) -> Option<()> {
        self.numbers([bytes.len() as u64])?;
        self.bytes(bytes)
    }
}

/// What follows the name.
struct Header {
    flags: u8,
    written: u64,
    incarnation: Incarnation,
    version: Version,
    home: RegionId,
}

/// Reads only what a [`Packer`] has written, so it cannot fail.
struct Unpacker<'a>(&'a [u8]);

impl<'a> Unpacker<'a> {
    fn number(&mut self) -> u64 {
        let (mut number, mut shift) = (0, 0);
        while let Some(byte) = self.0.split_off_first() {
            number |= u64::from(byte & 0x7f) << shift;
            shift += 7;
            if *byte < 0x80 {
                break;
            }
        }
        number
    }

    fn sized(&mut self) -> &'a [u8] {
        let length = self.number() as usize;
        self.0.split_off(..length).unwrap_or_default()
    }

    fn header(&mut self) -> Header {
        let (_name, flags, written) = (self.sized(), self.number() as u8, self.number());
        Header {
            flags,
            written,
            incarnation: Incarnation {
                stamp: written.wrapping_sub(self.number()),
                region: RegionId(self.number() as u16),
            },
            version: Version { epoch: self.number() as u32, home_epoch: self.number() as u32, sequence: self.number() },
            home: RegionId(self.number() as u16),
        }
    }

    /// The flags, and all that precedes the owner.
    fn times(&mut self) -> (u8, Record) {
        let Header { flags, written, incarnation, version, home } = self.header();
        // In the order in which they were packed.
        let record = Record {
            kind: KINDS[usize::from(flags & KIND_MASK)],
            written,
            incarnation,
            version,
            home,
            idle_timeout_ms: self.number(),
            idle_deadline: written.wrapping_add(self.number()),
            absolute_deadline: written.wrapping_add(self.number()),
            ban: None,
            life: if flags & DEAD != 0 { self.end(written) } else { Life::Live }.into(),
            owner: None,
            body: NO_BODY,
        };
        (flags, record.with_stored_ban())
    }

    fn end(&mut self, written: u64) -> Life {
        let (at, collect_at) = (written.wrapping_sub(self.number()), written.wrapping_add(self.number()));
        Life::Dead { at, collect_at, expired: self.number() != 0 }
    }

    fn owner(&mut self) -> PackedOwner<'a> {
        let (user, revocation_epoch, count) = (self.sized(), self.number(), self.number());
        let labels = self.0;
        (0..2 * count).for_each(|_| _ = self.sized());
        PackedOwner { user, revocation_epoch, labels: &labels[..labels.len() - self.0.len()] }
    }
}

#[cfg(test)]
impl PackedRecord {
    pub fn len(&self) -> usize {
        self.0.len()
    }
}

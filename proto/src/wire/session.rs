//! The binary form of identifiers, versions and records.

use super::{
    Reader, Wire, WireError, Writer,
    base::{put_bytes, take_bytes},
    put_varint,
};
use crate::{wire_enum, wire_struct};
use sojourn_core::{
    Body, Fields, Incarnation, Key, Kind, Life, NamespaceId, NodeId, Owner, Record, RecordLife, RegionId, ShardId,
    Slot, Stamp, Version, change_feed::FeedId,
};

macro_rules! wire_newtype {
    ($($name:ident),*) => {$(
        impl Wire for $name {
            fn put(&self, out: &mut Writer) {
                let Self(number) = self;
                number.put(out);
            }
            fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
                Wire::take(input).map(Self)
            }
        }
    )*};
}

wire_newtype!(RegionId, NodeId, ShardId, NamespaceId, FeedId);

impl Wire for Slot {
    fn put(&self, out: &mut Writer) {
        self.number().put(out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        Self::new(u16::take(input)?).ok_or(WireError::Invalid("a slot"))
    }
}

impl Wire for Key {
    /// Encoded as namespace and id; the slot follows from the id.
    fn put(&self, out: &mut Writer) {
        self.namespace().put(out);
        put_bytes(self.id(), out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let namespace = NamespaceId::take(input)?;
        Self::new(namespace, take_bytes(input)?).map_err(|_| WireError::Invalid("a session id"))
    }
}

impl Wire for Fields {
    fn put(&self, out: &mut Writer) {
        put_varint(self.len() as u64, out);
        for (name, value) in self.iter() {
            put_bytes(name, out);
            put_bytes(value, out);
        }
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let count = input.length()?;
        let pairs: Result<Vec<_>, WireError> =
            (0..count).map(|_| Ok((take_bytes(input)?, take_bytes(input)?))).collect();
        Ok(Self::from_slices(pairs?))
    }
}

wire_struct!(Version { epoch, home_epoch, sequence });
wire_struct!(Incarnation { stamp, region });
wire_enum!(Kind { 0 => String, 1 => Hash, 2 => Set, 3 => SortedSet, @7 4 => List });
wire_enum!(Life { 0 => Live, 1 => Dead { at, collect_at, expired } });
wire_enum!(Body { 0 => Hot[fields], 1 => Cold { bytes, field_count } });

impl Wire for Record {
    /// Its ban is in the absolute deadline.
    fn put(&self, out: &mut Writer) {
        let Self {
            incarnation,
            version,
            home,
            kind,
            life,
            written,
            idle_timeout_ms,
            idle_deadline,
            absolute_deadline: _,
            ban: _,
            owner,
            body,
        } = self;
        incarnation.put(out);
        version.put(out);
        home.put(out);
        kind.put(out);
        life.put(out);
        written.put(out);
        idle_timeout_ms.put(out);
        idle_deadline.put(out);
        self.stored_deadline().put(out);
        owner.put(out);
        body.put(out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let record = Self {
            incarnation: Wire::take(input)?,
            version: Wire::take(input)?,
            home: Wire::take(input)?,
            kind: Wire::take(input)?,
            life: Wire::take(input)?,
            written: Wire::take(input)?,
            idle_timeout_ms: Wire::take(input)?,
            idle_deadline: Wire::take(input)?,
            absolute_deadline: Wire::take(input)?,
            ban: None,
            owner: Wire::take(input)?,
            body: Wire::take(input)?,
        };
        Ok(record.with_stored_ban())
    }
}

impl Wire for Owner {
    /// Its login is among the labels.
    fn put(&self, out: &mut Writer) {
        self.user.put(out);
        self.revocation_epoch.put(out);
        put_varint(self.stored_label_count(), out);
        self.for_each_stored_label(|name, value| {
            put_bytes(name, out);
            put_bytes(value, out);
        });
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let mut owner = Self { user: Wire::take(input)?, revocation_epoch: Wire::take(input)?, ..Self::default() };
        for _ in 0..input.length()? {
            owner.add_stored_label(take_bytes(input)?, take_bytes(input)?);
        }
        Ok(owner)
    }
}

/// The tags of [`Life`], and one more.
enum StoredLife {
    Live,
    Dead { at: Stamp, collect_at: Stamp, expired: bool },
    Frozen { to: RegionId },
}

wire_enum!(StoredLife { 0 => Live, 1 => Dead { at, collect_at, expired }, @12 2 => Frozen { to } });

impl Wire for RecordLife {
    fn put(&self, out: &mut Writer) {
        match self.destination() {
            Some(to) => StoredLife::Frozen { to }.put(out),
            None => self.get().put(out),
        }
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(match StoredLife::take(input)? {
            StoredLife::Live => Life::Live.into(),
            StoredLife::Dead { at, collect_at, expired } => Life::Dead { at, collect_at, expired }.into(),
            StoredLife::Frozen { to } => Self::moving_to(to),
        })
    }
}

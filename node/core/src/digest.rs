//! Compares a replica with its source slot by slot, without comparing every record.
//!
//! The source computes a digest over the sessions in a slot whose writes it orders; the follower computes the same
//! over its copies. The comparison is valid if the follower has received all changes that the source had made by
//! then, and no later ones in that slot; the sequence of the slot's versions shows that. Deadlines that were only
//! extended by use are not part of the digest, nor are ended sessions, since each side drops those at its own time.
//! Of the fields only their number and size count, because they may be on disk only.

use crate::{
    ids::{Key, Slot},
    session::{Incarnation, Life, Record, Version},
};

/// A source's digest of one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotDigest {
    /// The slot.
    pub slot: Slot,
    /// The highest sequence of all versions in the slot.
    pub sequence: u64,
    /// The sum over its live sessions.
    pub sum: u64,
}

/// Whether digests would treat two copies of a live session as equal.
pub(crate) fn is_alike(one: &Record, other: &Record) -> bool {
    shape(one) == shape(other) && one.owner == other.owner
}

/// The parts of a record that the digest covers, besides its owner.
fn shape(record: &Record) -> [u64; 8] {
    let Version { epoch, home_epoch, sequence } = record.version;
    let Incarnation { stamp, region } = record.incarnation;
    [
        stamp,
        u64::from(region.0) << 32 | record.kind as u64,
        u64::from(epoch) << 32 | u64::from(home_epoch),
        sequence,
        record.idle_timeout_ms,
        record.stored_deadline(),
        record.body_bytes(),
        record.field_count(),
    ]
}

/// The contribution of a live session to its slot's sum.
pub(crate) fn share(key: &Key, record: &Record) -> u64 {
    let owner = record.owner.as_deref();
    let mut share = Share::new(key, record, owner.map(|owner| (&*owner.user, owner.revocation_epoch)));
    owner.inspect(|owner| owner.for_each_stored_label(|name, value| share.add_label(name, value)));
    share.0
}

/// A [`share`] from the parts of a record.
pub(crate) struct Share(pub u64);

impl Share {
    /// With the user and the revocation epoch of the owner, if there is one.
    pub fn new(key: &Key, header: &Record, owner: Option<(&[u8], u64)>) -> Self {
        let mixed = mix(shape(header).into_iter().fold(name(key), mix), owner.is_some().into());
        Self(owner.map_or(mixed, |(user, revocation_epoch)| mix(mix_bytes(mixed, user), revocation_epoch)))
    }

    /// For each stored label, in order.
    pub fn add_label(&mut self, name: &[u8], value: &[u8]) {
        self.0 = mix_bytes(mix_bytes(self.0, name), value);
    }
}

/// The contribution of a record that is kept aside during a slot move, live or ended. It covers everything that a
/// reader may see.
pub(crate) fn whole(key: &Key, record: &Record) -> u64 {
    let life = match record.life.get() {
        Life::Live => [0; 3],
        Life::Dead { at, collect_at, expired } => [at, collect_at, 1 + u64::from(expired)],
    };
    let times = [record.written, record.idle_deadline, u64::from(record.home.0)];
    life.into_iter().chain(times).fold(share(key, record), mix)
}

/// Hashes several words to one.
pub(crate) fn mixed(words: [u64; 4]) -> u64 {
    words.into_iter().fold(0, mix)
}

/// Hashes a key to one word.
pub(crate) fn name(key: &Key) -> u64 {
    mix_bytes(u64::from(key.namespace().0), key.id())
}

/// Hashes bytes to one word.
pub fn bytes(bytes: &[u8]) -> u64 {
    mix_bytes(0, bytes)
}

fn mix_bytes(mixed: u64, bytes: &[u8]) -> u64 {
    let ((words, rest), mut last) = (bytes.as_chunks(), [0; 8]);
    last[..rest.len()].copy_from_slice(rest);
    let words = words.iter().chain((!rest.is_empty()).then_some(&last)).map(|word| u64::from_le_bytes(*word));
    words.fold(mix(mixed, bytes.len() as u64), mix)
}

/// The mixing function of SplitMix64. Source: Steele, Lea, Flood 2014, "Fast splittable pseudorandom number
/// generators".
fn mix(mixed: u64, word: u64) -> u64 {
    let mut mixed = (mixed ^ word).wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

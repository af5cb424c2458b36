//! Identifiers: regions, nodes, shards, slots, namespaces, session keys and time stamps.

use std::sync::Arc;

/// Milliseconds since the Unix epoch, as stamped into the log by a shard's leader.
pub type Stamp = u64;

/// A deadline that never comes.
pub const NEVER: Stamp = u64::MAX;

/// The number of slots, as in Redis Cluster.
pub const SLOTS: u16 = 16_384;

/// The longest session id, in bytes.
pub const ID_BYTES_MAX: usize = 512;

/// A region of the world. Its number comes from the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RegionId(pub u16);

/// A node of a region. The number of a removed node is never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

/// One of a region's Raft groups that store sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u32);

/// The sessions of one application.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamespaceId(pub u32);

impl NamespaceId {
    /// The numbers from here on belong to no application.
    pub(crate) const FIRST_RESERVED: u32 = 1 << 30;

    /// Whether Sojourn keeps records of its own under this number, such as the journal.
    pub const fn is_reserved(self) -> bool {
        self.0 >= Self::FIRST_RESERVED
    }
}

/// `crc16(id) mod 16384`: the unit that is assigned to shards and moved between them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(u16);

impl Slot {
    /// The slot of an id. If the id has a non-empty hash tag between the first `{` and the next `}`, only the tag is
    /// hashed.
    ///
    /// Source: Redis Cluster specification, "Hash tags"; the CRC is CRC-16/XMODEM.
    pub fn of(id: &[u8]) -> Self {
        Self(crc(hash_tag(id)) % SLOTS)
    }

    /// The slot with this number, if there is one.
    pub const fn new(number: u16) -> Option<Self> {
        if number < SLOTS { Some(Self(number)) } else { None }
    }

    /// The number, below [`SLOTS`].
    pub const fn number(self) -> u16 {
        self.0
    }
}

/// CRC-16/XMODEM. It starts with 0, so for inputs of equal length it is linear over bits.
pub(crate) const fn crc(bytes: &[u8]) -> u16 {
    const CRC: crc::Crc<u16, crc::Table<16>> = crc::Crc::<u16, crc::Table<16>>::new(&crc::CRC_16_XMODEM);
    CRC.checksum(bytes)
}

fn hash_tag(id: &[u8]) -> &[u8] {
    let Some(open) = id.iter().position(|&byte| byte == b'{') else { return id };
    let rest = &id[open + 1..];
    match rest.iter().position(|&byte| byte == b'}') {
        Some(length) if length > 0 => &rest[..length],
        Some(_) | None => id,
    }
}

/// The number of bits of an id's hash in a [`Key`] and in a scan's cursor.
pub const HASH_BITS: u32 = 38;

/// The number of low bits of the namespace's number that sort keys before the hash does.
const NAMESPACE_BITS: u32 = 12;

/// The size of the namespace's number in front of the id.
const NAMESPACE_BYTES: usize = 4;

/// A session's key: slot, namespace and id.
///
/// Keys are ordered by slot, then by the low bits of the namespace, then by a hash of the id. So a slot is one range,
/// a namespace is one range within it, and scans follow key order. Almost every comparison is decided by one number,
/// without following the pointer. The hash does not have to resist deliberate collisions: they cost time, not
/// correctness.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// From the high bits: slot, low bits of the namespace, hash of the id.
    position: u64,
    /// The namespace's number, big-endian, followed by the id.
    name: Arc<[u8]>,
}

/// Why some bytes are not a session id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// No bytes at all.
    #[error("a session id must not be empty")]
    Empty,
    /// More than [`ID_BYTES_MAX`] bytes.
    #[error("a session id has at most {ID_BYTES_MAX} bytes, this one has {bytes}")]
    TooLong {
        /// The length of what was offered.
        bytes: usize,
    },
}

impl Key {
    /// The key of `id` in `namespace`.
    ///
    /// # Errors
    /// Ids have 1 to [`ID_BYTES_MAX`] bytes.
    pub fn new(namespace: NamespaceId, id: &[u8]) -> Result<Self, KeyError> {
        if id.is_empty() {
            return Err(KeyError::Empty);
        }
        if id.len() > ID_BYTES_MAX {
            return Err(KeyError::TooLong { bytes: id.len() });
        }
        let position = position(Slot::of(id), namespace, hash(id));
        let mut name = [0; NAMESPACE_BYTES + ID_BYTES_MAX];
        let name = &mut name[..NAMESPACE_BYTES + id.len()];
        name[..NAMESPACE_BYTES].copy_from_slice(&namespace.0.to_be_bytes());
        name[NAMESPACE_BYTES..].copy_from_slice(id);
        Ok(Self { position, name: Arc::from(&*name) })
    }

    /// The key of the same id in another namespace. It has the same slot.
    pub(crate) fn in_namespace(&self, namespace: NamespaceId) -> Self {
        let name = [&namespace.0.to_be_bytes(), self.id()].concat().into();
        Self { position: position(self.slot(), namespace, self.hash()), name }
    }

    /// The lower bound of all keys at this position. No session has this key.
    pub(crate) fn lowest(position: u64) -> Self {
        Self { position, name: Arc::default() }
    }

    /// The key that had this [`Self::position`] and [`Self::name`].
    pub(crate) fn from_parts(position: u64, name: &[u8]) -> Self {
        Self { position, name: name.into() }
    }

    /// Namespace and id, which tell apart the keys at one position.
    pub(crate) fn name(&self) -> &[u8] {
        &self.name
    }

    /// The slot that the id hashes to.
    pub fn slot(&self) -> Slot {
        Slot(slot_number_of(self.position) as u16)
    }

    /// The namespace.
    pub fn namespace(&self) -> NamespaceId {
        let number = self.name.first_chunk().map_or(0, |bytes: &[u8; NAMESPACE_BYTES]| u32::from_be_bytes(*bytes));
        NamespaceId(number)
    }

    /// The id. It is a bearer credential and must not be logged.
    pub fn id(&self) -> &[u8] {
        self.name.get(NAMESPACE_BYTES..).unwrap_or_default()
    }

    /// The hash of the id that orders keys within a slot and a namespace, below 2^[`HASH_BITS`].
    pub fn hash(&self) -> u64 {
        self.position & ((1 << HASH_BITS) - 1)
    }

    /// The low bits of a namespace's number that order keys within a slot.
    pub(crate) fn bits_of(namespace: NamespaceId) -> u64 {
        u64::from(namespace.0) & ((1 << NAMESPACE_BITS) - 1)
    }

    /// The same bits of this key.
    pub(crate) fn namespace_bits(&self) -> u64 {
        (self.position >> HASH_BITS) & ((1 << NAMESPACE_BITS) - 1)
    }

    /// The key's position in key order. Keys with the same slot, hash and low namespace bits share it.
    pub fn position(&self) -> u64 {
        self.position
    }
}

/// The position of ids that hash to `hash`.
pub(crate) fn position(slot: Slot, namespace: NamespaceId, hash: u64) -> u64 {
    let namespace = Key::bits_of(namespace);
    u64::from(slot.0) << (HASH_BITS + NAMESPACE_BITS) | namespace << HASH_BITS | hash & ((1 << HASH_BITS) - 1)
}

/// The number of the slot that a position is in.
pub(crate) fn slot_number_of(position: u64) -> usize {
    (position >> (HASH_BITS + NAMESPACE_BITS)) as usize
}

/// Mixes eight bytes at a time, then applies MurmurHash3's 64-bit finalizer.
fn hash(id: &[u8]) -> u64 {
    let (words, rest) = id.as_chunks();
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    let last = (!rest.is_empty()).then_some(&last);
    let mut hash = words.iter().chain(last).fold(id.len() as u64, |hash, word| {
        let hash = (hash ^ u64::from_le_bytes(*word)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash ^ (hash >> 32)
    });
    for factor in [0xff51_afd7_ed55_8ccd, 0xc4ce_b9fe_1a85_ec53] {
        hash = (hash ^ (hash >> 33)).wrapping_mul(factor);
    }
    (hash ^ (hash >> 33)) >> (64 - HASH_BITS)
}

impl std::fmt::Debug for Key {
    /// Ids are credentials, so the debug output shows where a session is stored, but not its id.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Key(namespace {}, slot {}, {} bytes)", self.namespace().0, self.slot().0, self.id().len())
    }
}

/// Which shard holds each slot.
#[derive(Clone, Debug, Eq)]
pub struct SlotTable {
    shards: Vec<ShardId>,
    /// The same as ranges, which are asked for often.
    ranges: Vec<(u16, u16, ShardId)>,
}

impl PartialEq for SlotTable {
    /// Background tasks compare tables several times a second, and there are far fewer ranges than slots.
    fn eq(&self, other: &Self) -> bool {
        self.ranges == other.ranges
    }
}

impl SlotTable {
    /// Distributes the slots in equal contiguous ranges over `shard_count` (at least one) shards.
    pub fn even(shard_count: u32) -> Self {
        Self::spread(shard_count, shard_count)
    }

    /// Distributes the slots in equal contiguous ranges over the first `spread` of `shard_count` shards (at least
    /// one). Each other shard gets one of the last slots.
    pub fn spread(shard_count: u32, spread: u32) -> Self {
        let spread = spread.clamp(1, shard_count.max(1));
        let resting = u16::try_from(shard_count.saturating_sub(spread)).unwrap_or(SLOTS - 1);
        let shared = SLOTS - resting;
        let shard = |slot: u16| match slot.checked_sub(shared) {
            None => u32::from(slot) * spread / u32::from(shared),
            Some(resting) => spread + u32::from(resting),
        };
        Self::of((0..SLOTS).map(|slot| ShardId(shard(slot))).collect())
    }

    fn of(shards: Vec<ShardId>) -> Self {
        let mut ranges: Vec<(u16, u16, ShardId)> = Vec::new();
        for (slot, &shard) in (0..SLOTS).zip(&shards) {
            match ranges.last_mut() {
                Some((_, last, same)) if *same == shard => *last = slot,
                Some(_) | None => ranges.push((slot, slot, shard)),
            }
        }
        Self { shards, ranges }
    }

    /// The table with these shards, one for each of the [`SLOTS`] slots; `None` if the number differs.
    pub fn from_shards(shards: Vec<ShardId>) -> Option<Self> {
        (shards.len() == usize::from(SLOTS)).then(|| Self::of(shards))
    }

    /// The shard of `slot`.
    pub fn shard(&self, slot: Slot) -> ShardId {
        self.shards[usize::from(slot.number())]
    }

    /// The number of slots of a shard.
    pub fn count(&self, shard: ShardId) -> u32 {
        let own = self.ranges.iter().filter(|(_, _, other)| *other == shard);
        own.map(|(first, last, _)| u32::from(last - first) + 1).sum()
    }

    /// The shard that holds `slot`, and the last slot of the contiguous range that it holds there.
    pub fn run_of(&self, slot: u16) -> (ShardId, u16) {
        let run = self.ranges.iter().find(|(_, last, _)| slot <= *last);
        run.map_or((ShardId(0), SLOTS - 1), |(_, last, shard)| (*shard, *last))
    }

    /// The shard of each slot, in order.
    pub fn shards(&self) -> &[ShardId] {
        &self.shards
    }

    /// Ranges `(first, last, shard)` of neighbouring slots on the same shard, in order.
    pub fn ranges(&self) -> Vec<(u16, u16, ShardId)> {
        self.ranges.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_agree_with_redis_cluster() {
        // The expected slots come from `CLUSTER KEYSLOT` of Redis 7.
        for (id, slot) in [
            ("123456789", 12_739),
            ("foo", 12_182),
            ("{user1000}.following", 3_443),
            ("foo{}{bar}", 8_363),
            ("foo{{bar}}zap", 4_015),
        ] {
            assert_eq!(Slot::of(id.as_bytes()).number(), slot, "{id}");
        }
    }

    #[test]
    fn shards_without_a_share_have_the_last_slots() {
        let table = SlotTable::spread(4, 2);
        let ranges = [(0, 8_190, 0), (8_191, 16_381, 1), (16_382, 16_382, 2), (16_383, 16_383, 3)];
        assert_eq!(table.ranges(), ranges.map(|(first, last, shard)| (first, last, ShardId(shard))));
        assert_eq!(SlotTable::spread(4, 9), SlotTable::even(4), "no more shards than there are");
        assert_eq!(SlotTable::spread(1, 0), SlotTable::even(1));
    }

    #[test]
    fn a_run_ends_where_another_shard_begins() {
        let with_slot_100_at = |shard_count, shard| {
            let mut shards = SlotTable::even(shard_count).shards().to_vec();
            shards[100] = ShardId(shard);
            SlotTable::from_shards(shards).expect("a table")
        };
        for (table, runs) in [
            (SlotTable::even(4), vec![(0, 0, 4_095), (4_095, 0, 4_095), (16_383, 3, 16_383)]),
            (with_slot_100_at(4, 9), vec![(5, 0, 99), (100, 9, 100)]),
            (with_slot_100_at(2, 1), vec![(0, 0, 99), (100, 1, 100), (101, 0, 8_191), (16_383, 1, 16_383)]),
        ] {
            for (slot, shard, last) in runs {
                assert_eq!(table.run_of(slot), (ShardId(shard), last), "{slot}");
            }
        }
    }

    #[test]
    fn ids_have_1_to_512_bytes() {
        let namespace = NamespaceId(0);
        assert_eq!(Key::new(namespace, b""), Err(KeyError::Empty));
        assert!(Key::new(namespace, &[7; 512]).is_ok());
        assert_eq!(Key::new(namespace, &[7; 513]), Err(KeyError::TooLong { bytes: 513 }));
    }

    #[test]
    fn a_key_gives_back_what_it_was_made_of() {
        for (namespace, id) in [(0, "a"), (4_096, "sess:1"), (u32::MAX, "a-much-longer-id-of-a-session")] {
            let key = Key::new(NamespaceId(namespace), id.as_bytes()).expect("a key");
            assert_eq!(key.namespace(), NamespaceId(namespace));
            assert_eq!(key.id(), id.as_bytes());
            assert_eq!(key.slot(), Slot::of(id.as_bytes()));
            assert!(Key::lowest(key.position()) < key);
            assert_eq!(key.position(), position(key.slot(), key.namespace(), key.hash()));
        }
    }

    #[test]
    fn keys_are_ordered_by_slot_first() {
        let keys = (0..200).map(|i: u32| Key::new(NamespaceId(i * 977), format!("id{i}").as_bytes()).expect("a key"));
        let mut keys: Vec<Key> = keys.collect();
        keys.sort();
        assert!(keys.is_sorted_by_key(|key| (key.slot(), key.namespace().0 & 0xfff, key.hash())));
    }

    #[test]
    fn an_even_table_covers_every_slot_with_every_shard() {
        for shard_count in [1, 3, 4, 256] {
            let ranges = SlotTable::even(shard_count).ranges();
            assert_eq!(ranges.len(), shard_count as usize);
            assert_eq!((ranges[0].0, ranges[ranges.len() - 1].1), (0, SLOTS - 1));
        }
    }
}

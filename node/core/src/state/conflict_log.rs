//! The conflict log: both values of a session that two regions wrote without knowing of each other.
//!
//! An entry is itself a session, in a reserved namespace, in the same slot and with the same home region as the
//! session that it is about. So it is equally durable, is replicated to other regions, can be listed in pages, moves
//! with the home region, and expires by itself. Its id is derived from its subject, so a conflict that is found twice
//! is recorded once.

use super::{
    Edition, Event, State,
    apply_context::{ApplyContext, Contents},
};
use crate::{
    Command, Expiry, Op, View,
    expiry::Times,
    ids::{Key, NEVER, NamespaceId, RegionId, Stamp},
    minted_ids::id_after,
    reconciliation::prevails,
    session::{Fields, Incarnation, Kind, Life, Owner, Record, Version},
};
use sha2::{Digest, Sha256};

/// The reserved namespace of the journal.
pub const JOURNAL: NamespaceId = NamespaceId(u32::MAX);

/// How long an entry is kept, in ms.
pub const CONFLICT_MS: u64 = 90 * 24 * 60 * 60_000;

/// One entry of the journal.
#[derive(Clone, Debug, PartialEq)]
pub struct Conflict {
    /// The session.
    pub key: Key,
    /// The home region of the region whose value lost, or might have lost.
    pub home: RegionId,
    /// The first epoch that was drawn for the home region after that region last acted; 0 if two regions created the
    /// same id at once.
    pub epoch: u32,
    /// When the conflict was found, by the stamp of the log.
    pub at: Stamp,
    /// The value of that region.
    pub mine: Side,
    /// The value of all others; `None` if they had none.
    pub theirs: Option<Side>,
}

/// A session as one side had it.
#[derive(Clone, Debug, PartialEq)]
pub struct Side {
    /// Identifies the session among those that have had this id.
    pub incarnation: Incarnation,
    /// The version of its body.
    pub version: Version,
    /// Its home region.
    pub home: RegionId,
    /// Its data type.
    pub kind: Kind,
    /// Whether it was live.
    pub life: Life,
    /// When it was last written.
    pub written: Stamp,
    /// The user it belongs to, and its labels.
    pub owner: Option<Box<Owner>>,
    /// Its fields; `None` if the session itself still has them.
    pub fields: Option<Fields>,
}

impl Side {
    pub(super) fn of(record: &Record) -> Self {
        let Record { incarnation, version, home, kind, written, .. } = *record;
        let fields = ApplyContext::fields(record).ok().cloned();
        let owner = record.owner.clone().filter(|_| !record.has_end_note());
        Self { incarnation, version, home, kind, life: record.life.get(), written, owner, fields }
    }

    /// A live session that keeps its fields.
    pub fn summary(view: &View) -> Self {
        let View { incarnation, version, home, kind, written, .. } = *view;
        Self { incarnation, version, home, kind, life: Life::Live, written, owner: view.owner.clone(), fields: None }
    }

    /// A live session of which its area reveals only that it exists.
    pub fn withheld(home: RegionId, kind: Kind) -> Self {
        let (incarnation, version) = (Incarnation { stamp: 0, region: home }, Version::default());
        Self { incarnation, version, home, kind, life: Life::Live, written: 0, owner: None, fields: None }
    }
}

/// The field names of an entry, apart from those of its two sides.
const NAMESPACE: &[u8] = b"namespace";
const ID: &[u8] = b"id";
const HOME: &[u8] = b"home";
const EPOCH: &[u8] = b"epoch";
const AT: &[u8] = b"at";

/// The prefixes for the fields of each side.
const MINE: u8 = b'<';
const THEIRS: u8 = b'>';

/// The parts of a side.
const HEAD: u8 = b'h';
const USER: u8 = b'u';
const LABEL: u8 = b'l';
const FIELD: u8 = b'f';

impl Conflict {
    /// Two residency areas each have a session with this id, and keep it.
    pub fn duplicate(key: Key, at: Stamp, mine: Side, theirs: Side) -> Self {
        Self { key, home: mine.home, epoch: 0, at, mine, theirs: Some(theirs) }
    }

    /// Whether this is a [`Self::duplicate`]. In any other entry, one side has ended or lost its fields to the entry.
    pub fn is_duplicate(&self) -> bool {
        let is_kept = |side: &Side| side.life == Life::Live && side.fields.is_none();
        self.epoch == 0 && is_kept(&self.mine) && self.theirs.as_ref().is_some_and(is_kept)
    }

    /// The write that records a [`Self::duplicate`]: once for each pair of regions, however often the sessions change.
    pub fn command(&self) -> Option<Command> {
        let version = Version { sequence: self.theirs.as_ref()?.home.0.into(), ..Version::default() };
        let key = Self { mine: Side { version, ..self.mine.clone() }, ..self.clone() }.entry()?;
        let (fields, owner) = (self.fields(), Some(self.entry_owner()));
        let absolute_deadline = Some(self.at.saturating_add(CONFLICT_MS));
        let op = Op::Create { kind: Kind::Hash, fields, expiry: Expiry::Never, absolute_deadline, owner };
        Some(Command::internal(key, op))
    }

    /// Labels the entry with its namespace: where it may be held has to be known without its fields.
    fn entry_owner(&self) -> Box<Owner> {
        let labels = [(NAMESPACE.into(), self.key.namespace().0.to_be_bytes().into())].into();
        Box::new(Owner { labels, ..Owner::default() })
    }

    /// The id of the journal entry, in the session's slot: one for each value that lost, and for each absence of its
    /// region.
    fn entry(&self) -> Option<Key> {
        let Self { key, epoch, mine: Side { incarnation, version, .. }, .. } = self;
        let mut hash = Sha256::new();
        hash.update(key.namespace().0.to_be_bytes());
        hash.update(epoch.to_be_bytes());
        hash.update(incarnation.stamp.to_be_bytes());
        hash.update(incarnation.region.0.to_be_bytes());
        hash.update(version.epoch.to_be_bytes());
        hash.update(version.home_epoch.to_be_bytes());
        hash.update(version.sequence.to_be_bytes());
        hash.update(key.id());
        let hash: [u8; 32] = hash.finalize().into();
        Key::new(JOURNAL, &id_after(&hash[..ENTRY_HASH_BYTES], key.slot())).ok()
    }

    /// Whether the value of that region won, so that the others' value lost.
    pub fn is_mine_kept(&self) -> bool {
        let said = |side: &Side| (side.incarnation, side.life, side.version);
        self.theirs.as_ref().is_some_and(|theirs| prevails(said(&self.mine), said(theirs)))
    }

    fn fields(&self) -> Fields {
        let Self { key, home, epoch, at, mine, theirs } = self;
        let mut pairs: Vec<(Box<[u8]>, Box<[u8]>)> = vec![
            (NAMESPACE.into(), key.namespace().0.to_be_bytes().into()),
            (ID.into(), key.id().into()),
            (HOME.into(), home.0.to_be_bytes().into()),
            (EPOCH.into(), epoch.to_be_bytes().into()),
            (AT.into(), at.to_be_bytes().into()),
        ];
        mine.push(MINE, &mut pairs);
        theirs.iter().for_each(|theirs| theirs.push(THEIRS, &mut pairs));
        Fields::from_pairs(pairs)
    }

    /// Decodes the fields of a journal entry; `None` if they are not valid.
    pub fn from_fields(fields: &Fields) -> Option<Self> {
        let namespace = NamespaceId(u32::from_be_bytes(fields.get(NAMESPACE)?.try_into().ok()?));
        Some(Self {
            key: Key::new(namespace, fields.get(ID)?).ok()?,
            home: RegionId(u16::from_be_bytes(fields.get(HOME)?.try_into().ok()?)),
            epoch: u32::from_be_bytes(fields.get(EPOCH)?.try_into().ok()?),
            at: u64::from_be_bytes(fields.get(AT)?.try_into().ok()?),
            mine: Side::take(MINE, fields)?,
            theirs: Side::take(THEIRS, fields),
        })
    }
}

/// The namespace of the session that an entry is about. Entries from before format 11 say that only in their fields.
pub fn journaled_namespace(entry: &Record) -> Option<NamespaceId> {
    let number = entry.owner.as_ref()?.labels.get(NAMESPACE)?;
    Some(NamespaceId(u32::from_be_bytes((**number).try_into().ok()?)))
}

const ENTRY_HASH_BYTES: usize = 15;

impl Side {
    fn push(&self, side: u8, pairs: &mut Vec<(Box<[u8]>, Box<[u8]>)>) {
        let Self { incarnation, version, home, kind, life, written, owner, fields } = self;
        let (dead, at, collect_at) = match life {
            Life::Live => (0, 0, 0),
            Life::Dead { at, collect_at, expired } => (1 + u8::from(*expired), *at, *collect_at),
        };
        let revocation_epoch = owner.as_ref().map_or(0, |owner| owner.revocation_epoch);
        let flags = [kind_number(*kind), dead, u8::from(owner.is_some()), u8::from(fields.is_some())];
        let numbers = [incarnation.stamp, version.sequence, *written, at, collect_at, revocation_epoch];
        let short = [version.epoch, version.home_epoch, u32::from(incarnation.region.0), u32::from(home.0)];
        let mut head: Vec<u8> = flags.into();
        head.extend(short.iter().flat_map(|number| number.to_be_bytes()));
        head.extend(numbers.iter().flat_map(|number| number.to_be_bytes()));
        pairs.push(([side, HEAD].into(), head.into()));
        let named = |part: u8, name: &[u8]| -> Box<[u8]> { [&[side, part], name].concat().into() };
        if let Some(owner) = owner {
            pairs.push((named(USER, b""), owner.user.clone()));
            owner.for_each_stored_label(|name, value| pairs.push((named(LABEL, name), value.into())));
        }
        let fields = fields.iter().flat_map(Fields::iter);
        pairs.extend(fields.map(|(name, value)| (named(FIELD, name), value.into())));
    }

    fn take(side: u8, fields: &Fields) -> Option<Self> {
        let (flags, rest) = fields.get(&[side, HEAD])?.split_first_chunk::<4>()?;
        let (short, numbers) = rest.split_at_checked(16)?;
        let short: Vec<u32> =
            short.chunks(4).filter_map(|bytes| Some(u32::from_be_bytes(bytes.try_into().ok()?))).collect();
        let numbers: Vec<u64> =
            numbers.chunks(8).filter_map(|bytes| Some(u64::from_be_bytes(bytes.try_into().ok()?))).collect();
        let [epoch, home_epoch, region, home] = short[..] else { return None };
        let [stamp, sequence, written, at, collect_at, revocation_epoch] = numbers[..] else { return None };
        let [kind, dead, owned, whole] = *flags;
        let region_id = |number: u32| u16::try_from(number).ok().map(RegionId);
        let parts = |part: u8| {
            let named = fields.iter().filter_map(move |(name, value)| Some((name.strip_prefix(&[side, part])?, value)));
            named.map(|(name, value)| (Box::from(name), Box::from(value)))
        };
        let owner = || {
            let mut owner = Owner { user: fields.get(&[side, USER])?.into(), revocation_epoch, ..Owner::default() };
            parts(LABEL).for_each(|(name, value): (Box<[u8]>, Box<[u8]>)| owner.add_stored_label(&name, &value));
            Some(Box::new(owner))
        };
        Some(Self {
            incarnation: Incarnation { stamp, region: region_id(region)? },
            version: Version { epoch, home_epoch, sequence },
            home: region_id(home)?,
            kind: *KINDS.get(usize::from(kind))?,
            life: if dead == 0 { Life::Live } else { Life::Dead { at, collect_at, expired: dead == 2 } },
            written,
            owner: if owned == 1 { Some(owner()?) } else { None },
            fields: (whole == 1).then(|| Fields::from_pairs(parts(FIELD))),
        })
    }
}

const KINDS: [Kind; 5] = [Kind::String, Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List];

fn kind_number(kind: Kind) -> u8 {
    KINDS.iter().position(|other| *other == kind).map_or(0, |at| at as u8)
}

impl State {
    /// The journal entries in this shard, earliest first, at most `max`, starting after `after`.
    pub fn conflicts(&self, after: Option<(Stamp, u64)>, max: usize) -> Vec<((Stamp, u64), Key)> {
        let entries = self.index.living(JOURNAL, NEVER, after).filter(|entry| Some(*entry) != after);
        let found = entries.flat_map(|entry| self.living_at(entry).map(move |(key, _)| (entry, key.clone())));
        found.filter(|(_, key)| key.namespace() == JOURNAL).take(max).collect()
    }
}

impl ApplyContext<'_> {
    /// Records a conflict in the journal, with `home` as the entry's home region, unless it is recorded already.
    pub(super) fn journal(&mut self, home: RegionId, conflict: &Conflict) {
        let Some(key) = conflict.entry().filter(|key| !self.state.records.contains_key(key)) else { return };
        let is_erased = |side: &Side| self.state.is_erased(conflict.key.namespace(), side.owner.as_deref());
        if is_erased(&conflict.mine) || conflict.theirs.iter().any(is_erased) {
            return;
        }
        // It may have a value that was written in this area, so it stays here.
        let here = self.state.region;
        let home = if self.state.residency.allows(here, conflict.key.namespace(), home) { home } else { here };
        let incarnation = Incarnation { stamp: self.stamp, region: here };
        let version = self.next_version(&key, home, Version::default());
        let owner = (self.state.edition >= Edition::Format11).then(|| conflict.entry_owner());
        let contents = Contents { kind: Kind::Hash, fields: conflict.fields(), owner };
        let absolute_deadline = self.stamp.saturating_add(CONFLICT_MS);
        let times = Times { idle_timeout_ms: 0, idle_deadline: NEVER, absolute_deadline };
        self.place(&key, self.live_record(incarnation, version, home, contents, times), Event::Changed("hset"));
    }
}

//! Simulates three regions that create, write, move and destroy sessions, with streams that lag and repeat changes,
//! and with a region that is replaced and returns. No destroyed session may become live again in any region. Rules
//! can be left out.

use super::*;
use crate::{
    merge::merge,
    reconciliation::{Orphan, retire, settle},
};

/// The lifetime of sessions, and the minimum time that tombstones are kept for retries.
pub(super) const LIFETIME_MS: u64 = 10 * CLOCK_SLACK_MS;
pub(super) const RETRY_MS: u64 = 1_000;
const REGIONS: [RegionId; 3] = [RegionId(0), RegionId(1), RegionId(2)];
pub(super) const KEYS: u8 = 4;

/// Rules that can be left out.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Plant {
    None,
    /// No bug, but the rules up to format 7, on which all bugs are planted.
    EarlierFormats,
    /// Tombstones are dropped after a fixed time.
    WindowOnly,
    /// Tombstones are dropped as soon as all regions have them, without waiting for older changes.
    NoFlush,
    /// A region uses its own stamp as the one that all shards are past.
    OwnStamp,
    /// A region merges its sessions however long it was away.
    AlwaysMerge,
    /// A region merges its sessions although others have stopped keeping tombstones for it.
    MergeOutrun,
    /// A region keeps dropping tombstones while others act for it.
    CollectedAlone,
    /// A destroy ends only the session that its region knows, and not one that another region created before.
    OneIncarnation,
    /// Cursors are not logged together with their changes, so changes may be applied again.
    CursorApart,
}

#[derive(Clone, Debug)]
pub(super) enum Act {
    Tick {
        ms: u64,
    },
    Create {
        key: u8,
    },
    /// Creates a session in a region that knows no session with this id.
    CreateUnheard {
        key: u8,
        by: u16,
    },
    Write {
        key: u8,
    },
    Destroy {
        key: u8,
    },
    /// Destroys the session that a region knows as its own, whatever the others have.
    DestroyKnown {
        key: u8,
        by: u16,
    },
    /// Moves the session to another home region.
    Travel {
        key: u8,
        to: u16,
    },
    /// Receives this number of changes.
    Pull {
        by: u16,
        from: u16,
        count: usize,
    },
    /// Receives some earlier changes again.
    Repeat {
        by: u16,
        from: u16,
        back: usize,
        count: usize,
    },
    Sweep {
        by: u16,
    },
    Collect {
        by: u16,
    },
    /// Another region starts to act for this one, which continues by itself.
    Part {
        region: u16,
    },
    /// A write or a destroy in the separated region.
    Alone {
        key: u8,
        destroy: bool,
    },
    /// The others stop keeping tombstones for the separated region.
    Outrun,
    Return,
    /// All regions receive everything, and tombstone collections proceed.
    Settle,
}

/// The highest possible incarnation.
const LAST: Incarnation = Incarnation { stamp: Stamp::MAX, region: RegionId(u16::MAX) };

/// A change that a region sends.
type Change = (u8, Record);

#[derive(Default)]
struct Node {
    records: BTreeMap<u8, Record>,
    feed: Vec<Change>,
    /// How many changes of each other region it has received.
    cursors: BTreeMap<RegionId, usize>,
    sweep: Option<(Collectable, TombstoneCollection)>,
    /// The tombstones that are proven to be known everywhere.
    swept: Collectable,
}

/// A region that others act for.
struct Parted {
    region: RegionId,
    /// How many of its changes the others have.
    cut: usize,
    /// The time up to which it has all changes.
    complete_until: Stamp,
    /// The first epoch that was drawn since.
    epoch: u32,
    /// Whether the others have stopped keeping tombstones for it.
    is_outrun: bool,
}

pub(super) struct World {
    plant: Plant,
    now: Stamp,
    epoch: u32,
    nodes: BTreeMap<RegionId, Node>,
    parted: Option<Parted>,
    /// The order of events in which each session was created, and each tombstone made.
    born: BTreeMap<(u8, Incarnation), usize>,
    destroyed: BTreeMap<(u8, Incarnation), usize>,
    happened: usize,
    /// The regions that knew of each tombstone.
    knew: BTreeSet<(RegionId, u8, Incarnation)>,
    /// How many tombstones were dropped because a collection had finished, and because their deadline had passed.
    pub collected: (usize, usize),
}

/// The region that acts for a separated region.
fn heir(region: RegionId) -> RegionId {
    RegionId((region.0 + 1) % 3)
}

impl World {
    pub fn new(plant: Plant) -> Self {
        let nodes = REGIONS.map(|region| (region, Node::default())).into();
        let (born, destroyed, knew) = Default::default();
        let (now, epoch, parted, happened, collected) = (1_000_000, 1, None, 0, (0, 0));
        Self { plant, now, epoch, nodes, parted, born, destroyed, happened, knew, collected }
    }

    /// The clocks of the regions differ as much as allowed.
    fn clock(&self, region: RegionId) -> Stamp {
        self.now + u64::from(region.0) * (CLOCK_SLACK_MS / 2)
    }

    fn node(&mut self, region: RegionId) -> &mut Node {
        self.nodes.entry(region).or_default()
    }

    fn is_parted(&self, region: RegionId) -> bool {
        self.parted.as_ref().is_some_and(|parted| parted.region == region)
    }

    /// The regions that act and can reach each other.
    fn together(&self) -> Vec<RegionId> {
        REGIONS.into_iter().filter(|region| !self.is_parted(*region)).collect()
    }

    /// The home region of a session according to its newest copy.
    fn home(&self, key: u8) -> RegionId {
        let copies = self.together().into_iter().filter_map(|region| self.nodes[&region].records.get(&key));
        let newest = copies.max_by_key(|record| (record.incarnation, record.version));
        newest.map_or(RegionId(u16::from(key) % 3), |record| record.home)
    }

    /// The region that orders its writes.
    fn orders(&self, key: u8) -> RegionId {
        let home = self.home(key);
        if self.is_parted(home) { heir(home) } else { home }
    }

    /// Even numbers stand for minted ids, whose deadline is fixed.
    fn deadline(key: u8, now: Stamp, old: Option<&Record>) -> Stamp {
        old.filter(|_| key.is_multiple_of(2)).map_or(now + LIFETIME_MS, |old| old.absolute_deadline)
    }

    /// The record after a write in `region`.
    fn written(&self, region: RegionId, key: u8, old: &Record, epoch: u32) -> Record {
        let now = self.clock(region);
        let sequence = old.version.sequence + 1;
        let version = Version { epoch: epoch.max(old.version.epoch), sequence, ..old.version };
        Record { version, written: now, absolute_deadline: Self::deadline(key, now, Some(old)), ..old.clone() }
    }

    fn ended(&self, region: RegionId, key: u8, old: &Record, epoch: u32) -> Record {
        let now = self.clock(region);
        let ends_one = self.plant == Plant::OneIncarnation;
        let incarnation = if ends_one { old.incarnation } else { old.incarnation.destroyed_at(now) };
        let life = Life::Dead { at: now, collect_at: incarnation.stamp.max(now) + RETRY_MS, expired: false };
        Record { life: life.into(), incarnation, ..self.written(region, key, old, epoch) }
    }

    fn tell(&mut self, region: RegionId, key: u8, record: Record) {
        if let Life::Dead { at, .. } = record.life.get() {
            self.destroyed.insert((key, record.incarnation.destroyed_at(at)), self.happened);
        }
        let node = self.node(region);
        node.records.insert(key, record.clone());
        node.feed.push((key, record));
    }

    fn take_in(&mut self, by: RegionId, (key, record): Change) {
        let now = self.clock(by);
        let records = &mut self.node(by).records;
        if is_admissible(&record, records.get(&key), now) {
            let merged = records.get(&key).map_or_else(|| record.clone(), |known| merge(known, &record));
            records.insert(key, merged);
        }
    }

    fn pull(&mut self, by: RegionId, from: RegionId, count: usize) {
        let cursor = self.nodes[&by].cursors.get(&from).copied().unwrap_or(0);
        let changes: Vec<Change> = self.nodes[&from].feed.iter().skip(cursor).take(count).cloned().collect();
        let taken = changes.len();
        changes.into_iter().for_each(|change| self.take_in(by, change));
        self.node(by).cursors.insert(from, cursor + taken);
    }

    pub fn pull_all(&mut self) {
        for by in self.together() {
            let others = self.together().into_iter().filter(|from| *from != by);
            others.for_each(|from| self.pull(by, from, usize::MAX));
        }
    }

    /// The session that a reader in `region` gets.
    fn live(&self, region: RegionId, key: u8) -> Option<Record> {
        self.nodes[&region].records.get(&key).filter(|record| record.is_live(self.clock(region))).cloned()
    }

    pub fn act(&mut self, act: Act) {
        self.happened += 1;
        match act {
            Act::Tick { ms } => self.now += ms,
            Act::Create { key } => self.create(key),
            Act::CreateUnheard { key, by } => self.create_unheard(key, RegionId(by)),
            Act::Write { key } => {
                let region = self.orders(key);
                if let Some(old) = self.live(region, key) {
                    self.tell(region, key, self.written(region, key, &old, self.epoch));
                }
            }
            Act::Destroy { key } => {
                let region = self.orders(key);
                if let Some(old) = self.live(region, key) {
                    self.tell(region, key, self.ended(region, key, &old, self.epoch));
                }
            }
            Act::DestroyKnown { key, by } => {
                let region = RegionId(by);
                let own = self.live(region, key).filter(|old| old.home == region && !self.is_parted(region));
                if let Some(old) = own {
                    self.tell(region, key, self.ended(region, key, &old, self.epoch));
                }
            }
            Act::Travel { key, to } if self.parted.is_none() => {
                let (from, home) = (self.orders(key), RegionId(to));
                if let Some(old) = self.live(from, key).filter(|_| from != home) {
                    let mut moved = Record { home, ..self.written(from, key, &old, self.epoch) };
                    moved.version.home_epoch += 1;
                    self.tell(from, key, moved);
                    self.pull(home, from, usize::MAX);
                }
            }
            Act::Pull { by, from, count } => {
                let (by, from) = (RegionId(by), RegionId(from));
                if by != from && !self.is_parted(by) && !self.is_parted(from) {
                    self.pull(by, from, count);
                }
            }
            Act::Repeat { by, from, back, count } => {
                let (by, from) = (RegionId(by), RegionId(from));
                let cursor = self.nodes[&by].cursors.get(&from).copied().unwrap_or(0);
                let again: Vec<Change> = match self.plant {
                    Plant::CursorApart => {
                        let taken = &self.nodes[&from].feed[..cursor];
                        taken.iter().skip(cursor.saturating_sub(back)).take(count).cloned().collect()
                    }
                    _rules => Vec::new(),
                };
                again.into_iter().for_each(|change| self.take_in(by, change));
            }
            Act::Sweep { by } => self.sweep(RegionId(by)),
            Act::Collect { by } => self.collect(RegionId(by)),
            Act::Part { region } => self.part(RegionId(region)),
            Act::Alone { key, destroy } => self.alone(key, destroy),
            Act::Outrun => self.outrun(),
            Act::Return => self.come_back(),
            Act::Settle => {
                self.pull_all();
                REGIONS.into_iter().for_each(|by| self.sweep(by));
            }
            Act::Travel { .. } => {}
        }
    }

    fn create(&mut self, key: u8) {
        let (region, home) = (self.orders(key), self.home(key));
        if self.live(region, key).is_some() {
            return;
        }
        let now = self.clock(region);
        let old = self.nodes[&region].records.get(&key);
        let stamp = old.map_or(now, |old| now.max(old.incarnation.stamp + 1));
        let sequence = old.map_or(1, |old| old.version.sequence + 1);
        let version = Version { epoch: self.epoch, home_epoch: 0, sequence };
        self.begin(key, Incarnation { stamp, region }, (version, home));
    }

    fn begin(&mut self, key: u8, incarnation: Incarnation, (version, home): (Version, RegionId)) {
        let Incarnation { stamp, region } = incarnation;
        let fresh = record(stamp, Life::Live, Self::deadline(key, self.clock(region), None));
        self.born.insert((key, incarnation), self.happened);
        self.tell(region, key, Record { incarnation, version, home, ..fresh });
    }

    /// A region that knows no session with this id creates one, whatever the others have.
    fn create_unheard(&mut self, key: u8, by: RegionId) {
        if self.is_parted(by) || self.nodes[&by].records.contains_key(&key) {
            return;
        }
        let stamp = self.clock(by);
        let version = Version { epoch: self.epoch, home_epoch: 0, sequence: 1 };
        self.begin(key, Incarnation { stamp, region: by }, (version, by));
    }

    /// A change in the separated region, which no other region receives.
    fn alone(&mut self, key: u8, destroy: bool) {
        let Some(Parted { region, .. }) = self.parted else { return };
        let Some(old) = self.live(region, key).filter(|record| record.home == region) else { return };
        let written = if destroy { Self::ended } else { Self::written };
        let record = written(self, region, key, &old, old.version.epoch);
        let node = self.node(region);
        node.records.insert(key, record.clone());
        node.feed.push((key, record));
    }

    fn outrun(&mut self) {
        let is_new = self.parted.as_mut().is_some_and(|parted| !std::mem::replace(&mut parted.is_outrun, true));
        if is_new {
            // Collections that are under way wait for the region, so the next ones begin anew.
            self.nodes.values_mut().for_each(|node| node.sweep = None);
        }
    }

    /// The regions that are waited for.
    fn waited_for(&self) -> BTreeSet<RegionId> {
        let outrun = self.parted.as_ref().filter(|parted| parted.is_outrun).map(|parted| parted.region);
        REGIONS.into_iter().filter(|region| Some(*region) != outrun).collect()
    }

    fn sweep(&mut self, by: RegionId) {
        let (feed, waited_for) = (|region: RegionId| (region, ShardId(0)), self.waited_for());
        if !waited_for.contains(&by) {
            return;
        }
        let nodes = || self.nodes.iter().filter(|(region, _)| waited_for.contains(region));
        let heads: BTreeMap<Feed, u64> =
            nodes().map(|(region, node)| (feed(*region), node.feed.len() as u64)).collect();
        let cursors = nodes().map(|(region, node)| {
            (*region, node.cursors.iter().map(|(from, cursor)| (feed(*from), *cursor as u64)).collect())
        });
        let progress = Progress { heads, cursors: cursors.collect() };
        let (calm, plant) = (self.parted.as_ref().is_none_or(|parted| parted.is_outrun), self.plant);
        let begun = || {
            let past = waited_for.iter().map(|region| self.clock(*region)).min().unwrap_or(0) - 1;
            let through = if plant == Plant::OwnStamp { self.clock(by) - 1 } else { past };
            let carries = |feed: &Feed| self.nodes[&feed.0].feed.iter().any(|(_, record)| record.life != Life::Live);
            let known = |feed: &Feed| plant != Plant::NoFlush || carries(feed);
            let feeds = progress.heads.clone().into_iter().filter(|(feed, _)| known(feed));
            calm.then(|| (Collectable { epoch: self.epoch, through }, TombstoneCollection::begin(feeds.collect())))
        };
        let Some((swept, sweep)) = self.nodes[&by].sweep.clone().or_else(begun) else { return };
        let node = self.node(by);
        node.sweep = None;
        match sweep.advance(&waited_for, &progress) {
            TombstoneCollection::Done => node.swept = swept.max(node.swept),
            TombstoneCollection::Flushing { .. } if plant == Plant::NoFlush => node.swept = swept,
            going_on => node.sweep = Some((swept, going_on)),
        }
    }

    fn collect(&mut self, by: RegionId) {
        let (now, plant) = (self.clock(by), self.plant);
        let in_touch = !self.is_parted(by) || plant == Plant::CollectedAlone;
        let node = self.node(by);
        let (mut swept_away, mut overdue) = (0, 0);
        let known = node.swept;
        node.records.retain(|_, record| {
            let swept = known.covers(record);
            let due = match plant {
                Plant::WindowOnly => matches!(record.life.get(), Life::Dead { collect_at, .. } if now >= collect_at),
                Plant::None => may_collect(record, swept, now),
                _earlier_formats => may_collect(record, swept || (in_touch && is_overdue(record, now)), now),
            };
            swept_away += usize::from(due && swept);
            overdue += usize::from(due && !swept);
            !due
        });
        self.collected.0 += swept_away;
        self.collected.1 += overdue;
    }

    fn part(&mut self, region: RegionId) {
        if self.parted.is_some() {
            return;
        }
        let others = || REGIONS.into_iter().filter(move |other| *other != region);
        let cursor = |world: &Self, by: RegionId| world.nodes[&by].cursors.get(&region).copied().unwrap_or(0);
        let cut = others().map(|other| cursor(self, other)).max().unwrap_or(0);
        others().for_each(|from| self.pull(region, from, usize::MAX));
        for other in others() {
            self.pull(other, region, cut - cursor(self, other));
        }
        self.epoch += 1;
        self.parted = Some(Parted { region, cut, complete_until: self.now, epoch: self.epoch, is_outrun: false });
        self.pass_on(heir(region), region);
    }

    /// A region that starts to act for a home region sends what it has of the home region's sessions itself.
    fn pass_on(&mut self, by: RegionId, home: RegionId) {
        let node = self.node(by);
        let theirs = node.records.iter().filter(|(_, record)| record.home == home);
        let theirs: Vec<Change> = theirs.map(|(key, record)| (*key, record.clone())).collect();
        node.feed.extend(theirs);
    }

    pub fn come_back(&mut self) {
        self.pull_all();
        let Some(Parted { region, cut, complete_until, epoch, is_outrun }) = self.parted.take() else { return };
        if is_outrun {
            // It is waited for again.
            self.nodes.values_mut().for_each(|node| node.sweep = None);
        }
        let (heir, now) = (heir(region), self.now);
        let how = match self.plant {
            Plant::AlwaysMerge => Return::Merge,
            Plant::MergeOutrun => plan_return(complete_until, now, LIFETIME_MS),
            _rules if is_outrun => Return::Copy,
            _rules => plan_return(complete_until, now, LIFETIME_MS),
        };
        let orphans: BTreeSet<u8> = self.nodes[&region].feed[cut..].iter().map(|(key, _)| *key).collect();
        for key in orphans {
            let Some(mine) = self.nodes[&region].records.get(&key).cloned() else { continue };
            let current = self.nodes[&heir].records.get(&key).cloned();
            let orphan = Orphan {
                mine: &mine,
                base: None,
                current: current.as_ref(),
                edition: crate::state::Edition::default(),
            };
            let settled = match how {
                Return::Merge => settle(orphan, epoch, now),
                Return::Copy => retire(orphan, epoch, now),
            };
            if let Some(record) = settled.record().filter(|record| current.as_ref() != Some(*record)) {
                self.tell(heir, key, record.clone());
            }
        }
        // The returned region continues with what its successor has, and no region reads the changes that it made
        // alone.
        let (records, cursors) = (self.nodes[&heir].records.clone(), self.nodes[&heir].cursors.clone());
        let heads: BTreeMap<RegionId, usize> =
            self.nodes.iter().map(|(region, node)| (*region, node.feed.len())).collect();
        let node = self.node(region);
        node.records = records;
        node.cursors = cursors;
        node.cursors.insert(heir, heads[&heir]);
        node.cursors.remove(&region);
        for other in REGIONS.into_iter().filter(|other| *other != region) {
            self.node(other).cursors.insert(region, heads[&region]);
        }
        self.epoch += 1;
        self.pass_on(region, region);
    }

    /// Finds a destroyed session that is live in a region that knew of the destroy, or in any region if all of them
    /// know everything.
    pub fn revived(&mut self, everybody_knows: bool) -> Result<(), String> {
        for region in self.together() {
            for key in 0..KEYS {
                let Some(record) = self.nodes[&region].records.get(&key) else { continue };
                let incarnation = record.incarnation;
                if record.life != Life::Live {
                    self.knew.insert((region, key, incarnation));
                } else if record.is_live(self.clock(region)) {
                    // A destroy covers all sessions created before it, in any region.
                    let born = self.born.get(&(key, incarnation)).copied();
                    let mut after = self.destroyed.range((key, incarnation)..=(key, LAST));
                    let is_known = |ended| everybody_knows || self.knew.contains(&(region, key, ended));
                    if after.any(|((_, ended), at)| Some(*at) > born && is_known(*ended)) {
                        return Err(format!("{key} lives again in {region:?}: {record:?}"));
                    }
                }
            }
        }
        Ok(())
    }
}

//! What must hold whatever happened: one promise a file.
//!
//! `agreement`, `recovery` and `membership` are watched while the run goes on (see `ledger` and `world`), `progress` where it
//! settles (see `settling`), the others afterwards. None of them knows which bugs can be planted.

mod acknowledged;
mod deadlines;
mod destroyed;
mod ended;
mod feed;
mod jumps;
mod linearizable;
mod memory;
mod owners;
mod renames;
pub mod replicas;
pub mod retries;
mod search;
mod stamps;
mod told;

use super::{
    coverage::Coverage,
    follower::Copies,
    ledger::{Asked, Book, Call, Told, Violation},
    reference::{self, Shard},
    workload::Cell,
    world::World,
};
use sojourn_core::{Answer, Command, Key, Outcome, Query, ShardId, Slot, SlotTable, View};
use std::collections::{BTreeMap, BTreeSet};

/// What the oracles look at when all is over.
pub struct Evidence<'a> {
    /// What clients asked and were told, and what replicas applied.
    pub book: &'a Book,
    /// What every shard should be.
    pub shards: BTreeMap<ShardId, Shard>,
    /// Slots that went from shard to shard, each by itself.
    pub lanes: BTreeMap<Slot, Shard>,
    /// The sessions of the run.
    pub cells: &'a [Cell],
    /// The machines; those of members are all running.
    pub world: &'a World,
    /// What is seen in the end.
    pub seen: Seen,
}

impl Evidence<'_> {
    /// The shard that has to hold a session.
    pub fn shard_of(&self, key: &Key) -> ShardId {
        self.seen.slots.shard(key.slot())
    }

    /// What is judged by itself of which the session is a part: its shard, or its slot if that was ever moved.
    pub fn place_of(&self, key: &Key) -> (ShardId, Option<Slot>) {
        let moved = Some(key.slot()).filter(|slot| self.lanes.contains_key(slot));
        (moved.map_or_else(|| self.shard_of(key), |_| ShardId(0)), moved)
    }

    /// How that should be.
    pub fn right(&self, (shard, moved): (ShardId, Option<Slot>)) -> Option<&Shard> {
        moved.map_or_else(|| self.shards.get(&shard), |slot| self.lanes.get(&slot))
    }

    /// The machines that should have a replica of a shard.
    pub fn holders(&self, shard: ShardId) -> &[usize] {
        self.seen.holders.get(&shard).map_or(&[][..], Vec::as_slice)
    }

    /// All writes of which clients were told the outcome, each with its call and the number of that.
    pub fn told(&self) -> Vec<(usize, &Call, &Command, &Outcome)> {
        let mut told = Vec::new();
        for (number, call) in self.book.calls.iter().enumerate() {
            if let Asked::Write { commands, told: Told::Outcomes(outcomes) } = &call.asked {
                told.extend(commands.iter().zip(outcomes).map(|(command, outcome)| (number, call, command, outcome)));
            }
        }
        told
    }

    /// The same for all reads that found a session.
    pub fn found(&self) -> impl Iterator<Item = (usize, &Call, &Key, &View)> {
        self.book.calls.iter().enumerate().filter_map(|(number, call)| match &call.asked {
            Asked::Read { query: Query::Get { key, .. }, answer: Some(Answer::Record(Some(view))) } => {
                Some((number, call, key, &**view))
            }
            _other => None,
        })
    }

    /// The cell of a session.
    pub fn cell(&self, key: &Key) -> Option<&Cell> {
        self.cells.iter().find(|cell| cell.keys.contains(key))
    }
}

/// What each node's replica answers for each session, whatever the time.
pub type Views = BTreeMap<(usize, Key), Answer>;

/// What is seen when all is quiet.
pub struct Seen {
    /// What each node's replica answers.
    pub views: Views,
    /// What the follower has.
    pub copies: Copies,
    /// The machines that should have a replica of each shard.
    pub holders: BTreeMap<ShardId, Vec<usize>>,
    /// Which shard holds each slot, as the region agrees.
    pub slots: SlotTable,
}

/// Collects what oracles find.
#[derive(Default)]
pub struct Findings {
    /// The one that is asked.
    pub oracle: &'static str,
    /// Promises that were broken.
    pub found: Vec<Violation>,
    /// What the oracles reached.
    pub coverage: Coverage,
}

/// Findings of one oracle beyond this many say nothing new.
const FINDINGS_MAX: usize = 3;

impl Findings {
    /// The logs cannot be replayed, so no oracle can be asked.
    pub fn of_disagreement(what: String) -> Self {
        Self { found: vec![Violation { oracle: "agreement", what }], ..Self::default() }
    }

    /// A promise was broken.
    pub fn report(&mut self, what: String) {
        if self.found.iter().filter(|found| found.oracle == self.oracle).count() < FINDINGS_MAX {
            self.found.push(Violation { oracle: self.oracle, what });
        }
    }
}

type Oracle = fn(&Evidence<'_>, &mut Findings);

const ALL: [(&str, Oracle); 15] = [
    ("linearizable", linearizable::check),
    ("search", search::check),
    ("acknowledged", acknowledged::check),
    ("retries", retries::check),
    ("destroyed", destroyed::check),
    ("deadlines", deadlines::check),
    ("renames", renames::check),
    ("replicas", replicas::check),
    ("memory", memory::check),
    ("feed", feed::check),
    ("owners", owners::check),
    ("ended", ended::check),
    ("stamps", stamps::check),
    ("jumps", jumps::check),
    ("told", told::check),
];

/// Asks all oracles.
pub fn audit(world: &World, book: &Book, cells: &[Cell], seen: Seen) -> Findings {
    let gone = book.gone.iter().map(|(key, _)| key);
    let read = book.calls.iter().filter_map(|call| match &call.asked {
        Asked::Read { query: Query::Get { key, .. }, .. } => Some(key),
        _ => None,
    });
    let keys: BTreeSet<&Key> = cells.iter().flat_map(|cell| &cell.keys).chain(gone).chain(read).collect();
    let keys: Vec<Key> = keys.into_iter().cloned().collect();
    let shards = match reference::shards(book, &keys) {
        Ok(shards) => shards,
        Err(what) => return Findings::of_disagreement(what),
    };
    let lanes = reference::lanes(&shards);
    let evidence = Evidence { book, shards, lanes, cells, world, seen };
    let mut findings = Findings::default();
    for (oracle, check) in ALL {
        findings.oracle = oracle;
        check(&evidence, &mut findings);
    }
    findings
}

//! What the tests of several modules share: records, commands, pages and regions to begin with, and ways to go through cases.

use crate::{
    Body, Command, Condition, Expiry, Fields, Incarnation, Key, Kind, Life, NamespaceId, NodeId, Op, Record, RegionId,
    ShardId, Slot, State, Version,
    change_feed::{FeedBounds, FeedCursor},
    change_stream::{CopyPage, Piece, Span},
    ids::NEVER,
    placement,
    reconciliation::Orphaned,
    region::{Addresses, Member, RegionState},
    state::Conflict,
};
use proptest::{prelude::*, strategy::ValueTree, test_runner::TestRunner};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub const ALL: FeedBounds = FeedBounds { entries_max: usize::MAX, bytes_max: u64::MAX };

pub fn slot(number: u16) -> Slot {
    Slot::new(number).expect("a slot")
}

/// The key of an id in the default namespace.
pub fn key(id: &str) -> Key {
    Key::new(NamespaceId(0), id.as_bytes()).expect("a good id")
}

/// A command by the default rules that is never repeated.
pub fn command(id: &str, op: Op) -> Command {
    Command::internal(key(id), op)
}

pub fn set(value: &str, expiry: Expiry) -> Op {
    Op::Set { value: value.as_bytes().into(), expiry, condition: Condition::Always, get: false, owner: None }
}

/// A live session of region 0 without fields and without an idle timeout.
pub fn live_record() -> Record {
    Record {
        incarnation: Incarnation { stamp: 1, region: RegionId(0) },
        version: Version { epoch: 1, home_epoch: 0, sequence: 1 },
        home: RegionId(0),
        kind: Kind::Hash,
        life: Life::Live.into(),
        written: 1,
        idle_timeout_ms: 0,
        idle_deadline: NEVER,
        absolute_deadline: 1_000,
        ban: None,
        owner: None,
        body: Body::Hot(Fields::new()),
    }
}

pub fn records(state: &State) -> BTreeMap<Key, Record> {
    state.records(None).map(|(key, record)| (key.clone(), (*record).clone())).collect()
}

/// The records of a page as they are sent.
pub fn sent(records: Vec<(Key, Arc<Record>)>) -> Vec<(Key, Record)> {
    records.into_iter().map(|(key, record)| (key, (*record).clone())).collect()
}

/// The same as orphans, of which it is not known how they were at the cut.
pub fn orphaned(records: Vec<(Key, Arc<Record>)>) -> Vec<Orphaned> {
    sent(records).into_iter().map(|(key, mine)| Orphaned { key, mine, base: None }).collect()
}

/// A page of a copy as a follower receives it that requested all of `span`.
pub fn received(page: CopyPage, begin: FeedCursor, span: Span, replaces: bool) -> Piece {
    let CopyPage { homes, records, elsewhere, held, until } = page;
    let (span, records) = (Span { until, ..span }, sent(records));
    Piece::Page { asked: u64::MAX, begin, span, homes, replaces, records, elsewhere, held }
}

/// A copy of a shard in one page.
pub fn whole_copy(state: &State, begin: FeedCursor, replaces: bool) -> Piece {
    let span = Span::all_after(None);
    received(state.copy_page(RegionId(9), &span, ALL), begin, span, replaces)
}

/// All entries of the journal.
pub fn conflicts(state: &State) -> Vec<Conflict> {
    let found = state.conflicts(None, usize::MAX).into_iter();
    let conflicts = found.map(|(_, key)| match &state.record(&key).expect("listed").body {
        Body::Hot(fields) => Conflict::from_fields(fields).expect("an entry"),
        Body::Cold { .. } => panic!("nothing is cold here"),
    });
    conflicts.collect()
}

/// A node that has joined.
pub fn member(id: u64) -> (NodeId, Member) {
    let (addresses, name, disk) = (Addresses::default(), format!("n{id}"), Some(u128::from(id)));
    (NodeId(id), Member { id: NodeId(id), name, addresses, draining: false, disk })
}

/// A region as it is founded, with three replicas of each shard.
pub fn region(node_count: u64, shard_count: u32) -> RegionState {
    let members = (1..=node_count).map(member).collect();
    let placement = placement::found(&members, (0..shard_count).map(ShardId), 3);
    RegionState { world: 1, members, placement, ..RegionState::default() }
}

/// So many values of a strategy; always the same ones.
pub fn drawn<T: Strategy>(strategy: T, count: usize) -> impl Iterator<Item = T::Value> {
    let mut runner = TestRunner::deterministic();
    (0..count).map(move |_| strategy.new_tree(&mut runner).expect("a value").current())
}

/// All states of a model that can be reached from `first`, or one that is wrong.
pub fn reachable<T: Ord>(
    first: T,
    next: impl Fn(&T) -> Vec<T>,
    is_wrong: impl Fn(&T) -> bool,
) -> Result<BTreeSet<T>, Box<T>> {
    let (mut reached, mut frontier) = (BTreeSet::new(), vec![first]);
    while let Some(state) = frontier.pop() {
        if is_wrong(&state) {
            return Err(Box::new(state));
        }
        if !reached.contains(&state) {
            frontier.extend(next(&state));
            reached.insert(state);
        }
    }
    Ok(reached)
}

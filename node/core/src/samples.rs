//! Records, commands and regions that the tests of several modules begin with.

use crate::{
    Body, Command, Condition, Expiry, Fields, Incarnation, Key, Kind, Life, NamespaceId, NodeId, Op, Record, RegionId,
    ShardId, Slot, State, Used, Version,
    ids::NEVER,
    placement,
    region::{Addresses, Member, RegionState},
    state::Conflict,
};
use std::collections::BTreeMap;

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
        owner: None,
        body: Body::Hot(Fields::new()),
        used: Used::default(),
    }
}

pub fn records(state: &State) -> BTreeMap<Key, Record> {
    state.records(None).map(|(key, record)| (key.clone(), (**record).clone())).collect()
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

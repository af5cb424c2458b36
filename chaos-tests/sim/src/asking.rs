//! What clients and scenes ask for, in a region that is alone and in a world.

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use sojourn_core::{Command, Condition, Expiry, Fields, Key, Kind, NamespaceId, Op, Owner, Projection, Query};

/// The session with this id in the default namespace.
pub fn key(id: &str) -> Option<Key> {
    Key::new(NamespaceId(0), id.as_bytes()).ok()
}

/// Reads a whole session.
pub fn get(key: &Key) -> Query {
    Query::Get { key: key.clone(), projection: Projection::Whole }
}

/// A write under the default policy and without a name: the node that is asked gives it one, as it does for clients of Redis.
pub fn nameless(key: &Key, op: Op) -> Command {
    Command::internal(key.clone(), op)
}

/// Creates or replaces a plain session.
pub fn set(value: &[u8], expiry: Expiry) -> Op {
    Op::Set { value: value.into(), expiry, condition: Condition::Always, get: false, owner: None }
}

/// Creates a session with fields.
pub fn create(fields: Fields, expiry: Expiry, owner: Option<Box<Owner>>) -> Op {
    Op::Create { kind: Kind::Hash, fields, expiry, absolute_deadline: None, owner }
}

/// One of a few names of fields.
pub fn field_name(rng: &mut StdRng) -> Box<[u8]> {
    [b"a", b"b", b"c"].choose(rng).map_or_else(Box::default, |name| Box::from(&name[..]))
}

/// A value that tells who wrote it in which question; now and then a large one.
pub fn value(client: u64, asked: u64, large_bytes: usize, rng: &mut StdRng) -> Box<[u8]> {
    let pad = if rng.random_ratio(1, 20) { large_bytes } else { rng.random_range(0..40) };
    format!("{client}-{asked}-{}", "v".repeat(pad)).into_bytes().into()
}

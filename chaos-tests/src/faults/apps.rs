//! What applications keep in the store besides sessions, and the commands with which they use it. No IO.

use super::history::{Cells, Change};
use serde::Serialize;
use sojourn_core::Slot;

/// What a user's pages do after they have read the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum App {
    /// Saves the session with one more item.
    Cart,
    /// The same under a lock, which the save checks.
    Locked(Atomically, LockSlot),
    /// Counts the request.
    Counter,
    /// Invalidates a cache entry that [`SESSION_KEYS`] excludes, and refills it.
    DeclaredCache,
    /// The same with an entry that counts as a session. It refills after a miss: after a delayed hit, that is a late save.
    Cache,
    /// Adds a device to the user's index, or removes one. At times that empties it.
    Index,
    /// Moves a unit of credit to a reservation. Every other page has deleted the reservation just before.
    Transfer(Atomically),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Atomically {
    Script,
    /// With `WATCH`, if it has a condition.
    Transaction,
}

/// Where a lock is, relative to its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum LockSlot {
    Same,
    /// The neighbouring slot. Shards serve ranges, and an atomic command needs one shard.
    Other,
}

/// A command's name and arguments.
pub type Words = Vec<String>;

/// A write to keys other than the session, or a read if it has no changes.
pub struct Request {
    /// Several are a transaction.
    pub commands: Vec<Words>,
    pub changes: Vec<Change>,
    /// Whether another connection of the pool sends it.
    pub is_on_other_connection: bool,
}

/// The only setting of the drills. All other keys keep the defaults, and so meet the rule for late saves.
pub const SESSION_KEYS: &str = "*,!declared:*";

const TRANSFER: &str = "redis.call('decrby', KEYS[1], 1) return redis.call('incrby', KEYS[2], 1)";

const DEVICES: [&str; 2] = ["laptop", "phone"];

impl App {
    /// Those of 22 users. Most only have a cart, which keeps the load light enough for nine nodes on two cores.
    #[rustfmt::skip]
    pub const MIX: &[Self] = {
        use {App::*, Atomically::*, LockSlot::*};
        &[
            Cart, Cart, Cart, Cart, Cart, Cart, Cart, Cart, Cart, Cart, Cart, Cart,
            Locked(Script, Same), Locked(Script, Other), Locked(Transaction, Same), Locked(Transaction, Other),
            DeclaredCache, Cache, Transfer(Script), Transfer(Transaction), Counter, Index,
        ]
    };

    /// A shop in which every page takes a lock, mostly under its session's hash tag.
    #[rustfmt::skip]
    pub const LOCKS: &[Self] = {
        use {App::*, Atomically::*, LockSlot::*};
        &[
            Locked(Script, Same), Locked(Script, Same), Locked(Script, Other),
            Locked(Transaction, Same), Locked(Transaction, Same), Locked(Transaction, Other),
        ]
    };

    /// Whether its pages delete keys that are not locks, and create them again. To the store, that is a logout and a login.
    pub fn recreates_keys(self) -> bool {
        matches!(self, Self::DeclaredCache | Self::Cache | Self::Index | Self::Transfer(_))
    }

    /// The names of its values, and the command that reads them in this order. Locks are not read.
    pub fn read(self, session: &str) -> Option<(&'static [&'static str], Words)> {
        let key = |name| key(session, name);
        match self {
            Self::Cart | Self::Locked(..) => None,
            Self::Counter => Some((&["count"], words(&["GET", &key("count")]))),
            Self::DeclaredCache => Some((&["declared"], words(&["GET", &key("declared")]))),
            Self::Cache => Some((&["cache"], words(&["GET", &key("cache")]))),
            Self::Index => Some((&DEVICES, words(&["SMISMEMBER", &key("index"), DEVICES[0], DEVICES[1]]))),
            Self::Transfer(_) => Some((&["credit", "reserved"], words(&["MGET", &key("credit"), &key("reserved")]))),
        }
    }

    /// The writes of the page with this item, which has read `seen`.
    pub fn writes(self, session: &str, item: usize, seen: &Cells) -> Vec<Request> {
        let key = |name| key(session, name);
        let request = |commands: &[&[&str]], changes: &[Change]| Request {
            commands: commands.iter().map(|command| words(command)).collect(),
            changes: changes.to_vec(),
            is_on_other_connection: false,
        };
        let delete = |name| Request {
            is_on_other_connection: true,
            ..request(&[&["DEL", &key(name)]], &[Change::Delete(name)])
        };
        match self {
            Self::Cart | Self::Locked(..) => Vec::new(),
            Self::Counter => vec![request(&[&["INCR", &key("count")]], &[Change::Add("count", 1)])],
            Self::DeclaredCache | Self::Cache => {
                let (name, version) = (if self == Self::Cache { "cache" } else { "declared" }, item as i64 + 1);
                let set = ["SET", &key(name), &version.to_string(), "EX", "3600"];
                let miss = (self == Self::Cache && item > 0).then(|| request(&[&["GET", &key(name)]], &[]));
                let fill = request(&[&set], &[Change::Set(name, version)]);
                (item > 0).then(|| delete(name)).into_iter().chain(miss).chain([fill]).collect()
            }
            Self::Index => {
                let device = DEVICES[item % DEVICES.len()];
                let (verb, change) = match seen.get(device) {
                    Some(_) => ("SREM", Change::Delete(device)),
                    None => ("SADD", Change::Set(device, 1)),
                };
                vec![request(&[&[verb, &key("index"), device]], &[change])]
            }
            Self::Transfer(atomically) => {
                let (from, to) = (key("credit"), key("reserved"));
                let changes = [Change::Add("credit", -1), Change::Add("reserved", 1)];
                let transfer = match atomically {
                    Atomically::Script => request(&[&["EVAL", TRANSFER, "2", &from, &to]], &changes),
                    Atomically::Transaction => request(&[&["DECRBY", &from, "1"], &["INCRBY", &to, "1"]], &changes),
                };
                (item % 2 == 1).then(|| delete("reserved")).into_iter().chain([transfer]).collect()
            }
        }
    }
}

/// Only the keys of a transfer share a slot.
fn key(session: &str, name: &str) -> String {
    if matches!(name, "credit" | "reserved") { format!("{name}:{{{session}}}") } else { format!("{name}:{session}") }
}

fn words(words: &[&str]) -> Words {
    words.iter().map(|word| (*word).to_owned()).collect()
}

/// The key of a session's lock.
pub fn lock_key(session: &str, slot: LockSlot) -> String {
    /// A hash tag for each slot.
    static TAGS: std::sync::LazyLock<Vec<u32>> = std::sync::LazyLock::new(|| {
        let mut tags = vec![0; 16_384];
        // These numbers reach every slot.
        (0..110_000).for_each(|tag: u32| tags[slot_of(&tag.to_string())] = tag);
        tags
    });
    match slot {
        LockSlot::Same => format!("{{{session}}}.lock"),
        LockSlot::Other => format!("{{{}}}{session}.lock", TAGS[slot_of(session) ^ 1]),
    }
}

fn slot_of(key: &str) -> usize {
    Slot::of(key.as_bytes()).number().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_in_its_sessions_slot_or_the_neighbouring_one() {
        for session in (0..110_000).map(|number: u32| number.to_string()) {
            let slots = [LockSlot::Same, LockSlot::Other].map(|slot| slot_of(&lock_key(&session, slot)));
            assert_eq!(slots, [slot_of(&session), slot_of(&session) ^ 1]);
        }
    }
}

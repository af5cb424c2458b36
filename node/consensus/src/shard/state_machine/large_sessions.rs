//! The engine rewrites only the changed blocks of a large session, and always has exactly its current ones.

use super::{tests::shard, *};
use crate::{raft::Loading, shard::fragments::split};
use sojourn_core::{Fields, Kind, Outcome};
use sojourn_storage::engine::Storage;

/// A shard and its engine.
struct Replica {
    storage: Storage,
    machine: Sessions,
    index: u64,
}

fn key() -> Key {
    Key::new(NamespaceId(0), b"large").expect("an id")
}

fn fields(numbers: impl Iterator<Item = u32>, value: &str) -> Fields {
    Fields::from_pairs(numbers.map(|number| (format!("{number:036}").into_bytes().into(), value.as_bytes().into())))
}

fn set(fields: Fields) -> Op {
    Op::HashSet { fields, only_new: false }
}

fn remove(numbers: impl Iterator<Item = u32>) -> Op {
    Op::HashRemove { names: fields(numbers, "").iter().map(|(name, _)| name.into()).collect() }
}

impl Replica {
    fn new() -> Self {
        let (storage, machine) = shard(&Arc::default());
        Self { storage, machine, index: 0 }
    }

    async fn apply(&mut self, step: Step) -> Applied {
        self.index += 1;
        self.machine.warm(&step).await.expect("loaded");
        self.machine.apply(self.index, step).expect("applied")
    }

    async fn write(&mut self, version: u8, op: Op) {
        let entry = Entry { version, stamp: 1, commands: vec![Command::internal(key(), op)] };
        let Applied::Sessions(outcomes) = self.apply(Step::Entry(entry)).await else { panic!("no outcome") };
        assert!(!matches!(outcomes[..], [Outcome::Refused(_)]), "{outcomes:?}");
    }

    /// Writes a checkpoint, and returns its size.
    async fn save(&self) -> usize {
        let rows: Vec<_> = self.machine.take_unsaved().rows().expect("rows").collect();
        assert!(rows.is_sorted_by(|left, right| left.0 < right.0));
        let bytes = rows.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len)).sum();
        self.storage.engine().write(1, rows).await.expect("written");
        self.machine.settle(true);
        bytes
    }

    /// Writes a checkpoint, and goes on with nothing but that. Returns the size of all rows.
    async fn restart(&self) -> usize {
        let before = self.machine.whole(&key()).await.expect("readable");
        self.save().await;
        let (mut loading, mut bytes) = (self.machine.loading(), 0);
        let view = self.storage.engine().view(1).expect("a view");
        let mut load = |key: &[u8], value: &[u8]| {
            bytes += value.len();
            loading.take(key, value)
        };
        view.scan(&[], &[u8::MAX], &mut load).expect("rows");
        self.machine.fragments.lock().discard();
        self.machine.adopt(self.index, loading.complete(), Box::pin(async { Ok(()) })).await.expect("adopted");
        assert!(self.machine.whole(&key()).await.expect("readable") == before);
        bytes
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_costs_the_engine_one_block() {
    let mut replica = Replica::new();
    replica.write(FORMAT_VERSION, set(fields(0..19_000, "value"))).await;
    assert!(replica.restart().await > 700_000);
    for op in [set(fields(5..6, "other")), set(fields(30_000..30_001, "new")), remove(0..1)] {
        replica.write(FORMAT_VERSION, op).await;
        assert!(replica.machine.unsaved_bytes() < 3_000);
        let bytes = replica.save().await;
        assert!(bytes < 3_000, "{bytes}");
    }
    replica.restart().await;
}

#[tokio::test(start_paused = true)]
async fn no_block_is_lost_or_left_behind() {
    let restore = |fields| Op::Restore { kind: Kind::Hash, fields, expiry: sojourn_core::Expiry::Never, replace: true };
    let steps = || {
        [
            (11, set(fields((0..2_000).step_by(2), "one row"))),
            (12, set(fields(7..8, "now in blocks"))),
            (12, set(fields(101..150, &"split".repeat(20)))),
            (12, remove(90..140)),
            (11, set(fields(9..10, "one row again"))),
            (12, restore(fields(500..1_500, "replaced"))),
            (12, remove(505..1_500)),
            (12, set(fields(0..1_000, "large again"))),
            (12, Op::Destroy),
        ]
    };
    // Each choice of steps after which the replica restarts, so that the others meet unsaved changes or fields in memory.
    for restarts in 0_u32..1 << 8 {
        let mut replica = Replica::new();
        for (at, (version, op)) in steps().into_iter().enumerate() {
            replica.write(version, op).await;
            if restarts >> at & 1 == 1 {
                replica.restart().await;
            } else if restarts % 3 == 0 {
                drop(replica.machine.take_unsaved());
                replica.machine.settle(false);
            } else if restarts % 3 == 1 {
                replica.save().await;
            }
        }
        assert!(replica.restart().await < 500, "{restarts:b}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_block_is_reported() {
    let mut replica = Replica::new();
    replica.write(FORMAT_VERSION, set(fields(0..1_000, "value"))).await;
    let last = replica.machine.take_unsaved().rows().expect("rows").last().expect("a block").0;
    replica.machine.settle(false);
    replica.restart().await;
    replica.storage.engine().write(1, vec![(last, None)]).await.expect("written");
    assert_eq!(
        replica.machine.whole(&key()).await.map(drop).map_err(|error| error.kind()),
        Err(io::ErrorKind::InvalidData)
    );
}

#[tokio::test(start_paused = true)]
async fn the_fragments_of_an_entry_outlast_a_restart() {
    let (mut replica, fields) = (Replica::new(), fields(0..1_000, "value"));
    let batch = crate::shard::WriteBatch::new(&[Command::internal(key(), set(fields.clone()))]);
    let Proposal(entry) = crate::shard::entry::encode(FORMAT_VERSION, 1, [&batch].into_iter()).expect("an entry");
    for fragment in split(&entry, 10_000) {
        assert!(replica.machine.record(&key()).is_none());
        replica.apply(replica.machine.read(&Proposal(fragment)).expect("readable")).await;
        replica.restart().await;
    }
    assert!(replica.machine.whole(&key()).await.expect("readable").expect("written").fields() == Some(&fields));
}

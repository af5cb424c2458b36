//! Large values that a shard no longer needs are passed to [`Spawn`] instead of being dropped while the shard is locked.

use super::*;
use crate::{raft::Loading, shard::End};
use sojourn_core::{Condition, Expiry, Outcome};
use sojourn_proto::wire::{FORMAT_VERSION_MIN, encode_container};
use sojourn_storage::{
    engine::{Storage, StorageOptions},
    env::{
        Env, Work,
        simulated::{ManualClock, SimulatedDisk, VirtualEnv},
    },
};

/// Keeps everything that is discarded.
#[derive(Default)]
pub(super) struct Kept(Mutex<Vec<Box<dyn Send>>>);

impl Spawn for Kept {
    fn spawn(&self, _name: &'static str, work: Work) {
        drop(tokio::spawn(work));
    }

    fn spawn_blocking(&self, name: &'static str, work: Work) {
        self.spawn(name, work);
    }

    fn discard(&self, what: Box<dyn Send>) {
        self.0.lock().push(what);
    }

    fn discard_in_steps(&self, step: Box<dyn FnMut() -> bool + Send>) {
        self.discard(Box::new(step));
    }
}

impl Kept {
    /// Drops everything that was discarded since the last call, and returns how many values there were.
    fn drop_all(&self) -> usize {
        mem::take(&mut *self.0.lock()).len()
    }
}

fn key() -> Key {
    Key::new(NamespaceId(0), b"s").expect("an id")
}

fn set() -> Command {
    let expiry = Expiry::After { ms: 3_600_000 };
    let op = Op::Set { value: b"v"[..].into(), expiry, condition: Condition::Always, get: false, owner: None };
    Command::internal(key(), op)
}

/// Applies an entry with these operations, all on one session.
fn write(machine: &Sessions, index: u64, stamp: Stamp, ops: impl IntoIterator<Item = Op>) {
    let commands = ops.into_iter().map(|op| Command { op, ..set() }).collect();
    assert!(machine.apply(index, Step::Entry(Entry { version: FORMAT_VERSION, stamp, commands })).is_ok());
}

/// An empty shard in which touches are logged once a minute, and its engine.
pub(super) fn shard(kept: &Arc<Kept>) -> (Storage, Sessions) {
    let clock = Arc::new(ManualClock::default());
    let env = Env { clock, spawn: kept.clone(), ..VirtualEnv::on(&SimulatedDisk::new(1)) };
    let storage = Storage::open(&env, &StorageOptions::simulated("/engine")).expect("an empty disk");
    let (intervals, notices) = (Arc::new(|_, _, _| 60_000), broadcast::channel(1).0);
    let machine = Sessions::new(ShardId(0), RegionId(0), 1, intervals, storage.part(1), notices, kept.clone());
    (storage, machine)
}

#[tokio::test(start_paused = true)]
async fn who_assumes_a_home_region_ends_none_of_its_sessions_early() {
    const T: Stamp = 1_700_000_000_000;
    let (_storage, machine) = shard(&Arc::default());
    machine.touches.lead(1, T - 1);
    let write = |index, stamp, op| write(&machine, index, stamp, [op]);
    write(1, T, set().op);
    let record = machine.record(&key()).expect("it lives");
    let due = T + 3_600_000;
    assert_eq!(
        machine.touches.known().deadline(due, &machine.state.read(), &key(), &record),
        None,
        "this leader has answered all touches"
    );
    write(2, T + 60_000, Op::Assume { home: RegionId(0), epoch: 9 });
    assert_eq!(machine.touches.known().deadline(due, &machine.state.read(), &key(), &record), Some(due + 60_000));
}

#[tokio::test(start_paused = true)]
async fn a_session_that_is_created_and_given_a_deadline_at_once_counts_once() {
    let (_storage, machine) = shard(&Arc::default());
    let write = |index, stamp, ops: Vec<Op>| write(&machine, index, stamp, ops);
    write(1, 10, vec![set().op, set().op]);
    write(2, 11, vec![set().op]);
    assert_eq!(machine.turnover(), Turnover { created: 1, ..Turnover::default() });
    write(3, 12, vec![Op::Destroy]);
    write(4, 13, vec![set().op]);
    // The next write finds it expired.
    write(5, 13 + 3_600_000, vec![set().op]);
    assert_eq!(machine.turnover(), Turnover { created: 3, expired: 1, destroyed: 1 });
    assert_eq!(machine.created_in().into_values().sum::<u64>(), 3);
}

#[tokio::test(start_paused = true)]
async fn an_entry_keeps_the_meaning_that_it_had_when_it_was_logged() {
    let (_storage, machine) = shard(&Arc::default());
    let write = |index, version, op| {
        let entry = Entry { version, stamp: index, commands: vec![Command { op, ..set() }] };
        match machine.apply(index, Step::Entry(entry)) {
            Ok(Applied::Sessions(mut outcomes)) => outcomes.pop(),
            Ok(_) | Err(_) => None,
        }
    };
    let text = |text: &str| Some(Outcome::Bytes(text.as_bytes().into()));
    let earlier = "0.30000000000000004";
    // Nodes of earlier builds apply the same entries beside this one.
    for (version, sum) in [(FORMAT_VERSION_MIN, earlier), (6, earlier), (7, "0.3")] {
        let index = 10 * u64::from(version);
        write(index, version, Op::CompareDelete { value: earlier.as_bytes().into() });
        write(index + 1, version, Op::IncrementFloat { by: 0.1 });
        assert_eq!(write(index + 2, version, Op::IncrementFloat { by: 0.2 }), text(sum), "format {version}");
    }
}

#[tokio::test(start_paused = true)]
async fn how_a_session_ended_is_remembered() {
    const HOUR: Stamp = 3_600_000;
    let (_storage, machine) = shard(&Arc::default());
    let write = |index, stamp, op| {
        write(&machine, index, stamp, [op]);
        machine.ending(&key()).map(|ending| (ending.at, ending.how, ending.created, ending.used))
    };
    assert_eq!(write(1, 10, set().op), None);
    assert_eq!(write(2, 20, set().op), None, "it only changed");
    assert_eq!(write(3, 30, Op::Destroy), Some((30, End::Destroyed, 10, 20)));
    write(4, 40, set().op);
    assert_eq!(write(5, 50 + HOUR, Op::Destroy), Some((50 + HOUR, End::Idle, 40, 40)), "somebody came too late");
    write(6, 60 + HOUR, set().op);
    let clear = Op::Clear { namespace: NamespaceId(0), before: 70 + HOUR, count_max: 10, homes: Vec::new() };
    assert_eq!(write(7, 70 + HOUR, clear), Some((70 + HOUR, End::Cleared, 60 + HOUR, 60 + HOUR)));
    write(8, 80 + HOUR, set().op);
    let to = Key::new(NamespaceId(0), b"t").expect("an id");
    write(9, 90 + HOUR, Op::Rename { to, replace: true });
    assert_eq!(machine.ending(&key()).map(|ending| ending.how), Some(End::Renamed));
}

#[tokio::test(start_paused = true)]
async fn sessions_that_are_not_needed_any_more_are_given_away() {
    let kept = Arc::new(Kept::default());
    let (_storage, machine) = shard(&kept);
    let write = |index| {
        // Too large to be packed, even without its fields.
        let owner = Some(Box::new(sojourn_core::Owner {
            labels: [(b"l"[..].into(), [1; 800].into())].into(),
            ..Default::default()
        }));
        write(
            &machine,
            index,
            1,
            [Op::Set {
                value: b"v"[..].into(),
                expiry: Expiry::Never,
                condition: Condition::Always,
                get: false,
                owner,
            }],
        );
        machine.record(&key()).expect("it lives")
    };
    // A record that the engine has and that a later write has replaced.
    let first = write(1);
    let rows: Vec<_> = machine.take_unsaved().rows().expect("rows").filter(|(_, value)| value.is_some()).collect();
    let second = write(2);
    // The feed would keep both records alive for followers.
    machine.feed.lock().skip(2);
    machine.settle(true);
    assert_eq!((Arc::strong_count(&first), kept.drop_all()), (2, 1));
    assert_eq!(Arc::strong_count(&first), 1);
    // The state that a snapshot replaces.
    let mut loading = machine.loading();
    rows.iter().try_for_each(|(key, value)| loading.take(key, value.as_deref().unwrap_or_default())).expect("rows");
    let commit = Box::pin(std::future::ready(Ok(())));
    machine.adopt(3, loading.complete(), commit).await.expect("adopted");
    assert_eq!((Arc::strong_count(&second) > 1, kept.drop_all()), (true, 1));
    assert_eq!(Arc::strong_count(&second), 1);
    // The state of a replica that is removed.
    let third = machine.record(&key()).expect("as the rows say");
    drop(machine);
    assert_eq!((Arc::strong_count(&third), kept.drop_all()), (2, 1));
    assert_eq!(Arc::strong_count(&third), 1);
}

#[tokio::test(start_paused = true)]
async fn the_uncompressed_size_is_close_to_that_of_the_rows() {
    for value_bytes in [10, 150, 4_000] {
        let (_storage, machine) = shard(&Arc::default());
        let save = |number: u32| {
            let (value, expiry) = (vec![b'x'; value_bytes].into(), Expiry::After { ms: 3_600_000 });
            let key = Key::new(NamespaceId(0), format!("sess:{number:032}").as_bytes()).expect("an id");
            Command::internal(key, Op::Set { value, expiry, condition: Condition::Always, get: false, owner: None })
        };
        let entry = Entry { version: FORMAT_VERSION, stamp: 1_800_000_000_000, commands: (0..500).map(save).collect() };
        assert!(machine.apply(1, Step::Entry(entry)).is_ok());
        let unsaved = machine.take_unsaved();
        let rows: usize =
            unsaved.rows().expect("rows").map(|(key, value)| key.len() + value.map_or(0, |it| it.len())).sum();
        let ratio = machine.uncompressed_bytes() as f64 / rows as f64;
        assert!((0.8..1.2).contains(&ratio), "{ratio} with values of {value_bytes} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_revocation_has_a_row_and_is_written_once() {
    let env = VirtualEnv::on(&SimulatedDisk::new(1));
    let storage = Storage::open(&env, &StorageOptions::simulated("/engine")).expect("an empty disk");
    let machine = || {
        let (intervals, notices) = (Arc::new(|_, _, _| 0), broadcast::channel(1).0);
        Sessions::new(ShardId(0), RegionId(0), 1, intervals, storage.part(1), notices, env.spawn.clone())
    };
    let revoke = |machine: &Sessions, index, user: &str| {
        write(machine, index, 1, [Op::Revoke { user: user.as_bytes().into(), epoch: 7, count_max: 1 }]);
        let rows: Vec<_> = machine.take_unsaved().rows().expect("rows").filter(|(_, value)| value.is_some()).collect();
        machine.settle(true);
        rows
    };
    let first = machine();
    let mut rows = revoke(&first, 1, "ann");
    let next = revoke(&first, 2, "bob");
    assert_eq!((rows.len(), next.len()), (2, 2), "the shard, and one user each");
    rows.extend(next);
    let load = |rows: &[(Vec<u8>, Option<Vec<u8>>)]| {
        let mut loading = first.loading();
        rows.iter().try_for_each(|(key, value)| loading.take(key, value.as_deref().unwrap_or_default())).expect("rows");
        loading.complete().expect("a state").1
    };
    let again = load(&rows);
    let epoch = |state: &State, user: &str| state.revocation_epoch(NamespaceId(0), user.as_bytes());
    assert_eq!((epoch(&again, "ann"), epoch(&again, "bob")), (7, 7));

    // The first release wrote all of them into the row of the shard.
    let row = encode_container(FORMAT_VERSION_MIN, &again.meta()).expect("it has all of it");
    let mut inherited = load(&[(rows[0].0.clone(), Some(row))]);
    assert_eq!((epoch(&inherited, "ann"), inherited.take_unsaved_revocations().len()), (7, 2));
}

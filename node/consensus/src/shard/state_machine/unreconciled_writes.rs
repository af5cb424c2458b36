//! A write that has to be reconciled is found even if another region's record replaces it while its fields are being loaded.

use super::{tests::shard, *};
use futures::poll;
use sojourn_core::{
    Body, Condition, Expiry, Fields, Outcome, Version,
    change_feed::FeedBounds,
    change_stream::{Absorbed, Piece, Span},
};
use sojourn_storage::engine::Storage;
use std::pin::pin;

const HOME: RegionId = RegionId(0);

/// The epoch under which another region has taken over.
const EPOCH: u32 = 5;

const NOW: Stamp = 1_700_000_000_000;

fn key() -> Key {
    Key::new(NamespaceId(0), b"s").expect("an id")
}

fn fields(value: &str) -> Fields {
    Fields::value(value.as_bytes().into())
}

async fn apply(machine: &Sessions, op: Op) -> Outcome {
    let step = Step::Entry(Entry { version: FORMAT_VERSION, stamp: NOW, commands: vec![Command::internal(key(), op)] });
    machine.warm(&step).await.expect("loaded");
    let applied = machine.apply(machine.applied().unwrap_or(0) + 1, step).expect("applied");
    let Applied::Sessions(mut outcomes) = applied else { panic!("no outcome") };
    outcomes.remove(0)
}

/// A fenced shard whose last write is on disk only.
async fn fenced_shard() -> (Storage, Sessions) {
    let (storage, machine) = shard(&Arc::default());
    let (value, condition) = (b"unreconciled"[..].into(), Condition::Always);
    apply(&machine, Op::Set { value, expiry: Expiry::Never, condition, get: false, owner: None }).await;
    apply(&machine, Op::Promise { home: HOME, epoch: EPOCH, holders: [HOME].into() }).await;
    let rows = machine.take_unsaved().rows().expect("rows").collect();
    storage.engine().write(1, rows).await.expect("written");
    drop(machine.state.write().saved());
    machine.feed.lock().skip(2);
    assert!(machine.state.write().evict_fields(1, 10) > 0);
    (storage, machine)
}

/// Replaces that write once `read` waits for the disk.
async fn replace_during<T>(machine: &Sessions, read: impl Future<Output = io::Result<T>>) -> T {
    let mut read = pin!(read);
    assert!(poll!(&mut read).is_pending());
    let known = machine.record(&key()).expect("a record").with_body(Body::Hot(fields("newer")));
    let newer = Record { version: Version { epoch: EPOCH, ..known.version }, ..known };
    let piece =
        Piece::Held { asked: NOW, home: HOME, epoch: EPOCH, records: vec![(key(), newer)], edits: Default::default() };
    let absorbed = Absorbed {
        source: Source { region: RegionId(1), ..Source::default() },
        as_of: NOW,
        believed: [(HOME, EPOCH)].into(),
        unreconciled: [(HOME, 0)].into(),
        piece,
        receipts: Vec::new(),
    };
    assert_eq!(apply(machine, Op::Absorb { absorbed: Box::new(absorbed) }).await, Outcome::Count(1));
    read.await.expect("readable")
}

#[tokio::test(start_paused = true)]
async fn a_page_has_the_replaced_write() {
    let (_storage, machine) = fenced_shard().await;
    let (span, bounds) = (Span::all_after(None), FeedBounds { entries_max: 10, bytes_max: 1 << 20 });
    let page = replace_during(&machine, machine.unsettled_page((HOME, EPOCH), 0, &span, bounds)).await;
    let found = Vec::from_iter(page.records.iter().map(|(_, record)| record.fields()));
    assert_eq!(found, [Some(&fields("unreconciled"))]);
}

#[tokio::test(start_paused = true)]
async fn the_writes_of_its_key_have_it_too() {
    let (_storage, machine) = fenced_shard().await;
    let writes = replace_during(&machine, machine.unsettled_writes((HOME, EPOCH), 0, &key())).await;
    assert_eq!(Vec::from_iter(writes.iter().map(Record::fields)), [Some(&fields("unreconciled"))]);
}

//! Rights and promises, as logged by shards and stored in snapshots.

use super::{command, holds, key};
use crate::wire::{encode, encode_in};
use sojourn_core::{
    Body, Fields, Incarnation, Kind, Life, Op, Outcome, Record, RecordLife, Refusal, RegionId, ShardId, SlotSet, State,
    Version,
    change_feed::{FeedCursor, FeedId},
    change_stream::{Absorbed, Copying, Piece, Progress, Source, Span},
    reconciliation::{Orphaned, Tally},
    session::Edit,
    state::PendingMove,
    state::{HomeEpochs, Lacking, Meta},
    tombstones::{Collectable, Return},
};
use std::collections::BTreeSet;

const HOME: RegionId = RegionId(3);
const SOURCE: Source = Source { region: RegionId(1), shard: ShardId(2) };

fn record() -> Record {
    Record {
        incarnation: Incarnation { stamp: 5, region: HOME },
        version: Version { epoch: 7, home_epoch: 1, sequence: 300 },
        home: HOME,
        kind: Kind::String,
        life: Life::Live.into(),
        written: 9,
        idle_timeout_ms: 60_000,
        idle_deadline: 70_000,
        absolute_deadline: u64::MAX,
        ban: None,
        owner: None,
        body: Body::Hot(Fields::value(Box::from(*b"v"))),
    }
}

fn absorb(piece: Piece) -> Op {
    let believed = HomeEpochs::from([(HOME, 7)]);
    Op::Absorb {
        absorbed: Box::new(Absorbed {
            source: SOURCE,
            as_of: 9,
            believed,
            unreconciled: [].into(),
            piece,
            receipts: Vec::new(),
        }),
    }
}

fn rights() -> Vec<Op> {
    let holders = BTreeSet::from([HOME, RegionId(9)]);
    vec![
        Op::Promise { home: HOME, epoch: 300, holders },
        Op::Assume { home: HOME, epoch: 300 },
        Op::CaughtUp { home: HOME, epoch: 300 },
        Op::Adopt { mode_version: 4 },
        Op::Release { to: HOME, leaves_area: false },
        Op::Swept { known: Collectable { epoch: 300, through: 9 } },
        Op::StartOver,
        Op::Settle {
            by: RegionId(5),
            home: HOME,
            epoch: 300,
            is_contested: false,
            is_unacknowledged: false,
            how: Return::Copy,
            orphans: Vec::new(),
            transactions: Vec::new(),
            receipts: Vec::new(),
        },
    ]
}

#[test]
fn what_shards_log_of_rights_survives() {
    let begin = FeedCursor { feed: FeedId(8), index: 4 };
    let (span, homes) = (Span::all_after(Some(key("a"))), HomeEpochs::from([(HOME, 7), (RegionId(1), 2)]));
    let records = || vec![(key("s"), record())];
    let page = Piece::Page {
        asked: 300,
        begin,
        span,
        homes,
        replaces: true,
        records: records(),
        elsewhere: vec![key("t")],
        held: [(RegionId(2), 8)].into(),
    };
    rights().into_iter().for_each(|op| holds(&command(op)));
    holds(&command(absorb(page)));
    holds(&command(absorb(Piece::Bounded { slots: SlotSet::of_slots([key("t").slot()]) })));
    holds(&command(absorb(Piece::Held {
        asked: 300,
        home: HOME,
        epoch: 7,
        records: records(),
        edits: Default::default(),
    })));
    let edits =
        [(key("s"), Edit { set: Fields::value(Box::from(*b"v")), removed: vec![Box::from(*b"r")], checksum: 9 })];
    holds(&command(absorb(Piece::Held { asked: 300, home: HOME, epoch: 7, records: records(), edits: edits.into() })));
    holds(&Outcome::Refused(Refusal::MissingBase { keys: vec![key("s")] }));
    holds(&Outcome::Refused(Refusal::Fenced { home: HOME, epoch: 7 }));
    let orphans = vec![Orphaned { key: key("s"), mine: record(), base: Some(record()) }];
    holds(&command(Op::Settle {
        by: RegionId(5),
        home: HOME,
        epoch: 7,
        is_contested: false,
        is_unacknowledged: false,
        how: Return::Merge,
        orphans,
        transactions: Vec::new(),
        receipts: Vec::new(),
    }));
    holds(&Outcome::Settled(Tally { already_applied: 1, merged: 2, fast_forwarded: 3, journaled: 300 }));
}

#[test]
fn a_snapshot_says_who_acts() {
    let mut meta = State::new(HOME, 7).meta();
    holds(&meta);
    meta.adopted = Some(4);
    (meta.swept, meta.swept_at) = (Collectable { epoch: 7, through: 9 }, 11);
    let slots = SlotSet::of_slots([key("a").slot()]);
    let copying = Some(Copying { begin: FeedCursor::default(), after: Some(key("a")), held: 8, slots: slots.clone() });
    meta.followed.insert(SOURCE, Progress { cursor: None, slots: slots.clone(), as_of: 9, complete_until: 7, copying });
    meta.unfollowed.insert(HOME, Lacking { slots, held: 300 });
    for (former, missing_since) in [(None, Some(5)), (Some(BTreeSet::from([HOME])), None)] {
        let right = meta.rights.entry(RegionId(1)).or_default();
        (right.epoch, right.former, right.missing_since) = (9, former, missing_since);
        holds(&meta);
    }
    holds(&Meta::default());
}

#[test]
fn tags_of_rights_are_pinned() {
    let encoded: Vec<Vec<u8>> = rights().iter().map(encode).collect();
    let expected: [&[u8]; 8] = [
        &[39, 3, 172, 2, 2, 3, 9],
        &[40, 3, 172, 2],
        &[41, 3, 172, 2],
        &[42, 4],
        &[44, 3, 0],
        &[45, 172, 2, 9],
        &[50],
        &[43, 5, 3, 172, 2, 1, 0, 0, 0, 0, 0],
    ];
    assert_eq!(encoded, expected);
    assert_eq!(encode_in(10, &Op::Release { to: HOME, leaves_area: false }), Ok(vec![44, 3]));
    assert_eq!(encode_in(11, &rights()[7]), Ok(vec![43, 5, 3, 172, 2, 1, 0]));
    assert_eq!(encode_in(13, &rights()[7]), Ok(vec![43, 5, 3, 172, 2, 1, 0, 0]));
    assert_eq!(encode_in(14, &rights()[7]), Ok(vec![43, 5, 3, 172, 2, 1, 0, 0, 0, 0]));
    let pending = PendingMove { home: HOME, epoch: 7, version: Version::default() };
    assert_eq!(encode(&Op::AnnounceMove { pending }), [66, 3, 7, 0, 0, 0]);
    assert_eq!(encode(&Op::CommitMove { pending }), [67, 3, 7, 0, 0, 0]);
    assert_eq!(encode(&RecordLife::moving_to(HOME)), [2, 3]);
    holds(&RecordLife::moving_to(HOME));
    assert!(encode_in(11, &RecordLife::moving_to(HOME)).is_err(), "format 11 would serve a frozen session");
    assert_eq!(encode(&Refusal::Fenced { home: HOME, epoch: 7 }), [18, 3, 7]);
}

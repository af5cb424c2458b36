//! Revocations between this region and one that is away now and then.

use super::*;
use crate::{
    api::revocations::{Revoked, revoke},
    backend::{
        Unavailable,
        bulk::{BulkOperation, BulkOutcome},
    },
    replication::revocations::compare,
    routing::Asked,
};
use parking_lot::Mutex;
use sojourn_core::{
    Fields, Kind, Owner, Rules, State,
    query::{RevocationPage, RevocationsOf},
    state::{Revocation, UserRevocation},
};

const OTHER: RegionId = RegionId(1);

/// A region of one shard.
struct Neighbour {
    state: Mutex<State>,
    is_away: AtomicBool,
}

impl Neighbour {
    fn answer<T: Send + 'static>(&self, answer: impl FnOnce(&mut State) -> T) -> Asked<T> {
        let away = Unavailable::home_away(OTHER, None);
        let answer = if self.is_away.load(Ordering::Relaxed) { Err(away) } else { Ok(answer(&mut self.state.lock())) };
        Box::pin(std::future::ready(answer))
    }
}

impl RemoteRegions for Neighbour {
    fn run_bulk(&self, _: RegionId, told: BulkOperation) -> Asked<BulkOutcome> {
        self.answer(|state| {
            state.apply(1, Command::new(key(0), told.rules, told.op), &mut Vec::new());
            BulkOutcome::Ended(0)
        })
    }
    fn revocations(&self, _: RegionId, of: RevocationsOf) -> Asked<Vec<RevocationPage>> {
        self.answer(|state| match state.query(1, &|_, _| None, &Query::Revocations { of }).0 {
            Answer::Revocations(page) => vec![page],
            other => panic!("{other:?}"),
        })
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![OTHER]
    }
}

fn rules() -> Rules {
    Policy::default().rules(false)
}

pub(super) async fn login(world: &World, number: u64, user: &[u8]) {
    let owner = Some(Box::new(Owner { user: user.into(), revocation_epoch: 0, ..Owner::default() }));
    let fields = Fields::new();
    let op = Op::Create { kind: Kind::Hash, fields, expiry: Expiry::Default, absolute_deadline: None, owner };
    let created = world.node(1).store.write_one(Command::internal(key(number), op)).await;
    assert!(matches!(created, Ok(Outcome::Written { .. })), "{created:?}");
}

async fn lives(world: &World, number: u64) -> bool {
    world.node(2).store.read_session(key(number), Projection::Summary).await.expect("an answer").is_some()
}

/// Tells the shard of `key` that a region has revoked a user.
fn revoked_by(region: RegionId, user: &[u8], key: Key) -> Command {
    let revocation = Revocation::default().revoked_by(region, u64::MAX);
    let known = vec![UserRevocation { namespace: NamespaceId(0), user: user.into(), revocation }];
    Command::internal(key, Op::LearnRevocations { known, count_max: 9 })
}

#[tokio::test(start_paused = true)]
async fn a_revocation_waits_for_nobody_for_long_and_reaches_whoever_missed_it() {
    let world = World::founded(66, 3).await;
    for number in 0..9 {
        login(&world, number, if number % 2 == 0 { b"ann" } else { b"bob" }).await;
    }
    let other = Arc::new(Neighbour { state: State::new(OTHER, 1).into(), is_away: true.into() });
    world.connect(other.clone());

    let (node, wait) = (world.node(1), Duration::from_secs(2));
    let began = Instant::now();
    let revoked = revoke(&node.store, (NamespaceId(0), rules()), b"ann", wait).await.expect("revoked");
    let (acknowledged, pending) = (vec![RegionId(0)], vec![OTHER]);
    assert_eq!(revoked, Revoked { epoch: 1, destroyed: 5, acknowledged, pending, bound_ms: None });
    assert!(began.elapsed() < Duration::from_secs(3));
    assert!(!lives(&world, 0).await && lives(&world, 1).await);

    // The other region has revoked the other user meanwhile.
    other.state.lock().apply(1, revoked_by(OTHER, b"bob", key(0)), &mut Vec::new());
    let compared = compare(&node.store).await.expect("its own shards answer");
    assert!((compared.heard, compared.settled) == (0, None) && lives(&world, 1).await, "it is away");
    other.is_away.store(false, Ordering::Relaxed);
    assert_eq!(compare(&node.store).await.expect("its own shards answer").heard, 1);
    for number in 0..9 {
        assert!(!lives(&world, number).await, "{number}");
    }

    let revoked = revoke(&node.store, (NamespaceId(0), rules()), b"ann", wait).await.expect("revoked");
    assert_eq!((revoked.pending, revoked.bound_ms), (Vec::new(), Some(0)));
    assert_eq!(other.state.lock().revocation_epoch(NamespaceId(0), b"ann"), revoked.epoch);
}

#[tokio::test(start_paused = true)]
async fn a_revocation_that_a_crash_kept_from_some_shards_reaches_them() {
    let world = World::founded(67, 3).await;
    for number in 0..9 {
        login(&world, number, b"ann").await;
    }
    let node = world.node(1);
    let (_, last) = node.store.shard_keys(NamespaceId(0)).pop_last().expect("a shard");
    assert!(matches!(node.store.write_one(revoked_by(RegionId(0), b"ann", last)).await, Ok(Outcome::Count(_))));
    let mut left = 0;
    for number in 0..9 {
        left += usize::from(lives(&world, number).await);
    }
    assert!(left > 0, "the other shards do not know");
    assert_eq!(compare(&node.store).await.expect("they answer").settled, None);
    for number in 0..9 {
        assert!(!lives(&world, number).await, "{number}");
    }
    assert!(compare(&node.store).await.expect("they answer").settled.is_some());
}

//! Single requests that are ready together share a batch, but not their results or their fate.

use super::*;
use crate::{
    backend::caller::Caller,
    pipeline::remote_requests::{ReadPurpose, RemoteRequests},
};
use futures::future::join_all;
use sojourn_consensus::shard::WriteBatch;
use sojourn_core::{Refusal, key_leases::Intent};

const CLIENTS: u64 = 40;

/// All are in one slot.
fn tagged(number: u64) -> Key {
    Key::new(NamespaceId(0), format!("{{tag}}{number}").as_bytes()).expect("a key")
}

fn save(number: u64) -> Command {
    Command { key: tagged(number), ..set(0, number) }
}

fn get(number: u64) -> Query {
    Query::Get { key: tagged(number), projection: Projection::Whole }
}

/// A region, and the shard and leader of those keys.
async fn start(seed: u64) -> (World, ShardId, u64) {
    let world = World::balanced(seed).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    let shard = world.any().store.region().slots.shard(tagged(0).slot());
    let leader = world.leader(shard.0).expect("a leader");
    (world, shard, leader)
}

#[tokio::test(start_paused = true)]
async fn concurrent_requests_share_calls_and_each_gets_its_own_result() {
    let (world, shard, leader) = start(90).await;
    let node = world.node(leader % 3 + 1);
    let (pipeline, store) = (node.pipeline(), &node.store);
    let calls = || store.route.backpressure.of(shard).ask();
    let before = calls();
    let written = join_all((0..CLIENTS).map(|number| pipeline.write_one(save(number)))).await;
    assert!(written.iter().all(|outcome| *outcome == Ok(Outcome::Done)), "{written:?}");
    let answers = join_all((0..CLIENTS).map(|number| pipeline.read_one(None, get(number)))).await;
    assert!(answers.into_iter().map(|answer| stored(answer.expect("an answer"))).eq(0..CLIENTS));
    assert!(calls() - before < 12);
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_client_has_given_up_is_not_retried_with_its_batch() {
    let (world, _, leader) = start(91).await;
    for other in (1..=3).filter(|number| *number != leader) {
        world.network.hush(NodeId(leader), NodeId(other), true);
        world.network.hush(NodeId(other), NodeId(leader), true);
    }
    let node = world.node(leader % 3 + 1);
    let pipeline = node.pipeline();
    let patience = |number: u64| Duration::from_millis(if number.is_multiple_of(2) { 50 } else { 60_000 });
    let writes = (0..CLIENTS).map(|number| tokio::time::timeout(patience(number), pipeline.write_one(save(number))));
    for (number, written) in (0..CLIENTS).zip(join_all(writes).await) {
        let is_stored = read_again(node, tagged(number)).await != Answer::Record(None);
        assert_eq!((written == Ok(Ok(Outcome::Done)), is_stored), (number % 2 == 1, number % 2 == 1), "{number}");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_of_a_batch_follow_their_slot_and_are_applied_once() {
    let (world, _, leader) = start(92).await;
    let (pipeline, is_moved) = (world.node(leader % 3 + 1).pipeline(), AtomicBool::new(false));
    let client = async |first: u64| {
        for number in (first..).step_by(8).take_while(|_| !is_moved.load(Ordering::Relaxed)) {
            let mut create = save(number);
            if let Op::Set { condition, .. } = &mut create.op {
                *condition = Condition::IfAbsent;
            }
            assert_eq!(pipeline.write_one(create).await, Ok(Outcome::Done));
            assert_eq!(pipeline.read_one(None, get(number)).await.map(stored), Ok(number));
        }
    };
    tokio::join!(join_all((0..8).map(client)), async {
        world.move_slot(tagged(0).slot()).await;
        is_moved.store(true, Ordering::Relaxed);
    });
}

#[tokio::test(start_paused = true)]
async fn a_large_answer_leaves_its_batch() {
    let (world, shard, leader) = start(93).await;
    let store = &world.node(leader).store;
    store.write(vec![save(0), Command::internal(tagged(1), set_op(&[1; 70_000], Expiry::Never))]).await;
    let answers = store.propose.read_immediate(shard, &[get(1), get(0)], None).await.expect("it leads");
    assert_eq!(Vec::from_iter(answers.iter().map(Option::is_some)), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn with_other_regions_local_writes_share_calls_and_remote_ones_leave_the_batch() {
    const REMOTE: u64 = 3;
    let (world, shard, leader) = start(94).await;
    let node = world.node(leader % 3 + 1);
    let (pipeline, store, other) = (node.pipeline(), &node.store, Arc::new(super::leases::Elsewhere::default()));
    store.write((0..CLIENTS).map(|number| Command { key: tagged(number), ..save(0) }).collect()).await;
    world.connect(other.clone());
    // Leases that an earlier leader may have granted are recalled first.
    assert_eq!(pipeline.write_one(save(0)).await, Ok(Outcome::Done));
    let calls = || store.route.backpressure.of(shard).ask();
    let before = calls();
    let written = join_all((0..CLIENTS + REMOTE).map(|number| pipeline.write_one(save(number)))).await;
    assert!(written.iter().all(|outcome| *outcome == Ok(Outcome::Done)), "{written:?}");
    assert!(calls() - before < 6 + REMOTE);
    assert_eq!(other.0.load(Ordering::Relaxed), REMOTE);
    for number in 0..CLIENTS {
        assert_eq!(pipeline.read_one(None, get(number)).await.map(stored), Ok(number));
    }
}

#[tokio::test(start_paused = true)]
async fn lookups_of_other_regions_share_calls_and_those_that_find_a_session_get_it() {
    const FOUND: u64 = 3;
    let (world, shard, leader) = start(95).await;
    let store = world.node(leader % 3 + 1).store.clone();
    store.write((0..FOUND).map(save).collect()).await;
    world.connect(Arc::new(super::leases::Elsewhere::default()));
    let requests = RemoteRequests { store: store.clone() };
    let look_up = |number| {
        requests.read_for(RegionId(1), (tagged(number), Projection::Whole), ReadPurpose::Lease(Intent::Read), None)
    };
    let calls = || store.route.backpressure.of(shard).ask();
    let before = calls();
    let answers = join_all((0..CLIENTS).rev().map(look_up)).await;
    assert!(calls() - before < 6 + FOUND);
    for (number, answer) in (0..CLIENTS).rev().zip(answers) {
        match &answer[..] {
            [Ok(Answer::Seen { view: Some(_), .. })] if number < FOUND => {}
            [Ok(Answer::Leased { view: None, .. })] if number >= FOUND => {}
            _ => panic!("{number}: {answer:?}"),
        }
    }
}

/// A node takes a gap between its looks for a pause. The partition holds its writes meanwhile.
#[tokio::test(start_paused = true)]
async fn saves_that_a_pause_has_interrupted_undo_no_logout() {
    let (world, _, leader) = start(95).await;
    let (paused, other) = (world.node(leader), world.node(leader % 3 + 1).pipeline());
    join_all((0..CLIENTS).map(|number| other.write_one(save(number)))).await;
    let partition = |is_cut| {
        for other in (1..=3).filter(|number| *number != leader) {
            world.network.hush(NodeId(leader), NodeId(other), is_cut);
            world.network.hush(NodeId(other), NodeId(leader), is_cut);
        }
    };
    partition(true);
    paused.host.pauses.look();
    let pipeline = paused.pipeline();
    let saves =
        (0..CLIENTS).map(|number| pipeline.for_caller(Caller::default()).expect("a pipeline").write_one(save(number)));
    let logouts = async {
        let resume = tokio::time::Instant::now() + Duration::from_millis(3_500);
        tokio::time::sleep(Duration::from_secs(1)).await;
        let logout = |number| other.write_one(Command::internal(tagged(number), Op::Destroy));
        assert!(join_all((0..CLIENTS).step_by(2).map(logout)).await.iter().all(Result::is_ok));
        tokio::time::sleep_until(resume).await;
        partition(false);
    };
    let (saved, ()) = futures::join!(join_all(saves), logouts);
    let expected = [Ok(Outcome::Refused(Refusal::Destroyed)), Ok(Outcome::Done)];
    assert!(saved.chunks(2).all(|pair| pair == expected), "{saved:?}");
}

#[tokio::test(start_paused = true)]
async fn a_few_writers_share_their_log_entries() {
    const WRITERS: u64 = 4;
    const WRITES: u64 = 100;
    let (world, shard, leader) = start(96).await;
    let held = world.node(leader).host.shards.get(shard).expect("a replica");
    let applied = || held.group.machine().applied().unwrap_or(0);
    held.proposer.write(WriteBatch::new(&[save(0)])).await.expect("logged");
    let before = applied();
    let writer = async |number: u64| {
        tokio::time::sleep(Duration::from_millis(number)).await;
        for _ in 0..WRITES {
            held.proposer.write(WriteBatch::new(&[save(number)])).await.expect("logged");
        }
    };
    join_all((0..WRITERS).map(writer)).await;
    let entries = applied() - before;
    assert!(entries <= WRITES + 10, "{entries} entries");
}

//! A region of three nodes whose sessions do not fit in memory, over real engines and logs.

use super::{member, options_of};
use crate::{backend::Backend, host::NodeOptions, membership::identity::NodeIdentity, node::RegionNode};
use sojourn_consensus::{
    peers::{Rpc, RpcOptions, simulated::SimulatedNetwork},
    raft::GroupOptions,
    shard::{ProposerOptions, Sessions},
};
use sojourn_core::{
    Answer, Body, Command, Expiry, Fields, Key, Kind, NamespaceId, NodeId, Op, Outcome, Projection, Query, Refusal,
    RegionId, ShardId,
    change_feed::{FeedAnswer, FeedBounds},
    command::ExpireCondition,
};
use sojourn_storage::{
    engine::{EngineKind, StorageOptions},
    env::{RealEnv, memory_bytes},
    log::{Log, LogOptions},
};
use std::{
    path::Path,
    process,
    sync::Arc,
    time::{Duration, Instant},
};

const NODES: u64 = 3;

/// How long anything may take that must happen.
const SOON: Duration = Duration::from_secs(180);

/// How much memory the fields of one node's sessions may take.
const MEMORY_BYTES_MAX: u64 = 24 << 20;

/// Fields of one session: two values of noise.
const VALUE_BYTES: usize = 16_000;

/// Five times the bound.
const SESSIONS: u64 = 5 * MEMORY_BYTES_MAX / (2 * VALUE_BYTES as u64);

/// How much more a node may hold for a while until the engine has caught up, besides the rounding of what a field
/// costs.
const SLACK_BYTES: u64 = MEMORY_BYTES_MAX / 4;

async fn start(network: &SimulatedNetwork, directory: &Path, id: NodeId, memory_bytes_max: u64) -> RegionNode {
    let env = RealEnv::current();
    let directory = directory.join(id.0.to_string());
    let log_options = LogOptions {
        segment_bytes: 16 << 20,
        segments_ahead: 1,
        cache_bytes_max: 1 << 20,
        ..LogOptions::new(directory.join("log"))
    };
    let log = Log::open(&env, log_options, Arc::new(|failure| panic!("{failure}"))).await.expect("a log");
    let rpc = Rpc::new(env.clone(), Arc::new(network.node(id)), RpcOptions::default());
    network.attach(id, Some(rpc.receiver()));
    let group = GroupOptions {
        // The machine that runs tests is busy.
        election_min: Duration::from_millis(1000),
        election_max: Duration::from_millis(2000),
        unsaved_bytes_max: 512 << 10,
        unsaved_age_max: Duration::from_millis(500),
        keep_entries: 1000,
        ..GroupOptions::default()
    };
    let storage = StorageOptions { kind: EngineKind::Fjall, directory: directory.join("engine"), memory_bytes_max };
    let (region, region_name) = (RegionId(0), "na".to_owned());
    let identity = NodeIdentity { world: 1, region, region_name, node: id, disk: id.0.into(), founder: true };
    let usual = options_of(&identity, (1..=NODES).map(member).collect(), 2);
    let (snapshots, proposer) = (directory.join("snapshots"), ProposerOptions::default());
    let options = NodeOptions { storage, snapshots, group, proposer, ..usual };
    RegionNode::start(env, log, rpc, options).await.expect("a node")
}

/// Starts all nodes, and waits until they are ready.
async fn start_all(network: &SimulatedNetwork, directory: &Path, memory_bytes_max: u64) -> Vec<RegionNode> {
    let mut nodes = Vec::new();
    for id in (1..=NODES).map(NodeId) {
        nodes.push(start(network, directory, id, memory_bytes_max).await);
    }
    for node in &nodes {
        node.until_ready().await;
    }
    nodes
}

/// A node's replica of the shard that has a session.
fn replica(node: &RegionNode, number: u64) -> Arc<Sessions> {
    node.host.sessions(node.store.topology().slots().shard(key(number).slot())).expect("a replica")
}

fn key(number: u64) -> Key {
    Key::new(NamespaceId(0), format!("sess:{number}").as_bytes()).expect("a good id")
}

fn noise(number: u64) -> Box<[u8]> {
    let mut word = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let bytes = (0..VALUE_BYTES).map(|_| {
        word ^= word << 13;
        word ^= word >> 7;
        word ^= word << 17;
        word as u8
    });
    bytes.collect()
}

fn command(number: u64, op: Op) -> Command {
    Command::internal(key(number), op)
}

fn create(number: u64) -> Command {
    let fields = Fields::from_pairs([(b"a"[..].into(), noise(number)), (b"b"[..].into(), noise(number + 1))]);
    let op = Op::Create { kind: Kind::Hash, fields, expiry: Expiry::Default, absolute_deadline: None, owner: None };
    command(number, op)
}

fn patch(number: u64, text: &str) -> Command {
    let set = Fields::from_pairs([(b"c"[..].into(), text.as_bytes().into())]);
    command(number, Op::Patch { set, remove: Vec::new(), if_version: None, expiry: Expiry::Keep, owner: None })
}

async fn write(node: &RegionNode, commands: Vec<Command>) {
    let began = Instant::now();
    // A busy machine may fail to answer in time.
    while began.elapsed() < SOON {
        let outcomes = node.store.write(commands.clone()).await;
        if outcomes.iter().any(Result::is_err) {
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        }
        for outcome in outcomes {
            // An earlier try may have created it.
            let written = matches!(
                outcome,
                Ok(Outcome::Written { .. } | Outcome::Refused(Refusal::Exists) | Outcome::Count(_) | Outcome::Nothing)
            );
            assert!(written, "{outcome:?}");
        }
        return;
    }
    panic!("the region does not answer");
}

async fn read(node: &RegionNode, number: u64) -> Answer {
    let began = Instant::now();
    while began.elapsed() < SOON {
        if let Ok(answer) = node.store.read_one(None, get(number)).await {
            return answer;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("the region does not answer");
}

fn get(number: u64) -> Query {
    Query::Get { key: key(number), projection: Projection::Whole }
}

/// Checks that the sessions are whole, and have been patched with `text` if there was one.
fn check(number: u64, answer: &Answer, text: Option<&str>) {
    let Answer::Record(Some(view)) = answer else { panic!("session {number}: {answer:?}") };
    assert_eq!(view.fields.get(b"a"), Some(&*noise(number)));
    assert_eq!(view.fields.get(b"b"), Some(&*noise(number + 1)));
    assert_eq!(view.fields.get(b"c"), text.map(str::as_bytes));
}

/// Asks replicas themselves, whoever leads. They apply what was written last a moment later than the leader.
async fn check_replica(node: &RegionNode, number: u64, text: Option<&str>) {
    let sessions = replica(node, number);
    let began = Instant::now();
    loop {
        let (answer, _) = sessions.query(node.store.now_ms(), &get(number)).await.expect("read");
        let has_heard =
            matches!(&answer, Answer::Record(Some(view)) if view.fields.get(b"c") == text.map(str::as_bytes));
        if has_heard || began.elapsed() > SOON {
            return check(number, &answer, text);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// If the deadline of a session changes while its fields are only on disk, followers still receive the session with
/// all fields.
async fn followers_are_told_whole_sessions(node: &RegionNode) {
    let bounds = FeedBounds { entries_max: 100, bytes_max: 1 << 20 };
    let cold = |number: &u64| replica(node, *number).record(&key(*number)).expect("a session").is_cold();
    let number = (0..SESSIONS).find(cold).expect("most are on disk only");
    let sessions = replica(node, number);
    let cursor = sessions.feed_end();
    let expiry = Expiry::After { ms: 3_600_000 };
    write(node, vec![command(number, Op::SetExpiry { expiry, condition: ExpireCondition::Always })]).await;
    let record = loop {
        let fed = sessions.fed();
        tokio::pin!(fed);
        fed.as_mut().enable();
        let FeedAnswer::Changes { entries, .. } = sessions.follow(cursor, bounds).await.expect("followed") else {
            panic!("the cursor is of this moment")
        };
        let mut effects = entries.into_iter().flat_map(|entry| entry.effects);
        match effects.find(|effect| effect.key == key(number)) {
            Some(effect) => break effect.record.to_arc(),
            // This replica applies it a moment later than the leader.
            None => fed.await,
        }
    };
    assert!(
        matches!(&record.body, Body::Hot(fields) if fields.get(b"a") == Some(&*noise(number))),
        "without its fields"
    );
}

fn hot_bytes(node: &RegionNode) -> u64 {
    (0..2).map(|shard| node.host.sessions(ShardId(shard)).expect("a replica").hot_bytes()).sum()
}

/// Runs in a process of its own, because resident memory is measured per process and would include that of other
/// tests.
#[test]
fn five_times_the_memory_is_held_read_and_patched_on_every_node() {
    let (_crate, module) = module_path!().split_once("::").expect("a module of a crate");
    let mut alone = process::Command::new(std::env::current_exe().expect("this program"));
    let ran = alone.args(["--ignored", "--exact", &format!("{module}::five_times_the_memory_alone")]).output();
    let ran = ran.expect("it starts");
    let said = String::from_utf8_lossy(&ran.stdout);
    assert!(ran.status.success() && said.contains("1 passed"), "{said}{}", String::from_utf8_lossy(&ran.stderr));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the test above runs it in a process of its own"]
async fn five_times_the_memory_alone() {
    let directory = tempfile::tempdir().expect("a directory");
    let network = SimulatedNetwork::default();
    let mut nodes = start_all(&network, directory.path(), MEMORY_BYTES_MAX).await;
    let resident = memory_bytes();
    for batch in (0..SESSIONS).collect::<Vec<_>>().chunks(16) {
        write(&nodes[0], batch.iter().map(|number| create(*number)).collect()).await;
    }
    let odd = |number: &u64| number % 7 == 1;
    for batch in (0..SESSIONS).filter(odd).collect::<Vec<_>>().chunks(16) {
        write(&nodes[0], batch.iter().map(|number| patch(*number, "patched")).collect()).await;
    }
    let text = |number: u64| odd(&number).then_some("patched");
    for number in (0..SESSIONS).step_by(5) {
        check(number, &read(&nodes[1], number).await, text(number));
    }
    let all_hot = SESSIONS * 2 * VALUE_BYTES as u64;
    for node in &nodes {
        let settled = async {
            while hot_bytes(node) > MEMORY_BYTES_MAX + SLACK_BYTES {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(SOON, settled).await.expect("within the bound");
        for number in (0..SESSIONS).step_by(3) {
            check_replica(node, number, text(number)).await;
        }
        assert!(hot_bytes(node) <= MEMORY_BYTES_MAX + SLACK_BYTES);
    }
    followers_are_told_whole_sessions(&nodes[0]).await;
    let grown = memory_bytes().saturating_sub(resident);
    assert!(grown < NODES * all_hot * 3 / 4, "{grown} bytes more are resident, all fields are {all_hot} on each node");

    // A node that comes back has it all from its engine and the rest of the log.
    let stopped = nodes.remove(2);
    network.attach(NodeId(3), None);
    stopped.shut_down().await;
    drop(stopped);
    write(&nodes[0], vec![patch(2, "while it was away")]).await;
    let back = start(&network, directory.path(), NodeId(3), MEMORY_BYTES_MAX).await;
    let caught_up = async {
        loop {
            let (answer, _) = replica(&back, 2).query(back.store.now_ms(), &get(2)).await.expect("read");
            if matches!(&answer, Answer::Record(Some(view)) if view.fields.get(b"c").is_some()) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(SOON, caught_up).await.expect("it catches up");
    for number in (0..SESSIONS).step_by(11).filter(|number| *number != 2) {
        check_replica(&back, number, text(number)).await;
    }
    nodes.push(back);
    for node in nodes {
        node.shut_down().await;
    }
}

/// Sessions that change together, while each of them is read.
const TOGETHER: u64 = 8;

/// How often that is done. Their sessions are created first, and the others push them out of the change feed that
/// replicas keep in memory.
const ROUNDS: u64 = 4;
const OTHERS: u64 = 500;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_needed_is_admitted_though_not_one_session_may_stay_in_memory() {
    let directory = tempfile::tempdir().expect("a directory");
    let network = SimulatedNetwork::default();
    let nodes = start_all(&network, directory.path(), 1).await;
    for batch in (0..ROUNDS * TOGETHER + OTHERS).collect::<Vec<_>>().chunks(16) {
        write(&nodes[0], batch.iter().map(|number| create(*number)).collect()).await;
    }
    let is_cold =
        |node: &RegionNode, number| replica(node, number).record(&key(number)).is_some_and(|record| record.is_cold());
    let cold = async {
        while !nodes.iter().all(|node| (0..ROUNDS * TOGETHER).all(|number| is_cold(node, number))) {
            // Fields leave memory only when an entry is applied.
            write(&nodes[0], (0..16).map(|number| command(1_000_000 + number, Op::Destroy)).collect()).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(SOON, cold).await.expect("all go cold");
    for round in 0..ROUNDS {
        let together = round * TOGETHER..(round + 1) * TOGETHER;
        let patches = together.clone().map(|number| patch(number, "patched")).collect();
        let reads = together.clone().map(|number| read(&nodes[1], number));
        let both = async { tokio::join!(write(&nodes[2], patches), futures::future::join_all(reads)) };
        tokio::time::timeout(SOON, both).await.expect("nobody waits for room for ever");
        for number in together {
            check(number, &read(&nodes[0], number).await, Some("patched"));
        }
    }
    for node in nodes {
        node.shut_down().await;
    }
}

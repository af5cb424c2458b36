//! Three replicas in one process, in virtual time, over the real log, adapter and calls.

mod checkpoint_interval;
mod checkpointer;
mod full_log;
mod recovery;
mod unfinished_snapshots;

use super::{Applied, GroupOptions, GroupParts, Loading, Machine, Proposal, RaftServer, RunningGroup, Unsaved};
use crate::peers::{Reply, Rpc, RpcOptions, Service, simulated::SimulatedNetwork};
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sojourn_core::{NodeId, placement::Step};
use sojourn_storage::{
    engine::{FileEngine, Rows},
    env::{
        EntryId, Life, Observer, simulate,
        simulated::{SimulatedDisk, VirtualEnv},
    },
    log::{GroupId, Log, LogEntry as StoredEntry, LogOptions},
};
use std::{fs, io, path::Path, sync::Arc, time::Duration};

/// A line that stands for 1 MiB of rows that compress very well.
const COMPRESSED_MIB: &[u8] = b"compressed";

/// A state machine that stores every proposal in order.
#[derive(Default)]
struct Lines(Mutex<Vec<Bytes>>);

impl Machine for Lines {
    type Entry = Bytes;
    type Loading = LoadingLines;

    fn read(&self, proposal: &Proposal) -> io::Result<Bytes> {
        Ok(proposal.0.clone())
    }
    fn apply(&self, _index: u64, line: Bytes) -> Result<Applied, Bytes> {
        self.0.lock().push(line);
        Ok(Applied::Nothing)
    }
    fn unsaved_bytes(&self) -> u64 {
        0
    }
    fn uncompressed_bytes(&self) -> u64 {
        self.0.lock().iter().filter(|line| line[..] == *COMPRESSED_MIB).count() as u64 * (1 << 20)
    }
    fn take_unsaved(&self) -> Box<dyn Unsaved> {
        Box::new(UnsavedLines(self.0.lock().clone()))
    }
    fn settle(&self, _saved: bool) {}
    fn loading(&self) -> LoadingLines {
        LoadingLines::default()
    }
    async fn adopt(&self, _index: u64, loaded: Vec<Bytes>, commit: BoxFuture<'_, io::Result<()>>) -> io::Result<()> {
        commit.await?;
        *self.0.lock() = loaded;
        Ok(())
    }
}

struct UnsavedLines(Vec<Bytes>);

impl Unsaved for UnsavedLines {
    fn rows(&self) -> io::Result<Rows<'_>> {
        let rows = (1_u64..).zip(&self.0);
        Ok(Box::new(rows.map(|(number, line)| ([&[1], &number.to_be_bytes()[..]].concat(), Some(line.to_vec())))))
    }
}

#[derive(Default)]
struct LoadingLines(Vec<Bytes>);

impl Loading for LoadingLines {
    const KEY_END: &'static [u8] = &[2];
    type Loaded = Vec<Bytes>;

    fn take(&mut self, _key: &[u8], value: &[u8]) -> io::Result<()> {
        self.0.push(Bytes::copy_from_slice(value));
        Ok(())
    }

    fn complete(self) -> Vec<Bytes> {
        self.0
    }
}

struct Door(RaftServer);

impl Service for Door {
    fn handle(&self, from: NodeId, service: u8, body: Bytes, reply: Reply) {
        if let Some((_, reply)) = self.0.handle(from, service, body, reply) {
            reply.refuse("only Raft here");
        }
    }
    fn lost(&self, peer: NodeId) {
        self.0.lost(peer);
    }
    fn gone(&self, peer: NodeId) {
        self.0.gone(peer);
    }
}

struct Node {
    id: NodeId,
    group: Arc<RunningGroup<Lines>>,
    log: Log,
    _rpc: Rpc,
}

const GROUP: u32 = 1;

async fn start(network: &SimulatedNetwork, disk: &SimulatedDisk, id: u64, snapshot_entries: u64) -> Node {
    let (parts, door) = prepare(network, disk, id, snapshot_entries).await;
    let (id, log, rpc) = (parts.node, parts.log.clone(), parts.rpc.clone());
    let group = RunningGroup::start(parts, Arc::new(Lines::default()), &door.0).await.expect("a group");
    Node { id, group, log, _rpc: rpc }
}

async fn prepare(
    network: &SimulatedNetwork,
    disk: &SimulatedDisk,
    id: u64,
    snapshot_entries: u64,
) -> (GroupParts, Arc<Door>) {
    let id = NodeId(id);
    let env = VirtualEnv::on(disk);
    let options = LogOptions { segment_bytes: 256 << 10, log_bytes_max: 8 << 20, ..LogOptions::new("/log") };
    let on_fatal = Arc::new(|failure| panic!("{failure}"));
    let log = Log::open(&env, options, on_fatal).await.expect("a log");
    let rpc = Rpc::new(env.clone(), Arc::new(network.node(id)), RpcOptions::default());
    let door = Arc::new(Door(RaftServer::default()));
    rpc.serve(door.clone());
    network.attach(id, Some(rpc.receiver()));
    let engine = Arc::new(FileEngine::open(env.disk.clone(), "/engine".as_ref()).expect("an engine"));
    let options =
        GroupOptions { snapshot_entries, keep_entries: 5, log_room_bytes_min: 64 << 10, ..GroupOptions::default() };
    (GroupParts { node: id, group: GROUP, log, rpc, env, engine, snapshots: "/snapshots".into(), options }, door)
}

impl Node {
    async fn stop(self, network: &SimulatedNetwork) {
        network.attach(self.id, None);
        self.group.raft().shutdown().await.expect("a clean end");
        self.log.close().await;
    }

    fn lines(&self) -> Vec<Bytes> {
        self.group.machine().0.lock().clone()
    }
}

fn line(number: u64) -> Proposal {
    Proposal(Bytes::from(number.to_be_bytes().to_vec()))
}

/// Proposes at the current leader, repeatedly, until the entry is applied there.
async fn write(nodes: &[Node], number: u64) -> usize {
    for _ in 0..10_000 {
        for (position, node) in nodes.iter().enumerate() {
            if node.group.raft().is_leader() {
                let proposed = tokio::time::timeout(Duration::from_secs(1), node.group.propose(line(number))).await;
                if let Ok(Ok(Some(_))) = proposed {
                    return position;
                }
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("no leader took line {number} in 100 s of virtual time");
}

async fn all_have(nodes: &[Node], number: u64) {
    for _ in 0..10_000 {
        if nodes.iter().all(|node| node.lines().last() == Some(&line(number).0)) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("not all replicas came to have line {number}");
}

async fn three(seed: u64, snapshot_entries: u64) -> (SimulatedNetwork, Vec<SimulatedDisk>, Vec<Node>) {
    simulate(seed);
    let network = SimulatedNetwork::default();
    let disks: Vec<_> = (1..=3).map(|id| SimulatedDisk::new(seed * 10 + id)).collect();
    let mut nodes = Vec::new();
    for (id, disk) in (1..).zip(&disks) {
        nodes.push(start(&network, disk, id, snapshot_entries).await);
    }
    for node in &nodes {
        node.group.initialize((1..=3).map(NodeId)).await.expect("founded");
    }
    (network, disks, nodes)
}

#[tokio::test(start_paused = true)]
async fn what_is_acknowledged_survives_the_loss_of_the_leader() {
    let (network, disks, mut nodes) = three(1, 1000).await;
    for number in 0..20 {
        write(&nodes, number).await;
    }
    let leader = write(&nodes, 20).await;
    let lost = nodes.remove(leader);
    let id = lost.id;
    lost.stop(&network).await;
    let started = tokio::time::Instant::now();
    let new_leader = write(&nodes, 21).await;
    assert!(started.elapsed() < Duration::from_secs(3), "took {:?}", started.elapsed());
    assert!(nodes[new_leader].group.confirm_read().await.expect("a running group"));
    assert_eq!(nodes[new_leader].lines(), (0..=21).map(|number| line(number).0).collect::<Vec<_>>());
    nodes.push(start(&network, &disks[id.0 as usize - 1], id.0, 1000).await);
    write(&nodes, 22).await;
    all_have(&nodes, 22).await;
    assert_eq!(nodes[2].lines(), nodes[0].lines());
}

#[tokio::test(start_paused = true)]
async fn a_single_voter_that_takes_its_leader_for_dead_replaces_nobody() {
    let (_network, _disks, nodes) = three(10, 1000).await;
    let leader = write(&nodes, 0).await;
    all_have(&nodes, 0).await;
    let [leader, voter] = [leader, (leader + 1) % 3].map(|position| &nodes[position]);
    let lead = leader.group.known_lead();
    for _ in 0..100 {
        voter.group.replace_leader(leader.id).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert_eq!((leader.group.known_lead(), voter.group.known_lead()), (lead, lead));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_finds_no_heir_leads_again() {
    let (_network, _disks, nodes) = three(11, 1000).await;
    let leader = write(&nodes, 0).await;
    all_have(&nodes, 0).await;
    let [heir, other] = [1, 2].map(|further| &nodes[(leader + further) % 3]);
    [heir, other].iter().for_each(|node| node.group.let_lead(false));
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(nodes[leader].group.transfer_to(heir.id).await, Err(super::NotTransferred::TimedOut { node: heir.id }));
    assert_eq!(write(&nodes, 1).await, leader);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_away_for_long_is_caught_up_by_snapshot() {
    let (network, disks, mut nodes) = three(2, 20).await;
    write(&nodes, 0).await;
    let away = nodes.remove(2);
    away.stop(&network).await;
    for number in 1..=200 {
        write(&nodes, number).await;
    }
    nodes.push(start(&network, &disks[2], 3, 20).await);
    write(&nodes, 201).await;
    all_have(&nodes, 201).await;
    assert_eq!(nodes[2].lines(), nodes[0].lines());
    let purged = nodes.iter().any(|node| node.log.group(GROUP).state().first_index > Some(100));
    assert!(purged, "the log was never purged: nothing was shown");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_comes_too_late_leaves_no_file() {
    use super::{
        checkpointer::AnyCheckpointer,
        rpc_server::take_piece,
        snapshot::{PieceAnswer, PieceHead, Snapshot},
        types::encode,
    };
    let (_network, disks, nodes) = three(13, 1000).await;
    let leads = write(&nodes, 0).await;
    let (leader, follows) = (&nodes[leads].group, (leads + 1) % 3);
    leader.save().await.expect("saved");
    let Snapshot::Promised(sender) = leader.checkpointer.checkpoint().snapshot else { panic!("a promise") };
    let (meta, file) = sender.file(None).await.expect("a file");
    write(&nodes, 1).await;
    all_have(&nodes, 1).await;
    let vote = leader.metrics().vote;
    let head = encode(&PieceHead { vote, meta, name: file.name(), length: file.length(), offset: 0 }).expect("a head");
    let body = [&(head.len() as u32).to_le_bytes()[..], &head, &file.read(0, 1 << 20).expect("all of it")].concat();
    let answer = take_piece(&*nodes[follows].group, body.into()).await.expect("an answer");
    assert!(matches!(answer, PieceAnswer::Finished(_)), "{answer:?}");
    assert_eq!(nodes[follows].lines().len(), 2);
    assert_eq!(disks[follows].paths().into_iter().find(|path| path.starts_with("/snapshots")), None);
}

/// Groups share the files of the log: the few entries of a quiet one would keep all that the others write, until the log is full.
#[tokio::test(start_paused = true)]
async fn a_group_that_fell_quiet_while_it_sent_a_snapshot_lets_go_of_its_log() {
    use super::{checkpointer::AnyCheckpointer, snapshot::Snapshot};
    let (_network, _disks, nodes) = three(12, 1000).await;
    let leader = &nodes[write(&nodes, 0).await];
    let Snapshot::Promised(sender) = leader.group.checkpointer.checkpoint().snapshot else { panic!("a promise") };
    let first_index = async || {
        tokio::time::sleep(GroupOptions::default().unsaved_age_max * 4).await;
        leader.log.group(GROUP).state().first_index
    };
    let sending = sender.begin();
    for number in 1..=50 {
        write(&nodes, number).await;
    }
    assert!(first_index().await < Some(5), "the receiver needs what follows the snapshot");
    drop(sending);
    assert!(first_index().await > Some(40));
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_its_quorum_confirms_no_read() {
    let (network, _disks, nodes) = three(3, 1000).await;
    let leader = write(&nodes, 0).await;
    isolate(&network, nodes[leader].id);
    let confirmed = tokio::time::timeout(Duration::from_secs(5), nodes[leader].group.confirm_read()).await;
    assert!(!matches!(confirmed, Ok(Ok(true))), "{confirmed:?}");
    network.heal();
    write(&nodes, 1).await;
    all_have(&nodes, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_frozen_follower_delays_only_one_read() {
    for further in [1, 2] {
        let (network, _disks, nodes) = three(12, 1000).await;
        let leader = write(&nodes, 0).await;
        all_have(&nodes, 0).await;
        let [leader, frozen] = [leader, (leader + further) % 3].map(|position| &nodes[position]);
        network.hush(frozen.id, leader.id, true);
        let mut delayed = 0;
        for _ in 0..10 {
            let began = tokio::time::Instant::now();
            assert!(leader.group.confirm_read().await.expect("a running group"));
            delayed += u32::from(began.elapsed() >= super::read_confirmation::HEDGE_DELAY);
        }
        assert!(delayed <= 1, "{delayed} reads have waited for node {}", frozen.id.0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_was_long_on_its_way_confirms_no_leader_that_was_replaced_meanwhile() {
    let (network, _disks, mut nodes) = three(8, 1000).await;
    let old = write(&nodes, 0).await;
    all_have(&nodes, 0).await;
    let old = nodes.remove(old);
    let hush = |from: NodeId, to: NodeId, hushed| network.hush(from, to, hushed);
    nodes.iter().for_each(|other| hush(other.id, old.id, true));
    // A heartbeat still reaches the others.
    tokio::time::sleep(GroupOptions::default().heartbeat * 2).await;
    nodes.iter().for_each(|other| hush(old.id, other.id, true));
    write(&nodes, 1).await;
    let late = async {
        tokio::time::sleep(Duration::from_millis(30)).await;
        nodes.iter().for_each(|other| hush(other.id, old.id, false));
    };
    let (confirmed, ()) = tokio::join!(old.group.confirm_read(), late);
    let is_stale = confirmed.expect("a running group") && old.lines() == [line(0).0];
    assert!(!is_stale, "line 1 is missing here");
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_for_entries_that_followers_were_told_to_apply() {
    let (_network, _disks, nodes) = three(9, 1000).await;
    let leader = write(&nodes, 0).await;
    let group = &nodes[leader].group;
    group.checkpointer.pace.tell(group.checkpointer.applied_id().expect("an entry").index + 1);
    let later = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        write(&nodes, 1).await;
    };
    let read = async {
        assert!(group.confirm_read().await.expect("a running group"));
        nodes[leader].lines()
    };
    let (lines, ()) = tokio::join!(read, later);
    assert_eq!(lines, [line(0).0, line(1).0]);
}

#[tokio::test(start_paused = true)]
async fn a_vote_confirms_reads_until_it_is_given_to_another() {
    let (network, _disks, nodes) = three(4, 1000).await;
    let old = write(&nodes, 0).await;
    all_have(&nodes, 0).await;
    let other = (old + 1) % 3;
    let [leader, voter] = [old, other].map(|position| &nodes[position]);
    let vote = voter.group.vote().expect("a vote");
    assert!(leader.group.is_confirmed_by(voter.id, &vote));
    assert!(!leader.group.is_confirmed_by(leader.id, &vote), "one voice counts once");
    assert!(!leader.group.is_confirmed_by(NodeId(9), &vote), "a stranger has no voice");
    assert!(!leader.group.is_confirmed_by(voter.id, &[]), "nothing is no vote");
    assert!(!voter.group.is_confirmed_by(leader.id, &vote), "who does not lead is not confirmed");
    isolate(&network, leader.id);
    let new = write(&nodes, 1).await;
    assert_ne!(new, old);
    let vote = voter.group.vote().expect("a vote");
    assert!(!leader.group.is_confirmed_by(voter.id, &vote), "it was given to another");
    network.heal();
    all_have(&nodes, 1).await;
}

#[tokio::test(start_paused = true)]
async fn followers_of_an_idle_group_hear_of_a_commit_before_the_next_heartbeat() {
    let (_network, _disks, nodes) = three(5, 1000).await;
    write(&nodes, 0).await;
    all_have(&nodes, 0).await;
    write(&nodes, 1).await;
    let committed = tokio::time::Instant::now();
    all_have(&nodes, 1).await;
    assert!(committed.elapsed() < GroupOptions::default().heartbeat / 2, "took {:?}", committed.elapsed());
}

/// Cuts one of three nodes off from the others.
fn isolate(network: &SimulatedNetwork, NodeId(node): NodeId) {
    part(network, &[node], &[node % 3 + 1, (node + 1) % 3 + 1]);
}

/// Cuts all links between the two sets of nodes.
fn part(network: &SimulatedNetwork, some: &[u64], others: &[u64]) {
    for (one, other) in some.iter().flat_map(|one| others.iter().map(|other| (NodeId(*one), NodeId(*other)))) {
        network.cut(one, other, true);
        network.cut(other, one, true);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_comes_back_from_nothing_helps_nobody_who_slept_meanwhile() {
    let (network, disks, mut nodes) = three(7, 1000).await;
    let leader = nodes[write(&nodes, 0).await].id.0;
    all_have(&nodes, 0).await;
    let [sleeper, taken_away] = [1, 2].map(|more| (leader - 1 + more) % 3 + 1);
    part(&network, &[sleeper], &[leader, taken_away]);
    nodes.push(start(&network, &SimulatedDisk::new(74), 4, 1000).await);
    let voters = [leader, sleeper, 4].map(NodeId).into();
    let steps = [Step::AddLearner(NodeId(4)), Step::ChangeVoters(voters), Step::RemoveLearner(NodeId(taken_away))];
    for step in steps {
        let leading = nodes.iter().find(|node| node.id.0 == leader).expect("it is there");
        leading.group.change(step).await.expect("a quorum is there");
    }
    write(&nodes, 1).await;
    let position = nodes.iter().position(|node| node.id.0 == taken_away).expect("it is there");
    let away = nodes.remove(position);
    away.group.erase().await.expect("a good disk");
    away.stop(&network).await;
    nodes.push(start(&network, &disks[taken_away as usize - 1], taken_away, 1000).await);
    network.heal();
    part(&network, &[sleeper, taken_away], &[leader, 4]);
    // In the view of the node that slept, these two are a majority.
    for _ in 0..1000 {
        tokio::time::sleep(Duration::from_millis(10)).await;
        let leads = |node: &Node| node.id.0 == sleeper && node.group.raft().is_leader();
        assert!(!nodes.iter().any(leads), "what was acknowledged is about to be overwritten");
    }
    network.heal();
    write(&nodes, 2).await;
    nodes.pop();
    all_have(&nodes, 2).await;
    assert_eq!(nodes[0].lines(), (0..=2).map(|number| line(number).0).collect::<Vec<_>>());
}

/// Reports why the node stopped itself.
struct Halted(tokio::sync::mpsc::UnboundedSender<String>);

impl Observer for Halted {
    fn applied(&self, _: GroupId, _: EntryId, _: Option<&Bytes>) {}
    fn restored(&self, _: GroupId, _: Option<u64>) {}
    fn halted(&self, reason: &str) {
        self.0.send(reason.to_owned()).expect("the test waits");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_raft_ends_by_itself_does_not_stay_as_if_it_still_had_the_replica() {
    simulate(6);
    let (halted, mut reasons) = tokio::sync::mpsc::unbounded_channel();
    let life = Life::new(Arc::new(Halted(halted)));
    life.spawn(async {
        let node = start(&SimulatedNetwork::default(), &SimulatedDisk::new(6), 1, 1000).await;
        node.group.initialize([node.id]).await.expect("founded");
        let nodes = [node];
        write(&nodes, 0).await;
        // An entry that Raft does not know about makes its next append fail.
        let log = nodes[0].log.group(GROUP);
        let index = log.state().last_index.expect("entries") + 1;
        log.append(vec![StoredEntry { index, bytes: Bytes::new() }], Box::new(|_| ())).expect("room");
        write(&nodes, 1).await;
    });
    let reason = reasons.recv().await.expect("a reason");
    assert!(reason.contains("Raft group 1 stopped unexpectedly") && reason.contains("without a gap"), "{reason}");
    assert!(life.has_ended());
}

#[test]
fn no_other_module_imports_openraft() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut left = vec![source.clone()];
    while let Some(path) = left.pop() {
        if path.is_dir() {
            let inside = fs::read_dir(&path).expect("a directory").map(|entry| entry.expect("an entry").path());
            left.extend(inside.filter(|path| *path != source.join("raft")));
        } else {
            let text = fs::read_to_string(&path).expect("text");
            assert!(!text.contains("openraft::"), "{} does: wrap that in `raft`", path.display());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_cannot_be_asked_to_vote_before_it_knows_the_voters() {
    simulate(1);
    let (network, disk) = (SimulatedNetwork::default(), SimulatedDisk::new(1));
    let (parts, door) = prepare(&network, &disk, 1, 100).await;
    let voters = (1..=3).map(NodeId).collect();
    let mut bootstrapping = std::pin::pin!(RunningGroup::bootstrap(parts, Arc::new(Lines::default()), &door.0, voters));
    let group = std::future::poll_fn(|context| {
        let polled = bootstrapping.as_mut().poll(context);
        assert_eq!(door.0.has(GROUP), polled.is_ready());
        polled
    });
    assert!(group.await.expect("a group").is_initialized().await.expect("it runs"));
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_is_saving_its_vote_starts_no_further_election() {
    let (network, disks, mut nodes) = three(1, 1000).await;
    let leader = write(&nodes, 0).await;
    all_have(&nodes, 0).await;
    let (term, gone) = nodes[leader].group.known_lead().expect("a leader");
    nodes.remove(leader).stop(&network).await;
    for disk in &disks {
        disk.set_sync_delay(Some(Arc::new(|_| Box::pin(tokio::time::sleep(Duration::from_millis(30))))));
    }
    let replace = async |node: &Node| {
        for _ in 0..5 {
            node.group.replace_leader(gone).await;
        }
    };
    futures::future::join_all(nodes.iter().map(replace)).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(nodes[write(&nodes, 1).await].group.leading_term(), Some(term + 1));
}

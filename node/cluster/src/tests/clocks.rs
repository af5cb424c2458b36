//! Nodes whose clocks are wrong: they lead nothing, and end nobody's session.

use super::*;
use sojourn_consensus::raft::NotTransferred;
use sojourn_storage::env::Clock;
use std::sync::atomic::AtomicI64;

/// The clock of one machine, which may be wrong.
pub(crate) struct MachineClock {
    right: Arc<VirtualEnv>,
    ahead_ms: AtomicI64,
}

impl Clock for MachineClock {
    fn wall_ms(&self) -> u64 {
        self.right.wall_ms().saturating_add_signed(self.ahead_ms.load(Ordering::Relaxed))
    }

    fn boot(&self) -> Duration {
        self.right.boot()
    }
}

const TWO_HOURS_MS: i64 = 7_200_000;

impl World {
    pub(super) fn clock(&mut self, number: u64) -> Arc<MachineClock> {
        let right = || MachineClock { right: self.seams.clone(), ahead_ms: AtomicI64::new(0) };
        self.clocks.entry(number).or_insert_with(|| Arc::new(right())).clone()
    }

    fn set_clock(&mut self, number: u64, ahead_ms: i64) {
        self.clock(number).ahead_ms.store(ahead_ms, Ordering::Relaxed);
    }

    /// How many groups a node leads, the system group included.
    fn led_by(&self, number: u64) -> usize {
        let node = &self.node(number);
        node.host.shards.led().len() + usize::from(node.host.system.raft().is_leader())
    }
}

/// Writes a hundred sessions that live for an hour.
async fn log_in(node: &RegionNode) {
    let op = set_op(b"v", Expiry::After { ms: 3_600_000 });
    let commands = (0..100).map(|number| Command { op: op.clone(), ..set(number, 0) }).collect();
    assert!(node.store.write(commands).await.iter().all(|outcome| *outcome == Ok(Outcome::Done)));
}

async fn logged_in(node: &RegionNode) -> usize {
    let mut count = 0;
    for number in 0..100 {
        count += usize::from(matches!(read_again(node, key(number)).await, Answer::Record(Some(_))));
    }
    count
}

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_with_a_wrong_clock_leads_nothing_until_the_clock_is_set() {
    let mut world = World::balanced(11).await;
    log_in(world.node(1)).await;
    world.crash(1).await;
    world.set_clock(1, TWO_HOURS_MS);
    world.restart(1).await;
    world.until("ready", World::all_ready).await;
    for _ in 0..30 {
        assert_eq!(world.led_by(1), 0);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert!(world.node(1).store.now_ms().abs_diff(world.node(2).store.now_ms()) < 1_000, "it goes by the others' time");
    let status = world.node(2).reporter.status().await;
    let ahead_ms = status.members[&NodeId(1)].node.as_ref().and_then(|node| node.clock_ahead_ms);
    assert!(ahead_ms.is_some_and(|ahead_ms| ahead_ms.abs_diff(TWO_HOURS_MS) < 1_000), "{ahead_ms:?}");
    let refused = world.node(2).operator.transfer_leader(GroupName::Shard(ShardId(0)), NodeId(1)).await;
    let is_off = matches!(refused, Err(AdminError::NotTransferred { why: NotTransferred::ClockOff { .. }, .. }));
    assert!(is_off, "{refused:?}");
    assert_eq!(logged_in(world.node(1)).await, 100);
    world.set_clock(1, 0);
    world.until("led evenly again, without a restart", |world| world.leads() == [1, 1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_clock_jumps_hands_over() {
    let mut world = World::balanced(12).await;
    log_in(world.node(1)).await;
    let leader = world.leader(0).expect("a leader");
    world.set_clock(leader, TWO_HOURS_MS);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(world.led_by(leader), 0);
    assert_eq!(logged_in(world.node(leader)).await, 100);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_wrong_clock_leads_by_the_time_of_the_others_if_only_it_has_everything() {
    let mut world = World::balanced(13).await;
    // Node 2 misses what nodes 1 and 3 log.
    world.crash(2).await;
    world.until("led by the two that are left", |world| world.leads() == [2, 2]).await;
    log_in(world.node(1)).await;
    world.crash(1).await;
    world.crash(3).await;
    world.set_clock(1, TWO_HOURS_MS);
    world.restart(1).await;
    world.restart(2).await;
    assert_eq!(logged_in(world.node(2)).await, 100);
    world.until("led by the node whose clock is right", |world| world.led_by(1) == 0).await;
    assert_eq!(logged_in(world.node(2)).await, 100);
}

/// All nodes are down for a while. Two come back, one of them with a wrong clock, users log in, and then the third one comes.
/// Returns how far the time of the first two was behind, in ms.
async fn two_come_back(down: Duration, ahead_ms: i64) -> u64 {
    let mut world = World::founded(15, 3).await;
    log_in(world.node(1)).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    for number in 1..=3 {
        world.crash(number).await;
    }
    tokio::time::sleep(down).await;
    world.set_clock(1, ahead_ms);
    world.restart(1).await;
    world.restart(2).await;
    world.until("ready", World::all_ready).await;
    log_in(world.node(2)).await;
    let behind_ms = world.seams.wall_ms().abs_diff(world.node(2).store.now_ms());
    world.restart(3).await;
    world.until("the wrong clock is found", |world| world.node(3).host.clocks.apart_ms(NodeId(1)).is_some()).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(logged_in(world.node(3)).await, 100);
    behind_ms
}

#[tokio::test(start_paused = true)]
async fn of_two_nodes_that_come_back_one_whose_clock_is_behind_the_log_is_not_believed() {
    assert!(two_come_back(Duration::from_secs(60), -TWO_HOURS_MS).await < 1_000);
}

#[tokio::test(start_paused = true)]
async fn of_two_nodes_that_come_back_one_whose_clock_is_ahead_is_not_believed() {
    assert!(two_come_back(Duration::from_secs(60), TWO_HOURS_MS).await < 1_000);
}

#[tokio::test(start_paused = true)]
async fn nobody_is_logged_out_when_the_third_node_shows_that_two_have_guessed_wrong() {
    assert!(two_come_back(Duration::from_secs(3 * 3_600), -TWO_HOURS_MS).await > 7_000_000);
}

async fn log_in_at_wrong_clocks(nodes: u64) {
    let mut world = World::new(14, nodes);
    (1..=nodes).for_each(|number| world.set_clock(number, TWO_HOURS_MS));
    world.found(&(1..=nodes).collect::<Vec<_>>()).await;
    world.until("ready", World::all_ready).await;
    log_in(world.node(1)).await;
    assert_eq!(logged_in(world.node(1)).await, 100);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_are_wrong_together_lead() {
    log_in_at_wrong_clocks(3).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_alone_leads_whatever_its_clock_says() {
    log_in_at_wrong_clocks(1).await;
}

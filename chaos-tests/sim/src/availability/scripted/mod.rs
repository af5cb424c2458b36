//! Fixed requests at fixed virtual times. The contract judges each reply too.

mod application_keys;
mod handovers;
mod ordinary_trouble;
mod partial_failures;
mod short_outages;
mod waits;

use super::{
    connection::Connection,
    request::{Home, Operation},
    scenario::{Node, seconds},
    *,
};
use crate::{runner::SimArgs, world::Running};
use clap::Parser;
use futures::future::join_all;
use sojourn_core::{RegionId, control::Phase, lease::Connectivity, policy::Consistency};
use sojourn_storage::env::tasks;

/// Runs `script` and a fault in a cluster whose default settings `configure` has changed.
fn play_script(fault: Fault, configure: impl FnOnce(&mut Scenario), script: impl AsyncFnOnce(&Arc<Run>)) {
    let plan = SimArgs::parse_from(["sim", "--availability"]).plan(1, None, None);
    tasks::simulate(plan.seed);
    let mut rng = StdRng::seed_from_u64(plan.seed);
    let mut scenario =
        Scenario { consistency: Consistency::Strong, is_ack_geo: false, ..Scenario::draw(Some(fault), &mut rng) };
    configure(&mut scenario);
    let report = crate::runtime().expect("a runtime").block_on(play_with(&plan, scenario, rng, script));
    assert_eq!(report.violations.first().map(|violation| &violation.what), None);
}

/// The same with default settings.
fn play(fault: Fault, script: impl AsyncFnOnce(&Arc<Run>)) {
    play_script(fault, |_| {}, script);
}

/// The same from the start of the fault.
fn after(fault: Fault, script: impl AsyncFnOnce(&Arc<Run>)) {
    play(fault, async |run| {
        run.until(run.scenario.fault_at).await;
        script(run).await;
    });
}

fn up(run: &Run, node: Node) -> Running {
    run.cluster.running(node).expect("it is up")
}

/// A user's connection, by default to the region with the fault.
struct User<'a>(&'a Run, Connection);

impl<'a> User<'a> {
    fn new(run: &'a Arc<Run>) -> Self {
        Self::at(run, run.scenario.victim.region)
    }

    fn at(run: &'a Arc<Run>, region: usize) -> Self {
        Self(run, Connection::new(run, region))
    }

    /// Commands are separated by semicolons.
    async fn send_all(&self, commands: &str) {
        for command in commands.split(';') {
            self.send(command).await;
        }
    }

    /// The same at a time after the start of the fault.
    async fn send_at(&self, ms: u64, commands: &str) {
        self.0.until(self.0.scenario.fault_at + Duration::from_millis(ms)).await;
        self.send_all(commands).await;
    }

    async fn try_send(&self, command: &str) -> Option<String> {
        let reply = self.1.send(Operation::Lock, Home::In(self.0.scenario.victim.region), command).await;
        reply.map(|values| values.concat())
    }

    async fn send(&self, command: &str) -> String {
        let since_cut = || self.0.now().saturating_sub(self.0.scenario.fault_at);
        let sent = since_cut();
        let reply = self.try_send(command).await;
        reply.unwrap_or_else(|| panic!("{command}, sent {sent:?} after the cut, has failed at {:?}", since_cut()))
    }

    /// Reads a cart and saves it with one more item, until the run ends.
    async fn shop(&self, number: u32) {
        for items in 0.. {
            self.send(&format!("SET cart{number} {items} EX 3600")).await;
            if !self.0.pause(100..3_000).await {
                return;
            }
            assert_eq!(self.send(&format!("GET cart{number}")).await, items.to_string(), "cart {number}");
        }
    }

    /// Always has a write in flight when the lease ends.
    async fn count(&self, number: u32) {
        self.send(&format!("SET count{number} 0")).await;
        self.0.until(self.0.scenario.fault_at + Duration::from_millis(2_300)).await;
        for count in (1..).take_while(|_| self.0.now() < self.0.scenario.fault_at + seconds(4)) {
            assert_eq!(self.send(&format!("INCR count{number}")).await, count.to_string());
        }
    }

    /// One user logs in as Django does, and another logs out.
    async fn log_in_or_out(&self, number: u32) {
        self.send(&format!("SET old{number} user EX 3600")).await;
        self.0.until(self.0.scenario.fault_at + number * Duration::from_millis(170)).await;
        if number.is_multiple_of(2) {
            assert_eq!(self.send(&format!("DEL old{number}")).await, "1");
            assert_eq!(self.send(&format!("GET old{number}")).await, "");
        } else {
            assert_eq!(self.send(&format!("EXISTS new{number}")).await, "0");
            assert_eq!(self.send(&format!("SET new{number} user NX EX 3600")).await, "OK");
        }
    }
}

fn connectivity(run: &Run) -> Vec<Connectivity> {
    let nodes = Node::all_in(run.scenario.victim.region).filter_map(|node| run.cluster.running(node));
    nodes.map(|running| running.node.host.connectivity()).collect()
}

fn is_failed_over(run: &Run) -> bool {
    let world = run.cluster.running(run.scenario.victim).and_then(|running| running.node.host.world());
    world.is_some_and(|world| world.regions[&RegionId(run.scenario.victim.region as u16)].phase != Phase::Serving)
}

async fn nobody_is_harmed(run: &Arc<Run>) {
    let shared = User::new(run);
    let stays_ready = async {
        while run.pause(100..200).await {
            assert!(!connectivity(run).contains(&Connectivity::Isolated));
        }
    };
    futures::join!(
        join_all((0..20).map(async |number| User::new(run).shop(number).await)),
        join_all((0..3).map(async |number| User::new(run).count(number).await)),
        join_all((0..50).map(async |number| User::new(run).log_in_or_out(number).await)),
        join_all((20..30).map(|number| shared.shop(number))),
        stays_ready,
    );
}

fn cut_off(length: Duration, script: impl AsyncFnOnce(&Arc<Run>)) {
    play_script(Fault::RegionPartitioned, |scenario| scenario.lasts = Some(length), script);
}

fn briefly(scenario: &mut Scenario) {
    (scenario.lasts, scenario.delay) = (Some(seconds(15)), Duration::from_millis(80));
}

//! Moves sessions from another store to Sojourn and back while users visit: `chaos-tests migrate`.
//!
//! While users visit, the migration goes through all phases, back, and forward again, and in each phase a node or the
//! old store is killed. `--world` does so in three regions. [`mishaps`] are what else goes wrong in a move.

pub mod mishaps;
mod old_store;
mod operator;
mod sentinel;

pub use old_store::{OldStore, StoreKind};

use crate::scenario::{self, Checks, Fault, Scenario, Stage, Step, Users, recover};
use anyhow::ensure;
use clap::Parser;
use sentinel::ReplicatedRedis;
use sojourn_test_kit::{
    client::resp::Client,
    cluster::Spec,
    workload::{LogoutWay, Options},
};
use std::{cell::RefCell, rc::Rc, thread::sleep, time::Duration};

/// Users who were logged in before anything moved, and whose sessions nobody writes meanwhile.
const SLEEPERS: usize = 60;

/// A session that lasts far longer than a run.
const SESSION: &str = r#"{"cookie":{"originalMaxAge":7200000},"views":1}"#;
const LIFETIME: Duration = Duration::from_secs(7_200);

/// Moves sessions from another store and back under load, with nodes and that store killed on the way.
#[derive(Debug, Parser)]
pub struct MigrateArgs {
    /// The store from which sessions move.
    #[arg(long, value_enum, default_value_t)]
    from: StoreKind,
    /// One way there and back with one fault in each phase, in about two minutes.
    #[arg(long)]
    quick: bool,
    /// Only the mishaps whose names contain this, such as `forgets`; all of them if it is empty.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["quick", "from"])]
    mishaps: Option<String>,
    /// In three regions with WAN delay instead, with a region loss and failovers of a Redis behind Sentinel.
    #[arg(long, conflicts_with_all = ["from", "mishaps"])]
    world: bool,
    /// How many users visit at the same time.
    #[arg(long, default_value_t = 8)]
    visitors: usize,
}

/// What is killed in a phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    None,
    Leader,
    OldStore,
}

/// Runs the scenarios that the arguments name. Fails as [`scenario::run`] does.
pub fn run(args: &MigrateArgs) -> anyhow::Result<()> {
    let scenarios = match &args.mishaps {
        Some(name) => vec![mishaps::scenario(name, mishaps::CROWD)?],
        None if args.world => vec![in_three_regions(if args.quick { 1 } else { 3 }, args.visitors.div_ceil(3))?],
        None if args.quick => vec![in_one_region(args, &THERE_AND_BACK)?],
        None => vec![in_one_region(args, &every_way())?, mishaps::scenario("", mishaps::CROWD)?],
    };
    scenario::run(scenarios)
}

const THERE_AND_BACK: [(u8, Victim); 7] = {
    use Victim::{Leader, None, OldStore};
    [(1, None), (2, OldStore), (3, Leader), (4, OldStore), (5, None), (3, None), (1, None)]
};

/// Every phase with every victim, from every later phase back, and forward again.
fn every_way() -> Vec<(u8, Victim)> {
    let mut phases = Vec::new();
    for from in 2..5 {
        phases.extend((1..from).flat_map(|back| [1, from, back]).map(|phase| (phase, Victim::None)));
    }
    for victim in [Victim::None, Victim::Leader, Victim::OldStore] {
        phases.extend((1..=5).map(|phase| (phase, victim)));
        for back in 1..=4 {
            phases.push((back, victim));
            phases.extend((back + 1..=5).map(|phase| (phase, Victim::None)));
        }
        phases.push((1, victim));
    }
    phases.dedup_by_key(|(phase, _)| *phase);
    phases
}

/// The phases begin and end with 1, where the old store has all sessions.
fn in_one_region(args: &MigrateArgs, phases: &[(u8, Victim)]) -> anyhow::Result<Scenario> {
    let store = OldStore::start(args.from)?;
    (0..SLEEPERS).try_for_each(|user| store.add(&format!("sleeper-{user}"), SESSION, LIFETIME))?;
    let (url, store) = (store.url(), Rc::new(RefCell::new(store)));
    let (mut steps, mut current) = (Vec::new(), 1);
    for &(phase, victim) in phases {
        steps.push(go(0, std::mem::replace(&mut current, phase), phase));
        let store = store.clone();
        match victim {
            Victim::None => {}
            Victim::Leader => {
                steps.extend([Fault::KillLeader.step(0), Step::new("it returns", |stage| recover(&mut stage.cluster))]);
            }
            Victim::OldStore => steps.push(Step::new("the old store is killed and returns", move |stage| {
                store.borrow_mut().kill()?;
                stage.users[0].pause(phase < 4);
                sleep(Duration::from_secs(1));
                store.borrow_mut().start_again()?;
                stage.users[0].pause(false);
                Ok(())
            })),
        }
        steps.push(Step::new("idle sessions are read", |stage| check_sleepers(stage.cluster.first().connect()?)));
    }
    let audit = move |stage: &Stage, key: &str| {
        stage.cluster.first().connect()?.until_answered(&[b"GET", key.as_bytes()])?;
        store.borrow().session(key.trim_start_matches("sess:"))
    };
    let users = Users::visitors(args.visitors, Options { logouts: LogoutWay::ALL, ..Options::default() });
    Ok(Scenario { steps, audit: Some(Box::new(audit)), ..migration(Spec::default(), url, users) })
}

/// The migrating region is lost in phase 3, where not even its last writes may be missing. From phase 4 on, a failover can undo those
/// as in any namespace; the simulation covers that.
fn in_three_regions(nodes: usize, users: usize) -> anyhow::Result<Scenario> {
    let store = ReplicatedRedis::start()?;
    let mut redis = store.connect()?;
    (0..SLEEPERS).try_for_each(|user| redis.say(&format!("SET sess:sleeper-{user} {SESSION} EX 7200")).map(drop))?;
    let (url, store) = (store.url(), Rc::new(RefCell::new(store)));
    let on_store = |name, act: fn(&mut ReplicatedRedis) -> anyhow::Result<()>| {
        let store = store.clone();
        Step::new(name, move |_| act(&mut store.borrow_mut()))
    };
    let fail_over = || on_store("the old store fails over", ReplicatedRedis::fail_over);
    // The commands go through a region that does not migrate.
    let steps = vec![
        go(1, 1, 2),
        go(1, 2, 3),
        fail_over(),
        Fault::Kill.step(0),
        go(1, 3, 4),
        Step::new("the region returns", |stage| recover(&mut stage.cluster)),
        go(1, 4, 5),
        go(1, 5, 4),
        fail_over(),
        go(1, 4, 3),
        go(1, 3, 1),
        on_store("idle sessions are read in the old store", |store| check_sleepers(store.connect()?)),
    ];
    let cluster = Spec { nodes, shards: 2, ..Spec::default() }.in_three_regions(Duration::from_millis(80));
    let users = Users::visitors(users, Options { logouts: LogoutWay::PLAIN, ..Options::default() });
    let audit = move |_: &Stage, key: &str| store.borrow().connect()?.get(key);
    Ok(Scenario {
        steps,
        audit: Some(Box::new(audit)),
        ..migration(cluster, url, Users { saves_per_step: 12, ..users })
    })
}

fn migration(cluster: Spec, url: String, users: Users) -> Scenario {
    let setup = vec![Step::new("phase 1", move |stage| operator::begin(stage.region(), &url))];
    Scenario {
        name: "migrate".to_owned(),
        cluster,
        setup,
        users: Some(users),
        checks: Checks::Data,
        ..Scenario::default()
    }
}

/// Changes the phase through a region.
fn go(region: usize, from: u8, to: u8) -> Step {
    Step::new(format!("phase {from} to {to}"), move |stage| operator::go(&stage.cluster.regions()[region], from, to))
}

fn check_sleepers(mut client: Client) -> anyhow::Result<()> {
    let missing = missing(&mut client, "sleeper", SLEEPERS)?;
    ensure!(missing == 0, "{missing} of {SLEEPERS} idle users were logged out");
    Ok(())
}

/// How many of a group's users are not logged in.
fn missing(client: &mut Client, group: &str, users: usize) -> anyhow::Result<usize> {
    (0..users).map(|user| Ok(usize::from(client.get(&format!("sess:{group}-{user}"))?.is_none()))).sum()
}

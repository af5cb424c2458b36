//! What is measured, how long, and how often.

use crate::{
    load::{Operation, Stop},
    peers::Store,
};
use sojourn_test_kit::cluster::Spec;
use std::{path::PathBuf, time::Duration};

/// A part of the comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// That each store syncs what it acknowledges.
    Syncs,
    /// Operations per second and latencies.
    Rates,
    /// Page views per second: `GET` and `EXPIRE`, with a save in place of every tenth `EXPIRE`.
    Views,
    /// CPU, syncs, log bytes and WAN bytes per read, page view, save and unknown key, in one region and in three.
    Regions,
    /// CPU and WAN bytes of three regions without requests, empty and with many sessions.
    Idle,
    /// How long no write is acknowledged after a leader was killed.
    Failover,
    /// Memory per session.
    Memory,
    /// How long a node with many sessions takes to start.
    Restart,
    /// What writes notice of a node that joins.
    Join,
    /// What TLS and a login cost.
    Secured,
    /// Requests per second of a web application.
    Web,
    /// Where the CPU time of a write and of a read goes.
    Budget,
    /// Latency, memory and disk while sessions are created and expire; then a restart and a join.
    Churn,
}

impl Part {
    /// All parts, in the order in which they run, but five: [`Part::Web`] needs crates that nothing else does, [`Part::Budget`]
    /// is for those who work on Sojourn's speed, [`Part::Regions`] and [`Part::Idle`] start nine nodes, and
    /// [`Part::Churn`] takes long.
    pub const ALL: [Self; 8] =
        [Self::Syncs, Self::Rates, Self::Views, Self::Failover, Self::Memory, Self::Restart, Self::Join, Self::Secured];
}

/// One kind of load, sent to every store in turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workload {
    /// The operation.
    pub operation: Operation,
    /// The size of a value.
    pub value_bytes: usize,
    /// How many connections.
    pub connections: usize,
    /// How many requests each sends before it waits. Only stores with the Redis protocol get more than one.
    pub pipeline: u64,
    /// Whether some sessions are asked for much more than others.
    pub is_zipf: bool,
    /// How many sessions there are.
    pub sessions: u64,
}

/// The load of the headline figures; the others differ from it in one way each.
pub(super) const HEADLINE: Workload = Workload {
    operation: Operation::Update,
    value_bytes: 1024,
    connections: 64,
    pipeline: 1,
    is_zipf: false,
    sessions: 50_000,
};

impl Workload {
    /// Saves and reads in pipelines of 16, and otherwise like this load.
    fn pipelined(self) -> [Self; 2] {
        [Operation::Update, Operation::Get].map(|operation| Self { operation, pipeline: 16, ..self })
    }

    /// Whether this is the load that ratios are taken from.
    pub fn is_headline(&self) -> bool {
        Self { operation: HEADLINE.operation, sessions: HEADLINE.sessions, ..*self } == HEADLINE
    }

    /// What makes it differ from the headline's, in a few words.
    pub fn name(&self) -> String {
        let distribution = if self.is_zipf { ", zipf" } else { "" };
        let kib = (self.value_bytes as f64 / 10.24).round() / 100.0;
        let pipeline = if self.pipeline > 1 { format!(", pipelines of {}", self.pipeline) } else { String::new() };
        format!("{} {kib} KiB, {} connections{distribution}{pipeline}", self.operation.name(), self.connections)
    }
}

/// All that is measured.
#[derive(Clone, Debug)]
pub struct Plan {
    /// By whom.
    pub stores: Vec<Store>,
    /// What.
    pub parts: Vec<Part>,
    /// Which loads.
    pub workloads: Vec<Workload>,
    /// How often each store has its turn.
    pub rounds: usize,
    /// What is not measured of each turn.
    pub warm_up: Duration,
    /// What is.
    pub measured: Duration,
    /// How often a leader is killed.
    pub kills: usize,
    /// How many sessions are held where page views, idling, memory, a restart and a joining node are measured.
    pub sessions_held: u64,
    /// The size of their values where memory is measured.
    pub memory_value_bytes: usize,
    /// How long sessions are left alone before [`Part::Views`] and [`Part::Idle`].
    pub idle_before_views: Duration,
    /// How long [`Part::Churn`] watches.
    pub churn: Duration,
    /// How many sessions it creates, reads and lets expire in a second.
    pub churn_per_s: u64,
    /// Writes that are counted one by one where syncs are verified.
    pub verified_writes: u64,
    /// How many sessions of each size the shop creates and reads in a turn.
    pub app_requests: u64,
    /// How long either may take at most.
    pub app_measured: Duration,
    /// Where data goes: the disk that all share.
    pub place: PathBuf,
}

impl Plan {
    /// When a turn ends.
    pub(super) fn turn(&self) -> Stop {
        Stop::After { warm_up: self.warm_up, measured: self.measured }
    }

    /// A region of three nodes.
    pub(super) fn region(&self) -> Spec {
        Spec { place: self.place.clone(), ..Spec::default() }
    }

    /// The headline figures, in about two minutes.
    pub fn quick(place: PathBuf) -> Self {
        let workloads =
            [Operation::Update, Operation::Get].map(|operation| Workload { operation, sessions: 5_000, ..HEADLINE });
        Self {
            stores: Store::ALL.to_vec(),
            parts: vec![Part::Syncs, Part::Rates, Part::Failover],
            workloads: [workloads, workloads[0].pipelined()].concat(),
            rounds: 3,
            warm_up: Duration::from_millis(300),
            measured: Duration::from_millis(1500),
            kills: 3,
            sessions_held: 100_000,
            memory_value_bytes: 512,
            idle_before_views: Duration::from_secs(61),
            churn: Duration::from_secs(60),
            churn_per_s: 1_000,
            verified_writes: 200,
            app_requests: 1_000,
            app_measured: Duration::from_secs(5),
            place,
        }
    }

    /// Everything.
    pub fn full(place: PathBuf) -> Self {
        let mut workloads = Vec::new();
        for operation in [Operation::Create, Operation::Update, Operation::Get] {
            let headline = Workload { operation, ..HEADLINE };
            workloads.push(headline);
            workloads.extend([1, 256].map(|connections| Workload { connections, ..headline }));
            workloads.extend([512, 2048, 10_240, 51_200].map(|value_bytes| Workload { value_bytes, ..headline }));
            if operation != Operation::Create {
                workloads.push(Workload { is_zipf: true, ..headline });
            }
        }
        workloads.extend(HEADLINE.pipelined());
        Self {
            parts: Part::ALL.to_vec(),
            workloads,
            warm_up: Duration::from_secs(1),
            measured: Duration::from_secs(5),
            kills: 10,
            sessions_held: 1_000_000,
            churn: Duration::from_secs(1_800),
            verified_writes: 1_000,
            ..Self::quick(place)
        }
    }

    /// A few seconds, to see that everything works.
    pub fn smoke(place: PathBuf) -> Self {
        let small = Workload { connections: 8, sessions: 200, ..HEADLINE };
        let single =
            [Operation::Create, Operation::Update, Operation::Get].map(|operation| Workload { operation, ..small });
        Self {
            parts: Part::ALL.to_vec(),
            rounds: 1,
            warm_up: Duration::from_millis(50),
            measured: Duration::from_secs(1),
            kills: 1,
            sessions_held: 2_000,
            idle_before_views: Duration::ZERO,
            churn: Duration::from_secs(3),
            churn_per_s: 50,
            verified_writes: 20,
            app_requests: 20,
            workloads: [&single[..], &small.pipelined()].concat(),
            ..Self::quick(place)
        }
    }
}

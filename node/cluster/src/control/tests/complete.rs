//! Clusters whose nodes run all controllers, with the defaults of a new cluster and a round trip of 160 ms.

use super::*;
use crate::{node::connector::WorldConnector, replication::StreamBounds};
use sojourn_consensus::peers::simulated::Weather;
use sojourn_core::{control::Region, lease::LEASE_MS_DEFAULT};
use sojourn_storage::log::{Log, LogOptions};

pub(super) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

impl World {
    /// Three regions of `size` nodes, ready to lose one.
    pub(super) async fn complete(seed: u64, size: usize) -> Self {
        Self::complete_with(seed, size, FailoverMode::Automatic).await
    }

    pub(super) async fn complete_with(seed: u64, size: usize, mode: FailoverMode) -> Self {
        let mut world = Self::new(seed, mode);
        world.set_delay_ms(80);
        for region in 0..3 {
            world.start_region(region, size).await;
        }
        let is_ready = |state: &ControlState| {
            state.grantors.nodes.len() == 3 * size
                && !state.grantors.has_older_leases
                && (0..3).all(|region| state.is_leased(RegionId(region)) == (mode == FailoverMode::Automatic))
        };
        world.until("all nodes grant leases", |world| world.all(is_ready)).await;
        tokio::time::sleep(seconds(3)).await;
        world
    }

    pub(super) async fn start_region(&mut self, region: u16, size: usize) {
        for number in numbers(region).take(size) {
            let disk = self.disks.entry(number).or_insert_with(|| SimulatedDisk::new(number)).reopen();
            let env = Env { clock: self.seams.clone(), ..VirtualEnv::on(&disk) };
            let within = Rpc::new(env.clone(), Arc::new(self.network.node(NodeId(number))), RpcOptions::default());
            self.network.attach(NodeId(number), Some(within.receiver()));
            self.wan.attach(NodeId(number), Some(within.receiver()));
            let mut options = NodeOptions { has_neighbours: true, ..options_of(number) };
            options.founders.truncate(size);
            // The largest entry has to fit into half a segment.
            let log = LogOptions { segment_bytes: 2 << 20, log_bytes_max: 32 << 20, ..LogOptions::new("/data/log") };
            let log = Log::open(&env, log, Arc::new(|_| {})).await.expect("a log");
            let node = RegionNode::start(env.clone(), log, within, options).await.expect("a node");
            let others = self.regions.iter().filter(|other| **other != region);
            let neighbours = others.map(|other| (RegionId(*other), neighbour(*other))).collect();
            let link = self.wan.node(abroad(number));
            let connector = WorldConnector::over(&env, neighbours, StreamBounds::default(), |_| Arc::new(link));
            self.wan.attach(abroad(number), Some(connector.receiver()));
            let (id, name) = (RegionId(region), neighbour(region).name);
            let directory = connector.directory(home_choice::Region { id, name, coordinates: None, open: true });
            let options = ControlOptions {
                failover: self.failover,
                lease_ms: LEASE_MS_DEFAULT,
                automatic_failback: true,
                rehoming: false,
                consistency: Default::default(),
            };
            let control = connector.control(&node, &directory, options);
            drop(spawn(connector.join(
                node.clone(),
                directory,
                control.clone(),
                Arc::new(self.wan.node(NodeId(number))),
            )));
            self.running.insert(number, Running { node, control });
        }
    }

    pub(super) fn set_delay_ms(&self, one_way_ms: u64) {
        let delay_us = one_way_ms * 1_000;
        self.wan.set_weather(Weather { delay_us_min: delay_us, delay_us_max: delay_us + 2_000, ..Weather::default() });
    }

    /// Holds back, or releases, all traffic between a region and the others.
    pub(super) fn silence(&self, region: u16, is_silent: bool) {
        for outside in self.running.keys().copied().filter(|number| region_of(*number) != region) {
            for (from, to) in numbers(region).flat_map(|inside| [(inside, outside), (outside, inside)]) {
                self.wan.hush(abroad(from), abroad(to), is_silent);
                self.wan.hush(NodeId(from), NodeId(to), is_silent);
            }
        }
    }

    /// A region in the latest state that any node knows.
    pub(super) fn region(&self, region: u16) -> Region {
        let latest = self.running.keys().filter_map(|number| self.state(*number)).max_by_key(|state| state.version);
        latest.expect("a state").regions[&RegionId(region)].clone()
    }

    pub(super) fn leading_region(&self) -> u16 {
        region_of(self.leader().expect("a leader"))
    }

    /// Whether a node could answer for the sessions of `home` now.
    pub(super) fn serves(&self, number: u64, home: u16) -> bool {
        let (host, home) = (&self.running[&number].node.host, RegionId(home));
        let epoch = host.sessions(sojourn_core::ShardId(0)).and_then(|shard| shard.audit(|state| state.acts_for(home)));
        epoch.is_some_and(|epoch| host.leases.is_valid(home, epoch))
    }

    /// Watches for up to `limit` until another region serves the sessions of `victim`, and returns how long that took. There
    /// must never be two primaries, and the other regions must serve their own sessions throughout.
    pub(super) async fn watch_failover(&self, victim: u16, limit: Duration) -> Option<Duration> {
        let began = Instant::now();
        let (inside, outside): (Vec<u64>, Vec<u64>) =
            self.running.keys().partition(|number| region_of(**number) == victim);
        while began.elapsed() < limit {
            for number in &outside {
                assert!(self.serves(*number, region_of(*number)), "{number} has stopped after {:?}", began.elapsed());
            }
            if outside.iter().any(|number| self.serves(*number, victim)) {
                assert!(!inside.iter().any(|number| self.serves(*number, victim)), "two primaries");
                return Some(began.elapsed());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        None
    }
}

pub(super) fn neighbour(region: u16) -> Neighbour {
    Neighbour {
        name: NAMES[usize::from(region)].to_owned(),
        entrances: numbers(region).map(|it| it.to_string()).collect(),
    }
}

//! The layout of a world on this machine: names, ports, directories and flags. Pure.

use crate::config::{Texts, USUAL_REGIONS, environment_name};
use std::path::{Path, PathBuf};

/// The first port of a world.
pub const BASE_PORT: u16 = 7400;

/// The distances between the ports of regions, and of nodes.
const REGION_STEP: u16 = 100;
const NODE_STEP: u16 = 10;

/// The port of the proxy for connections from a region to others, relative to the region's first port. It comes after
/// the ports of all nodes.
const WAY_OUT_PORT: u16 = REGION_STEP - 1;

/// The most nodes per region, so that their ports do not reach those of the next region.
pub const NODES_MAX: u16 = REGION_STEP / NODE_STEP;

/// The ports of one node on the loopback interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    /// gRPC clients.
    pub grpc: u16,
    /// Redis clients.
    pub resp: u16,
    /// Probes, metrics, administration.
    pub http: u16,
    /// Other nodes.
    pub peers: u16,
}

impl Ports {
    /// The ports of node `node` in region `region`; `None` if they exceed the range of ports.
    pub fn of(base: u16, region: u16, node: u16) -> Option<Self> {
        let first = base.checked_add(region.checked_mul(REGION_STEP)?)?.checked_add(node.checked_mul(NODE_STEP)?)?;
        Some(Self { grpc: first, resp: first + 1, http: first + 2, peers: first.checked_add(3)? })
    }

    /// All four ports with their purposes.
    pub fn all(self) -> [(&'static str, u16); 4] {
        [("gRPC", self.grpc), ("Redis clients", self.resp), ("HTTP", self.http), ("other nodes", self.peers)]
    }
}

/// A region of the world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedRegion {
    /// Its number.
    pub id: u16,
    /// Its name.
    pub name: String,
}

impl PlannedRegion {
    /// Numbers the regions. Those in [`USUAL_REGIONS`] always have the same numbers, and thus the same ports.
    pub fn all(names: &[String]) -> Vec<Self> {
        let usual = |name: &str| USUAL_REGIONS.iter().position(|usual| *usual == name);
        let others = names.iter().filter(|name| usual(name).is_none());
        let number = |name: &String| {
            let later = || USUAL_REGIONS.len() + others.clone().position(|other| other == name).unwrap_or_default();
            u16::try_from(usual(name).unwrap_or_else(later)).unwrap_or(u16::MAX)
        };
        names.iter().map(|name| Self { id: number(name), name: name.clone() }).collect()
    }
}

/// A node of the world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedNode {
    /// Its number in the region.
    pub id: u64,
    /// Its name, such as `na-0`.
    pub name: String,
    /// Its region.
    pub region: PlannedRegion,
    /// The ports that it listens on.
    pub ports: Ports,
}

/// The layout of a world on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The directory for all data.
    pub data_dir: PathBuf,
    /// The world's number.
    pub world: u128,
    /// The regions.
    pub regions: Vec<PlannedRegion>,
    /// The nodes of all regions.
    pub nodes: Vec<PlannedNode>,
    /// The number of zones per region, if there are any.
    pub zones: Option<u8>,
}

impl Plan {
    /// Plans regions of `node_count` nodes each. `None` if their ports exceed the range of ports.
    pub fn new(data_dir: &Path, world: u128, regions: &[String], base_port: u16, node_count: u16) -> Option<Self> {
        let regions = PlannedRegion::all(regions);
        let all = regions.iter().flat_map(|region| (0..node_count).map(move |index| (region, index)));
        let node = |(region, index): (&PlannedRegion, u16)| {
            let (id, name) = (u64::from(index) + 1, format!("{}-{index}", region.name));
            Some(PlannedNode { id, name, region: region.clone(), ports: Ports::of(base_port, region.id, index)? })
        };
        let nodes = all.map(node).collect::<Option<_>>()?;
        let plan = Self { data_dir: data_dir.to_owned(), world, regions, nodes, zones: None };
        let ways_fit = plan.regions.len() < 2 || plan.regions.iter().all(|region| plan.proxy_port(region).is_some());
        ways_fit.then_some(plan)
    }

    /// The zone of a node, such as `na-a`.
    pub fn zone(&self, node: &PlannedNode) -> Option<String> {
        let letter = ('a'..='z').take(self.zones?.into()).cycle().nth(usize::try_from(node.id - 1).ok()?)?;
        Some(format!("{}-{letter}", node.region.name))
    }

    /// The first port of a region.
    fn first_port(&self, region: &PlannedRegion) -> Option<u16> {
        self.of_region(region).next().map(|node| node.ports.grpc)
    }

    /// The port of the proxy through which a region's nodes connect to other regions. `None` if there are no others,
    /// or no port is left.
    pub fn proxy_port(&self, region: &PlannedRegion) -> Option<u16> {
        let is_world = self.regions.len() > 1;
        self.first_port(region).filter(|_| is_world)?.checked_add(WAY_OUT_PORT)
    }

    /// The ports of a region's nodes, including nodes that may be added later by hand.
    pub fn ports_of(&self, region: &PlannedRegion) -> std::ops::Range<u16> {
        let first = self.first_port(region).unwrap_or_default();
        first..first.saturating_add(WAY_OUT_PORT)
    }

    fn of_region<'a>(&'a self, region: &'a PlannedRegion) -> impl Iterator<Item = &'a PlannedNode> {
        self.nodes.iter().filter(move |node| node.region == *region)
    }

    /// The environment variables of each node, for settings that must not be visible in its arguments.
    pub fn environment(&self) -> [(String, String); 2] {
        // Not really secret: everyone on this machine can use the world anyway.
        let secret = (environment_name("world.secret"), format!("{:032x}", self.world));
        [secret, (environment_name("sealing.keys"), self.key_ring().display().to_string())]
    }

    /// The file with the keys that encrypt sessions, so that namespaces can do so at once.
    pub fn key_ring(&self) -> PathBuf {
        self.data_dir.join("keys")
    }

    /// The data directory of a node.
    pub fn directory(&self, node: &PlannedNode) -> PathBuf {
        self.data_dir.join(&node.name)
    }

    /// The log file of a node.
    pub fn log_file(&self, node: &PlannedNode) -> PathBuf {
        self.data_dir.join(format!("{}.log", node.name))
    }

    /// The socket where a node reports that it is ready.
    pub fn notify_socket(&self, node: &PlannedNode) -> PathBuf {
        self.data_dir.join(format!("{}.notify", node.name))
    }

    /// The file that says by how much the clock of a node is wrong.
    pub fn clock_file(&self, node: &PlannedNode) -> PathBuf {
        self.data_dir.join(format!("{}.clock", node.name))
    }

    /// The worker threads per node, as all nodes share this machine's cores.
    fn threads_per_node(&self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        (cores / self.nodes.len().max(1)).max(1)
    }

    /// The keys of a node's configuration that follow from the layout. They are given as flags and not in a file, because the
    /// variables that nodes inherit from `sojourn dev` would override a file.
    pub fn settings(&self, node: &PlannedNode) -> Texts {
        let at = |port: u16| format!("127.0.0.1:{port}");
        let founders = self.of_region(&node.region).map(|PlannedNode { id, name, ports, region: _ }| {
            let Ports { grpc, resp, http, peers } = *ports;
            format!("{id}:{name}={}/{}/{}/{}", at(peers), at(resp), at(grpc), at(http))
        });
        let regions = self.regions.iter().map(|region| {
            let entrances: Vec<String> = self.of_region(region).map(|node| at(node.ports.peers)).collect();
            format!("{}:{}={}", region.id, region.name, entrances.join("/"))
        });
        let settings = [
            ("node.id", node.id.to_string()),
            ("node.name", node.name.clone()),
            ("node.data_dir", self.directory(node).display().to_string()),
            ("node.threads", self.threads_per_node().to_string()),
            ("region.id", node.region.id.to_string()),
            ("region.name", node.region.name.clone()),
            ("world.regions", regions.collect::<Vec<_>>().join(",")),
            ("region.world", format!("{:x}", self.world)),
            ("region.founders", founders.collect::<Vec<_>>().join(",")),
            ("listen.grpc", at(node.ports.grpc)),
            ("listen.resp", at(node.ports.resp)),
            ("listen.http", at(node.ports.http)),
            ("listen.peers", at(node.ports.peers)),
        ];
        let way_out = self.proxy_port(&node.region).map(|port| ("world.proxy", at(port)));
        let zone = self.zone(node).map(|zone| ("node.zone", zone));
        settings.into_iter().chain(way_out).chain(zone).map(|(key, value)| (key.to_owned(), value)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_where_the_documentation_says() {
        assert_eq!(Ports::of(7400, 0, 0), Some(Ports { grpc: 7400, resp: 7401, http: 7402, peers: 7403 }));
        assert_eq!(Ports::of(7400, 2, 1), Some(Ports { grpc: 7610, resp: 7611, http: 7612, peers: 7613 }));
        assert_eq!(Ports::of(65_530, 0, 1), None);
        assert_eq!(Ports::of(65_533, 0, 0), None);
    }

    #[test]
    fn a_nodes_settings_are_understood_by_serve() {
        let regions = ["na", "eu"].map(str::to_owned);
        let plan = Plan::new(Path::new("/tmp/world"), 7, &regions, 7400, 3).expect("a plan");
        let texts = plan.settings(&plan.nodes[4]);
        assert!(texts.keys().all(|name| crate::config::KEYS.iter().any(|key| key.name == name)), "{texts:?}");
        let environment = crate::config::read_environment(plan.environment().into_iter());
        let config = crate::config::NodeConfig::from_texts(&[&texts, &environment]).expect("a configuration");
        let name = config.name_of(config.id);
        assert_eq!((name.as_str(), config.founders.len(), config.world), ("eu-1", 3, Some(7)));
        assert_eq!((config.listen.resp.port(), config.other_regions.neighbours.len()), (7511, 1));
        assert_eq!(
            config.other_regions.outbound_proxy,
            sojourn_consensus::peers::OutboundProxy::Proxy("127.0.0.1:7599".to_owned())
        );
        assert_eq!(plan.ports_of(&plan.regions[1]), 7500..7599);
    }
}

//! A node's configuration: a TOML file. Every key can also be set by an environment variable or a flag.
//!
//! Flags override the environment, the environment overrides the file, and the file overrides the defaults. All that is
//! wrong is told at once: first keys and values by themselves, then how they fit together.

mod describe;
mod errors;
mod file;
mod forms;
mod geo;
mod keys;
mod listen;
#[cfg(test)]
mod manual;
mod members;
mod places;
mod raw_values;
mod saved_text;
mod source;
mod tables;
#[cfg(test)]
mod tests;
mod traces;
mod world;

pub use describe::{changed_keys, describe, describe_as_json};
pub use errors::{Fault, Faults};
pub use file::ConfigFile;
pub(crate) use file::syntax_faults;
pub use forms::Form;
pub use geo::GeoConfig;
pub use keys::{KEYS, Key, environment_name, flag_name};
pub use listen::Listen;
pub use raw_values::{Given, read_environment};
pub(crate) use saved_text::{decode as decode_text, line_at};
pub use source::Texts;
pub use traces::TracingConfig;
pub(crate) use world::regions as parse_regions;
pub use world::{USUAL_REGIONS, WorldConfig, WorldSecret};

use crate::telemetry::{LogFormat, LogOptions};
use members::Members;
use sojourn_consensus::certificates::{ClientTlsOptions, Files};
use sojourn_core::{
    NodeId, RegionId,
    region::{Addresses, Member},
    routing::{Coordinates, coordinates_of_region},
};
use sojourn_gateway::notation::show_size;
use source::Source;
use std::{num::NonZero, path::PathBuf};

/// The least that the log may take: two segments.
const LOG_BYTES_MIN: u64 = 128 << 20;

/// The limits of a Kubernetes label. A stray space or quote would otherwise turn one zone into two.
fn is_zone_name(name: &str) -> bool {
    name.len() <= 63 && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

/// The configuration of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// The node's number in the region, if configured.
    pub id: Option<NodeId>,
    /// The node's name, if configured.
    pub name: Option<String>,
    /// The addresses at which others reach the node, if configured.
    pub addresses: Option<Addresses>,
    /// Its zone, if configured.
    pub zone: Option<String>,
    /// The directory for its data.
    pub data_dir: PathBuf,
    /// Whether `sojourn dev` runs the node. No key sets it.
    pub is_dev: bool,
    /// The number of worker threads; 0 for one per core.
    pub threads: usize,
    /// The region's number and name.
    pub region: (RegionId, String),
    /// Whether the region's name is configured, so that it must match the region's actual name.
    pub region_given: bool,
    /// The world's number, if configured.
    pub world: Option<u128>,
    /// The number of shards of a new region.
    pub shard_count: u32,
    /// How many of these shards share the slots at first.
    pub spread: u32,
    /// The number of voters per Raft group in a new region.
    pub replicas: u32,
    /// The region's coordinates, if configured.
    pub coordinates: Option<Coordinates>,
    /// How new sessions get their home region.
    pub geo: GeoConfig,
    /// The nodes that found a new region.
    pub founders: Vec<Member>,
    /// The address of a member of the region to join.
    pub join: Option<String>,
    /// The addresses that the node listens on.
    pub listen: Listen,
    /// Whether the Redis endpoint sends clients to leaders with `-MOVED`.
    pub resp_cluster: bool,
    /// Whether each connection to the Redis endpoint begins with a load balancer's PROXY header.
    pub resp_proxy: bool,
    /// The names under which clients of Redis Sentinel look for the primary.
    pub resp_primaries: Vec<String>,
    /// The maximum size of the log in bytes.
    pub log_bytes_max: u64,
    /// How much memory the fields of sessions may take, if configured.
    pub memory_bytes_max: Option<u64>,
    /// How much memory the process may take, if configured.
    pub total_memory_bytes_max: Option<u64>,
    /// How many connections one address may have to each port for clients, if configured; 0 for any number.
    pub address_connections_max: Option<usize>,
    /// The format and level of log lines.
    pub log: LogOptions,
    /// What is followed of clients' requests.
    pub tracing: TracingConfig,
    /// The other regions of the world.
    pub other_regions: WorldConfig,
    /// The TLS files for connections between nodes. `None` if nodes do not authenticate each other.
    pub tls: Option<Files>,
    /// The TLS files for clients' connections. `None` if clients speak without TLS.
    pub client_tls: Option<ClientTlsOptions>,
    /// The file with the keys that encrypt sessions, if configured.
    pub sealing_keys: Option<PathBuf>,
    /// Whether the node may listen beyond the loopback interface without TLS.
    pub insecure: bool,
    /// Whether clients on the node's own machine need no login.
    pub trusts_loopback: bool,
    /// The password of the user `admin`, if a new cluster is to start with one.
    pub initial_admin_password: Option<InitialPassword>,
}

/// A password that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct InitialPassword(pub(crate) String);

impl std::fmt::Debug for InitialPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("InitialPassword(..)")
    }
}

impl NodeConfig {
    /// How much memory the process may take.
    pub fn total_memory_bytes(&self) -> u64 {
        self.total_memory_bytes_max.unwrap_or_else(sojourn_storage::env::machine_memory_bytes)
    }

    /// How much of it the fields of sessions may take.
    pub fn fields_memory_bytes(&self) -> u64 {
        self.memory_bytes_max.unwrap_or_else(|| self.total_memory_bytes() / 2)
    }

    /// Parses the configuration. Earlier sources override later ones.
    ///
    /// # Errors
    /// All values that are not valid; if there are none, all that does not fit together, such as a listener that is open to
    /// other machines without protection.
    pub fn from_texts(sources: &[&Texts]) -> Result<Self, Faults> {
        let source = Source(sources);
        source.faults().or(())?;
        let mut faults = Faults::default();
        let Members { founders, own } = faults.take(source.members());
        let own = own.as_ref();
        let region = source.region();
        let config = Self {
            id: source.read("node.id", forms::number).map(NodeId),
            name: source.text("node.name").or_else(|| own.map(|own| own.name.clone())),
            addresses: source
                .read("node.addresses", places::addresses)
                .or_else(|| own.map(|own| own.addresses.clone())),
            // Kubernetes passes a missing label as an empty variable.
            zone: source.text("node.zone").filter(|zone| !zone.is_empty()),
            data_dir: source.text("node.data_dir").unwrap_or_default().into(),
            is_dev: false,
            threads: source.number("node.threads"),
            world: source.read("region.world", forms::world_number),
            shard_count: source.number("region.shards"),
            spread: faults.take(source.spread(founders.len())),
            replicas: source.number("region.replicas"),
            coordinates: source.understood("region.coordinates")?,
            geo: source.geo()?,
            region_given: source.is_given("region.name"),
            founders,
            join: source.read("join", |text| places::with_port(text, places::PEERS_PORT)),
            listen: source.listens(own.map(|own| &own.addresses)),
            resp_cluster: source.flag("resp.cluster"),
            resp_proxy: source.flag("resp.proxy"),
            resp_primaries: source.names("resp.primaries"),
            log_bytes_max: source.read("limits.log_bytes_max", forms::size).unwrap_or_default(),
            memory_bytes_max: source.read("limits.memory_bytes_max", forms::size),
            total_memory_bytes_max: source
                .read("limits.total_memory_bytes_max", forms::size)
                .filter(|bytes| *bytes > 0),
            address_connections_max: source.read("limits.address_connections_max", forms::number),
            log: LogOptions { format: source.log_format(), level: source.text("log.level").unwrap_or_default() },
            tracing: source.tracing()?,
            other_regions: faults.take(source.abroad(region.0)),
            region,
            tls: faults.take(source.tls()),
            client_tls: faults.take(source.client_tls()),
            sealing_keys: source.text("sealing.keys").map(PathBuf::from),
            insecure: source.flag("insecure"),
            trusts_loopback: source.flag("trust_loopback"),
            initial_admin_password: source.text("initial_admin_password").map(InitialPassword),
        };
        faults.0.extend(config.contradictions());
        faults.or(config)
    }

    /// This node's number if it founds the region: as configured, or else that of the founder with its name, or of the first one.
    pub fn founder_id(&self) -> NodeId {
        let named = self.founders.iter().find(|founder| Some(&founder.name) == self.name.as_ref());
        let founder = named.or(self.founders.first()).map(|founder| founder.id);
        self.id.or(founder).unwrap_or(NodeId(1))
    }

    /// The coordinates of the region of this name: as configured, or else built-in ones if the name is known.
    pub fn coordinates_of(&self, region: &str) -> Option<Coordinates> {
        self.coordinates.or_else(|| coordinates_of_region(region))
    }

    /// This node's name. `node` is its number, if it has one already.
    pub fn name_of(&self, node: Option<NodeId>) -> String {
        let founder = self.founders.iter().find(|founder| Some(founder.id) == node);
        let name = self.name.clone().or_else(|| founder.map(|founder| founder.name.clone()));
        name.unwrap_or_else(|| format!("node-{}", self.listen.peers))
    }

    /// The addresses at which others reach this node. `node` is its number, if it has one already.
    pub fn addresses_of(&self, node: Option<NodeId>) -> Addresses {
        let founder = self.founders.iter().find(|founder| Some(founder.id) == node);
        let addresses = self.addresses.clone().or_else(|| founder.map(|founder| founder.addresses.clone()));
        addresses.unwrap_or_else(|| self.listen.addresses())
    }

    /// What does not fit together.
    fn contradictions(&self) -> Vec<Fault> {
        let mut found = self.other_regions.faults(self.world, &self.region);
        found.extend(self.listen.taken_twice());
        let WorldConfig { is_witness, neighbours, .. } = &self.other_regions;
        if *is_witness && (neighbours.len() < 2 || self.founders.len() > 1 || self.join.is_some()) {
            let fix = "a witness is a single node, with a `region.id` of its own and both regions in `world.regions`";
            found.push(Fault::bad_value("region.witness", "true", fix));
        }
        if let Some(zone) = self.zone.as_ref().filter(|zone| !is_zone_name(zone)) {
            found.push(Fault::bad_value("node.zone", zone, "use up to 63 letters, digits, `-`, `_` or `.`"));
        }
        if self.log_bytes_max < LOG_BYTES_MIN {
            let mend = format!("use at least {}", show_size(LOG_BYTES_MIN));
            found.push(Fault::bad_value("limits.log_bytes_max", &show_size(self.log_bytes_max), &mend));
        }
        if !self.insecure {
            found.extend(self.listen.unprotected(self.tls.is_some(), self.client_tls.is_some()));
        }
        if let (Some(id), None) = (self.id, &self.join)
            && !self.founders.iter().any(|member| member.id == id)
        {
            let mend = "use an id from the member list, or set `join` to join a running region";
            found.push(Fault::bad_value("node.id", &id.0.to_string(), mend));
        }
        found
    }
}

impl Source<'_> {
    /// The TLS files for connections between nodes: all three, or none.
    fn tls(&self) -> Result<Option<Files>, Fault> {
        let keys = ["tls.certificate", "tls.key", "tls.authority"];
        let texts = keys.map(|key| self.text(key));
        if texts.iter().all(Option::is_none) {
            return Ok(None);
        }
        let file = |at: usize| {
            let mend = "set all of `tls.certificate`, `tls.key` and `tls.authority`, or none";
            texts[at].as_ref().map(PathBuf::from).ok_or_else(|| Fault::missing(keys[at], mend))
        };
        Ok(Some(Files { certificate: file(0)?, key: file(1)?, authority: file(2)? }))
    }

    /// The TLS files for clients' connections.
    fn client_tls(&self) -> Result<Option<ClientTlsOptions>, Fault> {
        let [certificate, key, authority] = ["client_tls.certificate", "client_tls.key", "client_tls.authority"]
            .map(|key| self.text(key).map(PathBuf::from));
        let accepts_tls12 = self.text("client_tls.version").as_deref() == Some("1.2");
        match (certificate, key) {
            (Some(certificate), Some(key)) => Ok(Some(ClientTlsOptions { certificate, key, authority, accepts_tls12 })),
            (None, None) if authority.is_none() => Ok(None),
            (certificate, _) => {
                let key = if certificate.is_none() { "client_tls.certificate" } else { "client_tls.key" };
                Err(Fault::missing(key, "set both `client_tls.certificate` and `client_tls.key`, or neither"))
            }
        }
    }

    /// Names with commas between.
    fn names(&self, key: &'static str) -> Vec<String> {
        let text = self.text(key).unwrap_or_default();
        text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
    }

    /// Over how many shards the slots of a new region are spread. A shard executes its writes one after the other.
    /// More busy shards than threads on the nodes that have them would only make log entries smaller, not writes
    /// faster.
    fn spread(&self, founders: usize) -> Result<u32, Fault> {
        let (given, shards): (u32, u32) = (self.number("region.spread"), self.number("region.shards"));
        if given > shards {
            let mend = format!("`region.shards` is {shards}: use 1 to {shards}, or 0 for one shard per worker thread");
            return Err(Fault::bad_value("region.spread", &given.to_string(), &mend));
        }
        if given > 0 {
            return Ok(given);
        }
        let threads = match self.number("node.threads") {
            0 => std::thread::available_parallelism().map_or(1, NonZero::get),
            threads => threads,
        };
        let replicas: usize = self.number("region.replicas");
        let busy = threads.saturating_mul((founders / replicas.max(1)).max(1));
        Ok(u32::try_from(busy).unwrap_or(u32::MAX).min(shards))
    }

    fn log_format(&self) -> LogFormat {
        if self.text("log.format").as_deref() == Some("json") { LogFormat::Json } else { LogFormat::Text }
    }
}

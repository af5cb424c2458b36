//! Turns a [`Spec`] into ports, directories and command lines. The layout is that of `sojourn dev`.

use super::Spec;
use crate::{
    Launch,
    budget::{self, Reservation},
    free_ports,
};
use sojourn_node::config::environment_name;
use std::{
    ffi::OsString,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};
use tempfile::TempDir;

const PORTS_PER_REGION: u16 = 100;
const PORTS_PER_NODE: u16 = 10;

/// The Redis port of a node of the first region, relative to the cluster's base port. Its HTTP port is the next one.
pub const fn na(node: u16) -> u16 {
    PORTS_PER_NODE * node + 1
}

/// The same for the second region.
pub const fn eu(node: u16) -> u16 {
    PORTS_PER_REGION + na(node)
}

/// What all regions of a cluster share. A temporary directory is removed with it.
pub(super) struct Layout {
    pub spec: Spec,
    pub program: PathBuf,
    pub base_port: u16,
    pub directory: PathBuf,
    _temporary: Option<TempDir>,
    _cpu: Reservation,
}

impl Layout {
    pub fn new(spec: &Spec) -> anyhow::Result<Self> {
        let cpu = budget::reserve(spec.regions.len() * spec.nodes);
        let (directory, temporary) = match &spec.directory {
            Some(directory) => (directory.clone(), None),
            None => {
                let temporary = tempfile::Builder::new().prefix("sojourn-").tempdir_in(&spec.place)?;
                (temporary.path().to_owned(), Some(temporary))
            }
        };
        let base_port = free_ports(PORTS_PER_REGION * u16::try_from(spec.regions.len())?);
        // Processes run in the cluster's directory.
        let program = std::path::absolute(spec.binary()?)?;
        Ok(Self { spec: spec.clone(), program, base_port, directory, _temporary: temporary, _cpu: cpu })
    }

    /// A node's addresses for peers, Redis clients, gRPC and HTTP. Nodes beyond the region's range get new free ports.
    pub fn addresses(&self, region: usize, node: usize) -> [SocketAddr; 4] {
        let offset = PORTS_PER_NODE * node as u16;
        let first = if offset < PORTS_PER_REGION { self.first_port(region) + offset } else { free_ports(4) };
        [loopback(first + 3), loopback(first + 1), loopback(first), (self.spec.http_host, first + 2).into()]
    }

    /// The proxy through which a region connects to the others.
    pub fn proxy(&self, region: usize) -> SocketAddr {
        loopback(self.first_port(region + 1) - 1)
    }

    pub fn first_port(&self, region: usize) -> u16 {
        self.base_port + PORTS_PER_REGION * region as u16
    }

    /// A process that runs `sojourn <command>` with these configuration keys. Those of the spec take precedence.
    pub fn launch(&self, name: &str, command: &str, keys: &[(&'static str, String)]) -> Launch {
        let launch = match &self.spec.shell_setup {
            None => Launch::new(name, &self.program, &self.directory),
            Some(setup) => {
                let script = format!(r#"{setup} && exec "$0" "$@""#);
                let arguments: [OsString; 3] = ["-c".into(), script.into(), self.program.clone().into()];
                Launch::new(name, "sh", &self.directory).arguments(arguments)
            }
        };
        let mut launch = launch.arguments([command]).arguments(&self.spec.flags);
        let shards = [("region.shards", self.spec.shards.to_string())];
        let keys = shards.iter().chain(keys).chain(&self.spec.settings);
        launch.environment.extend(keys.map(|(key, value)| (environment_name(key), value.clone())));
        launch.trace_syncs = self.spec.trace_syncs;
        launch
    }
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

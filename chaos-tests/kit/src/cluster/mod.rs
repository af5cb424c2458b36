//! Starts Sojourn for tests and benchmarks. A [`Spec`] becomes a [`Cluster`] of [`Region`]s of [`Node`]s, each a real process.
//!
//! Tests that need a node's internals use [`in_process`] instead.

mod balance;
mod binary;
mod dev;
pub mod in_process;
mod layout;
mod links;
mod process;
mod region;
mod secured;
mod spec;

pub use crate::programs::profile_directory;
pub use binary::{profile_of, sojourn_binary};
pub use layout::{eu, na};
pub use process::Node;
pub use region::{Lead, Region};
pub use secured::{PASSWORD, SecuredRegion, USER};
pub use spec::{CONTINENTS, Spec, Supervisor};

use crate::{
    Child,
    client::{admin::AGREED_MAX, resp::Reply},
    http_get, wait_until,
};
use anyhow::Context;
use layout::Layout;
use links::Links;
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// How long nodes may take to be ready, on a machine that does other things too.
const READY_TIMEOUT: Duration = Duration::from_secs(180);

/// A cluster on the loopback. All its processes end when it is dropped.
pub struct Cluster {
    /// Its first port. Clients name ports relative to it, see [`na`].
    pub base_port: u16,
    /// The directory with each node's data (`na-0`) and log (`na-0.log`).
    pub data_dir: PathBuf,
    // In the order in which they end: processes, links, files.
    supervisor: Option<Child>,
    regions: Vec<Region>,
    links: Option<Links>,
    layout: Arc<Layout>,
}

impl Cluster {
    /// Starts a cluster, and waits until all its nodes serve and its leaders are balanced.
    ///
    /// # Errors
    /// The binary does not build, or a node does not get ready; then the text has the end of its log.
    pub fn start(spec: &Spec) -> anyhow::Result<Self> {
        let mut cluster = Self::prepare(spec)?;
        cluster.start_all()?;
        cluster.regions.iter().for_each(Region::wait_balanced);
        Ok(cluster)
    }

    /// Waits for the [CPU budget](crate::budget), assigns ports and directories, and starts no node.
    ///
    /// # Errors
    /// The binary does not build, or the directory cannot be created.
    pub fn prepare(spec: &Spec) -> anyhow::Result<Self> {
        let layout = Arc::new(Layout::new(spec)?);
        let needs_links = spec.regions.len() > 1 && spec.supervisor == Supervisor::Test;
        let links = needs_links.then(|| Links::start(&layout)).transpose()?;
        let region = |number| {
            let keys = links.as_ref().map(|links| links.keys(&layout, number));
            Region::new(layout.clone(), number, keys.unwrap_or_default())
        };
        let regions = (0..spec.regions.len()).map(region).collect();
        let (base_port, data_dir) = (layout.base_port, layout.directory.clone());
        Ok(Self { base_port, data_dir, supervisor: None, regions, links, layout })
    }

    /// Starts all nodes of a cluster that is not running, and waits until they serve.
    ///
    /// # Errors
    /// See [`Cluster::start`].
    pub fn start_all(&mut self) -> anyhow::Result<()> {
        if self.layout.spec.supervisor == Supervisor::Dev {
            return self.start_dev(&self.layout.program.clone());
        }
        for region in &mut self.regions {
            (0..region.nodes().len()).try_for_each(|position| region.start_node(position))?;
        }
        self.regions.iter_mut().try_for_each(Region::wait_ready)?;
        if self.regions.len() > 1 {
            self.wait_met().with_context(|| self.tails())?;
        }
        // Fewer regions have no automatic failover, and so no leases.
        if self.regions.len() > 2 {
            self.wait_leased().with_context(|| self.tails())?;
        }
        Ok(())
    }

    /// Waits until every region answers for the others: before, a session that nobody knows cannot be called missing.
    fn wait_met(&self) -> anyhow::Result<()> {
        for node in self.regions.iter().flat_map(Region::nodes) {
            let mut client = node.connect()?;
            wait_until("the regions to meet", AGREED_MAX, || {
                matches!(client.call(&[b"GET", b"nobody:has:it"]), Ok(Reply::Nil))
            })?;
        }
        Ok(())
    }

    /// Waits until all regions write under leases: the first ones are asked for when a world is founded, and writes wait for them.
    fn wait_leased(&self) -> anyhow::Result<()> {
        wait_until("the regions to write under leases", AGREED_MAX, || {
            let status = http_get(self.regions[0].first().http, "/v1/regions");
            status.is_ok_and(|(_, body)| body.matches(r#""leased":true"#).count() == self.regions.len())
        })
    }

    /// Its regions, in the order of their names.
    pub fn regions(&self) -> &[Region] {
        &self.regions
    }

    /// The same, to hurt them.
    pub fn regions_mut(&mut self) -> &mut [Region] {
        &mut self.regions
    }

    /// Where the nodes of each region that run take Redis clients.
    pub fn resp_addresses(&self) -> Vec<Vec<SocketAddr>> {
        self.regions.iter().map(Region::resp_addresses).collect()
    }

    /// The first node of the first region.
    pub fn first(&self) -> &Node {
        self.regions[0].first()
    }

    /// The address of a port that is given relative to the base port.
    pub fn at(&self, port: u16) -> String {
        self.address(port).to_string()
    }

    pub(crate) fn address(&self, port: u16) -> SocketAddr {
        ([127, 0, 0, 1], self.base_port + port).into()
    }

    /// The program for admin commands.
    pub(crate) fn cli(&self) -> &Path {
        self.layout.spec.cli.as_ref().unwrap_or(&self.layout.program)
    }

    /// The ends of the logs of all nodes.
    pub fn tails(&self) -> String {
        self.regions.iter().map(Region::tails).collect()
    }
}

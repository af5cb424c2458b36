//! Several regions of real nodes, with ways between them that can be delayed and cut.

use super::{Region, RegionOptions, free_addresses, http_get, wait_until};
use crate::{admin::AGREED_MAX, resp::Reply};
use anyhow::Context;
use rand::Rng;
use sojourn_node::wan::{Pair, Report, Wan};
use std::{net::SocketAddr, time::Duration};
use tokio::{net::TcpListener, runtime::Runtime};

/// Where a node listens: peers, Redis clients, gRPC, HTTP.
const PORTS_PER_NODE: usize = 4;

const NAMES: [&str; 3] = ["na", "eu", "apac"];

/// A running world; all of it ends when this is dropped.
pub struct World {
    // Before the ways: nodes end first.
    regions: Vec<Region>,
    wan: Wan,
    /// Runs the ways between regions.
    _ways: Runtime,
}

impl World {
    /// Starts three regions that are `delay` from each other, and waits until every node can answer and every region knows the others
    /// and writes.
    ///
    /// # Errors
    /// As [`Region::start`]; or regions do not meet.
    pub fn start(options: &RegionOptions, delay: Duration) -> anyhow::Result<Self> {
        let ports_per_region = options.nodes * PORTS_PER_NODE;
        // All at once, so that they differ: those of the nodes, then a way out of each region.
        let addresses = free_addresses(NAMES.len() * (ports_per_region + 1))?;
        let (nodes, ways_out) = addresses.split_at(NAMES.len() * ports_per_region);
        let nodes: Vec<&[SocketAddr]> = nodes.chunks(ports_per_region).collect();
        let ways = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("wan")
            .enable_all()
            .build()
            .context("cannot start the ways between regions")?;
        let wan = Wan::new(NAMES.map(str::to_owned).to_vec());
        for pair in wan.pairs() {
            wan.change(pair, |link| link.delay = delay);
        }
        for ((name, addresses), way_out) in NAMES.into_iter().zip(&nodes).zip(ways_out) {
            wan.place(name, peers(addresses).map(|address| address.port()))?;
            let listener = ways.block_on(TcpListener::bind(way_out))?;
            let wan = wan.clone();
            ways.spawn(async move { wan.serve(name, listener).await });
        }
        let mut random = rand::rng();
        let entrances = NAMES.into_iter().zip(0..).zip(&nodes).map(|((name, id), addresses)| {
            let peers: Vec<String> = peers(addresses).map(|address| address.to_string()).collect();
            format!("{id}:{name}={}", peers.join("/"))
        });
        let shared = [
            ("region.world", format!("{:x}", random.random_range(1..=u128::MAX))),
            ("world.secret", format!("{:032x}", random.random::<u128>())),
            ("world.regions", entrances.collect::<Vec<_>>().join(",")),
            // Clients here are on this machine: their sessions are at home where they ask.
            ("geo.default", "asked".to_owned()),
            ("log.level", "warn".to_owned()),
        ];
        let mut regions = Vec::new();
        for (((name, id), addresses), way_out) in NAMES.into_iter().zip(0_u16..).zip(&nodes).zip(ways_out) {
            let own =
                [("region.id", id.to_string()), ("region.name", name.to_owned()), ("world.proxy", way_out.to_string())];
            let settings = [&options.settings[..], &shared[..], &own[..]].concat();
            regions
                .push(Region::begin(&RegionOptions { name: name.to_owned(), settings, ..options.clone() }, addresses)?);
        }
        let mut world = Self { regions, wan, _ways: ways };
        world.regions.iter_mut().try_for_each(Region::wait_ready)?;
        world.wait_met().and_then(|()| world.wait_leased()).with_context(|| world.tails())?;
        Ok(world)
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

    /// Adds a node to a running region as an operator does, without waiting for it. Returns its position there.
    ///
    /// # Errors
    /// See [`Region::add_node`].
    pub fn add_node(&mut self, region: usize) -> anyhow::Result<usize> {
        let addresses = free_addresses(PORTS_PER_NODE)?;
        let region = &mut self.regions[region];
        // Before it is known to the other regions.
        self.wan.place(region.name(), peers(&addresses).map(|address| address.port()))?;
        region.add_node_at(&addresses)
    }

    /// Breaks the connections of the way from one region to another, with all that is on its way.
    ///
    /// # Errors
    /// There is no such region.
    pub fn break_connections(&self, from: usize, to: usize) -> anyhow::Result<()> {
        self.wan.break_connections(self.pair(from, to)?);
        Ok(())
    }

    /// The way from one region to another, by their positions.
    fn pair(&self, from: usize, to: usize) -> anyhow::Result<Pair> {
        Ok(self.wan.pair(self.regions[from].name(), self.regions[to].name())?)
    }

    /// Cuts both directions between two regions, or one of them.
    ///
    /// # Errors
    /// There is no such region.
    pub fn cut(&self, from: usize, to: usize, one_way: bool) -> anyhow::Result<()> {
        let pair = self.pair(from, to)?;
        self.wan.change(pair, |link| link.cut = true);
        if !one_way {
            self.wan.change(pair.back(), |link| link.cut = true);
        }
        Ok(())
    }

    /// Undoes all cuts.
    pub fn heal(&self) {
        self.wan.pairs().into_iter().for_each(|pair| self.wan.change(pair, |link| link.cut = false));
    }

    /// What has gone between two regions so far, both directions together.
    pub fn bytes_between(&self, one: usize, other: usize) -> u64 {
        let (one, other) = (self.regions[one].name(), self.regions[other].name());
        let is_theirs = |way: &Report| (way.from == one && way.to == other) || (way.from == other && way.to == one);
        self.wan.report().iter().filter(|way| is_theirs(way)).map(|way| way.bytes_total).sum()
    }

    /// The ends of the logs of all nodes.
    pub fn tails(&self) -> String {
        self.regions.iter().map(Region::tails).collect()
    }
}

/// The peers addresses among those of a region's nodes.
fn peers(addresses: &[SocketAddr]) -> impl Iterator<Item = SocketAddr> {
    addresses.iter().step_by(PORTS_PER_NODE).copied()
}

//! The links between regions: proxies in this process that delay and cut traffic.

use super::{Cluster, layout::Layout};
use sojourn_node::wan::{Pair, Report, Wan};
use tokio::{
    net::TcpListener,
    runtime::{Builder, Runtime},
};

pub(super) struct Links {
    wan: Wan,
    cluster_id: u128,
    _runtime: Runtime,
}

impl Links {
    pub fn start(layout: &Layout) -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("wan").enable_all().build()?;
        let wan = Wan::new(layout.spec.regions.clone());
        for &(one, other, delay) in &layout.spec.delays {
            let pair = wan.pair(one, other)?;
            for direction in [pair, pair.back()] {
                wan.change(direction, |link| link.delay = delay);
            }
        }
        for (number, name) in layout.spec.regions.iter().cloned().enumerate() {
            // The whole range, which includes nodes that join later.
            wan.place(&name, layout.first_port(number)..layout.proxy(number).port())?;
            let (listener, wan) = (runtime.block_on(TcpListener::bind(layout.proxy(number)))?, wan.clone());
            runtime.spawn(async move { wan.serve(&name, listener).await });
        }
        Ok(Self { wan, cluster_id: rand::random_range(1..=u128::MAX), _runtime: runtime })
    }

    /// The configuration keys with which a region's nodes reach the other regions.
    pub fn keys(&self, layout: &Layout, region: usize) -> Vec<(&'static str, String)> {
        let is_listed = |number: usize| number == region || layout.spec.unlisted != Some(number);
        let regions =
            layout.spec.regions.iter().enumerate().filter(|(number, _)| is_listed(*number)).map(|(number, name)| {
                let peers = (0..layout.spec.nodes).map(|node| layout.addresses(number, node)[0].to_string());
                format!("{number}:{name}={}", Vec::from_iter(peers).join("/"))
            });
        vec![
            ("region.id", region.to_string()),
            ("region.name", layout.spec.regions[region].clone()),
            ("region.world", format!("{:x}", self.cluster_id)),
            ("world.secret", format!("{:032x}", self.cluster_id)),
            ("world.regions", Vec::from_iter(regions).join(",")),
            ("world.proxy", layout.proxy(region).to_string()),
            // Clients here are on this machine: their sessions are at home where they ask.
            ("geo.default", "asked".to_owned()),
            ("log.level", "warn".to_owned()),
        ]
    }
}

impl Cluster {
    fn wan(&self) -> &Wan {
        &self.links.as_ref().expect("several regions under `Supervisor::Test`").wan
    }

    /// Breaks the connections of the way from one region to another, with all that is on its way.
    ///
    /// # Errors
    /// There is no such region.
    pub fn break_connections(&self, from: usize, to: usize) -> anyhow::Result<()> {
        self.wan().break_connections(self.pair(from, to)?);
        Ok(())
    }

    /// The way from one region to another, by their positions.
    fn pair(&self, from: usize, to: usize) -> anyhow::Result<Pair> {
        Ok(self.wan().pair(self.regions[from].name(), self.regions[to].name())?)
    }

    /// Cuts both directions between two regions, or one of them.
    ///
    /// # Errors
    /// There is no such region.
    pub fn cut(&self, from: usize, to: usize, one_way: bool) -> anyhow::Result<()> {
        let pair = self.pair(from, to)?;
        self.wan().change(pair, |link| link.cut = true);
        if !one_way {
            self.wan().change(pair.back(), |link| link.cut = true);
        }
        Ok(())
    }

    /// Undoes all cuts.
    pub fn heal(&self) {
        self.wan().pairs().into_iter().for_each(|pair| self.wan().change(pair, |link| link.cut = false));
    }

    /// What has gone between two regions so far, both directions together.
    pub fn bytes_between(&self, one: usize, other: usize) -> u64 {
        let (one, other) = (self.regions[one].name(), self.regions[other].name());
        let is_theirs = |way: &Report| (way.from == one && way.to == other) || (way.from == other && way.to == one);
        self.wan().report().iter().filter(|way| is_theirs(way)).map(|way| way.bytes_total).sum()
    }
}

//! The network between the nodes: real TCP between namespaces, or proxies on the loopback. Users always reach every node directly.

mod dns;
mod firewall;
mod link;
mod namespaces;
mod proxies;
mod router;

pub use dns::Dns;
pub use firewall::Disconnect;
pub use link::{Impairment, Path};
pub use namespaces::Namespaces;
pub use proxies::Proxies;

use super::topology::{Host, REGIONS, Sizes, WITNESS, next_region};
use link::Link;
use parking_lot::Mutex;
use sojourn_test_kit::{Child, Launch};
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::net::{TcpSocket, TcpStream};

#[derive(Clone, Copy)]
pub enum Port {
    Grpc,
    Resp,
    Http,
    Peers,
}

pub enum Transport {
    Real(Namespaces),
    Emulated(Proxies),
}

pub struct Network {
    pub transport: Arc<Transport>,
    pub dns: Option<Arc<Dns>>,
    /// In a region that faults hit.
    pub nodes: usize,
    /// In the regions after the first.
    pub other_nodes: usize,
    /// How many regions have users. If only two, the third site is a witness.
    pub regions: usize,
    /// Between regions, one way.
    delay: Duration,
    /// A list, so that a fault that ends does not heal another one on the same link.
    impairments: Mutex<Vec<(Path, Impairment)>>,
}

/// Both directions between all regions.
pub fn wan_paths() -> impl Iterator<Item = Path> {
    (0..REGIONS.len())
        .flat_map(|from| (1..REGIONS.len()).map(move |steps| Path::Regions(from, next_region(from, steps))))
}

impl Network {
    pub fn new(transport: Transport, dns: Option<Dns>, regions: usize, sizes: Sizes, delay: Duration) -> Self {
        let (transport, dns) = (Arc::new(transport), dns.map(Arc::new));
        let Sizes { first: nodes, others: other_nodes } = sizes;
        Self { transport, dns, nodes, other_nodes, regions, delay, impairments: Mutex::default() }
    }

    /// The same machines and links, for a cluster that uses no more than were created. Only one cluster can run at a time.
    pub fn resized(&self, sizes: Sizes) -> Self {
        let (transport, dns) = (self.transport.clone(), self.dns.clone());
        Self { transport, dns, nodes: sizes.first, other_nodes: sizes.others, impairments: Mutex::default(), ..*self }
    }

    pub fn sizes(&self) -> Sizes {
        Sizes { first: self.nodes, others: self.other_nodes }
    }

    /// The nodes that serve users.
    pub fn hosts(&self) -> impl Iterator<Item = Host> + use<> {
        Vec::from_iter((0..self.regions).flat_map(|region| self.hosts_of(region))).into_iter()
    }

    pub fn hosts_of(&self, region: usize) -> impl Iterator<Item = Host> + use<> {
        Host::of(region, if region == 0 { self.nodes } else { self.other_nodes })
    }

    pub fn witness(&self) -> Option<Host> {
        Some(WITNESS).filter(|witness| witness.region == self.regions)
    }

    /// The region with users that comes `steps` after this one, in a circle.
    pub fn next_region(&self, region: usize, steps: usize) -> usize {
        (region + steps) % self.regions
    }

    pub fn is_real(&self) -> bool {
        matches!(*self.transport, Transport::Real(_))
    }

    pub fn address(&self, host: Host, port: Port) -> SocketAddr {
        match &*self.transport {
            Transport::Real(_) => (router::address(host), 7400 + port as u16).into(),
            Transport::Emulated(proxies) => (Ipv4Addr::LOCALHOST, proxies.first_port(host) + port as u16).into(),
        }
    }

    /// A Redis connection from the node's own machine, which needs no password.
    pub async fn connect(&self, host: Host) -> anyhow::Result<TcpStream> {
        let socket = match &*self.transport {
            Transport::Real(namespaces) => namespaces.socket(host)?,
            Transport::Emulated(_) => TcpSocket::new_v4()?,
        };
        let stream = socket.connect(self.local_resp_address(host)).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    pub fn local_resp_address(&self, host: Host) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.address(host, Port::Resp).port()).into()
    }

    /// The address that other nodes dial.
    pub fn peer_address(&self, host: Host) -> String {
        let address = self.address(host, Port::Peers);
        if self.dns.is_some() { format!("{host}.drill.test:{}", address.port()) } else { address.to_string() }
    }

    pub fn start_on(&self, host: Host, launch: Launch) -> anyhow::Result<Child> {
        match &*self.transport {
            Transport::Real(namespaces) => namespaces.hosts[&host].run(|| Child::start(launch)),
            Transport::Emulated(_) => Child::start(launch),
        }
    }

    /// Impairs links for a time.
    pub async fn impair(&self, paths: &[Path], impairment: Impairment, length: Duration) -> anyhow::Result<()> {
        self.update(|all| all.extend(paths.iter().map(|path| (*path, impairment))))?;
        tokio::time::sleep(length).await;
        self.update(|all| {
            for path in paths {
                if let Some(position) = all.iter().position(|entry| *entry == (*path, impairment)) {
                    all.remove(position);
                }
            }
        })
    }

    /// Ends the connections that are open on these links.
    pub fn disconnect(&self, paths: &[Path], policy: Disconnect) -> anyhow::Result<()> {
        match &*self.transport {
            Transport::Real(namespaces) => {
                namespaces.change(|router| paths.iter().for_each(|path| router.disconnect(*path, policy)))
            }
            Transport::Emulated(proxies) => paths.iter().try_for_each(|path| proxies.reset(*path)),
        }
    }

    /// Removes every fault, for a new cluster.
    pub fn reset(&self) -> anyhow::Result<()> {
        if let Transport::Real(namespaces) = &*self.transport {
            namespaces.change(|router| router.firewalls.clear())?;
        }
        if let Some(dns) = &self.dns {
            *dns.delay.lock() = Duration::ZERO;
        }
        self.update(Vec::clear)
    }

    fn update(&self, change: impl FnOnce(&mut Vec<(Path, Impairment)>)) -> anyhow::Result<()> {
        let mut impairments = self.impairments.lock();
        change(&mut impairments);
        let wan = Link { delay: self.delay, ..Link::default() };
        let mut links: BTreeMap<Path, Link> = wan_paths().map(|path| (path, wan)).collect();
        for &(path, impairment) in impairments.iter() {
            links.entry(path).or_insert(if path.is_local() { Link::default() } else { wan }).impair(impairment);
        }
        match &*self.transport {
            Transport::Real(namespaces) => namespaces.change(|router| router.links = links),
            Transport::Emulated(proxies) => links.into_iter().try_for_each(|(path, link)| proxies.set(path, link)),
        }
    }
}

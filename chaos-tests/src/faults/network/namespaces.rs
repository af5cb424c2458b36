//! A network namespace for each node, each joined by a veth pair to a hub, where the operator is.
//!
//! The namespaces have no names and no route to the outside. Only file descriptors and processes hold them, so the kernel removes them
//! however the run ends.

use super::{
    link::Path,
    router::{DEVICE, Router, address},
};
use crate::faults::topology::{Host, REGIONS};
use anyhow::{Context, anyhow};
use parking_lot::Mutex;
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space, unshare_unsafe};
use sojourn_test_kit::run;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    net::Ipv4Addr,
    os::fd::{AsFd, AsRawFd},
    process::Command,
    sync::Arc,
};
use tokio::net::TcpSocket;

pub const HUB: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);

/// The routing table that leads to the [`Router`].
const TABLE: u8 = 100;

pub struct Namespaces {
    pub hosts: BTreeMap<Host, Namespace>,
    router: Arc<Mutex<Router>>,
    hub: Namespace,
    diverted: Mutex<BTreeSet<(Host, Host)>>,
}

impl Namespaces {
    /// Builds the network. On success, this thread and those that it starts later are in the hub.
    pub fn enter(nodes: usize) -> anyhow::Result<Self> {
        let hub = Namespace::new()?;
        let router = hub.run(set_up_hub)?;
        let hosts = Host::all(nodes).map(|host| Ok((host, attach(host, &hub)?))).collect::<anyhow::Result<_>>()?;
        hub.enter()?;
        Ok(Self { hosts, router, hub, diverted: Mutex::default() })
    }

    /// A socket on a node's machine.
    pub fn socket(&self, host: Host) -> anyhow::Result<TcpSocket> {
        self.hosts[&host].enter()?;
        let socket = TcpSocket::new_v4();
        self.hub.enter()?;
        Ok(socket?)
    }

    /// Reconfigures the router. Links inside a region pass through it only while they have a fault, because the kernel is much cheaper.
    pub fn change(&self, change: impl FnOnce(&mut Router)) -> anyhow::Result<()> {
        let mut router = self.router.lock();
        change(&mut router);
        let filtered = router.firewalls.keys().flat_map(|path| [*path, path.back()]);
        let local = router.links.keys().copied().chain(filtered).filter_map(|path| match path {
            Path::Nodes(from, to) if path.is_local() => Some((from, to)),
            _ => None,
        });
        let wanted: BTreeSet<_> = local.collect();
        drop(router);
        let before = std::mem::replace(&mut *self.diverted.lock(), wanted.clone());
        self.hub.run(|| {
            wanted.symmetric_difference(&before).try_for_each(|ends| {
                let verb = if wanted.contains(ends) { "add" } else { "del" };
                ip(&format!("rule {verb} priority 2 from {} to {} table {TABLE}", address(ends.0), address(ends.1)))
            })
        })
    }
}

fn set_up_hub() -> anyhow::Result<Arc<Mutex<Router>>> {
    // Packets come back from the router on another interface than the one that leads to their sender.
    for (key, value) in [("ip_forward", "1"), ("conf/all/rp_filter", "0"), ("conf/default/rp_filter", "0")] {
        fs::write(format!("/proc/sys/net/ipv4/{key}"), value).with_context(|| format!("cannot set {key}"))?;
    }
    let router = Router::start()?;
    ip(&format!("address add {HUB} dev lo"))?;
    ip(&format!("link set {DEVICE} up txqueuelen 10000"))?;
    ip(&format!("route add default dev {DEVICE} table {TABLE}"))?;
    ip(&format!("rule add priority 1 iif {DEVICE} table main"))?;
    for region in 0..REGIONS.len() {
        ip(&format!("rule add priority 3 from 10.1.{region}.0/24 to 10.1.{region}.0/24 table main"))?;
    }
    ip(&format!("rule add priority 4 from 10.1.0.0/16 to 10.1.0.0/16 table {TABLE}"))?;
    Ok(router)
}

fn attach(host: Host, hub: &Namespace) -> anyhow::Result<Namespace> {
    let (namespace, address) = (Namespace::new()?, address(host));
    let file = format!("/proc/{}/fd/{}", std::process::id(), namespace.0.as_raw_fd());
    hub.run(|| {
        ip(&format!("link add name {host} up type veth peer name uplink netns {file}"))?;
        ip(&format!("route add {address} dev {host} src {HUB}"))
    })?;
    namespace.run(|| {
        ip(&format!("address add {address} dev uplink"))?;
        ip("link set uplink up")?;
        // Locked, or nodes would choose BBR, which not every kernel offers.
        ip(&format!("route add 10.0.0.0/8 via {HUB} dev uplink onlink congctl lock cubic"))
    })?;
    Ok(namespace)
}

fn ip(arguments: &str) -> anyhow::Result<()> {
    run(Command::new("ip").args(arguments.split(' '))).map(drop)
}

pub struct Namespace(File);

impl Namespace {
    fn new() -> anyhow::Result<Self> {
        on_new_thread(|| {
            // SAFETY: the thread goes on sharing its file descriptors.
            #[allow(unsafe_code)]
            unsafe { unshare_unsafe(UnshareFlags::NEWNET) }.context("cannot create a network namespace")?;
            ip("link set lo up")?;
            Ok(Self(File::open("/proc/thread-self/ns/net")?))
        })
    }

    /// Threads and processes that `work` starts stay in the namespace.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> anyhow::Result<T> + Send) -> anyhow::Result<T> {
        on_new_thread(|| self.enter().and_then(|()| work()))
    }

    fn enter(&self) -> anyhow::Result<()> {
        Ok(move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network))?)
    }
}

fn on_new_thread<T: Send>(work: impl FnOnce() -> anyhow::Result<T> + Send) -> anyhow::Result<T> {
    std::thread::scope(|scope| scope.spawn(work).join()).map_err(|_| anyhow!("a namespace's thread panicked"))?
}

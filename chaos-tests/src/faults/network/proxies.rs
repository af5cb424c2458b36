//! The fallback without privileges: the proxies of `sojourn dev` on the loopback. They have no packets, and so no TCP backoff.

use super::link::{Link, Path};
use crate::faults::topology::{Host, REGIONS};
use anyhow::bail;
use sojourn_node::wan::{Pair, Wan};
use sojourn_test_kit::free_ports;
use std::net::{Ipv4Addr, SocketAddr};
use tokio::net::TcpListener;

const PORTS_PER_REGION: u16 = 40;
const PORTS_PER_NODE: u16 = 4;

pub struct Proxies {
    wan: Wan,
    base_port: u16,
}

impl Proxies {
    /// Serves until the runtime ends.
    pub async fn start() -> anyhow::Result<Self> {
        let base_port = free_ports(PORTS_PER_REGION * REGIONS.len() as u16);
        let proxies = Self { wan: Wan::new(REGIONS.map(str::to_owned).into()), base_port };
        for (region, name) in REGIONS.into_iter().enumerate() {
            let (address, wan) = (proxies.proxy(region), proxies.wan.clone());
            wan.place(name, address.port() + 1..address.port() + PORTS_PER_REGION)?;
            let listener = TcpListener::bind(address).await?;
            tokio::spawn(async move { wan.serve(name, listener).await });
        }
        Ok(proxies)
    }

    pub fn proxy(&self, region: usize) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.base_port + PORTS_PER_REGION * region as u16).into()
    }

    pub fn first_port(&self, host: Host) -> u16 {
        self.proxy(host.region).port() + 1 + PORTS_PER_NODE * host.node as u16
    }

    pub fn set(&self, path: Path, link: Link) -> anyhow::Result<()> {
        self.wan.change(self.pair(path)?, |emulated| {
            (emulated.cut, emulated.delay, emulated.bytes_per_s_max) = (link.is_cut, link.delay, link.bytes_per_s);
        });
        Ok(())
    }

    pub fn reset(&self, path: Path) -> anyhow::Result<()> {
        self.wan.break_connections(self.pair(path)?);
        Ok(())
    }

    fn pair(&self, path: Path) -> anyhow::Result<Pair> {
        let Path::Regions(from, to) = path else { bail!("links between single nodes need real TCP") };
        Ok(self.wan.pair(REGIONS[from], REGIONS[to])?)
    }
}

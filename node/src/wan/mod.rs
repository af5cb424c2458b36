//! Simulates a wide area network between the regions of a world on one machine: delays, limits and cuts.
//!
//! Nodes connect to other regions through a proxy (`world.proxy`), with one listening port for each region that
//! connects. The proxy knows the ports of each region, so it knows which link a connection uses. Each direction
//! between two regions is a separate [`Link`] that can be changed at any time. Its effect on bytes is computed by
//! pure functions (`transit`).
//!
//! This is a proxy instead of a fixed mapping of ports because nodes learn each other's addresses while they run:
//! they name their target, and the proxy looks up which region has that port. It delays bytes, not packets, so data
//! within a connection is neither lost nor reordered, as with TCP.

mod connect_proxy;
mod link;
mod relay;
#[cfg(test)]
mod tests;
mod transit;

pub use link::Link;

use link::SharedLink;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};
use tokio::net::TcpListener;

/// The simulated links between the regions of one world. Cheap to clone.
#[derive(Clone)]
pub struct Wan {
    inner: Arc<Inner>,
}

struct Inner {
    names: Vec<String>,
    /// The links, by the indexes of both regions in `names`.
    ways: BTreeMap<(usize, usize), Arc<SharedLink>>,
    /// The region that each port of this machine belongs to.
    ports: Mutex<BTreeMap<u16, usize>>,
}

/// One direction between two regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pair {
    from: usize,
    to: usize,
}

impl Pair {
    /// The opposite direction.
    #[must_use]
    pub fn back(self) -> Self {
        Self { from: self.to, to: self.from }
    }
}

/// The properties and counters of one direction between two regions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The region that sends.
    pub from: String,
    /// The region that receives.
    pub to: String,
    /// The properties of the link.
    pub link: Link,
    /// The number of open connections, whichever region opened them.
    pub connections: u64,
    /// Bytes that have arrived since the start.
    pub bytes_total: u64,
}

/// Why two names are not a pair of regions.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoPair {
    /// There is no region of this name.
    #[error("no region {name} in this cluster: it has {known}")]
    Unknown {
        /// The unknown name.
        name: String,
        /// The names of the existing regions.
        known: String,
    },
    /// Both names are the same region.
    #[error("{0} is given twice: a link needs two different regions")]
    Same(String),
}

impl Wan {
    /// Creates links without delay between the regions of these names.
    pub fn new(names: Vec<String>) -> Self {
        let all = (0..names.len()).flat_map(|from| (0..names.len()).map(move |to| (from, to)));
        let ways = all.filter(|(from, to)| from != to).map(|pair| (pair, Arc::new(SharedLink::default()))).collect();
        Self { inner: Arc::new(Inner { names, ways, ports: Mutex::default() }) }
    }

    /// Registers the loopback ports that nodes of a region listen on.
    ///
    /// # Errors
    /// There is no region of this name.
    pub fn place(&self, region: &str, ports: impl IntoIterator<Item = u16>) -> Result<(), NoPair> {
        let region = self.number(region)?;
        self.inner.ports.lock().extend(ports.into_iter().map(|port| (port, region)));
        Ok(())
    }

    /// Runs the proxy for the nodes of `region` at `listener`. Never returns unless there is an error.
    ///
    /// # Errors
    /// There is no region of this name.
    pub async fn serve(&self, region: &str, listener: TcpListener) -> Result<std::convert::Infallible, NoPair> {
        let region = self.number(region)?;
        match connect_proxy::serve(self.inner.clone(), region, listener).await {}
    }

    /// The direction from one region to another, by their names.
    ///
    /// # Errors
    /// The names are not two regions of this world.
    pub fn pair(&self, from: &str, to: &str) -> Result<Pair, NoPair> {
        let pair = Pair { from: self.number(from)?, to: self.number(to)? };
        if pair.from == pair.to { Err(NoPair::Same(from.to_owned())) } else { Ok(pair) }
    }

    /// Both directions between all regions.
    pub fn pairs(&self) -> Vec<Pair> {
        self.inner.ways.keys().map(|(from, to)| Pair { from: *from, to: *to }).collect()
    }

    /// Changes a link. Bytes that are in transit still arrive as planned before.
    pub fn change(&self, pair: Pair, change: impl FnOnce(&mut Link)) {
        if let Some(way) = self.inner.ways.get(&(pair.from, pair.to)) {
            way.change(change);
        }
    }

    /// Breaks the connections that are open between two regions.
    pub fn break_connections(&self, pair: Pair) {
        // A connection uses both directions, so breaking one is enough.
        if let Some(way) = self.inner.ways.get(&(pair.from, pair.to)) {
            way.break_connections();
        }
    }

    /// The state of all links.
    pub fn report(&self) -> Vec<Report> {
        let names = &self.inner.names;
        let report = |((from, to), way): (&(usize, usize), &Arc<SharedLink>)| {
            let (link, connections, bytes_total) = way.figures();
            Report { from: names[*from].clone(), to: names[*to].clone(), link, connections, bytes_total }
        };
        self.inner.ways.iter().map(report).collect()
    }

    fn number(&self, name: &str) -> Result<usize, NoPair> {
        let names = &self.inner.names;
        let unknown = || NoPair::Unknown { name: name.to_owned(), known: names.join(", ") };
        names.iter().position(|known| known == name).ok_or_else(unknown)
    }
}

//! How many connections each address and each user has open, so that nobody takes the places of all others.

use super::failures::network;
use parking_lot::Mutex;
use prometheus::{IntCounterVec, Opts};
use sojourn_consensus::certificates::Protocol;
use sojourn_core::access::ConnectionsMax;
use std::{collections::HashMap, hash::Hash, net::IpAddr, sync::Arc};

/// Why a connection is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooManyConnections {
    /// Its address has as many as it may have.
    #[error("{address} has reached its limit of {most} connections to this port (`limits.address_connections_max`)")]
    OfAddress {
        /// The address; of IPv6 the network.
        address: IpAddr,
        /// How many it may have.
        most: usize,
    },
    /// Its user has as many as permitted.
    #[error(
        "user {user} has reached the limit of {most} connections to this node (`sojourn user set {user} --connections`)"
    )]
    OfUser {
        /// The user's name.
        user: Arc<str>,
        /// How many the user may have.
        most: u32,
    },
}

/// The open connections of a node.
pub struct OpenConnections {
    address_max: Option<usize>,
    addresses: Counts<(&'static str, IpAddr)>,
    users: Counts<Arc<str>>,
    refused: IntCounterVec,
}

/// Counts a connection for its address until it is dropped.
pub type AddressPlace = Counted<(&'static str, IpAddr)>;

/// Counts a connection for its user until it is dropped.
pub type UserPlace = Counted<Arc<str>>;

impl OpenConnections {
    /// Lets each address have `address_max` connections to each port: any number if that is 0, and half of what the port
    /// takes if it is not given.
    pub fn new(address_max: Option<usize>) -> Self {
        let options =
            Opts::new("connections_refused_total", "Connections rejected by a per-address or per-user limit.");
        // The name and the labels are valid, so this cannot fail.
        #[allow(clippy::expect_used)]
        let refused = IntCounterVec::new(options, &["protocol", "limit"]).expect("a valid metric");
        for protocol in [Protocol::Redis, Protocol::Grpc, Protocol::Http] {
            ["address", "user"].iter().for_each(|limit| drop(refused.with_label_values(&[label(protocol), *limit])));
        }
        Self { address_max, addresses: Arc::default(), users: Arc::default(), refused }
    }

    /// Counts refused connections by protocol and by whose limit it was.
    pub fn metric(&self) -> &IntCounterVec {
        &self.refused
    }

    /// Counts a further connection from an address to a port that takes `port_max`.
    ///
    /// # Errors
    /// The address has as many as it may have. This machine may have any number.
    pub fn of_address(
        &self,
        address: IpAddr,
        (protocol, port_max): (Protocol, usize),
    ) -> Result<AddressPlace, TooManyConnections> {
        let most = match self.address_max {
            _ if address.to_canonical().is_loopback() => usize::MAX,
            Some(0) => usize::MAX,
            Some(most) => most,
            None => (port_max / 2).max(1),
        };
        let address = network(address);
        Counted::add(&self.addresses, (label(protocol), address), most).ok_or_else(|| {
            self.refused.with_label_values(&[label(protocol), "address"]).inc();
            TooManyConnections::OfAddress { address, most }
        })
    }

    /// Counts a further connection of a user.
    ///
    /// # Errors
    /// The user has as many as permitted.
    pub fn of_user(
        &self,
        user: &Arc<str>,
        ConnectionsMax(most): ConnectionsMax,
        protocol: Protocol,
    ) -> Result<UserPlace, TooManyConnections> {
        let places = if most == 0 { usize::MAX } else { usize::try_from(most).unwrap_or(usize::MAX) };
        Counted::add(&self.users, user.clone(), places).ok_or_else(|| {
            self.refused.with_label_values(&[label(protocol), "user"]).inc();
            TooManyConnections::OfUser { user: user.clone(), most }
        })
    }
}

fn label(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Redis => "redis",
        Protocol::Grpc => "grpc",
        Protocol::Http => "http",
    }
}

/// The users who have logged in on a connection over which requests of several may come. Each counts once, until the connection
/// ends.
#[derive(Clone, Default)]
pub struct Visitors(Arc<Mutex<Vec<UserPlace>>>);

impl Visitors {
    /// Notes that a user makes a request.
    ///
    /// # Errors
    /// As [`OpenConnections::of_user`].
    pub fn note(
        &self,
        open: &OpenConnections,
        user: &Arc<str>,
        most: ConnectionsMax,
        protocol: Protocol,
    ) -> Result<(), TooManyConnections> {
        let mut known = self.0.lock();
        if !known.iter().any(|place| place.key == *user) {
            known.push(open.of_user(user, most, protocol)?);
        }
        Ok(())
    }
}

/// Counts by key. Keys without any are forgotten.
type Counts<K> = Arc<Mutex<HashMap<K, usize>>>;

/// Something that counts until it is dropped.
pub struct Counted<K: Eq + Hash> {
    counts: Counts<K>,
    key: K,
}

impl<K: Clone + Eq + Hash> Counted<K> {
    /// Counts one more, unless there are `most` already.
    fn add(all: &Counts<K>, key: K, most: usize) -> Option<Self> {
        let mut counts = all.lock();
        let count = counts.get(&key).copied().unwrap_or(0);
        if count >= most {
            return None;
        }
        counts.insert(key.clone(), count + 1);
        Some(Self { counts: Arc::clone(all), key })
    }
}

impl<K: Eq + Hash> Drop for Counted<K> {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        match counts.get_mut(&self.key) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => drop(counts.remove(&self.key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REDIS: (Protocol, usize) = (Protocol::Redis, 4);

    #[test]
    fn an_address_leaves_half_of_a_port_to_others_and_this_machine_need_not() {
        let open = OpenConnections::new(None);
        let [here, there]: [IpAddr; 2] = ["10.0.0.1", "10.0.0.2"].map(|address| address.parse().expect("an address"));
        let held = [open.of_address(here, REDIS), open.of_address(here, REDIS)];
        assert!(held.iter().all(Result::is_ok));
        let refused = open.of_address(here, REDIS).err().map(|error| error.to_string()).unwrap_or_default();
        assert!(refused.starts_with("10.0.0.1 has reached its limit of 2 connections"), "{refused}");
        assert!(open.of_address(there, REDIS).is_ok() && open.of_address(here, (Protocol::Http, 4)).is_ok());
        drop(held);
        assert!(open.of_address(here, REDIS).is_ok());
        assert!(open.addresses.lock().is_empty(), "who has none is forgotten");
        let own: Vec<_> = (0..9).map(|_| open.of_address("::1".parse().expect("an address"), REDIS)).collect();
        assert!(own.iter().all(Result::is_ok));
    }

    #[test]
    fn a_network_of_ipv6_is_one_address_and_the_limit_can_be_lifted() {
        let network: Vec<IpAddr> =
            (1..=3).map(|host| format!("2001:db8::{host}").parse().expect("an address")).collect();
        let all = |most| {
            let open = OpenConnections::new(Some(most));
            let held: Vec<_> = network.iter().map(|address| open.of_address(*address, REDIS)).collect();
            held.iter().filter(|held| held.is_ok()).count()
        };
        assert_eq!((all(1), all(3), all(0)), (1, 3, 3));
    }

    #[test]
    fn a_user_counts_once_for_each_connection() {
        let (open, shop, most) = (OpenConnections::new(None), Arc::from("shop"), ConnectionsMax(2));
        let enter = |visitors: &Visitors| visitors.note(&open, &shop, most, Protocol::Grpc);
        let connections = [Visitors::default(), Visitors::default(), Visitors::default()];
        for _request in 0..9 {
            assert_eq!((enter(&connections[0]), enter(&connections[1])), (Ok(()), Ok(())));
        }
        assert_eq!(enter(&connections[2]), Err(TooManyConnections::OfUser { user: shop.clone(), most: 2 }));
        assert_eq!(open.metric().with_label_values(&["grpc", "user"]).get(), 1);
        let [first, _, third] = connections;
        drop(first);
        assert_eq!(third.note(&open, &shop, most, Protocol::Http), Ok(()));
    }
}

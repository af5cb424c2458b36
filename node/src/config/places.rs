//! Where nodes are. An address may lack its port, which is the usual one then, and a node may be given by its host alone.

use sojourn_core::{
    NodeId,
    region::{Addresses, Member},
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

/// The usual port for gRPC clients.
pub(super) const GRPC_PORT: u16 = 7400;
/// The usual port for Redis clients.
pub(super) const RESP_PORT: u16 = 7401;
/// The usual port for probes, metrics and administration.
pub(super) const HTTP_PORT: u16 = 7402;
/// The usual port for other nodes.
pub(super) const PEERS_PORT: u16 = 7403;

/// A node in a list of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    /// Its number, if the list says one.
    pub id: Option<NodeId>,
    /// Its name.
    pub name: String,
    /// Where others reach it.
    pub addresses: Addresses,
}

/// An address as `host:port`. `None` if it is not one.
pub(super) fn with_port(text: &str, usual: u16) -> Option<String> {
    let (host, port) = split(text)?;
    Some(format!("{host}:{}", port.unwrap_or(usual)))
}

/// The address of a port on a host, which may be an IPv6 address without brackets.
pub(super) fn join(host: &str, port: &str) -> String {
    if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The host, in brackets if it is an IPv6 address, and the port, if there is one.
fn split(text: &str) -> Option<(String, Option<u16>)> {
    let text = text.trim();
    if let Ok(address) = text.parse::<Ipv6Addr>() {
        return Some((format!("[{address}]"), None));
    }
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (text, None),
    };
    let is_host = !host.is_empty() && !host.contains(|letter: char| letter.is_whitespace() || "/=,".contains(letter));
    is_host.then(|| (host.to_owned(), port))
}

/// Parses `peers/resp/grpc/http`. The last ones may be missing: they are on the host of the first one then.
pub(super) fn addresses(text: &str) -> Option<Addresses> {
    let parts: Vec<&str> = text.split('/').collect();
    let (host, _) = split(parts.first()?)?;
    let at = |position: usize, usual: u16| with_port(parts.get(position).copied().unwrap_or(&host), usual);
    let addresses = Addresses {
        peers: at(0, PEERS_PORT)?,
        resp: at(1, RESP_PORT)?,
        grpc: at(2, GRPC_PORT)?,
        http: at(3, HTTP_PORT)?,
    };
    (parts.len() <= 4).then_some(addresses)
}

/// Parses nodes with commas between: `na-1=10.0.0.1`, or `1:na-1=peers/resp/grpc/http`.
///
/// # Errors
/// What to write instead.
pub(super) fn members(text: &str) -> Result<Vec<Listed>, String> {
    let listed = text.split(',').map(|one| {
        let wrong =
            || format!("{:?} is not a valid member: write its name and its address, such as na-1=10.0.0.1", one.trim());
        member(one.trim()).ok_or_else(wrong)
    });
    let listed: Vec<Listed> = listed.collect::<Result<_, _>>()?;
    let names: BTreeSet<&String> = listed.iter().map(|one| &one.name).collect();
    let numbers: BTreeSet<NodeId> = listed.iter().filter_map(|one| one.id).collect();
    let numbered = listed.iter().filter(|one| one.id.is_some()).count();
    // Where all have numbers, those tell them apart.
    if numbers.len() < listed.len() && (names.len() < listed.len() || numbers.len() < numbered) {
        return Err("node names must be unique, and so must node ids where given".to_owned());
    }
    Ok(listed)
}

fn member(text: &str) -> Option<Listed> {
    let (who, places) = text.split_once('=')?;
    let (id, name) = match who.split_once(':') {
        Some((id, name)) => (Some(NodeId(id.trim().parse().ok()?)), name.trim()),
        None => (None, who.trim()),
    };
    Some(Listed { id, name: name.to_owned(), addresses: addresses(places)? }).filter(|one| !one.name.is_empty())
}

/// The nodes as members of a region that is to be founded. Those without a number get one by their names, so that all of
/// them agree on it in whatever order each has the others.
pub(super) fn numbered(mut listed: Vec<Listed>) -> Vec<Member> {
    let taken: BTreeSet<u64> = listed.iter().filter_map(|one| one.id).map(|id| id.0).collect();
    if taken.len() < listed.len() {
        // na-2 comes before na-10.
        listed.sort_by(|one, other| (one.name.len(), &one.name).cmp(&(other.name.len(), &other.name)));
    }
    let mut free = (1..=u64::MAX).filter(|number| !taken.contains(number)).map(NodeId);
    let member = |Listed { id, name, addresses }| {
        let id = id.or_else(|| free.next()).unwrap_or_default();
        Member { id, name, addresses, draining: false, disk: None }
    };
    listed.into_iter().map(member).collect()
}

/// Where a node listens that others reach at this address: on all addresses of its machine, unless that is the loopback.
pub(super) fn listens_for(reached: &str) -> Option<SocketAddr> {
    let (host, port) = reached.rsplit_once(':')?;
    let ip = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if ip.is_loopback() => ip,
        Ok(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        Err(_) if host == "localhost" => Ipv4Addr::LOCALHOST.into(),
        Ok(IpAddr::V4(_)) | Err(_) => Ipv4Addr::UNSPECIFIED.into(),
    };
    Some(SocketAddr::new(ip, port.parse().ok()?))
}

/// Parses an address to listen on, of which the host or the port may be missing.
pub(super) fn listener(text: &str, usual: SocketAddr) -> Option<SocketAddr> {
    let text = text.trim().replace("localhost", "127.0.0.1");
    let whole = text.parse().ok();
    let port = || text.parse().ok().map(|port| SocketAddr::new(usual.ip(), port));
    let host = || text.trim_matches(['[', ']']).parse().ok().map(|host| SocketAddr::new(host, usual.port()));
    whole.or_else(port).or_else(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_the_usual_ones_unless_they_are_said() {
        for (text, peers, resp) in [
            ("10.0.0.1", "10.0.0.1:7403", "10.0.0.1:7401"),
            (" na-1.internal ", "na-1.internal:7403", "na-1.internal:7401"),
            ("na-1:7503", "na-1:7503", "na-1:7401"),
            ("na-1:7503/lb", "na-1:7503", "lb:7401"),
            ("fd00::1", "[fd00::1]:7403", "[fd00::1]:7401"),
            ("[fd00::1]:1/[fd00::2]", "[fd00::1]:1", "[fd00::2]:7401"),
        ] {
            let found = addresses(text).expect(text);
            assert_eq!((found.peers.as_str(), found.resp.as_str()), (peers, resp), "{text}");
        }
        for text in ["", "na-1:", "na-1:redis", ":7403", "http://na-1", "na 1", "a/b/c/d/e", "a//b"] {
            assert_eq!(addresses(text), None, "{text}");
        }
    }

    #[test]
    fn nodes_agree_on_their_numbers_in_whatever_order_they_are_listed() {
        let numbers = |text: &str| {
            let all = numbered(members(text).expect(text));
            all.into_iter().map(|member| format!("{}:{}", member.id.0, member.name)).collect::<Vec<_>>()
        };
        assert_eq!(numbers("na-10=a,na-2=b,na-1=c"), ["1:na-1", "2:na-2", "3:na-10"]);
        assert_eq!(numbers("c=x,1:b=y,a=z"), ["2:a", "1:b", "3:c"]);
        assert_eq!(numbers("2:b=x,1:a=y"), ["2:b", "1:a"], "said on purpose");
        for text in ["", "na-1", "=a", "x:na-1=a", "na-1=a,na-1=b", "1:a=x,1:b=y", "na-1=a,"] {
            assert!(members(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_node_listens_where_others_look_for_it() {
        for (reached, listens) in [
            ("10.0.0.1:7403", "0.0.0.0:7403"),
            ("na-1.internal:1", "0.0.0.0:1"),
            ("[fd00::1]:7403", "[::]:7403"),
            ("127.0.0.1:7503", "127.0.0.1:7503"),
            ("localhost:7503", "127.0.0.1:7503"),
        ] {
            assert_eq!(listens_for(reached).map(|address| address.to_string()).as_deref(), Some(listens));
        }
        let usual: SocketAddr = ([0, 0, 0, 0], 7401).into();
        for (text, address) in [
            ("6379", "0.0.0.0:6379"),
            ("10.0.0.1", "10.0.0.1:7401"),
            ("::1", "[::1]:7401"),
            ("localhost:1", "127.0.0.1:1"),
            ("10.0.0.1:1", "10.0.0.1:1"),
        ] {
            assert_eq!(listener(text, usual).map(|found| found.to_string()).as_deref(), Some(address));
        }
        assert_eq!((listener("na-1:1", usual), listener("", usual), listener("99999", usual)), (None, None, None));
    }
}

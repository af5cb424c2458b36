//! Where a Redis is: what its URL says.

use crate::{StoreError, StoreSettings};

/// What is behind the addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Topology {
    /// One server, or any node of a Sojourn region.
    Node,
    /// Sentinels that know where the primary of this name is.
    Sentinel(String),
    /// Some nodes of a cluster.
    Cluster,
}

/// A URL taken apart: `redis://user@host:port/database`, `redis+sentinel://host,host/primary/database` and the like.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// What is behind the hosts.
    pub topology: Topology,
    /// Whether it speaks TLS.
    pub tls: bool,
    /// Whether it is another Sojourn.
    pub sojourn: bool,
    /// The name that goes with the password.
    pub user: Option<String>,
    /// Hosts and ports.
    pub hosts: Vec<(String, u16)>,
    /// The number of the database.
    pub database: i64,
}

fn wrong(reason: impl Into<String>) -> StoreError {
    StoreError::setting("url", reason)
}

impl Address {
    /// Takes the URL apart.
    ///
    /// # Errors
    /// It is not understood.
    pub fn of(settings: &StoreSettings) -> Result<Self, StoreError> {
        let scheme = settings.scheme();
        let (service, kind) = scheme.split_once('+').unwrap_or((&scheme, ""));
        let (tls, sojourn) = (matches!(service, "rediss" | "valkeys" | "sojourns"), service.starts_with("sojourn"));
        let rest = settings.url().split_once("://").ok_or_else(|| wrong("missing :// after the scheme"))?.1;
        if let Some(letter) = rest.chars().find(|letter| "?#".contains(*letter)) {
            return Err(wrong(format!(
                "remove the part that starts with {letter:?}: select a database as in redis://host/2, and pass options \
                 as flags such as --timeout and --ca-file"
            )));
        }
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (user, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let user = decode_percent(user.trim_end_matches(':'))?;
        let port = match (kind, sojourn) {
            ("sentinel", _) => 26_379,
            (_, true) => 7_401,
            _ => 6_379,
        };
        let hosts: Vec<_> = hosts.split(',').map(|host| host_and_port(host, port)).collect::<Result<_, _>>()?;
        let (topology, database) = match kind {
            "sentinel" => {
                let (primary, database) = path.split_once('/').unwrap_or((path, ""));
                if primary.is_empty() {
                    return Err(wrong("the Sentinel primary name is missing: use redis+sentinel://host:port/NAME"));
                }
                (Topology::Sentinel(decode_percent(primary)?), database)
            }
            "cluster" => (Topology::Cluster, path),
            _ if hosts.len() > 1 && !sojourn => {
                return Err(wrong("multiple hosts require redis+sentinel:// or redis+cluster://"));
            }
            _ => (Topology::Node, path),
        };
        let database = match database.trim_end_matches('/') {
            "" => 0,
            text => text.parse::<u32>().map_err(|_| wrong(format!("invalid database number {text:?}")))?.into(),
        };
        Ok(Self { topology, tls, sojourn, user: Some(user).filter(|user| !user.is_empty()), hosts, database })
    }
}

/// A host with its port; IPv6 addresses are in brackets.
fn host_and_port(text: &str, usual: u16) -> Result<(String, u16), StoreError> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    let port = port.map_or(Ok(usual), |port| port.parse().map_err(|_| wrong(format!("invalid port {port:?}"))))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() { Err(wrong("a host is missing")) } else { Ok((host.to_owned(), port)) }
}

fn decode_percent(text: &str) -> Result<String, StoreError> {
    let mut bytes = Vec::new();
    let mut parts = text.split('%');
    bytes.extend(parts.next().unwrap_or_default().bytes());
    for part in parts {
        let (digits, rest) =
            part.split_at_checked(2).ok_or_else(|| wrong("% must be followed by two hexadecimal digits"))?;
        bytes.extend(hex::decode(digits).map_err(|_| wrong("% must be followed by two hexadecimal digits"))?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).map_err(|_| wrong("the name is not valid UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::settings;

    fn address(url: &str) -> Result<Address, StoreError> {
        Address::of(&settings(&[("url", url)]).expect("settings"))
    }

    #[test]
    fn urls_are_understood() {
        let node = Address {
            topology: Topology::Node,
            tls: false,
            sojourn: false,
            user: None,
            hosts: vec![("cache".to_owned(), 6_379)],
            database: 0,
        };
        assert_eq!(address("redis://cache"), Ok(node.clone()));
        let user = Some("shop@eu".to_owned());
        assert_eq!(
            address("valkeys://shop%40eu:@cache:6379/3"),
            Ok(Address { tls: true, user, database: 3, ..node.clone() })
        );
        let hosts = vec![("a".to_owned(), 26_379), ("::1".to_owned(), 5_000)];
        let topology = Topology::Sentinel("main".to_owned());
        let sentinel = Address { topology, hosts: hosts.clone(), database: 2, ..node.clone() };
        assert_eq!(address("redis+sentinel://a,[::1]:5000/main/2"), Ok(sentinel));
        let hosts = vec![("a".to_owned(), 6_379), ("::1".to_owned(), 6_379)];
        assert_eq!(
            address("redis+cluster://a,[::1]"),
            Ok(Address { topology: Topology::Cluster, hosts, ..node.clone() })
        );
        let hosts = vec![("a".to_owned(), 7_401), ("b".to_owned(), 1)];
        assert_eq!(address("sojourn://a,b:1/"), Ok(Address { sojourn: true, hosts, ..node }));
    }

    #[test]
    fn options_in_a_url_have_another_place() {
        let refused = address("redis://cache?db=2").expect_err("an option").to_string();
        assert!(refused.contains("redis://host/2"), "{refused}");
    }

    #[test]
    fn wrong_urls_are_refused() {
        for url in [
            "redis:cache",
            "redis://",
            "redis://a:b",
            "redis://a,b",
            "redis://a/x",
            "redis://a?db=1",
            "redis://%4@a",
            "redis+sentinel://a",
        ] {
            assert!(matches!(address(url), Err(StoreError::Setting { .. })), "{url}");
        }
    }
}

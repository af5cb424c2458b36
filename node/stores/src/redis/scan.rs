//! Lists keys. A cursor of `SCAN` holds for one run of one server, so positions name the servers that there were. If one has been
//! restarted or replaced, or if slots have moved, listing starts over: no session may be missed, and ids may come twice.

use super::connect::{Connection, Server, line};
use redis::{
    Cmd, RedisResult,
    cluster_routing::{RoutingInfo, SingleNodeRoutingInfo},
    from_redis_value,
};
use std::hash::{DefaultHasher, Hash, Hasher};

/// How often a page asks while it finds nearly nothing, since most keys are no sessions.
const ROUNDS_MAX: usize = 16;

/// Where listing goes on.
struct Position {
    /// A hash of which servers there were.
    servers: u64,
    /// The server's place in the order of addresses.
    server: usize,
    cursor: String,
}

impl Position {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '-');
        let servers = u64::from_str_radix(parts.next()?, 16).ok()?;
        Some(Self { servers, server: parts.next()?.parse().ok()?, cursor: parts.next()?.to_owned() })
    }
}

/// Keys that begin with a prefix, about `count` of them, and where to go on.
pub(super) async fn scan(
    mut server: Server,
    prefix: &[u8],
    from: Option<&str>,
    count: usize,
) -> RedisResult<(Vec<Vec<u8>>, Option<String>)> {
    let (addresses, servers) = servers(&mut server).await?;
    let start = || Position { servers, server: 0, cursor: "0".to_owned() };
    let mut position = from
        .and_then(Position::parse)
        .filter(|position| position.servers == servers && position.server < addresses.len())
        .unwrap_or_else(start);
    let options = ("MATCH", pattern(prefix), "COUNT", count.max(1));
    let mut keys = Vec::new();
    for _ in 0..ROUNDS_MAX {
        let command = redis::cmd("SCAN").arg(&position.cursor).arg(&options).take();
        let (cursor, found) = page(&mut server, &addresses[position.server], command).await?;
        keys.extend(found);
        position.cursor = cursor;
        if position.cursor == "0" {
            position.server += 1;
        }
        if position.server == addresses.len() {
            return Ok((keys, None));
        }
        if 2 * keys.len() >= count {
            break;
        }
    }
    Ok((keys, Some(format!("{servers:x}-{}-{}", position.server, position.cursor))))
}

/// About how many keys begin with a prefix: all keys, times the share among some of them.
pub(super) async fn count(mut server: Server, prefix: &[u8]) -> RedisResult<u64> {
    let (all, keys) = sample(&mut server).await?;
    let ours = keys.iter().filter(|key| key.starts_with(prefix)).count() as u64;
    Ok((all * ours).checked_div(keys.len() as u64).unwrap_or(0))
}

/// How many keys there are, and some of each server.
pub(super) async fn sample(server: &mut Server) -> RedisResult<(u64, Vec<Vec<u8>>)> {
    const SAMPLE: u64 = 2_000;
    let mut keys = Vec::new();
    for address in &servers(server).await?.0 {
        keys.extend(page(server, address, redis::cmd("SCAN").arg(0).arg("COUNT").arg(SAMPLE).take()).await?.1);
    }
    Ok((server.ask(&redis::cmd("DBSIZE")).await?, keys))
}

/// The addresses of all primaries in order, and a hash that changes with their runs and the distribution of slots.
async fn servers(server: &mut Server) -> RedisResult<(Vec<String>, u64)> {
    let info = match server.info("server").await {
        Ok(info) => info,
        // Without the right to ask, one server is taken for the same as before.
        Err(error) if !server.is_cluster() && matches!(error.code(), Some("ERR" | "NOPERM")) => {
            [Default::default()].into()
        }
        Err(error) => return Err(error),
    };
    let mut hasher = DefaultHasher::new();
    for (address, info) in &info {
        (address, line(info, "run_id")).hash(&mut hasher);
    }
    if server.is_cluster() {
        let cluster: String = server.ask(redis::cmd("CLUSTER").arg("INFO")).await?;
        line(&cluster, "cluster_current_epoch").hash(&mut hasher);
    }
    Ok((info.into_keys().collect(), hasher.finish()))
}

async fn page(server: &mut Server, address: &str, command: Cmd) -> RedisResult<(String, Vec<Vec<u8>>)> {
    let (Connection::Cluster(cluster), Some((host, port))) = (&mut server.connection, address.rsplit_once(':')) else {
        return server.ask(&command).await;
    };
    let node = SingleNodeRoutingInfo::ByAddress { host: host.to_owned(), port: port.parse().unwrap_or(0) };
    Ok(from_redis_value(cluster.route_command(command, RoutingInfo::SingleNode(node)).await?)?)
}

/// A pattern for keys that begin with exactly these bytes.
fn pattern(prefix: &[u8]) -> Vec<u8> {
    let escaped = prefix.iter().flat_map(|byte| b"*?[]\\".contains(byte).then_some(b'\\').into_iter().chain([*byte]));
    escaped.chain(*b"*").collect()
}

//! Presents the region as a Redis primary with replicas: `ROLE`, `WAIT`, and the requests of clients that are
//! configured with Sentinels. Every node serves every session, so `ROLE` says that it is the primary; Sentinel clients all get
//! [the same one](crate::primary).

use super::{
    cluster::{name_of, place},
    none,
};
use crate::{
    call::Call,
    command_plan::{Plan, Planned},
    command_table::{GENERIC, NO_KEYS, SERVER, Spec, flag::*},
    error::Error,
    reply::Reply,
};
use sojourn_cluster::backend::Topology;
use sojourn_core::{NodeId, region::Member};

const FLAGS: u32 = NOSCRIPT | LOADING | STALE;

pub const COMMANDS: &[Spec] = &[
    SERVER.command("role", 1, role).flags(FLAGS | FAST).docs(
        "2.8.12",
        "",
        "Returns the replication role: every node accepts writes.",
    ),
    GENERIC.command("wait", 3, wait).flags(NOSCRIPT | BARRIER).keys(NO_KEYS).docs(
        "3.0.0",
        "numreplicas timeout",
        "Returns how many other nodes have every acknowledged write on disk: the quorum size minus one.",
    ),
    SERVER
        .parent("sentinel", "2.8.0", "A container for Sentinel commands that clients use to discover the primary.")
        .subcommands(SENTINEL),
];

const SENTINEL: &[Spec] = &[
    SERVER.command("sentinel|get-master-addr-by-name", 3, master_address).flags(FLAGS).docs(
        "2.8.0",
        "name",
        "Returns the address of the node to use, for any master name.",
    ),
    SERVER.command("sentinel|masters", 2, masters).flags(FLAGS).docs("2.8.0", "", "Describes the node to use."),
    SERVER.command("sentinel|master", 3, master).flags(FLAGS).docs("2.8.0", "name", "Describes the node to use."),
    SERVER.command("sentinel|sentinels", 3, sentinels).flags(FLAGS).docs("2.8.0", "name", "Describes the other nodes."),
    SERVER.command("sentinel|replicas", 3, none).flags(FLAGS).docs(
        "5.0.0",
        "name",
        "Returns an empty list: every node accepts writes.",
    ),
    SERVER.command("sentinel|slaves", 3, none).flags(FLAGS).docs(
        "2.8.0",
        "name",
        "Returns an empty list: every node accepts writes.",
    ),
];

/// The other nodes of the region.
pub fn others(topology: &Topology) -> Vec<&Member> {
    topology.region.members.values().filter(|member| member.id != topology.this_node).collect()
}

fn role(call: &mut Call<'_>) -> Planned {
    let topology = call.server.topology();
    let others = others(&topology);
    let offset: u64 = topology.shards.values().filter_map(|place| place.applied).sum();
    call.reply.array(3);
    call.reply.bulk(b"master");
    call.reply.count(offset);
    call.reply.array(others.len());
    for member in others {
        let (host, port) = place(&member.addresses.resp);
        call.reply.bulks([host, &port.to_string(), &offset.to_string()].iter());
    }
    Ok(Plan::Done)
}

/// All writes before this one were acknowledged, so a quorum has them. The reply is the quorum of the shard with the
/// fewest replicas, without this node.
fn wait(call: &mut Call<'_>) -> Planned {
    let (_, timeout) = (call.integer(1)?, call.integer(2)?);
    if timeout < 0 {
        return Err(Error::new("ERR timeout is negative"));
    }
    let topology = call.server.topology();
    let fewest = topology.shards.values().map(|place| place.voters.len()).min().unwrap_or(0);
    call.reply.count(fewest as u64 / 2);
    Ok(Plan::Done)
}

/// The address and the number of the primary. A node that does not know the region yet names the address at which it was asked.
fn primary(call: &Call<'_>, name: &[u8]) -> ((String, u16), NodeId) {
    match call.server.primary.named(call.server, name) {
        Some(member) => {
            let (host, port) = place(&member.addresses.resp);
            ((host.to_owned(), port), member.id)
        }
        None => {
            let local = call.session.client.local;
            ((local.ip().to_string(), local.port()), call.server.topology().this_node)
        }
    }
}

fn master_address(call: &mut Call<'_>) -> Planned {
    let ((host, port), _) = primary(call, call.args.at(2));
    call.reply.bulks([host, port.to_string()].iter());
    Ok(Plan::Done)
}

/// Some clients, such as redis-py, look for their primary in this list. The others ask for it by its name.
fn masters(call: &mut Call<'_>) -> Planned {
    let server = call.server;
    call.reply.array(server.options.primaries.len());
    server.options.primaries.iter().for_each(|name| tell_master(call, name.as_bytes()));
    Ok(Plan::Done)
}

fn master(call: &mut Call<'_>) -> Planned {
    tell_master(call, call.args.at(2));
    Ok(Plan::Done)
}

/// Describes the primary with all fields that a Sentinel tells of one.
fn tell_master(call: &mut Call<'_>, name: &[u8]) {
    let topology = call.server.topology();
    let ((host, port), primary) = primary(call, name);
    let (nodes, others) = (topology.region.members.len(), others(&topology).len());
    let term = topology.shards.values().map(|place| place.term).max();
    let uptime_ms = call.server.stats.uptime().as_millis();
    let id = name_of(&topology, primary);
    let more: &[(&str, &str)] = &[
        ("link-pending-commands", "0"),
        ("link-refcount", "1"),
        ("last-ping-sent", "0"),
        ("last-ok-ping-reply", "0"),
        ("last-ping-reply", "0"),
        ("info-refresh", "0"),
        ("role-reported", "master"),
        ("role-reported-time", &uptime_ms.to_string()),
        ("config-epoch", &term.unwrap_or(0).to_string()),
        ("num-slaves", "0"),
        ("num-other-sentinels", &others.to_string()),
        ("quorum", &(nodes / 2 + 1).to_string()),
        // Settings that Sentinels have, with their defaults: the region elects leaders by itself.
        ("down-after-milliseconds", "30000"),
        ("failover-timeout", "180000"),
        ("parallel-syncs", "1"),
    ];
    tell_instance(call.reply, name, (host.as_str(), port), &id, "master", more);
}

fn sentinels(call: &mut Call<'_>) -> Planned {
    let topology = call.server.topology();
    let others = others(&topology);
    let more: &[(&str, &str)] = &[("num-other-sentinels", &others.len().to_string())];
    call.reply.array(others.len());
    for member in others {
        let id = name_of(&topology, member.id);
        tell_instance(call.reply, member.name.as_bytes(), place(&member.addresses.resp), &id, "sentinel", more);
    }
    Ok(Plan::Done)
}

fn tell_instance(reply: &mut Reply, name: &[u8], place: (&str, u16), id: &str, flags: &str, more: &[(&str, &str)]) {
    let (host, port) = (place.0, place.1.to_string());
    let parts = [("ip", host), ("port", port.as_str()), ("runid", id), ("flags", flags)];
    reply.map(1 + parts.len() + more.len());
    reply.named("name").bulk(name);
    for (part, value) in parts.iter().chain(more) {
        reply.named(part).bulk(value.as_bytes());
    }
}

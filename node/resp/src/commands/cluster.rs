//! The `CLUSTER` commands: the region as a Redis Cluster, for clients that send each command to the leader of its
//! slot.
//!
//! In cluster mode, a listener answers `-MOVED` for slots that another node leads. Otherwise every node serves every
//! slot, and these commands still report the actual leaders. A node that leads several shards appears as one primary
//! with all their slots. In a Redis Cluster, a node is either a primary or a replica. So a replica's node is reported
//! only if it leads no shard at all: clients that prefer to read from replicas send `READONLY` to replicas, but not
//! to nodes that they know as primaries.

use super::{Help, help};
use crate::{
    call::Call,
    command_plan::{Plan, Planned, tell_total},
    command_table::{CLUSTER, Spec, flag::*},
    error::Error,
    reply::Reply,
    server::Server,
};
use sojourn_cluster::backend::{Read, Topology};
use sojourn_core::{NodeId, Query, ShardId, Slot, region::Member};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

const FLAGS: u32 = LOADING | STALE;

/// What Redis answers if it is no cluster.
const NO_CLUSTER: Error = Error::new("ERR This instance has cluster support disabled");

/// How StackExchange.Redis begins the name that it gives for `CLIENT SETINFO`.
const STACK_EXCHANGE: &str = "SE.Redis";

pub const COMMANDS: &[Spec] = &[
    CLUSTER.parent("cluster", "3.0.0", "A container for Redis Cluster commands.").subcommands(SUBCOMMANDS),
    CLUSTER.command("readonly", 1, |call| set_readonly(call, true)).flags(FLAGS | FAST).docs(
        "3.0.0",
        "",
        "Lets this connection read from slots that other nodes lead, without -MOVED redirects.",
    ),
    CLUSTER.command("readwrite", 1, |call| set_readonly(call, false)).flags(FLAGS | FAST).docs(
        "3.0.0",
        "",
        "Disables READONLY mode.",
    ),
    CLUSTER.command("asking", 1, |call| call.ok()).flags(FAST).docs(
        "3.0.0",
        "",
        "Has no effect: nodes never reply with -ASK.",
    ),
];

const SUBCOMMANDS: &[Spec] = &[
    CLUSTER.command("cluster|slots", 2, slots).flags(FLAGS).docs(
        "3.0.0",
        "",
        "Returns the mapping of slot ranges to nodes.",
    ),
    CLUSTER.command("cluster|shards", 2, shards).flags(FLAGS).docs(
        "7.0.0",
        "",
        "Returns the slots and nodes of each shard.",
    ),
    CLUSTER.command("cluster|nodes", 2, nodes).flags(FLAGS).docs(
        "3.0.0",
        "",
        "Returns the nodes and their slots as text.",
    ),
    CLUSTER.command("cluster|info", 2, info).flags(FLAGS).docs("3.0.0", "", "Returns the cluster's state as text."),
    CLUSTER.command("cluster|myid", 2, my_id).flags(FLAGS).docs("3.0.0", "", "Returns this node's name."),
    CLUSTER.command("cluster|keyslot", 3, key_slot).flags(FLAGS).docs("3.0.0", "key", "Returns the slot of a key."),
    CLUSTER.command("cluster|countkeysinslot", 3, count_keys_in_slot).flags(FLAGS).docs(
        "3.0.0",
        "slot",
        "Counts the keys of the namespace in a slot.",
    ),
    CLUSTER.help("cluster|help", "5.0.0", |call| help(call, CLUSTER_HELP)),
];

/// A node's id in the form of Redis Cluster: 40 hexadecimal digits, made of the world's number and the node's number.
pub fn name_of(topology: &Topology, node: NodeId) -> String {
    format!("{:032x}{:08x}", topology.region.world, node.0)
}

/// Splits an address into host and port, without the brackets around an IPv6 address.
pub fn place(address: &str) -> (&str, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    (host, port.parse().unwrap_or(0))
}

/// The primary of a shard, see [`Server::node_for`], then its replicas on nodes that are no shard's primary.
fn holders<'a>(server: &Server, topology: &'a Topology, shard: ShardId) -> Vec<&'a Member> {
    let Some(primary) = server.node_for(topology, shard) else { return Vec::new() };
    let others = topology.shards.get(&shard).map(|place| place.voters.as_slice()).unwrap_or_default();
    let primaries = || topology.shards.keys().filter_map(|shard| server.node_for(topology, *shard));
    let others = others.iter().filter(|node| primaries().all(|primary| primary.id != **node));
    let others = others.filter_map(|node| topology.region.members.get(node));
    std::iter::once(primary).chain(others).collect()
}

fn slots(call: &mut Call<'_>) -> Planned {
    let topology = call.server.topology();
    let ranges = topology.slots().ranges().into_iter();
    let ranges = ranges.map(|(first, last, shard)| (first, last, holders(call.server, &topology, shard)));
    let served: Vec<_> = ranges.filter(|(.., holders)| !holders.is_empty()).collect();
    call.reply.array(served.len());
    for (first, last, holders) in served {
        call.reply.array(2 + holders.len());
        call.reply.integer(first.into());
        call.reply.integer(last.into());
        for member in holders {
            let (host, port) = place(&member.addresses.resp);
            call.reply.array(4);
            call.reply.bulk(host.as_bytes());
            call.reply.integer(port.into());
            call.reply.bulk(name_of(&topology, member.id).as_bytes());
            // Additional host names: there are none.
            call.reply.array(0);
        }
    }
    Ok(Plan::Done)
}

fn shards(call: &mut Call<'_>) -> Planned {
    let topology = call.server.topology();
    let mut shards: BTreeMap<ShardId, Vec<(u16, u16)>> = BTreeMap::new();
    for (first, last, shard) in topology.slots().ranges() {
        shards.entry(shard).or_default().push((first, last));
    }
    call.reply.array(shards.len());
    for (shard, ranges) in shards {
        call.reply.map(2);
        call.reply.named("slots").array(ranges.len() * 2);
        for (first, last) in ranges {
            call.reply.integer(first.into());
            call.reply.integer(last.into());
        }
        call.reply.bulk(b"nodes");
        let holders = holders(call.server, &topology, shard);
        call.reply.array(holders.len());
        for (at, member) in holders.into_iter().enumerate() {
            tell_shard_node(call.reply, &topology, member, at == 0);
        }
    }
    Ok(Plan::Done)
}

fn tell_shard_node(reply: &mut Reply, topology: &Topology, member: &Member, leads: bool) {
    let (host, port) = place(&member.addresses.resp);
    reply.map(7);
    reply.named("id").bulk(name_of(topology, member.id).as_bytes());
    reply.named("ip").bulk(host.as_bytes());
    reply.named("endpoint").bulk(host.as_bytes());
    reply.named("port").integer(port.into());
    reply.named("role").bulk(if leads { b"master" } else { b"replica" });
    reply.named("replication-offset").integer(0);
    reply.named("health").bulk(b"online");
}

fn nodes(call: &mut Call<'_>) -> Planned {
    // It asks every server, and takes one that answers for a cluster: it refuses databases other than 0 then, and commands on keys
    // of several slots.
    if !call.server.options.cluster && call.session.client.details.lock().library.starts_with(STACK_EXCHANGE) {
        return Err(NO_CLUSTER);
    }
    let topology = call.server.topology();
    let ranges = topology.slots().ranges();
    let mut text = String::new();
    for member in topology.region.members.values() {
        let (host, port) = place(&member.addresses.resp);
        let (_, peers_port) = place(&member.addresses.peers);
        let myself = if member.id == topology.this_node { "myself," } else { "" };
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "{} {host}:{port}@{peers_port} {myself}master - 0 0 {} connected",
            name_of(&topology, member.id),
            member.id.0
        );
        let led = |shard: &ShardId| call.server.node_for(&topology, *shard).is_some_and(|node| node.id == member.id);
        for (first, last, _) in ranges.iter().filter(|(.., shard)| led(shard)) {
            let _ = if first == last { write!(text, " {first}") } else { write!(text, " {first}-{last}") };
        }
        text.push('\n');
    }
    call.reply.verbatim(&text);
    Ok(Plan::Done)
}

fn info(call: &mut Call<'_>) -> Planned {
    let topology = call.server.topology();
    let ranges = topology.slots().ranges();
    let slots = |(first, last, _): &(u16, u16, ShardId)| u32::from(last - first) + 1;
    let assigned: u32 = ranges.iter().map(slots).sum();
    let served: u32 = ranges.iter().filter(|(.., shard)| topology.leader(*shard).is_some()).map(slots).sum();
    let leaders: BTreeSet<_> = topology.shards.values().filter_map(|place| place.leader).collect();
    let term = topology.shards.values().map(|place| place.term).max().unwrap_or(0);
    let lines = [
        ("cluster_state", if served == assigned { "ok" } else { "fail" }.to_owned()),
        ("cluster_slots_assigned", assigned.to_string()),
        ("cluster_slots_ok", served.to_string()),
        ("cluster_slots_pfail", "0".to_owned()),
        ("cluster_slots_fail", (assigned - served).to_string()),
        ("cluster_known_nodes", topology.region.members.len().to_string()),
        ("cluster_size", leaders.len().to_string()),
        ("cluster_current_epoch", term.to_string()),
        ("cluster_my_epoch", term.to_string()),
    ];
    let text: String = lines.iter().map(|(name, value)| format!("{name}:{value}\r\n")).collect();
    call.reply.verbatim(&text);
    Ok(Plan::Done)
}

fn my_id(call: &mut Call<'_>) -> Planned {
    let topology = call.server.topology();
    call.reply.bulk(name_of(&topology, topology.this_node).as_bytes());
    Ok(Plan::Done)
}

fn key_slot(call: &mut Call<'_>) -> Planned {
    call.reply.integer(Slot::of(call.args.at(2)).number().into());
    Ok(Plan::Done)
}

fn count_keys_in_slot(call: &mut Call<'_>) -> Planned {
    let slot = u16::try_from(call.integer(2)?).ok().and_then(Slot::new).ok_or(Error::new("ERR Invalid slot"))?;
    let query = Query::CountSlot { slot, namespace: call.namespace()?.id };
    Ok(Plan::reads(vec![Read { shard: None, query }], tell_total))
}

fn set_readonly(call: &mut Call<'_>, readonly: bool) -> Planned {
    call.session.client.details.lock().readonly = readonly;
    call.session.reads_anywhere = readonly;
    call.ok()
}

const CLUSTER_HELP: Help = &[
    ("COUNTKEYSINSLOT <slot>", "Return the number of keys in <slot>."),
    ("INFO", "Return information about the cluster."),
    ("KEYSLOT <key>", "Return the hash slot for <key>."),
    ("MYID", "Return the node id."),
    ("NODES", "Return cluster configuration seen by node."),
    ("SHARDS", "Return information about slot range mappings and the nodes associated with them."),
    ("SLOTS", "Return information about slots range mappings."),
];

#[cfg(test)]
mod tests {
    use super::place;

    #[test]
    fn addresses_fall_into_host_and_port() {
        assert_eq!(place("127.0.0.1:7401"), ("127.0.0.1", 7401));
        assert_eq!(place("[::1]:7401"), ("::1", 7401));
        assert_eq!(place("nowhere"), ("nowhere", 0));
    }
}

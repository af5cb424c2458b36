//! The rows of the report: each trouble, and what users may notice of it.

use super::{
    apps::App,
    contract::Contract,
    fault::{Fault, Fault::*, Links, Nodes},
    load::{Noise, Sessions},
    network::{
        Disconnect::{Forget, Reset},
        Impairment::{Cut, DelayMs, Loss, Mbit, Mtu},
    },
};

#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub name: &'static str,
    pub text: &'static str,
    /// They happen together.
    pub faults: &'static [Fault],
    pub seconds: u64,
    pub contract: Contract,
    pub target: Target,
    /// Whether the cluster begins as one region, and the others are added before the drill.
    pub is_grown: bool,
    /// Each user draws one.
    pub apps: &'static [App],
}

/// The node at which a fault happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The one that the seed draws.
    Drawn,
    /// The leader of the largest shard in the drawn region. Users would hardly notice another node.
    ShardLeader,
    ControlLeader,
}

const fn row(
    name: &'static str,
    seconds: u64,
    faults: &'static [Fault],
    contract: Contract,
    text: &'static str,
) -> Row {
    Row { name, text, faults, seconds, contract, target: Target::ShardLeader, is_grown: false, apps: App::MIX }
}

const fn at_control_leader(row: Row) -> Row {
    Row { target: Target::ControlLeader, ..row }
}

const fn grown(row: Row) -> Row {
    Row { is_grown: true, ..row }
}

/// A returning region races its own users, and too few of the usual ones have a lock to lose that race.
const fn with_locks(row: Row) -> Row {
    Row { apps: App::LOCKS, ..row }
}

const CUT_OFF: &[Fault] = &[Impair(Links::Region, Cut)];
const WAN_DOWN: &[Fault] = &[Impair(Links::Wan, Cut)];

/// The rows of the availability contract, which run by default.
#[rustfmt::skip]
pub const CONTRACT: &[Row] = &[
    row("nothing", 2, &[Nothing], Contract::UNNOTICED, "nothing"),
    row("packet-loss", 10, &[Impair(Links::Wan, Loss(0.01))], Contract::WAIT, "all links drop 1 % of packets"),
    row("slow-link", 15, &[Impair(Links::Wan, Mbit(10)), Bulk(15)], Contract::BACKLOG, "links of 10 Mbit/s get a backlog of 15 MB"),
    row("large-packets", 14, &[Impair(Links::Pair, Mtu(1200)), Bulk(1)], Contract::WAIT, "a link drops packets above 1200 bytes"),
    with_locks(row("cut-5s-locks", 5, &[Impair(Links::Region, Cut), Bulk(4)], Contract::WAIT_OR_FAIL_OVER, "a region is cut off for 5 s with 4 MB to reconcile, and all saves check a lock")),
    row("slow-dns", 8, &[SlowDns, Drop(Links::Region, Reset)], Contract::WAIT, "DNS takes 1.2 s while a region reconnects"),
    row("slow-dns-local", 8, &[SlowDns, Drop(Links::LocalPeers, Reset)], Contract::WAIT, "DNS takes 1.2 s while a node reconnects to its region"),
    row("firewall", 8, &[Drop(Links::Region, Forget)], Contract::WAIT, "a region's firewall forgets all connections"),
    row("cut-2s", 2, CUT_OFF, Contract::WAIT, "a region is cut off for 2 s"),
    row("node-killed", 5, &[Kill(Nodes::One)], Contract::NODE_LOSS, "a node is killed"),
    row("node-isolated", 8, &[Impair(Links::LocalPeers, Cut)], Contract::NODE_ISOLATION, "a node loses the others of its region"),
    row("local-link", 8, &[Impair(Links::LocalPair, Cut)], Contract::NODE_LOSS, "a link inside a region breaks"),
    row("zone", 6, &[Impair(Links::Zone, Cut), Kill(Nodes::Zone)], Contract::NODE_LOSS, "one of a region's three zones goes dark"),
    row("cut-4s", 4, CUT_OFF, Contract::WAIT_OR_FAIL_OVER, "a region is cut off for 4 s"),
    row("cut-5s", 5, CUT_OFF, Contract::WAIT_OR_FAIL_OVER, "a region is cut off for 5 s"),
    with_locks(row("cut-6s", 6, CUT_OFF, Contract::WAIT_OR_FAIL_OVER, "a region is cut off for 6 s, and all saves check a lock")),
    row("wan-6s", 6, WAN_DOWN, Contract::WAIT_OR_FAIL_OVER, "all links are down for 6 s"),
    row("cut-16s", 16, CUT_OFF, Contract::REGION_LOSS, "a region is lost: partitioned"),
    row("wan-12s", 12, WAN_DOWN, Contract::LONG_OUTAGE, "all links are down for 12 s"),
    row("region-killed", 10, &[Kill(Nodes::Region)], Contract::REGION_LOSS, "a region is lost: killed"),
    row("no-quorum", 17, &[Kill(Nodes::Majority)], Contract::PARTIAL_LOSS, "a region is lost: no quorum"),
    row("stalled-disks", 17, &[StalledDisks], Contract::PARTIAL_LOSS, "a region is lost: each sync takes 5 s"),
    row("cannot-receive", 17, &[Impair(Links::Inbound, Cut)], Contract::PARTIAL_LOSS, "a region is lost: it can send but not receive"),
    row("planned-failover", 2, &[PlannedFailover], Contract::WAIT_OR_FAIL_OVER, "`region failover` of a region that runs, then `region failback`"),
    row("rolling-restart", 0, &[Restart(Nodes::Region)], Contract::WAIT, "each node of a region is restarted"),
    row("overload", 10, &[Spike(Sessions::New)], Contract::OVERLOAD, "new sessions arrive at five times the capacity for 10 s"),
    row("overload-saves", 10, &[Spike(Sessions::Existing)], Contract::OVERLOAD_BY_SAVES, "existing sessions are saved at five times the capacity for 10 s"),
    row("noisy-scripts", 6, &[Neighbour(Noise::Scripts)], Contract::UNNOTICED, "another namespace runs slow scripts"),
    row("noisy-scans", 6, &[Neighbour(Noise::Scans)], Contract::UNNOTICED, "another namespace scans 20 000 keys"),
    row("noisy-flood", 6, &[Neighbour(Noise::Flood)], Contract::UNNOTICED, "another namespace floods"),
    grown(row("grown", 16, CUT_OFF, Contract::REGION_LOSS, "a cluster that began as one region loses one: partitioned")),
];

/// Variants and routine operations, each held to the nearest row of the contract.
#[rustfmt::skip]
pub const FURTHER: &[Row] = &[
    row("link-cut", 12, &[Impair(Links::Pair, Cut)], Contract::WAIT, "a link is cut for 12 s"),
    row("link-one-way", 12, &[Impair(Links::OneWay, Cut)], Contract::WAIT, "a link is cut one way for 12 s"),
    row("large-packets-region", 20, &[Impair(Links::Region, Mtu(1200)), Bulk(1)], Contract::WAIT, "all links of a region drop packets above 1200 bytes"),
    row("link-reset", 1, &[Drop(Links::Pair, Reset)], Contract::WAIT, "the connections of a link break"),
    row("high-latency", 10, &[Impair(Links::Wan, DelayMs(400))], Contract::WAIT, "all links slow down to 400 ms for 10 s"),
    row("local-loss", 6, &[Impair(Links::LocalPeers, Loss(0.01))], Contract::WAIT, "a node's local links drop 1 % of packets"),
    row("node-stopped", 3, &[Restart(Nodes::One)], Contract::NODE_LOSS, "a node gets SIGTERM"),
    row("node-reloaded", 1, &[Reload], Contract::UNNOTICED, "a node gets SIGHUP"),
    row("node-frozen", 4, &[Freeze(Nodes::One)], Contract::NODE_LOSS, "a node is frozen for 4 s"),
    row("wrong-clock", 4, &[WrongClock], Contract::NODE_LOSS, "a clock is an hour off for 4 s"),
    row("leader-transfer", 1, &[TransferLeader], Contract::NODE_LOSS, "a shard gets another leader"),
    row("session-moves", 1, &[MoveSessions], Contract::WAIT, "sessions move to another region"),
    row("add-shards", 5, &[AddShards(8)], Contract::WAIT, "a region grows from four shards to eight, and a leader is killed meanwhile"),
    row("drain", 5, &[Drain], Contract::WAIT, "a region is drained for 5 s"),
    at_control_leader(row("control-leader", 6, &[Kill(Nodes::One)], Contract::NODE_LOSS, "the control leader is killed")),
    row("region-paused", 2, &[Freeze(Nodes::Region)], Contract::WAIT, "a region is frozen for 2 s"),
    row("region-paused-4s", 4, &[Freeze(Nodes::Region)], Contract::WAIT_OR_FAIL_OVER, "a region is frozen for 4 s"),
    at_control_leader(row("control-region", 10, &[Kill(Nodes::Region)], Contract::REGION_LOSS, "a region is lost: killed with the control leader")),
    row("region-frozen", 12, &[Freeze(Nodes::Region)], Contract::REGION_LOSS, "a region is lost: frozen"),
    row("flapping", 0, &[Flap], Contract::UNSTABLE_REGION, "a region is lost: flapping"),
    row("killed-twice", 0, &[KillTwice], Contract::UNSTABLE_REGION, "a region is lost twice, and fails back by itself"),
    row("bulk-write", 0, &[Bulk(100)], Contract::WAIT, "100 MB are written at once"),
    row("full-disk", 3, &[FullDisk(100)], Contract::FULL_DISK, "100 MB are written while a disk is full"),
    row("upgrade", 0, &[Upgrade], Contract::WAIT, "each node is upgraded, and the upgrade is finalized"),
];

pub fn all() -> impl Iterator<Item = &'static Row> {
    CONTRACT.iter().chain(FURTHER)
}

//! `sojourn cluster`: shows and changes the region's nodes and Raft groups.

mod add_shards;
mod drain;
mod ok_to_stop;
mod remains;
mod witness;

use super::{
    client::{Client, NodeArgs},
    consent::PlanArgs,
    doctor::problems,
    output::{self, joined, or_dash, table},
    rebalance::{self, RebalanceArgs},
    slots::{self, MoveSlotsArgs, SpreadArgs},
    upgrade::{self, UpgradeArgs},
    watch::Shown,
};
use clap::{Args, Subcommand};
use sojourn_admin::{
    api::{AddMember, Added, Addresses, Member, Replica, Status, Transfer, WhatIf},
    operations,
};
use sojourn_core::clock::is_off;
use sojourn_gateway::notation::about;

/// Inspect and manage the nodes, shards and Raft groups of one region.
#[derive(Debug, Args)]
pub struct ClusterArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Show each Raft group with its leader, followers and replication lag
    Status(Shown),
    /// Show each node with its state, leaderships and addresses
    Members(Shown),
    /// Reserve a node id for a new node
    ///
    /// The output shows how to start the node on its machine.
    AddNode {
        /// Name of the new node, such as na-3
        name: String,
        /// Its advertised address for other nodes
        #[arg(long, value_name = "HOST:PORT")]
        peers: String,
        /// Its advertised address for Redis clients
        #[arg(long, value_name = "HOST:PORT")]
        resp: String,
        /// Its advertised address for gRPC clients
        #[arg(long, value_name = "HOST:PORT")]
        grpc: String,
        /// Its advertised address for health probes and the admin API
        #[arg(long, value_name = "HOST:PORT")]
        http: String,
        #[command(flatten)]
        plan: PlanArgs,
    },
    /// Move leaders and replicas off a node, so that it can be stopped or removed
    ///
    /// Leadership moves immediately. Replicas move only if other nodes can take them. The command first prints what
    /// will move and what will stay.
    Drain(drain::DrainArgs),
    /// Show the progress of rebalancing between nodes and shards; pause, resume or throttle it
    Rebalance(RebalanceArgs),
    /// Move slots from one shard to another (online resharding)
    MoveSlots(MoveSlotsArgs),
    /// Spread the slots over a number of shards; nodes with more threads can serve more shards in parallel
    Spread(SpreadArgs),
    /// Add shards to the running region, and spread the slots over all of them
    ///
    /// The region finishes the work by itself. Run the command again to follow it, or to resume after an error or a cancelled
    /// move. Shards cannot be removed.
    AddShards(add_shards::AddShardsArgs),
    /// Recommend a node count for the region's current load, for autoscalers
    Advice(Shown),
    /// Print the order in which to restart the nodes in a rolling restart
    RestartPlan(Shown),
    /// Check whether the contacted node can be stopped now without losing quorum
    OkToStop(ok_to_stop::OkToStopArgs),
    /// Show the status of a rolling upgrade, or finalize it
    Upgrade(UpgradeArgs),
    /// Permanently remove a drained node from the region
    RemoveNode(drain::RemoveArgs),
    /// Drain nodes, wait until they hold nothing, and remove them
    ///
    /// It skips names that are not members, so it can be repeated. It stops at a node whose replicas no other node can take.
    Decommission(drain::DecommissionArgs),
    /// Transfer the leadership of a Raft group to another node
    TransferLeader {
        /// `system`, or a shard number
        group: String,
        /// Name or id of the new leader
        to: String,
    },
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: ClusterArgs) -> anyhow::Result<()> {
    let client = Client::new(&args.node);
    match args.act {
        Act::Status(shown) => shown.run(&client, Client::status, groups).await,
        Act::Members(shown) => shown.run(&client, Client::status, members).await,
        Act::AddNode { name, plan, .. } if plan.dry_run => {
            let what_if = WhatIf { joining: Some(name), ..WhatIf::default() };
            let moves = client.call(operations::plan_rebalance(&what_if)).await?;
            plan.print(&moves, rebalance::page)
        }
        Act::AddNode { name, peers, resp, grpc, http, plan: _ } => {
            let body = AddMember { node: name.clone(), addresses: Addresses { peers, resp, grpc, http } };
            let Added { id } = client.call(operations::add_node(&body)).await?;
            output::print(&format!(
                "{name} will be node {id}. Start it on its machine, with TLS certificates or `--insecure` to match \
                 the other nodes:\n  {}\n",
                joining(&client, &name, &body.addresses).await?
            ))
        }
        Act::Drain(args) => drain::drain(&client, args).await,
        Act::Rebalance(args) => rebalance::run(&client, args).await,
        Act::MoveSlots(args) => slots::run(&client, args).await,
        Act::Spread(args) => slots::spread(&client, args).await,
        Act::AddShards(args) => add_shards::run(&client, args).await,
        Act::Advice(shown) => rebalance::advise(&client, shown).await,
        Act::RestartPlan(shown) => upgrade::plan(&client, shown).await,
        Act::OkToStop(args) => match ok_to_stop::run(&client, args).await {
            Err(error) if witness::was_asked(&error) => witness::ok_to_stop(&client, args).await,
            done => done,
        },
        Act::Upgrade(args) => upgrade::run(&client, args).await,
        Act::RemoveNode(args) => drain::remove(&client, args).await,
        Act::Decommission(args) => drain::decommission(&client, args).await,
        Act::TransferLeader { group, to } => {
            let to = drain::member(&client.status().await?, &to).map_or(to, |member| member.node.clone());
            let body = Transfer { group: group.clone(), to: to.clone() };
            client.call(operations::transfer_leadership(&body)).await?;
            output::print(&format!("{to} leads {}\n", group_label(&group)))
        }
    }
}

/// The command that starts a node whose number was reserved.
async fn joining(client: &Client, name: &str, addresses: &Addresses) -> anyhow::Result<String> {
    let Addresses { peers, resp, grpc, http } = addresses;
    let status = client.status().await?;
    let running = status.members.iter().find(|member| member.state == "ready" && member.node != name);
    let join = running.map_or("HOST:PORT", |member| member.addresses.peers.as_str());
    Ok(format!("sojourn serve --join {join} --node-name {name} --members {name}={peers}/{resp}/{grpc}/{http}"))
}

fn groups(status: &Status) -> String {
    let columns = ["GROUP", "LEADER", ">TERM", ">ENTRIES", ">SLOTS", "FOLLOWERS"];
    let rows = status.groups.iter().map(|group| {
        let followers: Vec<String> = group
            .replicas
            .iter()
            .filter(|replica| Some(&replica.node) != group.leader.as_ref())
            .map(follower)
            .collect();
        vec![
            group_label(&group.group),
            group.leader.clone().unwrap_or_else(|| "none".to_owned()),
            group.term.to_string(),
            or_dash(group.last.map(|last| (last + 1).to_string())),
            or_dash(group.slots),
            followers.join(", "),
        ]
    });
    let under_way = remains::lines(status) + &slots::moves(&status.slot_moves);
    format!("{}{under_way}\n{}", headline(status), table(&columns, rows))
}

fn headline(status: &Status) -> String {
    let is_up = |member: &&Member| member.state == "ready";
    let up = status.members.iter().filter(is_up).count();
    let others = status.members.iter().filter(|member| !is_up(member)).map(|member| member.node.as_str());
    let others: Vec<&str> = others.collect();
    let without: Vec<String> =
        status.groups.iter().filter(|group| group.leader.is_none()).map(|group| group_label(&group.group)).collect();
    let said = |what: &str, names: String| if names.is_empty() { names } else { format!("; {what} {names}") };
    let trouble = said("not ready:", others.join(", ")) + &said("no leader for", without.join(", "));
    let found = problems(status.findings.iter().map(|alert| &alert.finding));
    let gap = if found.is_empty() { "" } else { "\n" };
    format!("Region {}: {up} of {} nodes ready{trouble}\n{gap}{found}", status.region, status.members.len())
}

/// What a group is called in texts.
pub(super) fn group_label(group: &str) -> String {
    if group == "system" { group.to_owned() } else { format!("shard {group}") }
}

/// A replica counts as silent after this time. Heartbeats are far more frequent.
const SILENT_MS_MAX: u64 = 1_000;

fn follower(replica: &Replica) -> String {
    let Replica { node, votes, applied: _, behind_entries, silent_ms } = replica;
    let mut notes = Vec::new();
    if !votes {
        notes.push("learner".to_owned());
    }
    if let Some(behind) = behind_entries.filter(|behind| *behind > 0) {
        notes.push(format!("{behind} behind"));
    }
    if let Some(silent) = silent_ms.filter(|silent| *silent > SILENT_MS_MAX) {
        notes.push(format!("no contact for {}", about(silent)));
    }
    if notes.is_empty() { node.clone() } else { format!("{node} ({})", notes.join(", ")) }
}

fn members(status: &Status) -> String {
    let has_zones = !status.zones().is_empty();
    let mut columns =
        vec!["NODE", ">ID", "STATE", ">UP", ">CPU", "LEADS", ">VOTES", "DISK", "REDIS CLIENTS", "GRPC", "HTTP"];
    columns.extend(has_zones.then_some("ZONE"));
    let rows = status.members.iter().map(|member| {
        let Member { node, id, draining, addresses, up_ms, busy_percent, leads, votes_in, log, .. } = member;
        let notes = [draining.then(|| "draining".to_owned()), member.clock_ahead_ms.and_then(wrong_clock)];
        let state = notes.into_iter().flatten().fold(member.state.clone(), |state, note| format!("{state}, {note}"));
        let mut row = vec![
            node.clone(),
            id.to_string(),
            state,
            or_dash(up_ms.map(about)),
            or_dash(busy_percent.map(|busy| format!("{busy:.1} %"))),
            joined(leads, " "),
            votes_in.len().to_string(),
            or_dash(log.map(|log| if log.space_refused { "full" } else { "ok" }.to_owned())),
            addresses.resp.clone(),
            addresses.grpc.clone(),
            addresses.http.clone(),
        ];
        row.extend(has_zones.then(|| or_dash(member.zone.clone())));
        row
    });
    format!("{}\n{}", headline(status), table(&columns, rows))
}

/// What is said of a node whose clock is too far off for it to lead anything.
fn wrong_clock(ahead_ms: i64) -> Option<String> {
    let side = if ahead_ms > 0 { "ahead" } else { "behind" };
    is_off(ahead_ms).then(|| format!("clock {} {side}", about(ahead_ms.unsigned_abs())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_admin::api::Group;

    fn status() -> Status {
        let member = |node: &str, id, state: &str| Member {
            node: node.to_owned(),
            id,
            state: state.to_owned(),
            addresses: Addresses {
                peers: "a:3".to_owned(),
                resp: "a:1".to_owned(),
                grpc: "a:0".to_owned(),
                http: "a:2".to_owned(),
            },
            up_ms: (state != "down").then_some(61_000),
            clock_ahead_ms: Some(3),
            votes_in: vec!["0".to_owned()],
            ..Member::default()
        };
        let replica = |node: &str, behind_entries, silent_ms| Replica {
            node: node.to_owned(),
            votes: true,
            applied: Some(9),
            behind_entries: Some(behind_entries),
            silent_ms: Some(silent_ms),
        };
        Status {
            region: "na".to_owned(),
            members: vec![member("na-0", 1, "ready"), member("na-1", 2, "down")],
            groups: vec![Group {
                group: "0".to_owned(),
                leader: Some("na-0".to_owned()),
                term: 2,
                last: Some(9),
                changing: false,
                slots: Some(4_096),
                replicas: vec![replica("na-0", 0, 0), replica("na-1", 4, 75_000)],
            }],
            ..Status::default()
        }
    }

    #[test]
    fn groups_say_who_lags() {
        let text = groups(&status());
        assert!(text.starts_with("Region na: 1 of 2 nodes ready; not ready: na-1\n"), "{text}");
        assert!(
            text.contains("shard 0  na-0       2       10   4096  na-1 (4 behind, no contact for 1m15s)\n"),
            "{text}"
        );
    }

    #[test]
    fn a_group_without_a_leader_is_the_first_thing_said() {
        let mut status = status();
        status.groups[0].leader = None;
        assert!(groups(&status).starts_with("Region na: 1 of 2 nodes ready; not ready: na-1; no leader for shard 0\n"));
    }

    #[test]
    fn members_line_up() {
        let text = members(&status());
        let lines: Vec<&str> = text.lines().skip(2).collect();
        assert_eq!(lines[0], "NODE  ID  STATE    UP  CPU  LEADS  VOTES  DISK  REDIS CLIENTS  GRPC  HTTP");
        assert_eq!(lines[2], "na-1   2  down      -    -  -          1  -     a:1            a:0   a:2");
    }

    #[test]
    fn a_wrong_clock_is_said() {
        let mut status = status();
        status.members[0].clock_ahead_ms = Some(7_200_000);
        assert!(members(&status).contains("na-0   1  ready, clock 2h ahead  "));
        (status.members[0].draining, status.members[0].clock_ahead_ms) = (true, Some(-90_000));
        assert!(members(&status).contains("  ready, draining, clock 1m30s behind  "));
    }
}

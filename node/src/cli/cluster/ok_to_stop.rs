//! `sojourn cluster ok-to-stop`: whether every Raft group keeps its majority without the node that is asked.

use super::group_label;
use crate::{
    cli::{client::Client, output, upgrade::warn_of_migrations},
    health::thresholds::duration,
};
use anyhow::bail;
use clap::Args;
use sojourn_admin::{
    api::{Member, Regions, Replica, SetStopIntent, Status, StopIntent, Voter},
    operations,
};
use sojourn_consensus::raft::{BEHIND_ENTRIES_MAX, SILENT_MS_MAX};
use sojourn_core::{
    NodeId, RegionId,
    forecast::{Cluster, Event, Outage, predict},
};
use std::time::{Duration, Instant, SystemTime};
use tokio::time::sleep;

/// The pause before the node is asked again.
const PAUSE: Duration = Duration::from_secs(1);

/// Voters of the control group that wait take turns by the clock, for so many seconds each. Else those of all regions would see each
/// other and stop together.
const TURN_SECONDS: u64 = 20;

/// The part of a turn in which one may go. In the rest it stops, and is missed.
const GOING_SECONDS: u64 = 5;

/// How long the node shows an intent, so that it outlasts neither an interrupted command nor a stop that does not follow.
const INTENT_TTL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Args)]
pub struct OkToStopArgs {
    /// Wait until the node can be stopped, and reserve that for 30 s, so that no other node is told so at the same time
    #[arg(long)]
    pub wait: bool,
    /// Then wait this much longer, such as 5s, so that load balancers stop sending clients
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "wait")]
    then: Option<u64>,
    /// Stop waiting once all running nodes of the region have been waiting this long, such as 1m: it is being shut down
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "wait")]
    unless_all_wait: Option<u64>,
}

/// Runs the command.
///
/// # Errors
/// The node is needed, or does not answer.
pub async fn run(client: &Client, OkToStopArgs { wait, then, unless_all_wait }: OkToStopArgs) -> anyhow::Result<()> {
    warn_of_migrations(client).await;
    let then = Duration::from_millis(then.unwrap_or(0));
    let (mut said, mut announced, mut all_wait_since) = (None, None::<Instant>, None);
    loop {
        let (mut status, mut world, mut need) = check(client, wait).await?;
        if wait && need.is_none() {
            // Reserve first, then look again: of two nodes that do so, at least one sees the other.
            announce(client, StopIntent::Reserved, then + INTENT_TTL).await;
            ((status, world, need), announced) = (check(client, wait).await?, None);
        }
        all_wait_since = all_wait(&status).then(|| all_wait_since.unwrap_or_else(Instant::now));
        let is_shut_down =
            all_wait_since.zip(unless_all_wait).is_some_and(|(since, ms)| since.elapsed() >= Duration::from_millis(ms));
        let node = &status.answered_by;
        let Some(need) = need.filter(|_| !is_shut_down) else {
            let why = if is_shut_down { "All nodes of the region are stopping. " } else { "" };
            let this = status.members.iter().find(|member| member.node == *node);
            output::say(&this.map(|this| outage_warnings(&world, Some(&status), this.id)).unwrap_or_default());
            output::print(&format!("{why}{node} can be stopped.\n"))?;
            sleep(then).await;
            return Ok(());
        };
        if !wait {
            bail!("{node} is needed: {need}. Use `--wait` to wait until it can be stopped");
        }
        if announced.is_none_or(|at| at.elapsed() > INTENT_TTL / 2) {
            announce(client, StopIntent::Waiting, INTENT_TTL).await;
            announced = Some(Instant::now());
        }
        if said.as_ref() != Some(&need) {
            output::print(&format!("Waiting: {need}.\n"))?;
        }
        said = Some(need);
        // At random, or two nodes could keep seeing each other's reservations.
        sleep(PAUSE.mul_f64(0.5 + rand::random::<f64>())).await;
    }
}

/// The status of the region and of the cluster, and why the node is needed.
async fn check(client: &Client, takes_turns: bool) -> anyhow::Result<(Status, Regions, Option<String>)> {
    let (status, world): (Status, Regions) = (client.status().await?, client.call(operations::get_regions()).await?);
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    let need = need_of_region(&status).or_else(|| need_of_world(&status, &world, takes_turns.then_some(now)));
    Ok((status, world, need))
}

/// A failure is no reason to stop early: the node may be of an earlier version, or the user only a viewer.
async fn announce(client: &Client, intent: StopIntent, ttl: Duration) {
    let request = SetStopIntent { intent, ttl_ms: sojourn_storage::env::millis(ttl) };
    let announced = client.call(operations::set_stop_intent(&request)).await;
    if let (Err(error), StopIntent::Reserved) = (announced, intent) {
        output::say(&format!(
            "Warning: cannot reserve the stop, so stop no other node now: {}\n",
            output::first_line(&error)
        ));
    }
}

/// Whether all other running nodes are about to stop too.
fn all_wait(status: &Status) -> bool {
    let stays = |member: &Member| member.state != "down" && member.stop_intent == StopIntent::None;
    status.members.len() > 1 && !status.members.iter().any(|member| member.node != status.answered_by && stays(member))
}

/// Fewer voters never have a quorum without each of them, so waiting would not help.
const REDUNDANT_VOTERS_MIN: usize = 3;

/// What stops with a node that may be stopped only because waiting would not help. A witness has no `status`.
pub fn outage_warnings(world: &Regions, status: Option<&Status>, id: u64) -> String {
    let (mut cluster, here) = (world.to_cluster(), world.id_of(&world.here).unwrap_or_default());
    status.inspect(|status| status.add_to(&mut cluster, here));
    let now = predict(&cluster, &Event::Nothing);
    let after = predict(&cluster, &Event::NodesLost([(here, NodeId(id))].into()));
    let mut text = String::new();
    if let Some(status) = status.filter(|_| after.stopped_groups != now.stopped_groups) {
        text += &format!("Warning: {} has too few replicas to keep a quorum while this node is down.\n", status.region);
    }
    if now.has_control_quorum && !after.has_control_quorum {
        let effect = match after.outages().any(|(_, why)| why == Outage::NoLease) {
            true => "all regions stop serving",
            false => "namespaces and regions cannot be changed",
        };
        text += &format!("Warning: the control group has too few voters, so {effect} while this node is down.\n");
    }
    text
}

fn need_of_region(status: &Status) -> Option<String> {
    let (mut cluster, region) = (Cluster::default(), RegionId::default());
    status.add_to(&mut cluster, region);
    let member = |node: &str| status.members.iter().find(|member| member.node == node);
    let is_missing = |replica: &Replica| {
        let is_late = replica.behind_entries > Some(BEHIND_ENTRIES_MAX) || replica.silent_ms > Some(SILENT_MS_MAX);
        replica.node != status.answered_by && (is_late || member(&replica.node).is_none_or(|it| it.state != "ready"))
    };
    for (group, reported) in cluster.groups.iter_mut().zip(&status.groups) {
        let missing = reported.replicas.iter().filter(|replica| is_missing(replica));
        group.lagging.extend(missing.filter_map(|replica| Some(NodeId(member(&replica.node)?.id))));
    }
    let this = NodeId(member(&status.answered_by)?.id);
    let is_reserved = |it: &Member| it.stop_intent == StopIntent::Reserved && it.node != status.answered_by;
    let leaving = status.members.iter().filter(|it| is_reserved(it)).map(|it| NodeId(it.id)).chain([this]);
    // Reservations may be withdrawn, so they do not show that the quorum is lost anyway.
    let now = predict(&cluster, &Event::Nothing).stopped_groups;
    let after = predict(&cluster, &Event::NodesLost(leaving.map(|node| (region, node)).collect())).stopped_groups;
    let needs_this = |position: &&usize| {
        let voters = &cluster.groups[**position].voters;
        voters.len() >= REDUNDANT_VOTERS_MIN && voters.contains(&this)
    };
    let group = &status.groups[*after.difference(&now).find(needs_this)?];
    let gone =
        group.replicas.iter().filter(|it| it.votes && (is_missing(it) || member(&it.node).is_some_and(is_reserved)));
    let gone = Vec::from_iter(gone.map(|replica| &*replica.node)).join(" or ");
    let label = if group.group == "system" { "the system group".to_owned() } else { group_label(&group.group) };
    Some(format!("{label} of {} would lose quorum without {} until {gone} is back", status.region, status.answered_by))
}

/// `now` is the Unix time, if the node takes turns with others.
fn need_of_world(status: &Status, world: &Regions, now: Option<u64>) -> Option<String> {
    let id = status.members.iter().find(|member| member.node == status.answered_by)?.id;
    need_of_control_group(&world.control.as_ref()?.voters, (&world.here, id), now)
}

pub fn need_of_control_group(voters: &[Voter], (here, id): (&str, u64), now: Option<u64>) -> Option<String> {
    let is_this = |voter: &Voter| voter.region == here && voter.node == id;
    let this = voters.iter().position(is_this)?;
    let missing: Vec<String> =
        voters.iter().filter(|voter| voter.silent && !is_this(voter)).map(Voter::label).collect();
    let node = |position: usize| (RegionId::default(), NodeId(position as u64));
    let silent = (0..voters.len()).filter(|at| voters[*at].silent && !is_this(&voters[*at]));
    let cluster = Cluster {
        voters: (0..voters.len()).map(node).collect(),
        down_nodes: silent.map(node).collect(),
        ..Cluster::default()
    };
    let has_quorum = |event| predict(&cluster, &event).has_control_quorum;
    if voters.len() >= REDUNDANT_VOTERS_MIN
        && has_quorum(Event::Nothing)
        && !has_quorum(Event::NodesLost([node(this)].into()))
    {
        let (this, missing) = (voters[this].label(), missing.join(" or "));
        return Some(format!("the control group would lose quorum without {this} until {missing} is back"));
    }
    let mut regions: Vec<&str> = voters.iter().map(|voter| &*voter.region).collect();
    regions.dedup();
    // Regions need no turns if each can stop a voter at the same time.
    let can_spare_one_each = voters.len().saturating_sub(missing.len() + regions.len()) > voters.len() / 2;
    let in_round = now.filter(|_| voters.len() > 2 && !can_spare_one_each)? % (TURN_SECONDS * regions.len() as u64);
    let has_turn =
        regions.get((in_round / TURN_SECONDS) as usize) == Some(&here) && in_round % TURN_SECONDS < GOING_SECONDS;
    (!has_turn).then(|| "it is a control group voter, and voters stop one region at a time".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_makes_the_majority_is_needed() {
        let is_needed = |count: u64, missing: u64| {
            let voter =
                |node| Voter { region: "na".to_owned(), node, name: None, silent: (1..=missing).contains(&node) };
            need_of_control_group(&Vec::from_iter((0..count).map(voter)), ("na", 0), None).is_some()
        };
        let needed = |voters| (0..voters).filter(|missing| is_needed(voters, *missing)).collect::<Vec<_>>();
        assert_eq!([1, 2, 3, 4, 5].map(needed), [vec![], vec![], vec![1], vec![1], vec![2]]);
    }

    #[test]
    fn an_outage_that_waiting_cannot_avoid_is_named() {
        let seen = crate::health::healthy::world().regions.remove(0);
        let (mut status, mut world) = (seen.status, seen.world.expect("known"));
        let (id, last) = (status.members[0].id, status.members[2].node.clone());
        assert_eq!(outage_warnings(&world, Some(&status), id), "");

        status.groups.iter_mut().for_each(|group| group.replicas.retain(|replica| replica.node != last));
        assert!(outage_warnings(&world, Some(&status), id).starts_with("Warning: na has too few replicas"));

        world.regions.truncate(2);
        let voter = |region: &str| Voter { region: region.to_owned(), node: id, name: None, silent: false };
        world.control.as_mut().expect("known").voters = ["na", "eu"].map(voter).into();
        assert!(outage_warnings(&world, None, id).contains("so all regions stop serving"));
    }

    #[test]
    fn a_reservation_counts_as_a_stop_but_not_as_a_lost_quorum() {
        use StopIntent::{None, Reserved, Waiting};
        let judged = |intents: [StopIntent; 2]| {
            let mut status = crate::health::healthy::world().regions.remove(0).status;
            status.members[1..].iter_mut().zip(intents).for_each(|(member, intent)| member.stop_intent = intent);
            (need_of_region(&status).is_some(), all_wait(&status))
        };
        assert_eq!(judged([Waiting, None]), (false, false));
        assert_eq!(judged([Reserved, None]), (true, false));
        assert_eq!(judged([Reserved, Reserved]), (true, true));
    }

    #[test]
    fn regions_take_turns_only_if_the_control_group_cannot_spare_a_voter_of_each() {
        let need = |nodes: u64, silent: usize, now: u64| {
            let all = ["na", "eu", "apac"].into_iter().flat_map(|region| (1..=nodes).map(move |node| (region, node)));
            let voter = |(at, (region, node)): (usize, (&str, u64))| Voter {
                region: region.to_owned(),
                node,
                name: None,
                silent: at < silent,
            };
            need_of_control_group(&Vec::from_iter(all.enumerate().map(voter)), ("apac", 1), Some(now))
        };
        for (nodes, silent, takes_turns) in [(1, 0, true), (3, 0, false), (3, 1, false), (3, 2, true)] {
            assert_eq!(need(nodes, silent, 0).is_some(), takes_turns, "{nodes} nodes, {silent} silent");
            assert_eq!(need(nodes, silent, 2 * TURN_SECONDS), None, "in its turn");
        }
        assert!(need(3, 4, 2 * TURN_SECONDS).is_some_and(|need| need.contains("until na/1 or na/2 or na/3 or eu/1")));
    }
}

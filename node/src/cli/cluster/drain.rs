//! `sojourn cluster drain` and `remove-node`: say what moves where and what stays, ask, and watch.

use super::remains;
use crate::cli::{
    client::Client,
    consent::{ConsentArgs, PlanArgs, or_why_not},
    follow::{FollowArgs, Progress},
    output::{self, counted},
    rebalance,
};
use clap::Args;
use sojourn_admin::{
    api::{Drain, Member, Move, Rebalance, Remove, Status, WhatIf},
    operations,
};
use sojourn_gateway::notation::about_bytes;
use std::collections::BTreeSet;

/// The arguments of `drain`.
#[derive(Debug, Args)]
pub struct DrainArgs {
    /// Node name or id
    name: String,
    /// Cancel the drain: the node receives leaders and replicas again
    #[arg(long, conflicts_with = "dry_run")]
    undo: bool,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    follow: FollowArgs,
}

/// The arguments of `remove-node`.
#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Node name or id
    name: String,
    /// Remove the node even if it is still a voter; for a node that is permanently lost
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: ConsentArgs,
}

/// The arguments of `decommission`.
#[derive(Debug, Args)]
pub struct DecommissionArgs {
    /// Node names or ids
    #[arg(required = true)]
    names: Vec<String>,
    #[command(flatten)]
    consent: ConsentArgs,
}

/// Drains and removes nodes, one after the other.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn decommission(
    client: &Client,
    DecommissionArgs { names, consent }: DecommissionArgs,
) -> anyhow::Result<()> {
    for name in names {
        let status = client.status().await?;
        let Some(leaving) = member(&status, &name) else {
            output::print(&format!("{name} is not a member of region {}\n", status.region))?;
            continue;
        };
        let (node, none) = (&leaving.node, BTreeSet::new());
        let what_if = WhatIf { drained: Some(node.clone()), ..WhatIf::default() };
        let moves = client.call(operations::plan_rebalance(&what_if)).await?;
        let foreseen = foreseen(node, &moves, &status);
        let can_leave = kept(node, &moves).is_empty() && (!moves.paused || leaving.votes_in.is_empty());
        anyhow::ensure!(can_leave, "{node} was not drained, because it would keep replicas:\n{}", foreseen.trim_end());
        consent.ask(&format!("{foreseen}Then {node} is removed, and can never rejoin with its current data.\n"))?;
        client.call(operations::drain_node(&Drain { node: node.clone(), draining: true })).await?;
        let look = async |client: &Client| {
            Ok(match progress(&client.status().await?, node, &none, left(leaving, &none)) {
                Progress::Over(_) => Progress::Over(format!("Removing {node}")),
                going => going,
            })
        };
        FollowArgs::WAITING.run(client, look).await?;
        client.call(operations::remove_node(&Remove { node: node.clone(), force: false })).await?;
        output::print(&format!("{node} was removed; stop it and delete its data\n"))?;
    }
    Ok(())
}

/// Drains a node, or stops that.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn drain(client: &Client, args: DrainArgs) -> anyhow::Result<()> {
    let DrainArgs { name, undo, plan, consent, follow } = args;
    let status = client.status().await?;
    let node = member(&status, &name).map_or(name, |member| member.node.clone());
    if undo {
        client.call(operations::drain_node(&Drain { node: node.clone(), draining: false })).await?;
        return output::print(&format!("Drain cancelled: {node} accepts leaderships and replicas again\n"));
    }
    let what_if = WhatIf { drained: Some(node.clone()), ..WhatIf::default() };
    let moves = client.call(operations::plan_rebalance(&what_if)).await?;
    let foreseen = foreseen(&node, &moves, &status);
    if plan.dry_run {
        return plan.print(&moves, |moves| format!("{foreseen}\n{}", rebalance::page(moves)));
    }
    consent.ask(&foreseen)?;
    client.call(operations::drain_node(&Drain { node: node.clone(), draining: true })).await?;
    output::print(&format!("Draining {node}; `sojourn cluster members --watch` shows what is left\n"))?;
    let kept = kept(&node, &moves);
    let all = member(&status, &node).map_or(0, |member| left(member, &kept));
    let look = async |client: &Client| Ok(progress(&client.status().await?, &node, &kept, all));
    follow.run(client, look).await
}

/// Removes a node.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn remove(client: &Client, RemoveArgs { name, force, consent }: RemoveArgs) -> anyhow::Result<()> {
    let status = client.status().await?;
    let name = member(&status, &name).map_or(name, |member| member.node.clone());
    // Without force, a node that still votes is refused anyway.
    if member(&status, &name).is_some_and(|member| force || member.votes_in.is_empty()) {
        let what_if = WhatIf { removed: Some(name.clone()), ..WhatIf::default() };
        let moves = client.call(operations::plan_rebalance(&what_if)).await;
        consent.ask(&or_why_not(moves.map(|moves| foreseen_without(&name, &moves)))?)?;
    }
    client.call(operations::remove_node(&Remove { node: name.clone(), force })).await?;
    output::print(&format!("{name} was removed; its node id will not be reused\n"))
}

/// The member of this name or number.
pub fn member<'a>(status: &'a Status, name: &str) -> Option<&'a Member> {
    status.members.iter().find(|member| member.node == name || member.id.to_string() == name)
}

/// The groups of which a drained node keeps its replica.
fn kept(node: &str, moves: &Rebalance) -> BTreeSet<String> {
    moves.kept.iter().filter(|kept| kept.node == node).flat_map(|kept| kept.groups.iter().cloned()).collect()
}

/// How many leads and replicas still have to leave a node.
fn left(member: &Member, kept: &BTreeSet<String>) -> u64 {
    (member.leads.len() + member.votes_in.iter().filter(|group| !kept.contains(*group)).count()) as u64
}

fn progress(status: &Status, node: &str, kept: &BTreeSet<String>, all: u64) -> Progress {
    let Some(member) = member(status, node) else { return Progress::Over(format!("{node} is no longer a member")) };
    if !member.draining {
        return Progress::Over(format!("{node} is no longer draining"));
    }
    match left(member, kept) {
        0 if kept.is_empty() => Progress::Over(format!(
            "{node} is drained: stop it, then remove it with `sojourn cluster remove-node {node}`"
        )),
        0 => {
            Progress::Over(format!("{node} is no longer a leader and keeps {}", counted(kept.len() as u64, "replica")))
        }
        left => {
            let replicas = member.votes_in.iter().filter(|group| !kept.contains(*group)).count();
            let what =
                [counted(member.leads.len() as u64, "leadership"), counted(replicas as u64, "replica")].join(" and ");
            let leaves = |group: &str| !kept.contains(group) && member.votes_in.iter().any(|voted| voted == group);
            let what = match remains::of(status, &member.node, leaves).as_str() {
                "" => format!("{what} left on {node}"),
                remains => format!("{what} left on {node}: {remains}"),
            };
            Progress::Going { done: all.saturating_sub(left), of: all, what }
        }
    }
}

/// What a drain does, in sentences.
fn foreseen(node: &str, moves: &Rebalance, status: &Status) -> String {
    let is_led = |group: &str| member(status, node).is_some_and(|member| member.leads.iter().any(|led| led == group));
    let leads: Vec<&str> =
        moves.leads.iter().filter(|lead| lead.from.as_deref() == Some(node)).map(|lead| lead.to.as_str()).collect();
    let mut lines = vec![match (leads.as_slice(), is_led("system")) {
        ([], false) => format!("{node} is not the leader of any group."),
        ([], true) => format!("{node} will transfer the leadership of the system group."),
        (heirs, _) => format!(
            "{node} will transfer {} to {} immediately.",
            counted(heirs.len() as u64, "leadership"),
            names(heirs)
        ),
    }];
    let leaving: Vec<&Move> = moves.moves.iter().filter(|one| one.from.iter().any(|from| from == node)).collect();
    let takers: Vec<&str> = leaving.iter().flat_map(|one| new_in(one)).collect();
    if !takers.is_empty() {
        let moved = replicas(takers.len(), ["moves", "move"]);
        lines.push(format!("{moved} from it to {}, one at a time{}.", names(&takers), size(&leaving)));
    }
    match kept(node, moves).len() {
        0 => {}
        kept if status.zones().len() >= sojourn_core::zones::ZONES_MIN => lines.push(format!(
            "{} on {node}, because no other node can take over without giving one zone a majority. To move them, add \
             a node in its zone (`sojourn cluster add-node`).",
            replicas(kept, ["stays", "stay"])
        )),
        kept => lines.push(format!(
            "{} on {node}, because every other eligible node already has a replica of the same group. To move them, \
             add a node (`sojourn cluster add-node`).",
            replicas(kept, ["stays", "stay"])
        )),
    }
    if moves.paused && !takers.is_empty() {
        lines.push(
            "Rebalancing is paused: replicas will not move until you run `sojourn cluster rebalance --resume`."
                .to_owned(),
        );
    }
    let down: Vec<&str> =
        status.members.iter().filter(|member| member.state == "down").map(|member| member.node.as_str()).collect();
    if takers.iter().any(|taker| down.contains(taker)) {
        lines.push(format!("Moves to an unreachable node wait until it is back: {}.", names(&down)));
    }
    lines.extend(moves.spare_nodes.map(|spare| spare_line(spare, "after the drain")));
    lines.extend(to_spread(node, moves, status));
    let has_leaders = status.groups.iter().all(|group| group.leader.is_some() || group.group == "system");
    lines.push(match has_leaders {
        true => "Sessions remain available throughout.".to_owned(),
        false => "Some shards have no leader, so their sessions are unavailable: `sojourn doctor` shows which nodes \
                  to start."
            .to_owned(),
    });
    lines.join("\n") + "\n"
}

/// The next step where fewer nodes stay than shards share the sessions. A node that keeps what it has only rests.
fn to_spread(node: &str, moves: &Rebalance, status: &Status) -> Option<String> {
    let shared = status.groups.iter().filter(|group| group.slots.is_some_and(|slots| slots > 1)).count();
    let stay = status.members.iter().filter(|member| !member.draining && member.node != node).count();
    (shared > stay && kept(node, moves).is_empty()).then(|| {
        format!(
            "The sessions are spread over {shared} shards. If {node} is leaving permanently, run `sojourn cluster \
             spread --over NUMBER` afterwards, with one third of the remaining nodes' total threads as NUMBER."
        )
    })
}

/// What a removal does, in sentences.
fn foreseen_without(name: &str, moves: &Rebalance) -> String {
    let taken: Vec<&Move> = moves.moves.iter().filter(|one| new_in(one).next().is_some()).collect();
    let takers: Vec<&str> = taken.iter().flat_map(|one| new_in(one)).collect();
    let mut lines = vec![format!("{name} can never rejoin with its current data.")];
    if !takers.is_empty() {
        let made = replicas(takers.len(), ["is", "are"]);
        lines.push(format!("{made} created on {}, one at a time{}.", names(&takers), size(&taken)));
    }
    lines.extend(moves.spare_nodes.map(|spare| spare_line(spare, "after the removal")));
    lines.join("\n") + "\n"
}

/// The nodes that get a replica.
fn new_in(one: &Move) -> impl Iterator<Item = &str> {
    one.to.iter().filter(move |to| !one.from.contains(to)).map(String::as_str)
}

/// How much is copied, if that is known.
fn size(moves: &[&Move]) -> String {
    let bytes: u64 = moves.iter().filter_map(|one| one.bytes).sum();
    if bytes == 0 { String::new() } else { format!(": about {}", about_bytes(bytes)) }
}

fn spare_line(spare: u64, when: &str) -> String {
    match spare {
        0 => format!(
            "The region tolerates no node failure {when}: some sessions would be unavailable until the failed node is \
             back."
        ),
        1 => format!("The region tolerates one node failure {when}."),
        spare => format!("The region tolerates {spare} simultaneous node failures {when}."),
    }
}

/// `1 replica moves`, `2 replicas move`.
fn replicas(count: usize, [one, several]: [&str; 2]) -> String {
    if count == 1 { format!("1 replica {one}") } else { format!("{count} replicas {several}") }
}

/// `a`, `a and b`, `a, b and c`; each once.
fn names(names: &[&str]) -> String {
    let names: Vec<&str> = names.iter().copied().collect::<BTreeSet<_>>().into_iter().collect();
    match names.as_slice() {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        few => few.concat(),
    }
}

#[cfg(test)]
mod tests;

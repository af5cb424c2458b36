//! Leads and replicas that are not where they should be.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::{
    Seen, SeenRegion,
    api::{Lead, Member, Rebalance},
};
use sojourn_core::clock::is_off;
use sojourn_gateway::health::Finding;

/// A node that has been up for so long has got its leads back.
const SETTLED_MS: u64 = 120_000;

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    let mut known = seen.regions.iter().filter_map(|region| Some((region, region.rebalance.as_ref()?))).peekable();
    known.peek()?;
    Some(known.flat_map(|(region, rebalance)| of_region(region, rebalance)).collect())
}

fn of_region(region: &SeenRegion, rebalance: &Rebalance) -> Vec<Finding> {
    let name = region.name();
    if rebalance.paused {
        let (waiting, noun) = (rebalance.moves.len(), if rebalance.moves.len() == 1 { "move is" } else { "moves are" });
        let problem = format!("Rebalancing is paused in {name}; {waiting} replica {noun} pending.");
        let remedy = remedy::sojourn("cluster rebalance --resume", region);
        return vec![kinds::REBALANCE_PAUSED.warning(&format!("rebalancing of {name}"), problem, remedy)];
    }
    let drained = drained(region, rebalance);
    // What is planned is right once all nodes can lead. Until then others do it for them.
    if !drained.is_empty() || !region.status.members.iter().all(is_settled) {
        return drained;
    }
    let found = rebalance.leads.iter().map(|Lead { group, from, to }| {
        let from = from.as_deref().unwrap_or("none");
        let problem =
            format!("Leadership is unbalanced: {to} should lead shard {group} of {name} (current leader: {from}).");
        let remedy = remedy::sojourn(&format!("cluster transfer-leader {group} {}", remedy::word(to)), region);
        kinds::LEADS.warning(&format!("lead of shard {group} of {name}"), problem, remedy)
    });
    found.collect()
}

/// Nodes that are being drained and cannot give away their replicas, because no other node could take them. Somebody has forgotten
/// them, or nodes are missing.
fn drained(region: &SeenRegion, rebalance: &Rebalance) -> Vec<Finding> {
    let is_over = rebalance.moves.is_empty() && rebalance.coming.is_empty();
    let stays = |member: &&Member| is_over && member.draining && member.leads.is_empty() && !member.votes_in.is_empty();
    let found = region.status.members.iter().filter(stays).map(|Member { node, .. }| {
        let problem =
            format!("Leadership is unbalanced: {node} leads no shards because it is still marked as draining.");
        let remedy = remedy::sojourn(&format!("cluster drain {} --undo", remedy::word(node)), region);
        kinds::LEADS.warning(&format!("leads of {node}"), problem, remedy)
    });
    found.collect()
}

fn is_settled(member: &Member) -> bool {
    let is_right = member.clock_ahead_ms.is_some_and(|ahead_ms| !is_off(ahead_ms));
    member.state == "ready" && is_right && member.up_ms.is_some_and(|up| up > SETTLED_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn leads_are_judged_once_all_nodes_have_settled() {
        let mut seen = healthy::world();
        let lead = Lead { group: "0".to_owned(), from: Some("na-0".to_owned()), to: "na-1".to_owned() };
        seen.regions[0].rebalance.as_mut().expect("known").leads.push(lead);
        let judged = |seen: &Seen| judge(seen, &Thresholds::usual()).expect("known");
        assert_eq!(judged(&seen)[0].remedy, "sojourn cluster transfer-leader 0 na-1 --node 10.0.0.1:7402");
        seen.regions[0].status.members[2].up_ms = Some(9_000);
        assert!(judged(&seen).is_empty());
        seen.regions[0].status.members[1].draining = true;
        assert_eq!(judged(&seen)[0].remedy, "sojourn cluster drain na-1 --undo --node 10.0.0.1:7402");
        seen.regions[0].rebalance.as_mut().expect("known").paused = true;
        assert!(judged(&seen)[0].problem.ends_with("is paused in na; 0 replica moves are pending."));
    }
}

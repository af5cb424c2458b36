//! Replicas that are missing, far behind, or out of their leader's reach.

use super::{kinds, remedy, thresholds::Thresholds, zones};
use sojourn_admin::{
    Seen, SeenRegion,
    api::{Group, Replica},
};
use sojourn_gateway::{health::Finding, notation::about};
use std::collections::BTreeMap;

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    let of_region = |region| missing(region).into_iter().chain(slow(region, thresholds)).chain(zones::finding(region));
    (!seen.regions.is_empty()).then(|| seen.regions.iter().flat_map(of_region).collect())
}

/// Groups have one, three or five voters. An even number without anybody who learns lacks a node that could take the
/// missing replica; else the region would have replaced it by itself.
fn missing(region: &SeenRegion) -> Option<Finding> {
    // Two nodes cannot take three replicas. This is clear while the groups still part with the third.
    let are_two = region.status.members.len() == 2;
    let lacks_one = |group: &&Group| {
        let voters = group.replicas.iter().filter(|replica| replica.votes).count();
        let is_even = voters.is_multiple_of(2) && voters == group.replicas.len() && !group.changing;
        is_even || are_two && voters > 1
    };
    let groups: Vec<&str> = region.status.groups.iter().filter(lacks_one).map(|group| group.group.as_str()).collect();
    let name = region.name();
    let problem = format!(
        "Under-replicated Raft groups in {name}: {}. No node is available for the missing replica, so another node \
         failure could cause quorum loss.",
        groups.join(", ")
    );
    (!groups.is_empty())
        .then(|| kinds::REPLICA_MISSING.warning(&format!("replicas of {name}"), problem, remedy::join(region)))
}

/// The replicas of running nodes that do not keep up, one finding a node.
fn slow(region: &SeenRegion, thresholds: &Thresholds) -> Vec<Finding> {
    // Heartbeats are far more frequent.
    let is_silent = |replica: &Replica| replica.silent_ms.is_some_and(|silent| silent > thresholds.silence);
    let mut worst = BTreeMap::<&str, (&Group, &Replica)>::new();
    let is_ready = |node: &str| region.member(node).is_some_and(|member| member.state == "ready");
    for group in &region.status.groups {
        for replica in group.replicas.iter().filter(|replica| replica.votes && is_ready(&replica.node)) {
            let is_behind = replica.behind_entries.is_some_and(|entries| entries > thresholds.behind);
            if is_behind || is_silent(replica) {
                worst.entry(&replica.node).or_insert((group, replica));
            }
        }
    }
    let found = worst.into_iter().map(|(node, (group, replica))| {
        let group =
            if group.group == "system" { "the system group".to_owned() } else { format!("shard {}", group.group) };
        let problem = match replica.silent_ms.filter(|_| is_silent(replica)) {
            Some(silent) => format!(
                "{node} is running, but the leader of {group} has had no contact with it for {}.",
                about(silent)
            ),
            None => {
                format!(
                    "{node} is {} log entries behind the leader of {group}.",
                    replica.behind_entries.unwrap_or_default()
                )
            }
        };
        kinds::REPLICA_BEHIND.warning(node, problem, remedy::sojourn("cluster status --watch", region))
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn a_removed_node_that_nobody_replaces_is_missed() {
        let mut seen = healthy::world();
        let status = &mut seen.regions[0].status;
        status.members.remove(1);
        status.groups.iter_mut().for_each(|group| group.replicas.retain(|replica| replica.node != "na-1"));
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert!(found[0].problem.contains("groups in na: system, 0, 1"), "{found:?}");
        assert_eq!(
            found[0].remedy,
            "ssh NEW_NODE 'sudo systemctl set-environment SOJOURN_JOIN=10.0.0.1:7403 && sudo systemctl start sojourn'"
        );
        seen.regions[0].status.groups.iter_mut().for_each(|group| group.changing = true);
        assert_eq!(judge(&seen, &Thresholds::usual()), Some(found), "they part with the node that was removed");
        let newcomer = healthy::world().regions[0].status.members[1].clone();
        seen.regions[0].status.members.push(newcomer);
        assert_eq!(judge(&seen, &Thresholds::usual()), Some(vec![]), "somebody is on its way");
    }

    #[test]
    fn replicas_that_do_not_keep_up_are_named_once() {
        let mut seen = healthy::world();
        for group in &mut seen.regions[0].status.groups {
            group.replicas[1].behind_entries = Some(20_000);
            group.replicas[2].silent_ms = Some(61_000);
        }
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        let problems: Vec<&str> = found.iter().map(|finding| finding.problem.as_str()).collect();
        assert_eq!(
            problems,
            [
                "na-1 is 20000 log entries behind the leader of the system group.",
                "na-2 is running, but the leader of the system group has had no contact with it for 1m1s."
            ]
        );
    }
}

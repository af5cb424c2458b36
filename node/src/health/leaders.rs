//! Raft groups without a leader: nobody can use their sessions.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::{Seen, SeenRegion, api::Group};
use sojourn_gateway::health::Finding;

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    (!seen.regions.is_empty()).then(|| seen.regions.iter().flat_map(|region| of_region(seen, region)).collect())
}

fn of_region(seen: &Seen, region: &SeenRegion) -> Vec<Finding> {
    let name = region.name();
    let leaderless = region.status.groups.iter().filter(|group| group.leader.is_none());
    let (system, shards): (Vec<&Group>, Vec<&Group>) = leaderless.partition(|group| group.group == "system");
    let mut findings = Vec::new();
    if !shards.is_empty() {
        let (are, have) = if shards.len() == 1 { ("Shard", "has") } else { ("Shards", "have") };
        let numbers = shards.iter().map(|group| group.group.as_str()).collect::<Vec<_>>().join(", ");
        let problem =
            format!("{are} {numbers} of {name} {have} no leader: the affected sessions cannot be read or written.");
        findings.push(kinds::NO_LEADER.critical(&format!("shards of {name}"), problem, mend(seen, region, &shards)));
    }
    if !system.is_empty() {
        let about = format!("system group of {name}");
        let if_lost = "If a majority of its disks is lost, see `sojourn recover --help`.";
        let problem = format!("The {about} has no leader: nodes and namespaces cannot be changed. {if_lost}");
        findings.push(kinds::NO_SYSTEM_LEADER.critical(&about, problem, mend(seen, region, &system)));
    }
    findings
}

/// Starts a node that votes in these groups. If all of them run, there is only to watch how they elect somebody.
fn mend(seen: &Seen, region: &SeenRegion, groups: &[&Group]) -> String {
    let voters = groups.iter().flat_map(|group| &group.replicas).filter(|replica| replica.votes);
    let mut members = voters.filter_map(|replica| region.member(&replica.node));
    let down = members.find(|member| member.state == "down");
    down.map_or_else(|| remedy::sojourn("cluster status --watch", region), |member| remedy::start(member, seen))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn shards_without_a_leader_need_more_nodes() {
        let mut seen = healthy::world();
        seen.regions[0].status.groups.iter_mut().for_each(|group| group.leader = None);
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert!(found[0].problem.starts_with("Shards 0, 1 of na have no leader"), "{found:?}");
        assert_eq!(found[0].remedy, "sojourn cluster status --watch --node 10.0.0.1:7402", "all nodes run");
        assert_eq!(found[1].about, "system group of na");
        healthy::stop(&mut seen, "na-2");
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert_eq!(found[0].remedy, "ssh 10.0.0.3 sudo systemctl start sojourn");
    }
}

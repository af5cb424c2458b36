//! Nodes that are down or not ready, and those that must not be lost until they are back.

use super::{controllers, kinds, links, remedy, thresholds::Thresholds};
use sojourn_admin::{
    Seen, SeenRegion,
    api::{Member, Status},
};
use sojourn_gateway::health::Finding;
use std::collections::BTreeMap;

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    let lone = seen.nodes.iter().filter(|node| node.region.is_none());
    let waiting = lone.filter(|node| node.figures.sum("sojourn_ready") == Some(0.0)).map(|node| {
        let problem = format!("The node at {} is running but not ready to serve sessions.", node.http);
        kinds::NODE_STARTING.critical(&node.node, problem, remedy::what_it_waits_for(&node.http))
    });
    let unhealthy = seen.nodes.iter().flat_map(|node| controllers::of_node(node).chain(links::of_node(node)));
    let findings: Vec<Finding> =
        seen.regions.iter().flat_map(|region| of_region(seen, region)).chain(waiting).chain(unhealthy).collect();
    (!seen.regions.is_empty() || !findings.is_empty()).then_some(findings)
}

fn of_region(seen: &Seen, region: &SeenRegion) -> Vec<Finding> {
    let needed = region.status.indispensable();
    let until_then = match Vec::from_iter(needed).as_slice() {
        [] => String::new(),
        [one] => format!(" Until it recovers, quorum depends on {one}. Do not stop or restart that node."),
        [most @ .., last] => {
            format!(
                " Until it recovers, quorum depends on {} and {last}. Do not stop or restart them.",
                most.join(", ")
            )
        }
    };
    let lost = lost_zones(&region.status);
    let unwell = region.status.members.iter().filter(|member| member.state != "ready");
    let zones = lost.iter().map(|(zone, members)| of_zone(seen, region, zone, members, &until_then));
    zones.chain(unwell.map(|member| of_member(seen, region, member, &until_then))).collect()
}

/// The zones whose nodes are all down. With a single node, nothing suggests that the zone is the cause.
fn lost_zones(status: &Status) -> BTreeMap<&str, Vec<&Member>> {
    let mut zones = BTreeMap::<_, Vec<_>>::new();
    for member in &status.members {
        if let Some(zone) = &member.zone {
            zones.entry(zone.as_str()).or_default().push(member);
        }
    }
    zones.retain(|_, members| members.len() > 1 && members.iter().all(|member| member.state == "down"));
    zones
}

fn of_zone(seen: &Seen, region: &SeenRegion, zone: &str, members: &[&Member], until_then: &str) -> Finding {
    let (name, nodes) = (region.name(), Vec::from_iter(members.iter().map(|member| member.node.as_str())).join(", "));
    let problem = format!(
        "Zone {zone} of {name} is unreachable ({nodes}). Do not remove its nodes: they catch up when it is back.{until_then}"
    );
    let starts = Vec::from_iter(members.iter().map(|member| remedy::start(member, seen)));
    kinds::ZONE_DOWN.warning(&format!("zone {zone} of {name}"), problem, starts.join("; "))
}

fn of_member(seen: &Seen, region: &SeenRegion, member: &Member, until_then: &str) -> Finding {
    let Member { node, state, addresses, votes_in, learns, .. } = member;
    if state != "down" {
        let problem = format!("{node} is running but not ready to serve sessions.{until_then}");
        return kinds::NODE_STARTING.warning(node, problem, remedy::what_it_waits_for(&addresses.http));
    }
    if votes_in.is_empty() && learns.is_empty() {
        let problem = format!("{node} is unreachable and holds no replicas: remove it, or start it if it is new.");
        let remedy = remedy::sojourn(&format!("cluster remove-node {}", remedy::word(node)), region);
        return kinds::NODE_DOWN.warning(node, problem, remedy);
    }
    kinds::NODE_DOWN.warning(node, format!("{node} is unreachable.{until_then}"), remedy::start(member, seen))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use sojourn_admin::SeenNode;
    use sojourn_gateway::health::Figures;

    #[test]
    fn a_lost_node_says_who_must_not_be_lost_as_well() {
        let mut seen = healthy::world();
        healthy::stop(&mut seen, "na-1");
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert_eq!(found.len(), 1);
        assert_eq!(
            found[0].problem,
            "na-1 is unreachable. Until it recovers, quorum depends on na-0 and na-2. Do not stop or restart them."
        );
        assert_eq!(found[0].remedy, "ssh 10.0.0.2 sudo systemctl start sojourn");
        healthy::stop(&mut seen, "na-2");
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert_eq!(found[1].problem, "na-2 is unreachable.", "the majority is lost already");
    }

    #[test]
    fn a_lost_zone_is_a_finding_beside_those_of_its_nodes() {
        let mut seen = healthy::world();
        let members = seen.regions[0].status.members.iter_mut();
        members.zip(["a", "b", "b"]).for_each(|(member, zone)| member.zone = Some(zone.to_owned()));
        let mut after = |node| {
            healthy::stop(&mut seen, node);
            let found = judge(&seen, &Thresholds::usual()).expect("known");
            Vec::from_iter(found.into_iter().map(|finding| format!("{}: {}", finding.kind, finding.about)))
        };
        assert_eq!(after("na-1"), ["node_down: na-1"]);
        assert_eq!(after("na-2"), ["zone_down: zone b of na", "node_down: na-1", "node_down: na-2"]);
        assert_eq!(after("na-0"), ["zone_down: zone b of na", "node_down: na-0", "node_down: na-1", "node_down: na-2"]);
    }

    #[test]
    fn a_node_without_replicas_can_be_forgotten() {
        let mut seen = healthy::world();
        healthy::stop(&mut seen, "eu-1");
        seen.regions[1].status.members[1].votes_in.clear();
        seen.regions[1].status.groups.iter_mut().for_each(|group| group.replicas.retain(|it| it.node != "eu-1"));
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert_eq!(found[0].remedy, "sojourn cluster remove-node eu-1 --node 10.1.0.1:7402");
    }

    #[test]
    fn a_node_that_waits_for_others_is_seen_by_its_figures() {
        let figures = Figures::parse("sojourn_ready 0\n");
        let (node, http) = ("10.0.0.1:7402".to_owned(), "10.0.0.1:7402".to_owned());
        let seen = Seen { nodes: vec![SeenNode { node, region: None, http, figures }], ..Seen::default() };
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert_eq!(found[0].remedy, "ssh 10.0.0.1 curl -s http://127.0.0.1:7402/readyz");
    }
}

//! Regions that have zones, but whose replicas are not spread over them.

use super::{kinds, remedy};
use sojourn_admin::{
    SeenRegion,
    api::{Group, Member, Status},
};
use sojourn_core::{ids::SLOTS, zones::ZONES_MIN};
use sojourn_gateway::health::Finding;

/// Too few zones or replicas are a choice, which [`super::survival`] states without a warning.
pub fn finding(region: &SeenRegion) -> Option<Finding> {
    let (name, status, zones) = (region.name(), &region.status, region.status.zones().len());
    let warning = |problem, remedy| Some(kinds::ZONES.warning(&format!("zones of {name}"), problem, remedy));
    let unzoned = status.members.iter().filter(|member| member.zone.is_none() && member.state == "ready");
    let unzoned = Vec::from_iter(unzoned.map(|member| member.node.as_str())).join(", ");
    if zones > 0 && !unzoned.is_empty() {
        let problem = format!(
            "Only some nodes of {name} have a zone. Set `node.zone` on the others and restart them: {unzoned}."
        );
        return warning(problem, remedy::sojourn("cluster restart-plan", region));
    }
    if zones < ZONES_MIN || status.groups.iter().any(|group| group.replicas.len() < ZONES_MIN) {
        return None;
    }
    let losses = losses(status, |_| false)?;
    if region.rebalance.as_ref().is_some_and(|plan| plan.moves.is_empty() && plan.coming.is_empty()) {
        return warning(format!("In {name}, {losses}. Add a node in another zone."), remedy::join(region));
    }
    warning(
        format!("In {name}, {losses}. Replicas have yet to move."),
        remedy::sojourn("cluster rebalance --watch", region),
    )
}

/// What the loss of each zone would stop, in addition to the nodes that are down; `None` if nothing.
pub fn losses(status: &Status, is_down: impl Fn(&Member) -> bool) -> Option<String> {
    let losses = Vec::from_iter(status.zones().into_iter().filter_map(|zone| {
        let stopped = status.stopped_without(|member| is_down(member) || member.zone.as_deref() == Some(zone));
        (!stopped.is_empty()).then(|| format!("losing zone {zone} would stop {}", describe(&stopped)))
    }));
    (!losses.is_empty()).then(|| losses.join("; "))
}

fn describe(groups: &[&Group]) -> String {
    let shards = groups.iter().filter(|group| group.group != "system").count();
    let percent = (100 * groups.iter().filter_map(|group| group.slots).sum::<u32>()).div_ceil(SLOTS.into());
    let plural = if shards == 1 { "" } else { "s" };
    let parts = [
        (shards > 0).then(|| format!("{shards} shard{plural} with {percent}% of the slots")),
        (shards < groups.len()).then(|| "the system group".to_owned()),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(" and ")
}

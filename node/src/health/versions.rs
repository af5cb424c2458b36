//! Nodes of different versions, and upgrades that nobody has ended.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::Seen;
use sojourn_gateway::health::Finding;
use std::collections::BTreeMap;

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    let first = seen.regions.first()?;
    let mut versions = BTreeMap::<&str, Vec<&str>>::new();
    for member in seen.regions.iter().flat_map(|region| &region.status.members) {
        if let Some(version) = &member.version {
            versions.entry(version).or_default().push(&member.node);
        }
    }
    if versions.len() > 1 {
        let nodes: Vec<String> =
            versions.iter().map(|(version, nodes)| format!("{version} on {}", nodes.join(", "))).collect();
        let problem = format!("Nodes run different versions: {}.", nodes.join("; "));
        return Some(vec![kinds::UPGRADE.warning("versions", problem, remedy::sojourn("cluster restart-plan", first))]);
    }
    let (region, upgrade) = seen.regions.iter().find_map(|region| Some((region, region.upgrade.as_ref()?)))?;
    let writes_earlier = upgrade.regions.iter().find(|region| region.written_format < upgrade.newest_format);
    let unfinished = writes_earlier.map(|earlier| {
        let (problem, act) = match upgrade.blocked_by.first() {
            Some(why) => (format!("The rolling upgrade cannot be finalized yet: {why}."), "status"),
            None => (
                format!(
                    "The rolling upgrade is not finalized: {} writes data format {}, but all nodes support format {}.",
                    earlier.region, earlier.written_format, upgrade.newest_format
                ),
                "finalize",
            ),
        };
        kinds::UPGRADE.warning("upgrade", problem, remedy::sojourn(&format!("cluster upgrade {act}"), region))
    });
    Some(unfinished.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn an_upgrade_goes_on_until_it_is_ended() {
        let mut seen = healthy::world();
        seen.regions[1].status.members[2].version = Some("0.2.0".to_owned());
        let judged = |seen: &Seen| judge(seen, &Thresholds::usual()).expect("known").remove(0);
        assert!(judged(&seen).problem.ends_with("; 0.2.0 on eu-2."), "{:?}", judged(&seen));
        let mut seen = healthy::world();
        seen.regions[0].upgrade.as_mut().expect("known").regions[1].written_format = 4;
        assert_eq!(judged(&seen).remedy, "sojourn cluster upgrade finalize --node 10.0.0.1:7402");
        seen.regions[0].upgrade.as_mut().expect("known").blocked_by.push("na-1 does not answer".to_owned());
        assert_eq!(judged(&seen).problem, "The rolling upgrade cannot be finalized yet: na-1 does not answer.");
    }
}

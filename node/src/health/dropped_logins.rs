//! Visitors who cannot log in again after a logout.

use super::{kinds, remedy};
use sojourn_admin::{SeenRegion, api::stats::Stats};
use sojourn_gateway::health::Finding;
use std::collections::BTreeMap;

pub fn of_region(region: &SeenRegion, stats: &Stats) -> Vec<Finding> {
    let mut keys = BTreeMap::<&str, u64>::new();
    for (namespace, count) in stats.troubles.values().flat_map(|troubles| &troubles.dropped_logins) {
        // Several nodes may count the same key.
        let most = keys.entry(namespace).or_default();
        *most = (*count).max(*most);
    }
    let finding = |(namespace, count): (&str, u64)| {
        let problem = format!(
            "In {}, {count} or more visitors cannot log in to namespace {namespace}: the application reuses the id of a session \
             that was ended, and saves with a user are dropped there for an hour. Have it change the id at login.",
            region.name()
        );
        let remedy = remedy::sojourn(&format!("namespace check {}", remedy::word(namespace)), region);
        kinds::LOGINS_DROPPED.warning(&format!("logins to {namespace} in {}", region.name()), problem, remedy)
    };
    keys.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use crate::health::{findings, healthy};

    #[test]
    fn dropped_logins_name_their_namespace() {
        let mut seen = healthy::world();
        for (node, count) in [("na-0", 2), ("na-1", 1)] {
            let troubles = healthy::stats(&mut seen).troubles.entry(node.to_owned()).or_default();
            troubles.dropped_logins = [("shop".to_owned(), count)].into();
        }
        let [found] = &findings(&seen)[..] else { panic!("one finding") };
        assert!(found.problem.starts_with("In na, 2 or more visitors cannot log in to namespace shop"), "{found:?}");
        assert!(found.remedy.contains("namespace check shop"), "{found:?}");
    }
}

//! Logins that are refused again and again.

use super::{kinds, remedy, thresholds::Thresholds, topic::by_troubles};
use sojourn_admin::Seen;
use sojourn_gateway::health::Finding;
use std::collections::BTreeMap;

/// More refused logins than people cause who mistype.
const GUESSES_MAX: u64 = 20;

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    by_troubles(seen, |region, stats| {
        let (mut count, mut by_address) = (0, BTreeMap::<_, u64>::new());
        for guesses in stats.troubles.values().filter_map(|troubles| troubles.guesses) {
            count += guesses.count;
            *by_address.entry(guesses.most_from).or_default() += guesses.most;
        }
        let (address, most) = by_address.into_iter().max_by_key(|(_, most)| *most).filter(|_| count > GUESSES_MAX)?;
        let problem = format!(
            "{} rejected {count} logins, {most} of them from {address}: an application has an outdated password, or \
             someone is guessing passwords.",
            region.name()
        );
        // Among many, the first is another one at each look.
        let about = if 2 * most > count { address.to_string() } else { "many addresses".to_owned() };
        let remedy = remedy::sojourn("audit show --all --action login --since 1h", region);
        Some(kinds::GUESSING.warning(&about, problem, remedy))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use sojourn_gateway::access::Guesses;

    #[test]
    fn guesses_at_all_nodes_are_added_up() {
        let mut seen = healthy::world();
        let mut after = |node: &str, count| {
            let guesses = Guesses { count, most_from: [10, 9, 0, 7].into(), most: 12 };
            healthy::stats(&mut seen).troubles.entry(node.to_owned()).or_default().guesses = Some(guesses);
            judge(&seen, &Thresholds::usual()).expect("known").pop().map(|found| found.about)
        };
        assert_eq!(after("na-0", 12), None);
        assert_eq!(after("na-1", 13).as_deref(), Some("10.9.0.7"));
        assert_eq!(after("na-2", 900).as_deref(), Some("many addresses"));
    }
}

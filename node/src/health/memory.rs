//! Nodes that are running out of memory.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::{Seen, SeenNode};
use sojourn_gateway::{health::Finding, notation::about_bytes};

/// From this share of its limit, a node is close to refusing new sessions.
const LOW_FROM: f64 = 0.7;

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    let mut known =
        seen.nodes.iter().filter(|node| node.figures.sum("sojourn_memory_limit_bytes").is_some()).peekable();
    known.peek()?;
    Some(known.filter_map(|node| of_node(seen, node)).collect())
}

fn of_node(seen: &Seen, SeenNode { node, region, figures, .. }: &SeenNode) -> Option<Finding> {
    let (used, limit) =
        (figures.sum("sojourn_process_resident_memory_bytes")?, figures.sum("sojourn_memory_limit_bytes")?);
    let usage = format!("{node} uses {} of its {} of memory", about_bytes(used as u64), about_bytes(limit as u64));
    let region = region.as_deref().and_then(|name| seen.region(name));
    let remedy =
        region.map_or_else(|| "sojourn session stats".to_owned(), |region| remedy::sojourn("session stats", region));
    if figures.sum("sojourn_memory_full")? > 0.0 {
        let problem = format!("{usage}, so its region refuses new sessions. Add memory or nodes, or delete sessions.");
        return Some(kinds::MEMORY_FULL.critical(node, problem, remedy));
    }
    let problem = format!("{usage}. From 80%, its region refuses new sessions.");
    (used >= LOW_FROM * limit).then(|| kinds::MEMORY_LOW.warning(node, problem, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use sojourn_gateway::health::{Figures, Severity};

    #[test]
    fn a_warning_precedes_the_refusal() {
        let mut seen = healthy::world();
        for (node, (used, full)) in seen.nodes.iter_mut().zip([(69, 0), (71, 0), (81, 1)]) {
            node.figures = Figures::judged(&format!(
                "sojourn_process_resident_memory_bytes {used}\nsojourn_memory_limit_bytes 100\nsojourn_memory_full {full}\n"
            ));
        }
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        let found = Vec::from_iter(found.iter().map(|finding| (finding.about.as_str(), finding.severity)));
        assert_eq!(found, [("na-1", Severity::Warning), ("na-2", Severity::Critical)]);
    }
}

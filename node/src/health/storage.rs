//! Nodes whose files are corrupt, or were lately.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::{Seen, SeenNode};
use sojourn_gateway::{health::Finding, notation::about};

/// How long a rebuild is reported.
const REPORTED_MS: u64 = 24 * 60 * 60_000;

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    let mut known = seen.nodes.iter().filter(|node| node.figures.sum("sojourn_storage_corrupt").is_some()).peekable();
    known.peek()?;
    Some(known.filter_map(|node| of_node(node, seen.now_ms)).collect())
}

fn of_node(SeenNode { node, http, figures, .. }: &SeenNode, now_ms: u64) -> Option<Finding> {
    if figures.sum("sojourn_storage_corrupt")? > 0.0 {
        let problem = format!(
            "{node} has corrupt files. It rebuilds itself as soon as the other nodes have a quorum without it."
        );
        let remedy = remedy::on_machine(http, "sudo journalctl -u sojourn --grep 'corrupt|rebuild'");
        return Some(kinds::CORRUPT.critical(node, problem, remedy));
    }
    let age_ms = now_ms.saturating_sub(figures.sum("sojourn_last_rebuild_timestamp_seconds")? as u64 * 1_000);
    (age_ms < REPORTED_MS).then(|| {
        let problem = format!(
            "{node} found corrupt files {} ago and replaced them from its peers: check its disk.",
            about(age_ms)
        );
        kinds::REBUILT.warning(node, problem, remedy::on_machine(http, "sudo dmesg --level=err,warn"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use sojourn_gateway::health::{Figures, Severity};

    #[test]
    fn corruption_is_critical_and_a_rebuild_a_warning_for_a_day() {
        let mut seen = healthy::world();
        let now_s = seen.now_ms / 1_000;
        for (node, (corrupt, rebuilt_s)) in seen.nodes.iter_mut().zip([(1, 0), (0, now_s - 60), (0, now_s - 90_000)]) {
            node.figures = Figures::judged(&format!(
                "sojourn_storage_corrupt {corrupt}\nsojourn_last_rebuild_timestamp_seconds {rebuilt_s}\n"
            ));
        }
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        let found = Vec::from_iter(found.iter().map(|finding| (finding.about.as_str(), finding.severity)));
        assert_eq!(found, [("na-0", Severity::Critical), ("na-1", Severity::Warning)]);
    }
}

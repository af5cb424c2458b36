//! Requests that take long, and nodes that have too much to do.

use super::{kinds, remedy, thresholds::Thresholds, topic::by_stats};
use sojourn_admin::Seen;
use sojourn_gateway::health::Finding;

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    by_stats(seen, |region, stats| {
        let (name, mut findings) = (region.name(), Vec::new());
        for (kind, operations) in [("Reads", stats.all.reads), ("Writes", stats.all.writes)] {
            // Requests that fail have waited first, and more is said of them.
            let counts = operations.per_s > 1.0 && stats.failed_per_s == 0.0;
            if let Some(ms) = operations.p99_ms.filter(|ms| counts && *ms > thresholds.slow as f64) {
                let problem = format!("{kind} in {name} are slow: p99 latency was {ms:.0} ms in the last minute.");
                let about = format!("{} in {name}", kind.to_lowercase());
                findings.push(kinds::SLOW.warning(&about, problem, remedy::sojourn("slow", region)));
            }
        }
        if let Some(advice) = region.status.advice.as_ref().filter(|advice| advice.reason == "busy") {
            let (busy, wanted, nodes) = (advice.busy_percent.unwrap_or_default(), advice.wanted, advice.nodes);
            let problem = format!("CPU usage in {name} is {busy:.0}%: scale from {nodes} to {wanted} nodes.");
            findings.push(kinds::BUSY.warning(name, problem, remedy::join(region)));
        }
        findings
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn what_is_slow_is_said_unless_it_fails() {
        let mut seen = healthy::world();
        let writes = &mut healthy::stats(&mut seen).all.writes;
        (writes.per_s, writes.p99_ms) = (40.0, Some(900.0));
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert_eq!(found[0].problem, "Writes in na are slow: p99 latency was 900 ms in the last minute.");
        healthy::stats(&mut seen).failed_per_s = 0.5;
        assert_eq!(judge(&seen, &Thresholds::usual()), Some(vec![]));
    }
}

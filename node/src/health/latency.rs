//! Requests that take long, and nodes that have too much to do.

use super::{clients, kinds, namespaces, remedy, thresholds::Thresholds, topic::by_stats};
use sojourn_admin::{Seen, SeenRegion, api::stats::Stats};
use sojourn_core::policy::{Consistency, Stay};
use sojourn_gateway::health::Finding;

/// Below this rate, the share of requests that wait for another region says little.
const REQUESTS_PER_S_MIN: f64 = 20.0;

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
            findings.push(match advice.shards_wanted {
                None => kinds::BUSY.warning(name, problem, remedy::join(region)),
                Some(total) => kinds::BUSY.warning(
                    name,
                    format!("{problem} Add shards first, or the new node gets no replica."),
                    remedy::sojourn(&format!("cluster add-shards --total {total}"), region),
                ),
            });
        }
        findings.extend(region_waits(region, stats));
        findings.extend(clients::shared_connection(region, stats));
        findings
    })
}

/// Suggests a setting if most requests wait for another region, and one would help the busiest namespace.
fn region_waits(region: &SeenRegion, stats: &Stats) -> Option<Finding> {
    let all = (stats.all.reads.per_s + stats.all.writes.per_s).max(REQUESTS_PER_S_MIN);
    let share = |reasons: &[&str]| {
        let waits = stats.troubles.values().flat_map(|troubles| &troubles.region_waits_per_s);
        (waits.filter(|(reason, _)| reasons.contains(&reason.as_str())).map(|(_, per_s)| per_s).sum::<f64>() / all)
            .min(1.0)
    };
    let (name, _) = stats.namespaces.iter().max_by_key(|(_, namespace)| namespace.requests_per_s)?;
    let policy = namespaces::policy(region.namespaces.iter().flatten().find(|known| known.namespace == *name)?);
    let may_be_local = policy.consistency != Consistency::Local && policy.stay != Stay::Area;
    let causes = [
        (
            share(&["lookup", "reservation"]) * f64::from(may_be_local),
            "look for an unknown key. If its ids are random and each user stays in one region, `local` avoids that",
            "--consistency local",
        ),
        (
            share(&["remote_read", "remote_write", "recall"]) * f64::from(!policy.travel),
            "use a session whose home is elsewhere. Rehoming moves sessions to their users",
            "--rehoming true",
        ),
    ];
    let (share, cause, setting) = causes.into_iter().find(|(share, ..)| *share > 0.5)?;
    let problem =
        format!("{:.0}% of the requests in {} wait for another region to {cause}.", 100.0 * share, region.name());
    let remedy = remedy::sojourn(&format!("namespace set {name} {setting}"), region);
    Some(kinds::REGION_WAITS.warning(region.name(), problem, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn a_setting_is_suggested_if_most_requests_wait_and_it_would_help() {
        let remedies = |reason: &str, per_s: f64, consistency: &str| {
            let mut seen = healthy::world();
            let namespace = &mut seen.regions[0].namespaces.as_mut().expect("known")[0];
            namespace.settings.insert("consistency".to_owned(), consistency.to_owned());
            let stats = healthy::stats(&mut seen);
            (stats.all.reads.per_s, stats.all.writes.per_s) = (90.0, 10.0);
            stats.troubles.entry("na-1".to_owned()).or_default().region_waits_per_s.insert(reason.to_owned(), per_s);
            Vec::from_iter(judge(&seen, &Thresholds::usual()).expect("known").into_iter().map(|found| found.remedy))
        };
        assert_eq!(
            remedies("lookup", 60.0, "strong"),
            ["sojourn namespace set shop --consistency local --node 10.0.0.1:7402"]
        );
        assert_eq!(
            remedies("remote_write", 60.0, "local"),
            ["sojourn namespace set shop --rehoming true --node 10.0.0.1:7402"]
        );
        assert!(remedies("lookup", 40.0, "strong").is_empty() && remedies("lookup", 60.0, "local").is_empty());
    }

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

//! Requests that get no answer, whatever the cause.

use super::{
    clients, disks, kinds, leaders, migrations, nodes, overload, regions, remedy, settings,
    thresholds::Thresholds,
    topic::{Judge, by_stats, by_troubles},
};
use sojourn_admin::Seen;
use sojourn_gateway::health::{Cause, Finding, Severity};

/// Nodes count what has failed in so many seconds.
const SECONDS: f64 = 10.0;

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    Some(
        [
            failures(seen, thresholds)?,
            by_stats(seen, overload::of_region)?,
            by_stats(seen, clients::cross_slot_script)?,
            by_stats(seen, super::dropped_logins::of_region)?,
        ]
        .concat(),
    )
}

fn failures(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    by_troubles(seen, |region, stats| {
        let failed = || stats.troubles.values().filter_map(|troubles| troubles.failed.as_ref());
        let (most, count) =
            (failed().max_by_key(|failed| failed.count)?, failed().map(|failed| failed.count).sum::<u64>());
        // Rates are measured over a little more or less than that time, but there are only whole requests.
        let all = ((stats.all.reads.per_s + stats.all.writes.per_s) * SECONDS).round();
        let percent = (100.0 * count as f64 / all.max(count as f64)).round();
        let (severity, share) = match percent {
            ..1.0 => (Severity::Warning, "under 1".to_owned()),
            _ => (Severity::Critical, percent.to_string()),
        };
        let (name, requests) = (region.name(), if count == 1 { "request" } else { "requests" });
        let problem = format!(
            "{count} {requests} failed in {name} in the last 10 seconds ({share}% of all requests): {}.",
            most.why
        );
        let (causes, look): (&[Judge], _) = match most.cause {
            Cause::Leader => (&[leaders::judge, nodes::judge], "cluster status"),
            Cause::Region => (&[regions::judge, settings::judge], "region status"),
            Cause::Disk => (&[disks::judge], "cluster members"),
            Cause::OldStore => (&[migrations::judge], "migrate status"),
            Cause::Other => (&[leaders::judge, regions::judge, nodes::judge], "slow"),
        };
        let cause = causes.iter().find_map(|judge| judge(seen, thresholds)?.into_iter().next());
        let remedy = cause.map_or_else(|| remedy::sojourn(look, region), |cause| cause.remedy);
        Some(Finding { is_certain: true, ..kinds::REQUESTS_FAIL.found(severity, name, problem, remedy) })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use sojourn_gateway::health::Failed;

    #[test]
    fn failures_are_counted_and_mended_as_their_cause_is() {
        let mut seen = healthy::world();
        for (node, count) in [("na-0", 30), ("na-2", 20)] {
            let failed = Failed { count, cause: Cause::Leader, why: format!("says {node}") };
            healthy::stats(&mut seen).troubles.entry(node.to_owned()).or_default().failed = Some(failed);
        }
        healthy::stats(&mut seen).all.reads.per_s = 20.0;
        let judged = |seen: &Seen| judge(seen, &Thresholds::usual()).expect("known").remove(0);
        let Finding { severity, problem, remedy, .. } = judged(&seen);
        assert_eq!(problem, "50 requests failed in na in the last 10 seconds (25% of all requests): says na-0.");
        assert_eq!((severity, remedy.as_str()), (Severity::Critical, "sojourn cluster status --node 10.0.0.1:7402"));
        healthy::stop(&mut seen, "na-1");
        healthy::stats(&mut seen).all.reads.per_s = 20_000.0;
        let Finding { severity, remedy, .. } = judged(&seen);
        assert_eq!((severity, remedy.as_str()), (Severity::Warning, "ssh 10.0.0.2 sudo systemctl start sojourn"));
    }

    #[test]
    fn the_share_is_one_of_whole_requests() {
        let mut seen = healthy::world();
        let (stats, failed) =
            (healthy::stats(&mut seen), Failed { count: 1, cause: Cause::Other, why: "late".to_owned() });
        stats.troubles.entry("na-0".to_owned()).or_default().failed = Some(failed);
        (stats.all.reads.per_s, stats.all.writes.per_s) = (0.133, 0.0);
        let problem = judge(&seen, &Thresholds::usual()).expect("known").remove(0).problem;
        assert_eq!(problem, "1 request failed in na in the last 10 seconds (100% of all requests): late.");
    }
}

//! Clocks that differ from those of the region's other nodes.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::Seen;
use sojourn_core::clock::is_off;
use sojourn_gateway::{health::Finding, notation::about};

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    let members = seen.regions.iter().flat_map(|region| &region.status.members);
    let found = members.filter_map(|member| {
        let ahead_ms = member.clock_ahead_ms.filter(|ahead_ms| ahead_ms.unsigned_abs() > thresholds.clock)?;
        let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
        let effect = if is_off(ahead_ms) { ", so it cannot be a leader" } else { "" };
        let problem = format!(
            "The clock on {} is {} {side} the other nodes{effect}.",
            member.node,
            about(ahead_ms.unsigned_abs())
        );
        Some(kinds::CLOCK_OFF.warning(&member.node, problem, remedy::set_clock(member, seen)))
    });
    (!seen.regions.is_empty()).then(|| found.chain(super::region_clocks::findings(seen, thresholds)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn a_wrong_clock_is_set() {
        let mut seen = healthy::world();
        seen.regions[0].status.members[0].clock_ahead_ms = Some(-700);
        seen.regions[2].status.members[1].clock_ahead_ms = Some(7_200_000);
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert_eq!(found[0].problem, "The clock on na-0 is 700ms behind the other nodes.");
        assert_eq!(
            (found[1].problem.as_str(), found[1].remedy.as_str()),
            (
                "The clock on apac-1 is 2h ahead of the other nodes, so it cannot be a leader.",
                "ssh 10.2.0.2 'if ! sudo chronyc makestep; then sudo systemctl restart systemd-timesyncd; fi'"
            )
        );
    }
}

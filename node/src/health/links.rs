//! Links between nodes that are stalled, relayed, lossy or drop large packets, and failing DNS. A peer that does not answer at all is reported as down.

use super::{kinds, remedy};
use sojourn_admin::SeenNode;
use sojourn_gateway::{health::Finding, notation::about};

/// A shorter stall ends with a redial, and a relay is kept for five seconds after any hiccup.
const LASTING_SECONDS: f64 = 10.0;

const LOSS_RATIO_MIN: f64 = 0.005;

pub fn of_node(SeenNode { node, http, figures, .. }: &SeenNode) -> Vec<Finding> {
    let above = |name, limit| {
        let metrics = figures.named(name).filter(move |metric| metric.value >= limit);
        metrics.map(|metric| (format!("link from {node} to {}", metric.label("peer")), metric))
    };
    let (time, sockets) = (|seconds: f64| about(seconds as u64 * 1_000), || remedy::on_machine(http, "ss -tin"));
    let mut found = Vec::new();
    for (link, metric) in above("sojourn_link_stalled_seconds", LASTING_SECONDS) {
        let problem =
            format!("The {link} has been stalled for {}: probes arrive, but replication does not.", time(metric.value));
        found.push(kinds::LINK_STALLED.critical(&link, problem, sockets()));
    }
    for (link, metric) in above("sojourn_link_relayed_seconds", LASTING_SECONDS) {
        let (relay, time) = (metric.label("through"), time(metric.value));
        let problem =
            format!("The {link} is down or drops large packets, and has been relayed through {relay} for {time}.");
        found.push(kinds::LINK_RELAYED.warning(&link, problem, sockets()));
    }
    for (link, metric) in above("sojourn_link_small_packets_seconds", LASTING_SECONDS) {
        let time = time(metric.value);
        let problem = format!(
            "The {link} drops large packets, and has used small ones for {time}: lower the MTU, or let ICMP through."
        );
        found.push(kinds::LINK_MTU.warning(&link, problem, remedy::on_machine(http, "ip link")));
    }
    for (link, metric) in above("sojourn_link_packet_loss_ratio", LOSS_RATIO_MIN) {
        let problem = format!("The {link} loses {:.1}% of its packets.", metric.value * 100.0);
        found.push(kinds::LINK_LOSSY.warning(&link, problem, sockets()));
    }
    if let Some(metric) = figures.named("sojourn_dns_failing").next() {
        let host = metric.label("address").rsplit_once(':').unwrap_or_default().0;
        let problem = format!("DNS is failing on {node} for {host}: {}.", metric.label("error"));
        let look_up = remedy::on_machine(http, &format!("getent hosts {}", remedy::word(host)));
        found.push(kinds::DNS.warning(&format!("DNS on {node}"), problem, look_up));
    }
    found
}

#[cfg(test)]
mod tests {
    use crate::health::healthy;
    use sojourn_gateway::health::Figures;

    #[test]
    fn each_lasting_fault_is_named_with_both_ends() {
        let mut node = healthy::world().nodes.remove(1);
        node.figures = Figures::judged(
            r#"sojourn_link_stalled_seconds{peer="eu"} 12
sojourn_link_relayed_seconds{peer="na-2",through="na-0"} 30
sojourn_link_relayed_seconds{peer="eu",through="apac"} 5
sojourn_link_small_packets_seconds{peer="apac"} 20
sojourn_link_packet_loss_ratio{peer="apac"} 0.011
sojourn_link_packet_loss_ratio{peer="eu"} 0.001
sojourn_dns_failing{address="eu-1.test:7403",error="Try again"} 1"#,
        );
        let expected = [
            "The link from na-1 to eu has been stalled for 12s: probes arrive, but replication does not.",
            "The link from na-1 to na-2 is down or drops large packets, and has been relayed through na-0 for 30s.",
            "The link from na-1 to apac drops large packets, and has used small ones for 20s: lower the MTU, or let ICMP through.",
            "The link from na-1 to apac loses 1.1% of its packets.",
            "DNS is failing on na-1 for eu-1.test: Try again.",
        ];
        assert_eq!(Vec::from_iter(super::of_node(&node).into_iter().map(|finding| finding.problem)), expected);
    }
}

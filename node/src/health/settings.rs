//! Settings that contradict each other, or the world.

use super::{kinds, namespaces, remedy, thresholds::Thresholds};
use sojourn_admin::{Seen, SeenRegion, api::Namespace};
use sojourn_core::{
    control::AUTOMATIC_REGIONS_MIN,
    policy::{FieldsFormat, Policy},
};
use sojourn_gateway::{
    health::Finding,
    notation::{show_duration, show_size},
};

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    let (asked, world) = seen.world()?;
    let mut findings = Vec::new();
    for region in &seen.regions {
        for contradiction in region.world.iter().flat_map(|world| &world.contradictions) {
            let problem = format!("In {}, {contradiction}.", region.name());
            let remedy = remedy::sojourn("namespace list", region);
            findings.push(kinds::CONTRADICTION.warning(region.name(), problem, remedy));
        }
    }
    let regions = world.regions.iter().filter(|region| region.phase != "forgotten").count();
    // Retiring it also makes failover manual.
    if let Some(witness) = world.witness.as_ref().filter(|_| regions == 1) {
        let problem =
            format!("The witness {} is of no use with one region, and its loss can stop that region.", witness.region);
        let remedy = remedy::sojourn(&format!("region retire {}", remedy::word(&witness.region)), asked);
        findings.push(kinds::CONTRADICTION.warning(&witness.region, problem, remedy));
    } else if world.version > 0 && world.failover == "automatic" && world.sites() < AUTOMATIC_REGIONS_MIN {
        let problem =
            format!("Automatic failover needs at least {AUTOMATIC_REGIONS_MIN} regions; this cluster has {regions}.");
        let remedy = remedy::sojourn("region policy --failover operator", asked);
        findings.push(kinds::CONTRADICTION.warning("region policy", problem, remedy));
    }
    // All regions have the namespaces of the world.
    let namespaces = asked.namespaces.iter().flatten();
    findings.extend(namespaces.flat_map(|namespace| of_namespace(namespace, regions.saturating_sub(1), asked)));
    Some(findings)
}

fn of_namespace(namespace: &Namespace, others: usize, asked: &SeenRegion) -> Vec<Finding> {
    let name = &namespace.namespace;
    let found = contradictions(&namespaces::policy(namespace), others).map(|(problem, flag)| {
        let remedy = remedy::sojourn(&format!("namespace set {name} {flag}"), asked);
        kinds::CONTRADICTION.warning(&format!("namespace {name}"), format!("Namespace {name}: {problem}."), remedy)
    });
    found.collect()
}

/// What is wrong with a policy in a cluster with so many other regions, each with the flag that fixes it.
pub fn contradictions(policy: &Policy, others: usize) -> impl Iterator<Item = (&'static str, String)> + use<> {
    let Policy { idle_timeout_ms, idle_timeout_ms_max, size_warn_bytes, size_bytes_max, .. } = *policy;
    let reads_json = !policy.user_path.is_empty() || !policy.label_paths.is_empty();
    let rules = [
        (
            idle_timeout_ms_max > 0 && idle_timeout_ms > idle_timeout_ms_max,
            "idle_timeout exceeds idle_timeout_max",
            format!("--idle-timeout {}", show_duration(idle_timeout_ms_max)),
        ),
        (
            size_warn_bytes >= size_bytes_max,
            "size_warn is not below size_max, so large sessions are rejected without a prior warning",
            format!("--size-warn {}", show_size(size_bytes_max / 2)),
        ),
        (
            reads_json && policy.fields == FieldsFormat::Opaque,
            "the user and label paths need JSON values, but fields is set to opaque",
            "--fields json".to_owned(),
        ),
        (
            usize::from(policy.ack_regions) > others,
            "writes fail because ack requires more remote regions than the cluster has",
            format!("--ack {}", if others == 0 { "local" } else { "geo" }),
        ),
    ];
    rules.into_iter().filter_map(|(is_broken, problem, flag)| is_broken.then_some((problem, flag)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use sojourn_admin::api::WitnessStatus;

    #[test]
    fn each_contradiction_names_the_setting_that_ends_it() {
        let mut seen = healthy::world();
        for region in &mut seen.regions {
            let settings = &mut region.namespaces.as_mut().expect("known")[0].settings;
            let wrong = [("idle_timeout_max", "10m"), ("size_max", "20KiB"), ("fields", "opaque"), ("ack", "3")];
            settings.extend(wrong.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        let remedies: Vec<&str> = found.iter().filter_map(|it| it.remedy.split(" --node").next()).collect();
        let set = |flag: &str| format!("sojourn namespace set shop {flag}");
        let expected = ["--idle-timeout 10m", "--size-warn 10KiB", "--fields json", "--ack geo"].map(set);
        assert_eq!(remedies, expected);
    }

    #[test]
    fn a_witness_that_is_left_with_one_region_is_retired() {
        let mut seen = healthy::world();
        for world in seen.regions.iter_mut().filter_map(|region| region.world.as_mut()) {
            world.regions.truncate(2);
            world.regions[1].phase = "forgotten".to_owned();
            world.witness = Some(WitnessStatus { region: "tie".to_owned(), behind: Vec::new() });
        }
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert_eq!(found[0].remedy, "sojourn region retire tie --node 10.0.0.1:7402");
    }

    #[test]
    fn leases_need_three_regions() {
        let mut seen = healthy::world();
        for region in &mut seen.regions {
            region.world.as_mut().expect("known").regions.truncate(2);
        }
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert!(found[0].remedy.starts_with("sojourn region policy --failover operator"), "{found:?}");
    }
}

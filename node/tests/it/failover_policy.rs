//! `sojourn region policy` with several settings at once.

use sojourn_test_kit::until_found;

#[test]
fn a_refused_change_applies_none_of_its_settings() {
    let cluster = crate::spec("na,eu", 1).dev();
    let policy = || {
        let regions = cluster.get("/v1/regions");
        ["automatic_failback", "tombstones_max", "lease_ms"].map(|name| regions[name].to_string())
    };
    cluster.done(&["region", "policy", "--failback", "automatic", "--tombstones", "5000", "--lease", "20s"]);
    until_found("all settings are applied", policy, |policy| *policy == ["true", "5000", "20000"]);

    cluster
        .run(&["region", "policy", "--failback", "operator", "--tombstones", "7", "--lease", "1ms"])
        .reports(1, &["lease"]);
    // A node that shows a later change would show the refused one too.
    cluster.done(&["region", "policy", "--lease", "30s"]);
    assert_eq!(until_found("the lease is applied", policy, |policy| policy[2] == "30000"), ["true", "5000", "30000"]);
}

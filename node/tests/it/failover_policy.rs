//! `sojourn region policy` and `region keep-serving`.

use sojourn_test_kit::{
    cluster::{eu, na},
    until, until_found,
};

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

#[test]
fn an_isolated_region_serves_on_request_and_its_logouts_hold() {
    let cluster = crate::spec_with_defaults("na,eu,apac", 1).flags(&["--wan-delay", "10ms"]).dev();
    assert_eq!(cluster.served_at(na(0), "MSET cart 1 ended 1"), "+OK");
    assert_eq!(cluster.served_at(na(0), "SET shortened 1 EX 3600"), "+OK");
    cluster.wait_for_count(eu(0), 3);
    for link in ["na-eu", "na-apac"] {
        cluster.dev(&["wan", "cut", link]).done();
    }
    let finds = |text: &str| cluster.get("/v1/status")["findings"].to_string().contains(text);
    until("the command is offered", || finds("sojourn region keep-serving"));
    cluster.done(&["region", "keep-serving"]);
    until("the isolation is reported", || finds("serving_isolated"));
    for (command, reply) in
        [("INCR cart", ":2"), ("DEL ended", ":1"), ("PEXPIRE shortened 1", ":1"), ("SET new 1 NX", "+OK")]
    {
        assert_eq!(cluster.redis_at(na(0), command), reply, "{command}");
    }
    assert_eq!(cluster.served_at(eu(0), "INCR ended"), ":2");
    cluster.dev(&["wan", "heal"]).done();
    let state = || ["GET cart", "EXISTS ended shortened", "GET new"].map(|command| cluster.redis_at(eu(0), command));
    until_found("na is reconciled", state, |state| *state == ["2", ":0", "1"]);
    let history = cluster.get("/v1/regions")["history"].clone();
    assert!(history.as_array().into_iter().flatten().any(|incident| incident["region"] == "na"), "{history}");
}

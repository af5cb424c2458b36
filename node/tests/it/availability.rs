//! Users of healthy regions are served while another region fails.

use sojourn_test_kit::{
    client::cli::entry,
    cluster::{eu, na},
    until, until_found,
};

#[test]
#[ignore = "nine nodes: run by .ci/full"]
fn a_region_that_loses_its_quorum_is_failed_over() {
    let cluster = crate::spec_with_defaults("na,eu,apac", 3).dev();
    let status = || cluster.shown_at(eu(0) + 1, &["region", "status"]);
    until("all nodes vote", || status()["control"]["voters"].as_array().is_some_and(|voters| voters.len() == 9));
    cluster.all(na(0), 4, "SET s:{} kept EX 3600", "+OK");
    cluster.wait_for_count(eu(0), 4);
    for node in ["na-1", "na-2"] {
        cluster.dev(&["kill", node]).done();
    }
    until("na is failed over", || entry(&status()["regions"], "region", "na")["phase"] == "open");
    cluster.all(eu(0), 4, "EXPIRE s:{} 7200", ":1");
    let findings = || cluster.run_at(eu(0) + 1, &["doctor"]).out;
    until_found("doctor names the cause", findings, |findings| findings.contains("na has lost most of its nodes"));
}

#[test]
fn a_key_of_a_lost_region_fails_alone_in_its_pipeline() {
    // Two regions never fail over by themselves. The hash tag puts all keys into one shard.
    let cluster = crate::spec("na,eu", 1).dev();
    for (port, key) in [(na(0), "before"), (eu(0), "far"), (na(0), "after")] {
        assert_eq!(cluster.answer_at(port, &format!("SET {{k}}{key} 0")), "+OK");
    }
    cluster.wait_for_count(na(0), 3);
    for (round, fault) in [(1, "stop"), (2, "kill")] {
        cluster.dev(&[fault, "eu"]).done();
        // The count shows that a write which is sent again is applied once.
        for (command, expected) in [("INCR", format!(":{round}")), ("STRLEN", ":1".to_owned())] {
            let pipeline = ["before", "far", "after"].map(|key| format!("{command} {{k}}{key}\r\n")).concat();
            let replies = Vec::from_iter(cluster.send(na(0), &pipeline).take(3));
            assert_eq!([&replies[0], &replies[2]], [&expected; 2], "{command} after {fault}");
            let code = if replies[1].ends_with("(outcome unknown)") { "-INDOUBT" } else { "-CLUSTERDOWN" };
            assert!(replies[1].starts_with(code), "{replies:?}");
        }
    }
}

//! A planned failover and its failback under busy writers in every region.

use sojourn_client::{Client, NewSession, Put};
use sojourn_test_kit::cluster::{eu, na};
use std::{thread, time::Duration};

#[test]
#[ignore = "keeps the CPU busy: run by .ci/full"]
fn writers_over_resp_and_grpc_get_no_error_and_no_duplicate() {
    let cluster = crate::spec_with_defaults("na,eu,apac", 1).flags(&["--wan-delay", "40ms"]).dev();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    assert_eq!(cluster.served_at(na(0), "SET counter 0"), "+OK");
    let connect = |region: usize| {
        let builder = Client::builder([cluster.regions()[region].first().grpc.to_string()]);
        runtime.block_on(builder.connect()).expect("connected")
    };
    let (cluster, runtime, home) = (&cluster, &runtime, connect(0));
    let sessions = [0, 1, 2].map(|region| {
        (connect(region), runtime.block_on(home.create(NewSession::new().field("cart", "0"))).expect("created"))
    });
    // Dropped also if the operator panics, so that the writers end.
    let operating = std::sync::Arc::new(());
    let is_operating = &std::sync::Arc::downgrade(&operating);
    let turns =
        || (0..).take_while(|_| is_operating.strong_count() > 0).inspect(|_| thread::sleep(Duration::from_millis(10)));
    let mut counts = thread::scope(|scope| {
        let operating = operating;
        for (client, session) in sessions {
            scope.spawn(move || {
                // A write that is applied twice conflicts with itself.
                turns().fold(session.version, |version, turn: u32| {
                    let put = Put::new().field("cart", turn.to_string()).if_version(version);
                    runtime.block_on(client.put(&session.id, put)).expect("saved").version
                })
            });
        }
        let counters = [na(0), eu(0)]
            .map(|node| scope.spawn(move || Vec::from_iter(turns().map(|_| cluster.redis_at(node, "INCR counter")))));
        for step in ["failover", "failback", "failover", "failback"] {
            cluster.done(&["region", step, "na", "--yes", "--wait"]);
            thread::sleep(Duration::from_secs(1));
        }
        drop(operating);
        let replies = counters.into_iter().flat_map(|counter| counter.join().expect("no panic"));
        Vec::from_iter(replies.map(|reply| reply[1..].parse::<usize>().expect(&reply)))
    });
    counts.sort_unstable();
    assert!(counts.len() > 30 && counts.iter().copied().eq(1..=counts.len()), "{counts:?}");
}

//! Fixed requests at fixed virtual times, for waits that the contract's bounds are too wide to notice.

use super::{
    connection::Connection,
    request::{Home, Operation},
    *,
};
use crate::runner::SimArgs;
use clap::{Args, Command, FromArgMatches};
use sojourn_core::policy::Consistency;
use sojourn_storage::env::tasks;

/// Runs `script` from the start of a fault, in a cluster with default settings.
async fn after(fault: Fault, script: impl AsyncFnOnce(&Arc<Run>)) {
    let matches = SimArgs::augment_args(Command::new("sim")).get_matches_from(["sim", "--availability"]);
    let plan = SimArgs::from_arg_matches(&matches).expect("valid arguments").plan(1, None, None);
    tasks::simulate(plan.seed);
    let mut rng = StdRng::seed_from_u64(plan.seed);
    let scenario =
        Scenario { consistency: Consistency::Strong, is_ack_geo: false, ..Scenario::draw(Some(fault), &mut rng) };
    let workload = async |run: &Arc<Run>| {
        run.until(run.scenario.fault_at).await;
        script(run).await;
    };
    let report = play_with(&plan, scenario, rng, workload).await;
    assert_eq!(report.violations.first().map(|violation| &violation.what), None);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_lookup_holds_up_a_shared_connection() {
    after(Fault::RegionFrozen, async |run| {
        let region = run.scenario.healthy_region();
        let (shared, own) = (Connection::multiplexed(run, region), Connection::new(run, region));
        let look_up =
            |connection: &Connection, key| connection.send(Operation::Lookup, Home::Anywhere, &format!("GET {key}"));
        let first = look_up(&shared, "a");
        sleep(Duration::from_millis(200)).await;
        assert_eq!(futures::join!(look_up(&shared, "b"), first), (None, None));

        let later = timeout(Duration::from_millis(100), look_up(&shared, "c")).await;
        assert_eq!(later, Ok(None), "it fails at once");
        let missing = Some(vec![String::new()]);
        assert_eq!(look_up(&own, "d").await, missing, "a user's own connection waits");
        sleep(Duration::from_secs(1)).await;
        assert_eq!(look_up(&shared, "e").await, missing, "lookups go on without the silent region");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn lookups_get_their_usual_time_once_a_flapping_region_is_failed_over() {
    after(Fault::Flapping, async |run| {
        let shared = Connection::multiplexed(run, run.scenario.healthy_region());
        let look_up = async |number: u64| {
            sleep(Duration::from_millis(30_000 + number * 100)).await;
            let sent = run.now();
            let reply = shared.send(Operation::Lookup, Home::Anywhere, &format!("GET {number}")).await;
            reply.is_none().then(|| run.now() - sent)
        };
        let failed_after = futures::future::join_all((0..380).map(look_up)).await;
        let earliest = failed_after.into_iter().flatten().min().expect("some meet the region's silence");
        assert!(earliest > Duration::from_millis(500), "{earliest:?}");
    })
    .await;
}

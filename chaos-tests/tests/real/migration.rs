//! Sessions move from Redis to Sojourn and back while users visit, and nodes and that Redis are killed.

use crate::{app::required, scenarios};
use sojourn_chaos_tests::{migration::mishaps, scenario};

#[test]
#[ignore = "every phase twice, with faults: run by .ci/full"]
fn nobody_notices_that_sessions_move_there_and_back() -> anyhow::Result<()> {
    if required("redis-server").is_none() {
        return Ok(());
    }
    scenarios(&["migrate", "--quick", "--visitors", "6"]).map(drop)
}

#[test]
#[ignore = "three regions and two Sentinel failovers: run by .ci/full"]
fn three_regions_migrate_through_a_region_loss_and_failovers_of_the_old_store() -> anyhow::Result<()> {
    if required("redis-server").is_none() {
        return Ok(());
    }
    scenarios(&["migrate", "--world", "--quick", "--visitors", "6"]).map(drop)
}

#[test]
#[ignore = "long scenario matrix: run by .ci/full"]
fn mishaps_log_nobody_out() -> anyhow::Result<()> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    if ["redis-server", "pgbouncer"].into_iter().any(|program| required(program).is_none()) {
        return Ok(());
    }
    scenario::run(vec![mishaps::scenario("", 3_000)?])
}

//! Sessions move from Redis to Sojourn and back while users visit, and nodes and that Redis are killed.

use crate::app::required;
use sojourn_chaos_tests::migration::{Plan, migrate, mishaps, world};

#[test]
#[ignore = "every phase twice, with faults: run by .ci/full"]
fn nobody_notices_that_sessions_move_there_and_back() -> anyhow::Result<()> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    if required("redis-server").is_none() {
        return Ok(());
    }
    migrate(&Plan::quick(), &mut |_| {})?.check()
}

#[test]
#[ignore = "three regions and two Sentinel failovers: run by .ci/full"]
fn three_regions_migrate_through_a_region_loss_and_failovers_of_the_old_store() -> anyhow::Result<()> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    if required("redis-server").is_none() {
        return Ok(());
    }
    world::migrate(1, 2, &mut |_| {})?.check()
}

#[test]
#[ignore = "long scenario matrix: run by .ci/full"]
fn mishaps_log_nobody_out() -> anyhow::Result<()> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    if ["redis-server", "pgbouncer"].into_iter().any(|program| required(program).is_none()) {
        return Ok(());
    }
    mishaps::play("", 3_000, &mut |_| {})
}

//! The comparison itself, with tiny counts: that every store starts, syncs, answers and is ended.

use sojourn_chaos_tests::compare::{Part, Plan, Report, compare};
use sojourn_test_kit::skip;

#[test]
#[ignore = "benchmarks other stores: run by .ci/full"]
fn every_store_is_compared_and_syncs_what_it_acknowledges() -> anyhow::Result<()> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let mut plan = Plan::smoke(std::env::temp_dir());
    // `.ci/run` installs them all, and there a missing one is a failure.
    for store in plan.stores.extract_if(.., |store| store.program().is_none()) {
        skip(&format!("{} is left out of the comparison: {}", store.name(), store.installation()));
    }
    let report = compare(&plan)?;
    assert_eq!(report.syncs.len(), plan.stores.len());
    let views = report.rates.iter().filter(|rate| rate.operation == "view").count();
    let pipelined = report.rates.iter().filter(|rate| rate.pipeline == 16).count();
    assert_eq!((views > 0, report.rates.len() - views - pipelined), (true, plan.stores.len() * 3));
    assert_eq!(pipelined, 2 * plan.stores.iter().filter(|store| store.speaks_resp()).count());
    assert!(report.ratios.contains_key("restart_s") && report.ratios.contains_key("write_p99_while_joining"));
    assert!(report.ratios["read_with_tls_and_user_vs_without"] > 0.0);
    let json = serde_json::to_value(&report)?;
    assert!(json["ratios"].is_object() && report.to_string().contains("update 1 KiB"));
    Ok(())
}

#[test]
#[ignore = "a benchmark: run by .ci/full"]
fn sessions_expire_as_fast_as_they_are_created_under_churn() -> anyhow::Result<()> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let plan = Plan { stores: Vec::new(), parts: vec![Part::Churn], ..Plan::smoke(std::env::temp_dir()) };
    let churn = compare(&plan)?.churn.expect("it ran");
    let (first, last) = (churn.samples[0], churn.samples[churn.samples.len() - 1]);
    let created = (last.seconds - first.seconds) * plan.churn_per_s as f64;
    assert!(((last.sessions - first.sessions).abs() as f64) < created / 2.0, "{first:?} {last:?}");
    assert!(churn.reads.writes > 0 && last.disk_bytes > last.engine_bytes, "{churn:?}");
    Ok(())
}

#[test]
#[ignore = "a benchmark: run by .ci/full"]
fn a_page_view_in_three_regions_logs_less_than_a_save() -> anyhow::Result<()> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let plan = Plan { stores: Vec::new(), parts: vec![Part::Regions, Part::Idle], ..Plan::smoke(std::env::temp_dir()) };
    let Report { regions: costs, idle, .. } = compare(&plan)?;
    let logged = |name| costs.iter().find(|it| (it.operation, it.regions) == (name, 3)).map(|it| it.log_bytes);
    assert!(["get", "view", "update"].map(logged).is_sorted_by(|less, more| less < more), "{costs:?}");
    assert!(idle.len() == 2 && idle.iter().all(|it| it.core_percent > 0.0 && it.wan_bytes_per_s > 0.0), "{idle:?}");
    Ok(())
}

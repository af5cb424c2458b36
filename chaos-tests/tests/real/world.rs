//! The scenarios of three regions, with tiny counts: that each is measured, and passes its checks.

use anyhow::{Context, ensure};
use serde_json::Value;

/// The figures of these scenarios. The command only reports failed checks, which are the figures that should be zero.
fn measure(only: &str) -> anyhow::Result<Vec<Value>> {
    let json = tempfile::NamedTempFile::new()?;
    let shown = crate::scenarios(&["world", "--smoke", "--only", only, "--json", &json.path().to_string_lossy()])?;
    let rows: Vec<Value> = serde_json::from_value(serde_json::from_reader::<_, Value>(json)?["rows"].take())?;
    for name in only.split(',') {
        ensure!(rows.iter().any(|row| row["figure"] == name && row["value"].is_number()), "no {name}: {shown}");
    }
    ensure!(rows.iter().all(|row| row["wanted_max"] != 0.0 || row["holds"] == true), "a check failed: {shown}");
    Ok(rows)
}

fn value(rows: &[Value], what: &str) -> anyhow::Result<f64> {
    let row = rows.iter().find(|row| row["what"].as_str().is_some_and(|name| name.starts_with(what)));
    row.and_then(|row| row["value"].as_f64()).context(format!("no {what}"))
}

#[test]
#[ignore = "long scenario matrix: run by .ci/full"]
fn every_scenario_of_three_regions_is_measured_and_passes() -> anyhow::Result<()> {
    let rows = measure("writes,lag,reads,bytes,revoke,resurrect,join,lost,frozen")?;
    let revoked = value(&rows, "sessions of revoked users that were found after")?;
    assert_eq!(revoked + value(&rows, "destroyed sessions that came back")?, 0.0);
    Ok(())
}

#[test]
#[ignore = "nine nodes under load: run by .ci/full"]
fn a_lost_region_loses_no_write_that_waited_for_another() -> anyhow::Result<()> {
    assert_eq!(value(&measure("geo")?, "acknowledged writes lost with a region")?, 0.0);
    Ok(())
}

#[test]
#[ignore = "nine nodes under load: run by .ci/full"]
fn a_lost_regions_missing_writes_are_reported_and_reconciled() -> anyhow::Result<()> {
    let rows = measure("cut")?;
    // It was partitioned for a second before it was killed, and acknowledged writes all the time.
    assert!(value(&rows, "the longest time")? > 1.0 && value(&rows, "missing after the failover")? > 0.0, "{rows:#?}");
    assert_eq!(value(&rows, "acknowledged writes missing")? + value(&rows, "losses after")?, 0.0);
    Ok(())
}

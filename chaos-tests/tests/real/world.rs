//! The scenarios of three regions, with tiny counts: that each is measured, and passes its checks.

use serde_json::Value;

#[test]
#[ignore = "long scenario matrix: run by .ci/full"]
fn every_scenario_of_three_regions_is_measured_and_passes() -> anyhow::Result<()> {
    let json = tempfile::NamedTempFile::new()?;
    let shown = crate::scenarios(&["world", "--smoke", "--json", &json.path().to_string_lossy()])?;
    assert!(shown.contains("lag above the delay p99") && shown.contains("undone logouts"), "{shown}");
    let report: Value = serde_json::from_reader(json)?;
    for name in "writes lag reads bytes revoke resurrect join lost geo cut frozen".split(' ') {
        let mut rows = report["rows"].as_array().into_iter().flatten();
        assert!(rows.any(|row| row["figure"] == name && row["value"].is_number()), "no figure of {name}: {shown}");
    }
    Ok(())
}

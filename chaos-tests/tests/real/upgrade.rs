//! Rolling upgrades from each release: a region's nodes get this build one by one, go back, and get it again, while users visit.

use sojourn_test_kit::released;

fn upgrade_from(commit: &str) -> anyhow::Result<()> {
    if !released::are_available() {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let old = released::sojourn(commit, directory.path())?;
    crate::scenarios(&["upgrade", "--visitors", "6", "--from", &old.to_string_lossy()]).map(drop)
}

#[test]
fn users_do_not_notice_an_upgrade_from_the_latest_release() -> anyhow::Result<()> {
    upgrade_from(released::SIXTH)
}

#[test]
#[ignore = "not the latest release: run by .ci/full"]
fn users_do_not_notice_an_upgrade_from_any_earlier_release() -> anyhow::Result<()> {
    [released::FIRST, released::SECOND, released::THIRD, released::FOURTH, released::FIFTH]
        .into_iter()
        .try_for_each(upgrade_from)
}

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
#[ignore = "not the latest release: run by .ci/full"]
fn users_do_not_notice_an_upgrade_from_the_first_release() -> anyhow::Result<()> {
    upgrade_from(released::FIRST)
}

#[test]
#[ignore = "not the latest release: run by .ci/full"]
fn users_do_not_notice_an_upgrade_from_the_second_release() -> anyhow::Result<()> {
    upgrade_from(released::SECOND)
}

#[test]
#[ignore = "not the latest release: run by .ci/full"]
fn users_do_not_notice_an_upgrade_from_the_third_release() -> anyhow::Result<()> {
    upgrade_from(released::THIRD)
}

#[test]
#[ignore = "not the latest release: run by .ci/full"]
fn users_do_not_notice_an_upgrade_from_the_fourth_release() -> anyhow::Result<()> {
    upgrade_from(released::FOURTH)
}

#[test]
#[ignore = "not the latest release: run by .ci/full"]
fn users_do_not_notice_an_upgrade_from_the_fifth_release() -> anyhow::Result<()> {
    upgrade_from(released::FIFTH)
}

#[test]
fn users_do_not_notice_an_upgrade_from_the_sixth_release() -> anyhow::Result<()> {
    upgrade_from(released::SIXTH)
}

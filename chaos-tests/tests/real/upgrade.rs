//! The build of a region's nodes is replaced one by one, back, and forward again, while users visit.

use sojourn_chaos_tests::upgrade::{earlier, upgrade_region};

#[test]
fn nobody_notices_that_nodes_get_another_build_there_and_back() -> anyhow::Result<()> {
    let _alone = crate::alone();
    upgrade_region(None, 6, &mut |_| {})?.check()
}

#[test]
fn nor_with_the_second_release() -> anyhow::Result<()> {
    let _alone = crate::alone();
    let directory = tempfile::tempdir()?;
    upgrade_region(Some(&earlier::unpack(earlier::SECOND_RELEASE, directory.path())?), 6, &mut |_| {})?.check()
}

//! Users of real web frameworks change their region with every request, 80 ms apart.

use anyhow::Context;
use sojourn_chaos_tests::sites::{DELAY, Setup, Site, with_users};
use sojourn_test_kit::cluster::{Cluster, Spec};

#[test]
#[ignore = "third-party applications: run by .ci/full"]
fn logins_and_logouts_hold_in_all_regions_at_once() -> anyhow::Result<()> {
    if ["node", "npm", "python3", "php"].into_iter().any(|program| crate::app::required(program).is_none()) {
        return Ok(());
    }
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let world = Cluster::start(&Spec { nodes: 1, ..Spec::default() }.in_three_regions(DELAY))?;
    // All with the default settings.
    for setup in Setup::ALL {
        let sites = world.regions().iter().map(|region| Site::start(setup, region.name(), &region.resp_addresses()));
        let sites = sites.collect::<anyhow::Result<Vec<_>>>()?;
        let visits = with_users(30, |_, mut user| {
            for first in 0..sites.len() {
                let site = |step: usize| &sites[(first + step) % sites.len()];
                user.log_in(site(0))?;
                (1..=3).try_for_each(|step| user.view(site(step)))?;
                user.log_out(site(first))?;
                (1..=3).try_for_each(|step| user.view(site(first + step)))?;
            }
            Ok(())
        });
        visits.with_context(|| format!("{setup}: {}", sites.iter().map(Site::tail).collect::<String>()))?;
    }
    Ok(())
}

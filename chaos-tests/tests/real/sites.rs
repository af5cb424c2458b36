//! Users of real web frameworks change their region with every request, 80 ms apart.

use anyhow::Context;
use sojourn_chaos_tests::sites::{Connections, DELAY, Setup, Site, with_users};
use sojourn_test_kit::{
    cluster::{Cluster, Spec, na},
    until,
};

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

#[test]
#[ignore = "third-party applications: run by .ci/full"]
fn the_flood_runbook_removes_bots_and_keeps_users() -> anyhow::Result<()> {
    if ["node", "npm", "python3", "php"].into_iter().any(|program| crate::app::required(program).is_none()) {
        return Ok(());
    }
    for setup in Setup::ALL.into_iter().filter(|setup| setup.connections != Connections::Shared) {
        let cluster = Cluster::start(&Spec::new("na", 1))?;
        let site = Site::start(setup, "flood", &[cluster.first().resp])?;
        follow_flood_runbook(&cluster, &site).with_context(|| format!("{setup}: {}", site.tail()))?;
    }
    Ok(())
}

fn follow_flood_runbook(cluster: &Cluster, site: &Site) -> anyhow::Result<()> {
    // The sites create sessions only at login. Without a user id, those look like a bot's.
    let mut bots = with_users(6, |_, mut visitor| visitor.log_in(site).map(|()| visitor))?;
    let mut user = bots.remove(0);
    std::thread::sleep(std::time::Duration::from_millis(2_500));

    cluster.set_default(&[("max_sessions", "3")]);
    let mut probes = (0..).map(|number| cluster.redis_at(na(0), &format!("SET probe:{number} 1")));
    until("the namespace is full", || probes.next().is_some_and(|reply| reply.starts_with("-OOM")));
    user.view(site).context("in a full namespace")?;

    cluster.done(&["session", "prune", "--begun-within", "1h", "--yes"]);
    cluster.set_default(&[("max_sessions", "1000")]);
    user.view(site).context("after the prune")?;
    for mut bot in bots {
        bot.expect_no_session();
        bot.view(site).context("a bot")?;
    }
    user.log_out(site)?;
    user.log_in(site)
}

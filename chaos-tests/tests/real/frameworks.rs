//! The Django and Laravel applications of `deploy/examples`, behind which a region loses a leader. The drills have no frameworks.

use crate::app::{App, Visitor, as_any, copy_of, hurt, install_pip, required, with_traffic};
use anyhow::ensure;
use sojourn_test_kit::{
    Launch,
    cluster::{Region, Spec},
    skip,
};
use std::path::Path;

const VISITORS: usize = 8;

/// Where Debian's packages put Laravel.
const LARAVEL: &str = "/usr/share/php/Illuminate/Http";

/// PHP's own server, which takes one request at a time.
const SERVE: &str = "exec php -S 127.0.0.1:$PORT index.php";

/// The node that Django is pointed at. Django takes a session that it cannot read for none, so what happens to this node happens between
/// visits.
const ASKED: usize = 0;

#[test]
#[ignore = "third-party application: run by .ci/full"]
fn django_sessions_survive_the_leader_and_a_rolling_restart() -> anyhow::Result<()> {
    let Some(python) = required("python3") else { return Ok(()) };
    let directory = copy_of("deploy/examples/django")?;
    let python = install_pip(&python, &directory)?;
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let mut region = Region::start(&Spec::default())?;
    let launch = Launch::new("django", python, &directory).arguments(["app.py"]);
    let apps = [App::start(launch, region.nodes()[ASKED].resp)?];

    let visitors = with_traffic(&apps, VISITORS, |traffic| {
        // Any leader but the node that is asked; there are four shards on three nodes.
        let leaders =
            (0..32).map(|number| region.lead(&format!("key-{number}"))).collect::<anyhow::Result<Vec<_>>>()?;
        let victim = leaders.into_iter().find(|lead| lead.node != ASKED).map_or(1, |lead| lead.node);
        hurt(&mut region, victim, &[1, 2], traffic)
    })?;
    region.shut_down(ASKED)?;
    region.start_node(ASKED)?;
    region.wait_ready()?;

    visitors.iter().try_for_each(|visitor| visitor.visit_each(&apps))?;
    as_any(&visitors, |visitor| log_in_and_out(&apps, visitor, None))
}

#[test]
#[ignore = "third-party application: run by .ci/full"]
fn laravel_sessions_survive_the_leader() -> anyhow::Result<()> {
    if required("php").is_none() {
        return Ok(());
    }
    if !Path::new(LARAVEL).exists() {
        skip("php-illuminate-http is not installed");
        return Ok(());
    }
    let directory = copy_of("deploy/examples/laravel")?;
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let mut region = Region::start(&Spec::default())?;
    // One beside each node, as behind a load balancer. phpredis throws where it cannot read, so no session is taken for none.
    let launch = |number| Launch::new(format!("laravel-{number}"), "sh", &directory).arguments(["-c", SERVE]);
    let start = |(redis, number)| App::start(launch(number), redis);
    let apps = region.resp_addresses().into_iter().zip(1..).map(start).collect::<anyhow::Result<Vec<_>>>()?;

    let visitors = with_traffic(&apps, VISITORS, |traffic| {
        let victim = region.lead("any")?.node;
        hurt(&mut region, victim, &[], traffic)
    })?;
    visitors.iter().try_for_each(|visitor| visitor.visit_each(&apps))?;
    as_any(&visitors, |visitor| log_in_and_out(&apps, visitor, Some("Welcome, ada!")))
}

/// Each request goes to the next application.
fn log_in_and_out(apps: &[App], visitor: &Visitor, greeting: Option<&str>) -> anyhow::Result<()> {
    let (cookie, mut apps) = (visitor.cookie(), apps.iter().cycle());
    let mut get = |path, cookie: &str| apps.next().expect("an application").ask("GET", path, cookie, "");
    let (_, renamed) = get("/login/ada", &cookie)?;
    ensure!(renamed != cookie, "a login keeps the id");
    // The greeting is for one page.
    for (more, message) in [(1, greeting), (2, None)] {
        let (visit, _) = get("/", &renamed)?;
        ensure!((visit["user"].as_str(), visit["message"].as_str()) == (Some("ada"), message), "{visit}");
        ensure!(visit["views"] == visitor.acknowledged() + more, "{visit}");
    }
    get("/logout", &renamed)?;
    for gone in [cookie, renamed] {
        let (visit, _) = get("/", &gone)?;
        ensure!(visit["user"].is_null() && visit["views"] == 1, "a session that has ended is there again: {visit}");
    }
    Ok(())
}

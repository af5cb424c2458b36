//! Laravel's sessions, as in `deploy/examples/laravel`, behind which a region loses a leader.

use crate::app::{App, Visitor, as_any, copy_of, hurt, required, with_traffic};
use anyhow::ensure;
use sojourn_test_kit::{
    Launch,
    cluster::{Region, Spec},
    skip,
};
use std::path::Path;

const VISITORS: usize = 6;

/// Where Debian's packages put Laravel.
const LARAVEL: &str = "/usr/share/php/Illuminate/Http";

/// PHP's own server, which takes one request at a time.
const SERVE: &str = "exec php -S 127.0.0.1:$PORT index.php";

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
    let directory = copy_of("laravel")?;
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
    as_any(&visitors, |visitor| log_in_and_out(&apps, visitor))
}

fn log_in_and_out(apps: &[App], visitor: &Visitor) -> anyhow::Result<()> {
    let cookie = visitor.cookie();
    let (_, renamed) = apps[1].ask("GET", "/login/ada", &cookie, "")?;
    ensure!(renamed != cookie, "a login keeps the id");
    // The greeting is for one page.
    for (app, more, message) in [(&apps[2], 1, Some("Welcome, ada!")), (&apps[0], 2, None)] {
        let (visit, _) = app.ask("GET", "/", &renamed, "")?;
        ensure!((visit["user"].as_str(), visit["message"].as_str()) == (Some("ada"), message), "{visit}");
        ensure!(visit["views"] == visitor.acknowledged() + more, "{visit}");
    }
    apps[1].ask("GET", "/logout", &renamed, "")?;
    for gone in [cookie, renamed] {
        let (visit, _) = apps[2].ask("GET", "/", &gone, "")?;
        ensure!(visit["user"].is_null() && visit["views"] == 1, "a session that has ended is there again: {visit}");
    }
    Ok(())
}

//! The shop of `deploy/examples/express`: behind it a region loses its leader and restarts, people use it in a browser, and it is
//! compared over its stores. Beside it, the package that goes on without a store.

use crate::app::{App, PROGRESS_TIMEOUT, Visitor, hurt, required, with_traffic};
use sojourn_chaos_tests::{
    compare::{Plan, compare_app},
    examples::{Shop, name_users},
};
use sojourn_test_kit::{
    cluster::{Region, Spec},
    run, until_done,
};

const VISITORS: usize = 8;

/// The shop, if Node.js is there.
pub fn shop() -> anyhow::Result<Option<Shop>> {
    let is_there = required("node").is_some() && required("npm").is_some();
    is_there.then(Shop::install).transpose()
}

#[test]
#[ignore = "third-party application: run by .ci/full"]
fn express_sessions_survive_the_leader_and_a_rolling_restart() -> anyhow::Result<()> {
    let Some(shop) = shop()? else { return Ok(()) };
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let mut region = Region::start(&Spec::default())?;
    name_users(&region)?;
    // One application beside each node, as behind a load balancer.
    let start = |(redis, number)| App::start(shop.launch(format!("express-{number}")), redis);
    let apps = region.resp_addresses().into_iter().zip(1..).map(start).collect::<anyhow::Result<Vec<_>>>()?;

    let (login, cookie) = apps[0].until_answered("POST", "/login", "", r#"{"user":"admin"}"#)?;
    assert_eq!(login["user"], "admin");
    let visitors = with_traffic(&apps, VISITORS, |traffic| {
        let victim = region.lead("sess:any")?.node;
        hurt(&mut region, victim, &[0, 1, 2], traffic)
    })?;

    // An application whose node was restarted last may still connect. To look at a cart counts no visit.
    for app in &apps {
        until_done("the application to connect", PROGRESS_TIMEOUT, || app.ask("GET", "/cart", &cookie, ""))?;
    }
    visitors.iter().try_for_each(|visitor| visitor.visit_each(&apps))?;
    let (sessions, _) = apps[1].until_answered("GET", "/sessions", &cookie, "")?;
    let sessions = sessions.as_array().expect("a list");
    // Whoever was not answered at first may have a session more, of a single visit.
    let mut visits: Vec<u64> = sessions.iter().filter_map(|session| session["views"].as_u64()).collect();
    let mut told: Vec<u64> = visitors.iter().map(Visitor::acknowledged).collect();
    visits.retain(|count| *count > 1);
    visits.sort_unstable();
    told.sort_unstable();
    assert_eq!(visits, told, "{sessions:?}");
    assert!(sessions.iter().any(|session| session["user"] == "admin"));

    // A logout holds at once, at every node.
    let (visit, _) = apps[2].until_answered("GET", "/", &cookie, "")?;
    assert_eq!(visit["user"], "admin");
    apps[0].until_answered("POST", "/logout", &cookie, "")?;
    for app in &apps {
        let (visit, new_cookie) = app.until_answered("GET", "/", &cookie, "")?;
        assert_eq!((&visit["user"], &visit["views"]), (&serde_json::Value::Null, &1.into()));
        assert_ne!(new_cookie, cookie);
    }

    // People do the same, and log out everywhere.
    if let Some(chromium) = required("chromium") {
        let redis = format!("redis://{}", region.nodes()[0].resp);
        let mut browser = shop.script(&["test/browser.mjs"]);
        run(browser.env("CHROMIUM", chromium).env("STORE", "sojourn").env("REDIS_URL", redis))?;
    }
    Ok(())
}

#[test]
#[ignore = "third-party application: run by .ci/full"]
fn express_goes_on_without_its_store() -> anyhow::Result<()> {
    let (Some(shop), Some(redis)) = (shop()?, required("redis-server")) else { return Ok(()) };
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let mut tests = shop.script(&["--test", "sojourn-degraded/test/outage.test.mjs"]);
    run(tests.env("REDIS_SERVER", redis)).map(drop)
}

#[test]
#[ignore = "third-party application: run by .ci/full"]
fn the_shop_is_compared_over_all_its_stores() -> anyhow::Result<()> {
    if shop()?.is_none() || required("redis-server").is_none() {
        return Ok(());
    }
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let table = compare_app(&Plan::smoke(std::env::temp_dir()))?;
    for size in ["512 B", "10 KB", "100 KB"] {
        for store in ["memory", "redis", "sojourn"] {
            assert!(table.contains(&format!("| {size} | {store} | ")), "{table}");
        }
    }
    Ok(())
}

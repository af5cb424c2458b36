//! Real web frameworks on three distant regions, beside Redis: how long logins, page views and logouts take.
//!
//! `site` starts the applications of `tests/real/sites`, `user` visits them, and `relay` puts a Redis behind the same distance.

mod relay;
mod site;
mod user;

pub use site::{Framework, Site};
pub use user::{User, with_users};

use crate::figures::{at, table, tell};
use anyhow::Context;
use clap::Parser;
use rand::Rng;
use relay::Relay;
use sojourn_test_kit::{
    client::admin::{AGREED_MAX, DEFAULT_NAMESPACE, change, request, wait_settings},
    cluster::{Cluster, Spec},
    servers::{self, Server},
};
use std::{
    io::{Write, stdout},
    thread::sleep,
    time::{Duration, Instant},
};

/// The delay between any two regions, one way.
pub const DELAY: Duration = Duration::from_millis(80);

/// How many users visit at the same time.
pub const USERS: usize = 30;

/// How many pages a user views between login and logout.
const VIEWS: usize = 5;

/// The longest pause before a request. Without pauses, the applications would only measure the CPU that they share.
const PAUSE_MS_MAX: u64 = 400;

/// Measures Express, Fastify, Django, Better Auth and PHP on three regions, beside a local and a distant Redis.
#[derive(Debug, Parser)]
pub struct SitesArgs {
    /// How often each user logs in, views pages and logs out, after one such visit that is not measured.
    #[arg(long, default_value_t = 4)]
    visits: usize,
    /// Only these frameworks.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Framework>,
}

/// The times of logins, page views and logouts, in ms.
type Times = [Vec<f64>; 3];

/// Measures and prints a table.
///
/// # Errors
/// Something is not installed, or a user gets a wrong answer.
pub fn run(args: &SitesArgs) -> anyhow::Result<()> {
    anyhow::ensure!(!cfg!(debug_assertions), "a debug build is no measure: run with `--release`");
    let world = Cluster::start(&Spec::default().in_three_regions(DELAY))?;
    let redis = Server::start(|address, directory| servers::redis(address, directory, &["--save", ""]))?;
    let distant = Relay::start(redis.address, DELAY)?;
    let home = world.regions()[1].first().resp;
    let stores = [
        ("Redis, local", redis.address, None),
        ("Redis, one primary across the WAN", distant.address, None),
        ("Sojourn, `strong`", home, Some("strong")),
        ("Sojourn, `local`", home, Some("local")),
    ];
    let mut table = table(&["application", "store", "login", "page view", "logout"], 2);
    for framework in
        Framework::ALL.into_iter().filter(|framework| args.only.is_empty() || args.only.contains(framework))
    {
        for (store, address, consistency) in stores {
            tell(&format!("{} on {store}", framework.name()));
            consistency.map(|consistency| set_consistency(&world, consistency)).transpose()?;
            let site = Site::start(framework, "measured", address)?;
            let times = measure(&site, args.visits).with_context(|| site.tail())?;
            table.add_row([framework.name().to_owned(), store.to_owned()].into_iter().chain(times.map(percentiles)));
        }
    }
    Ok(writeln!(stdout(), "p50 / p99 in ms, {USERS} users, {} ms round trip\n\n{table}", 2 * DELAY.as_millis())?)
}

/// Sets the consistency of the default namespace, and waits until all nodes know.
///
/// # Errors
/// They do not agree in time.
pub fn set_consistency(world: &Cluster, consistency: &str) -> anyhow::Result<()> {
    let settings = [("consistency", consistency)];
    request("PATCH", DEFAULT_NAMESPACE, &change(&settings)).until_done(world.regions()[0].first().http, AGREED_MAX)?;
    world.regions().iter().try_for_each(|region| wait_settings(region.nodes(), &settings))
}

fn measure(site: &Site, visits: usize) -> anyhow::Result<Times> {
    let of_users = with_users(|mut user| {
        let mut times = Times::default();
        visit(site, &mut user, &mut Times::default())?;
        (0..visits).try_for_each(|_| visit(site, &mut user, &mut times))?;
        Ok(times)
    })?;
    Ok([0, 1, 2].map(|step| of_users.iter().flat_map(|times| times[step].iter().copied()).collect()))
}

fn visit(site: &Site, user: &mut User, [logins, views, logouts]: &mut Times) -> anyhow::Result<()> {
    logins.push(timed(|| user.log_in(site))?);
    for _view in 0..VIEWS {
        views.push(timed(|| user.view(site))?);
    }
    logouts.push(timed(|| user.log_out(site))?);
    Ok(())
}

fn timed(request: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<f64> {
    sleep(Duration::from_millis(rand::rng().random_range(0..=PAUSE_MS_MAX)));
    let began = Instant::now();
    request().map(|()| began.elapsed().as_secs_f64() * 1e3)
}

fn percentiles(mut times: Vec<f64>) -> String {
    let shown = |ms: f64| format!("{ms:.*}", usize::from(ms < 100.0));
    [0.5, 0.99].map(|part| at(&mut times, part).map_or_else(String::new, shown)).join(" / ")
}

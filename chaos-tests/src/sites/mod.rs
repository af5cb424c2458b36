//! Real web frameworks on three distant regions, beside Redis: what users at home notice of other users and of faults.
//!
//! `site` starts the applications of `tests/real/sites` in a `setup`, `mix` sends the requests of each `user`, and `fault` strikes meanwhile.

mod fault;
mod mix;
mod setup;
mod site;
mod user;

pub use setup::{Connections, Setup};
pub use site::{Framework, Site};
pub use user::{User, with_users};

use crate::figures::{table, tell};
use anyhow::ensure;
use clap::Parser;
use fault::Fault;
use mix::{Kind, Mix, Results};
use sojourn_test_kit::{
    client::admin::{AGREED_MAX, DEFAULT_NAMESPACE, change, request, wait_settings},
    cluster::{Cluster, Spec},
    servers::{self, Server},
};
use std::{
    io::{Write, stdout},
    time::Duration,
};

/// The delay between any two regions, one way.
pub const DELAY: Duration = Duration::from_millis(80);

/// The region of the measured application, and the one that its travellers come from.
const HOME: usize = 1;
const REMOTE: usize = 0;

/// Measures Express, Fastify, Django, Better Auth and PHP in mixed traffic on three regions, beside a local Redis.
#[derive(Debug, Parser)]
pub struct SitesArgs {
    /// Requests per second.
    #[arg(long, value_delimiter = ',', default_value = "100,300", value_parser = clap::value_parser!(u32).range(1..=2_000))]
    rates: Vec<u32>,
    /// The length of each measurement. Faults begin after a second.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(2..=120))]
    seconds: u32,
    /// Nodes per region.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Only these frameworks.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Framework>,
}

/// Measures and prints a table.
///
/// # Errors
/// Something is not installed, or a request fails that must not.
pub fn run(args: &SitesArgs) -> anyhow::Result<()> {
    crate::figures::ensure_optimised_server()?;
    let mut world = Cluster::start(&Spec { nodes: args.nodes, ..Spec::default() }.in_three_regions(DELAY))?;
    let redis = Server::start(|address, directory| servers::redis(address, directory, &["--save", ""]))?;
    let mut table = table(&["application", "store", "requests/s", "page view at home", "login", "logout", "failed"], 2);
    let mut violations = 0;
    for setup in Setup::ALL.into_iter().filter(|setup| args.only.is_empty() || args.only.contains(&setup.framework)) {
        configure(&world, &setup.settings())?;
        let on_redis = Site::start(setup.for_redis(), "redis", &[redis.address])?;
        let [home, remote] =
            [HOME, REMOTE].map(|at| Site::start(setup, world.regions()[at].name(), &world.resp_addresses()[at]));
        let (home, remote) = (home?, remote?);
        for &rate in &args.rates {
            let mut add = |store: &str, results: &Results| {
                let row = [setup.to_string(), store.to_owned(), rate.to_string()].into_iter().chain(results.cells());
                let row = Vec::from_iter(row);
                tell(&row.join(" | "));
                table.add_row(row);
            };
            let mix = Mix { site: &on_redis, remote: &on_redis, other_store: &home, rate, seconds: args.seconds };
            add("Redis", &mix.run(|| Ok(()))?);
            let mix = Mix { site: &home, remote: &remote, other_store: &on_redis, ..mix };
            for fault in Fault::of(setup, args.nodes) {
                let results = mix.run(|| fault.begin(&mut world))?;
                add(fault.name(), &results);
                let may_fail =
                    |kind| fault != Fault::None && setup.connections != Connections::Package && kind != Kind::HomeView;
                for (kind, error) in results.failures() {
                    tell(&format!("  {kind:?}: {:.100}", format!("{error:#}").replace('\n', " ")));
                    violations += usize::from(!may_fail(kind));
                }
                fault.end(&mut world)?;
            }
        }
    }
    writeln!(
        stdout(),
        "p50 / p99 in ms (p50 for logins and logouts), {} ms round trip\n\n{table}",
        2 * DELAY.as_millis()
    )?;
    ensure!(violations == 0, "{violations} requests failed that no fault excuses");
    Ok(())
}

/// Changes settings of the default namespace, and waits until all nodes know.
///
/// # Errors
/// They do not agree in time.
pub fn configure(world: &Cluster, settings: &[(&str, &str)]) -> anyhow::Result<()> {
    request("PATCH", DEFAULT_NAMESPACE, &change(settings)).until_done(world.regions()[0].first().http, AGREED_MAX)?;
    world.regions().iter().try_for_each(|region| wait_settings(region.nodes(), settings))
}

//! Real web frameworks on three distant regions, beside Redis: what users at home notice of other users and of faults.
//!
//! `site` starts the applications of `tests/real/sites` in a `setup`, and `mix` sends the requests of each `user`.

mod mix;
mod setup;
mod site;
mod user;

pub use setup::{Connections, Setup};
pub use site::{Framework, Site};
pub use user::{User, with_users};

use crate::{
    figures::tell,
    scenario::{self, Fault, Figures, Scenario, recover},
};
use clap::Parser;
use mix::{Kind, Mix};
use sojourn_test_kit::{
    client::admin::{set_settings, wait_settings},
    cluster::{Cluster, Spec},
    servers::{self, Server},
};
use std::time::Duration;

/// The delay between any two regions, one way.
pub const DELAY: Duration = Duration::from_millis(80);

/// The region of the measured application, and the one that its travellers come from.
const HOME: usize = 1;
const REMOTE: usize = 0;

/// Measures Express, Fastify, Django, Better Auth and PHP in mixed traffic on three regions, beside a local Redis.
#[derive(Clone, Debug, Parser)]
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

/// Runs a scenario for each setup. Fails as [`scenario::run`] does.
pub fn run(args: &SitesArgs) -> anyhow::Result<()> {
    crate::figures::ensure_optimised_server()?;
    let setups = Setup::ALL.into_iter().filter(|setup| args.only.is_empty() || args.only.contains(&setup.framework));
    let scenario = |setup| {
        let (cluster, args) = (Spec::new("na", args.nodes).in_three_regions(DELAY), args.clone());
        Scenario::measuring(setup, cluster, move |stage| measure(&args, setup, &mut stage.cluster))
    };
    scenario::run(setups.map(scenario).collect())
}

fn measure(args: &SitesArgs, setup: Setup, world: &mut Cluster) -> Figures {
    configure(world, &setup.settings())?;
    let redis = Server::start(|address, directory| servers::redis(address, directory, &["--save", ""]))?;
    let on_redis = Site::start(setup.for_redis(), "redis", &[redis.address])?;
    let start = |at: usize| Site::start(setup, world.regions()[at].name(), &world.resp_addresses()[at]);
    let (home, remote) = (start(HOME)?, start(REMOTE)?);
    // Only the Node package promises to hide the last two, and a region needs three nodes to survive the last.
    let is_package = setup.connections == Connections::Package;
    let faults = [None, Some((Fault::Freeze, REMOTE)), Some((Fault::Kill, REMOTE)), Some((Fault::KillLeader, HOME))];
    let faults = &faults[..if is_package { 3 + usize::from(args.nodes >= 3) } else { 2 }];
    let mut figures = Vec::new();
    for &rate in &args.rates {
        let mix = Mix { site: &on_redis, remote: &on_redis, other_store: &home, rate, seconds: args.seconds };
        figures.extend(mix.run(|| Ok(()))?.figures(&format!("{rate}/s, Redis"), |_| true));
        let mix = Mix { site: &home, remote: &remote, other_store: &on_redis, ..mix };
        for fault in faults {
            let line = format!("{rate}/s, {}", fault.map_or("Sojourn", |(fault, _)| fault.name()));
            tell(&line);
            let results = mix.run(|| fault.map_or(Ok(()), |(fault, region)| fault.inject(world, region)))?;
            figures.extend(results.figures(&line, |kind| fault.is_some() && !is_package && kind != Kind::HomeView));
            recover(world)?;
        }
    }
    Ok(figures)
}

/// Changes settings of the default namespace, and waits until all nodes know.
///
/// # Errors
/// They do not agree in time.
pub fn configure(world: &Cluster, settings: &[(&str, &str)]) -> anyhow::Result<()> {
    set_settings(world.regions()[0].nodes(), settings)?;
    world.regions().iter().try_for_each(|region| wait_settings(region.nodes(), settings))
}

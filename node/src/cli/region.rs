//! `sojourn region`: the regions of the world, and the choice of a home region for clients.

pub(super) mod areas;
mod conflicts;
mod drain;
mod failover;
mod history;
mod keep_serving;
mod lifecycle;
pub(super) mod policy;
mod status;

use super::{
    client::{Client, NodeArgs},
    output::{or_dash, table},
    watch::Shown,
};
use clap::{Args, Subcommand};
use sojourn_admin::{
    api::{Degrees, Route, RouteOf},
    operations,
};

/// Inspect and manage regions: failover, failback, draining and data residency areas.
#[derive(Debug, Args)]
pub struct RegionArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Show each region's state, acting primary, epoch and possible data loss
    #[command(alias = "list")]
    Status(Shown),
    /// Show the last 64 failovers: when, why, the successor, the data-loss window and the conflicts
    History(Shown),
    /// Let the contacted node's region serve without a lease, although it cannot reach the others
    ///
    /// It serves its own sessions and new logins until it has been connected again for a minute. The command needs no other region and
    /// discards nothing, so it can be run on every side of a partition. Logouts and revocations cross the partition only when it heals.
    /// `region policy --keep-serving true` does the same for all regions in advance.
    KeepServing(keep_serving::KeepServingArgs),
    /// Show or define the areas (groups of regions) used for data residency
    Areas(areas::AreasArgs),
    /// Fail a region over: fence it and make other regions primary for its sessions
    ///
    /// The failover waits until the region's leases expire or, without leases, until the region steps down. --force
    /// skips the wait. Use it only if the region is certainly down, or if its latest writes can wait to be reconciled
    /// when it returns. docs/guarantees.md lists what a failover can lose.
    ///
    /// A failover needs a quorum of regions. Without one, as when one of two regions is lost, --force makes the
    /// remaining regions continue alone. If the region is still running, this can cause split brain. Never force both
    /// sides of a network partition: that also discards one side's metadata changes.
    Failover(failover::FailOverArgs),
    /// Make a region primary for its own sessions again, after it has returned and been reconciled
    Failback(failover::FailBackArgs),
    /// Add a region to the cluster without restarting other nodes
    ///
    /// Start its nodes, before or after this command, with the cluster's `region.world` and `world.secret` and with all
    /// regions in `world.regions`. They are not ready until the region has joined. The command can be repeated, also to
    /// correct an address.
    Add(lifecycle::AddArgs),
    /// Permanently remove a running region without losing a session
    ///
    /// Drains the region, fails it over, waits until its writes are reconciled, and removes it. Send its clients to other
    /// regions first. If the command is interrupted, run it again to resume.
    Retire(lifecycle::RetireArgs),
    /// Permanently remove a lost region from the cluster
    ///
    /// The region must already be failed over; the acting primaries keep its sessions. Its nodes can never rejoin with
    /// their data, and its unreplicated writes are lost. The other regions stop retaining tombstones for it.
    ///
    /// For a region that was added but has not connected, this only undoes `region add`.
    Forget(failover::ForgetArgs),
    /// Move all sessions of a region to other home regions
    ///
    /// New sessions get another home region. Each existing session moves to the nearest region that accepts it or, if
    /// its namespace has rehoming enabled, to the region that uses it most. Sessions that no other region may store
    /// remain. Reads and writes continue during the drain; `sojourn region status` shows how many sessions are left.
    Drain(drain::DrainArgs),
    /// Change the failover and failback modes, the lease duration, serving in isolation and the tombstone limit
    Policy(policy::PolicyArgs),
    /// Show the conflict log: writes that conflicted with writes in another region
    ///
    /// A region that returns after a failover may have unreplicated writes. If another region has written the same
    /// session since, one value wins, and the conflict log keeps both for 90 days. `-o json` prints both values in
    /// full, as one list that is streamed page by page. Session ids are credentials, so the output shows their hashes,
    /// as `sojourn session list` does.
    Conflicts(conflicts::ConflictsArgs),
    /// Explain which home region a new session from a client address would get
    ///
    /// The country table decides first, then the nearest region, then the default region. The contacted node's
    /// `geo.countries`, `geo.default`, `geo.database` and `region.coordinates` configure this.
    Route {
        /// Client IP address, such as 81.2.69.142
        address: String,
        #[command(flatten)]
        shown: Shown,
    },
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: RegionArgs) -> anyhow::Result<()> {
    let client = Client::new(&args.node);
    match args.act {
        Act::Status(shown) => shown.run(&client, status::fetch, status::with_problems).await,
        Act::History(shown) => shown.run(&client, history::fetch, |all: &Vec<_>| history::page(all)).await,
        Act::KeepServing(args) => keep_serving::run(&client, args).await,
        Act::Areas(args) => areas::run(&client, args).await,
        Act::Failover(args) => failover::fail_over(&client, args).await,
        Act::Failback(args) => failover::fail_back(&client, args).await,
        Act::Drain(args) => drain::run(&client, args).await,
        Act::Policy(args) => policy::run(&client, args).await,
        Act::Add(args) => lifecycle::add(&client, args).await,
        Act::Retire(args) => lifecycle::retire(&client, args).await,
        Act::Forget(args) => failover::forget(&client, args).await,
        Act::Conflicts(args) => conflicts::run(&client, args).await,
        Act::Route { address, shown } => {
            let body = RouteOf { address };
            shown
                .run(&client, async |client: &Client| client.call(operations::explain_route(&body)).await, explained)
                .await
        }
    }
}

fn explained(route: &Route) -> String {
    let Route { address, country, coordinates, measured_from, region, reason, regions, database, .. } = route;
    let place = coordinates.map(|Degrees { latitude, longitude }| {
        let from = measured_from.as_deref().map(|from| if from == "country" { " (middle of the country)" } else { "" });
        format!("{latitude:.3},{longitude:.3}{}", from.unwrap_or_default())
    });
    let facts = [
        ("address", address.clone()),
        ("country", or_dash(country.as_ref())),
        ("coordinates", or_dash(place)),
        ("home", region.clone().unwrap_or_else(|| "none".to_owned())),
        ("why", reason.clone()),
        ("database", format!("{} ({})", database.file.as_deref().unwrap_or("built in"), database.kind)),
    ];
    let facts: String = facts.iter().map(|(name, value)| format!("{name:<13}{value}\n")).collect();
    let columns = ["REGION", ">DISTANCE", "NEW SESSIONS"];
    let rows = regions.iter().map(|candidate| {
        vec![
            candidate.region.clone(),
            or_dash(candidate.distance_km.map(|km| format!("{km} km"))),
            if candidate.takes_new { "yes" } else { "no" }.to_owned(),
        ]
    });
    format!("{facts}\n{}", table(&columns, rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_admin::api::{Candidate, GeoDatabase};

    #[test]
    fn a_route_is_explained_line_by_line() {
        let candidate =
            |region: &str, distance_km| Candidate { region: region.to_owned(), distance_km, takes_new: true };
        let route = Route {
            address: "81.2.69.142".to_owned(),
            country: Some("GB".to_owned()),
            coordinates: Some(Degrees { latitude: 54.1, longitude: -2.0 }),
            measured_from: Some("country".to_owned()),
            table_region: Some("eu".to_owned()),
            region: Some("eu".to_owned()),
            why: "country".to_owned(),
            instead_of: None,
            reason: "the routing table maps GB to eu".to_owned(),
            regions: vec![candidate("na", Some(5_800)), candidate("eu", None)],
            database: GeoDatabase { file: None, kind: "country".to_owned(), built_ms: 1 },
        };
        let text = explained(&route);
        let expected = "\
address      81.2.69.142
country      GB
coordinates  54.100,-2.000 (middle of the country)
home         eu
why          the routing table maps GB to eu
database     built in (country)

REGION  DISTANCE  NEW SESSIONS
na       5800 km  yes
eu             -  yes
";
        assert_eq!(text, expected);
    }
}

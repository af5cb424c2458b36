//! `sojourn region`: the regions of the world, and the choice of a home region for clients.

mod areas;
mod conflicts;
mod drain;
mod failover;
mod policy;
mod status;

use super::{
    client::{Client, NodeArgs},
    output::{or_dash, table},
    watch::Shown,
};
use clap::{Args, Subcommand};
use sojourn_admin::api::{Degrees, Route, RouteOf};

/// Look at the regions of the world, and decide over them.
#[derive(Debug, Args)]
pub struct RegionArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Show each region: who writes to its sessions, under which epoch, what may be missing
    #[command(alias = "list")]
    Status(Shown),
    /// Show the areas, within which the sessions of some namespaces stay, or name them
    Areas(areas::AreasArgs),
    /// Take the right to write from a region and give it to others
    ///
    /// Its leases must expire first, and a region without leases must give up the right by itself. With --force
    /// nobody waits for that: use it only if the region is certainly down, or if its latest writes may be settled
    /// later, when it returns.
    ///
    /// Regions agree on this by majority. If too few of them answer, as when one of two is lost, the others go on
    /// without them with --force. Say it on one side of a cut only: if both do, one of them gives up what it agreed on.
    Failover(failover::FailOverArgs),
    /// Give a region that has returned and was reconciled its own sessions back
    Failback(failover::FailBackArgs),
    /// Take a region out of the world that is gone for good
    ///
    /// Others must write its sessions already, and go on doing so. Its nodes can never come back with their data, and
    /// what only they had written is lost. The others stop remembering ended sessions for it.
    Forget(failover::ForgetArgs),
    /// Move the sessions of a region to other regions
    ///
    /// New sessions get another home region. Each existing session moves to the nearest region that accepts it, or to
    /// the region that uses it most if its namespace lets sessions travel. Sessions that no other region may hold
    /// stay. Clients can read and write in the meantime; `sojourn region status` shows how many sessions are left.
    Drain(drain::DrainArgs),
    /// Change who decides that a region is lost, how long leases last, and how much is remembered for a region
    Policy(policy::PolicyArgs),
    /// Show writes of a region that lost against those of other regions
    ///
    /// A region that was lost and returns may have written what no other region had. If others have written to the
    /// same session since, one value is kept, and both are recorded for 90 days. With `-o json` both values are shown
    /// in full, in one list that is written page by page. Ids are credentials, so a hash is shown instead, as in
    /// `sojourn session list`.
    Conflicts(conflicts::ConflictsArgs),
    /// Explain in which region a new session of a client would be at home
    ///
    /// The table of countries decides, then the nearest region, then the default. They are set by the keys
    /// `geo.countries`, `geo.default`, `geo.database` and `region.coordinates` of the node that is asked.
    Route {
        /// The client's address, such as 81.2.69.142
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
        Act::Status(shown) => {
            shown.run(&client, async |client: &Client| client.get("/v1/regions").await, status::regions).await
        }
        Act::Areas(args) => areas::run(&client, args).await,
        Act::Failover(args) => failover::fail_over(&client, args).await,
        Act::Failback(args) => failover::fail_back(&client, args).await,
        Act::Drain(args) => drain::run(&client, args).await,
        Act::Policy(args) => policy::run(&client, args).await,
        Act::Forget(args) => failover::forget(&client, args).await,
        Act::Conflicts(args) => conflicts::run(&client, args).await,
        Act::Route { address, shown } => {
            let body = RouteOf { address };
            shown.run(&client, async |client: &Client| client.post("/v1/regions/route", &body).await, explained).await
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
            reason: "the table sends GB to eu".to_owned(),
            regions: vec![candidate("na", Some(5_800)), candidate("eu", None)],
            database: GeoDatabase { file: None, kind: "country".to_owned(), built_ms: 1 },
        };
        let text = explained(&route);
        let expected = "\
address      81.2.69.142
country      GB
coordinates  54.100,-2.000 (middle of the country)
home         eu
why          the table sends GB to eu
database     built in (country)

REGION  DISTANCE  NEW SESSIONS
na       5800 km  yes
eu             -  yes
";
        assert_eq!(text, expected);
    }
}

//! The choice of a home region for a client's address, in JSON.

use serde::{Deserialize, Serialize};
use sojourn_cluster::world::routing::home_choice::Explanation;
use sojourn_core::routing::{Coordinates, Precision, Why};

/// `POST /v1/regions/route`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RouteOf {
    /// A client's address.
    pub address: String,
}

/// The home region that a new session of this address would get, and why.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Route {
    /// The address that was looked up. For an IPv6 address that contains an IPv4 address, that is the IPv4 address.
    pub address: String,
    /// The two letters of its country, if it is known.
    pub country: Option<String>,
    /// The coordinates from which distances are measured, if known.
    pub coordinates: Option<Degrees>,
    /// What the coordinates stand for: the `address`, or the middle of the `country` or `continent`.
    pub measured_from: Option<String>,
    /// The country's region according to the country table, even if the world has no such region.
    pub table_region: Option<String>,
    /// The home region; `None` if no region accepts new sessions.
    pub region: Option<String>,
    /// The rule that decided: `country`, `nearest`, `default`, `placeless`, `chosen`, or `none`.
    pub why: String,
    /// The region that would have been chosen if it accepted new sessions.
    pub instead_of: Option<String>,
    /// The reason in words.
    pub reason: String,
    /// All regions that were considered.
    pub regions: Vec<Candidate>,
    /// The database that located the address.
    pub database: GeoDatabase,
}

/// Coordinates in degrees.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Degrees {
    /// North of the equator.
    pub latitude: f64,
    /// East of Greenwich.
    pub longitude: f64,
}

/// A region that was considered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    /// Its name.
    pub region: String,
    /// Its distance, if known.
    pub distance_km: Option<u32>,
    /// Whether it accepts new sessions.
    pub takes_new: bool,
}

/// A geo-IP database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GeoDatabase {
    /// The path of its file; `None` for the built-in database.
    pub file: Option<String>,
    /// Its type, such as `GeoLite2-City`.
    pub kind: String,
    /// When it was built.
    pub built_ms: u64,
}

impl From<Explanation> for Route {
    fn from(explanation: Explanation) -> Self {
        let (reason, decided) = (explanation.reason(), explanation.decision.ok());
        let name = |region| explanation.name_of(region);
        let region = decided.map(|decided| name(decided.region));
        let instead_of = decided.and_then(|decided| decided.instead_of).map(name);
        let Explanation { address, looked_up, place, listed, decision: _, regions, file, about } = explanation;
        let position = place.position();
        Self {
            address: looked_up.unwrap_or(address).to_string(),
            country: place.country.map(|country| country.to_string()),
            coordinates: position.map(|(coordinates, _)| coordinates.into()),
            measured_from: position.map(|(_, precision): (_, Precision)| precision.to_string()),
            table_region: listed,
            region,
            why: decided.map_or("none", |decided| why(decided.why)).to_owned(),
            instead_of,
            reason,
            regions: regions
                .into_iter()
                .map(|(region, distance_km)| Candidate { region: region.name, distance_km, takes_new: region.open })
                .collect(),
            database: GeoDatabase {
                file: file.map(|file| file.display().to_string()),
                kind: about.kind,
                built_ms: about.built_ms,
            },
        }
    }
}

fn why(why: Why) -> &'static str {
    match why {
        Why::Chosen => "chosen",
        Why::Country(_) => "country",
        Why::Nearest { .. } => "nearest",
        Why::Default => "default",
        Why::Placeless(_) => "placeless",
    }
}

impl From<Coordinates> for Degrees {
    fn from(coordinates: Coordinates) -> Self {
        let degrees = |mdeg: i32| f64::from(mdeg) / 1_000.0;
        Self { latitude: degrees(coordinates.latitude_mdeg()), longitude: degrees(coordinates.longitude_mdeg()) }
    }
}

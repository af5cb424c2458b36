//! The choice of a home region for a client's address, in JSON.

use serde::{Deserialize, Serialize};
use sojourn_cluster::geo::home_choice::Explanation;
use sojourn_core::routing::{Coordinates, Precision, Why};

/// A client address to look up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RouteOf {
    /// IPv4 or IPv6 address.
    pub address: String,
}

/// The home region that a new session from an address would get.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Route {
    /// The address that was looked up. An IPv4 address embedded in IPv6 is unwrapped.
    pub address: String,
    /// Two-letter country code.
    pub country: Option<String>,
    /// The point from which distances are measured.
    pub coordinates: Option<Degrees>,
    /// Whether the coordinates are those of the `address` or the center of the `country` or `continent`.
    pub measured_from: Option<String>,
    /// The region in the country table, even if the cluster has no such region.
    pub table_region: Option<String>,
    /// The home region; null if no region accepts new sessions.
    pub region: Option<String>,
    /// The rule that decided.
    #[cfg_attr(test, schemars(with = "crate::openapi::RouteWhy"))]
    pub why: String,
    /// The region that would have been chosen if it accepted new sessions.
    pub instead_of: Option<String>,
    /// The explanation as text.
    pub reason: String,
    /// All regions considered.
    pub regions: Vec<Candidate>,
    /// The database that located the address.
    pub database: GeoDatabase,
}

/// A position in degrees.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Coordinates"))]
pub struct Degrees {
    /// Positive north of the equator.
    pub latitude: f64,
    /// Positive east of Greenwich.
    pub longitude: f64,
}

/// A region that was considered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RouteCandidate"))]
pub struct Candidate {
    /// Region name.
    pub region: String,
    /// Distance, if known.
    pub distance_km: Option<u32>,
    /// Whether it accepts new sessions.
    pub takes_new: bool,
}

/// The GeoIP database in use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GeoDatabase {
    /// Path; null for the built-in database.
    pub file: Option<String>,
    /// Type, such as `GeoLite2-City`.
    pub kind: String,
    /// When it was built.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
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

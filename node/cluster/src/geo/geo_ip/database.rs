//! A database in memory. It maps addresses to countries and coordinates.

use super::GeoError;
use maxminddb::{LookupResult, MaxMindDbError, PathElement, Reader, WithinOptions, path};
use sojourn_core::routing::{ClientLocation, Coordinates, Country, continent_center};
use std::{borrow::Cow, collections::HashSet, net::IpAddr};

/// The built-in database, described in `deploy/geo`. It stays in the binary, whose pages are loaded when they are
/// needed.
static BUILT_IN: &[u8] = include_bytes!("../../../../../deploy/geo/country.mmdb");

type Bytes = Cow<'static, [u8]>;

/// A database that has passed the check.
pub struct Database {
    reader: Reader<Bytes>,
    networks: Option<u64>,
}

/// What a database states about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct About {
    /// Its type, such as `GeoLite2-City`.
    pub kind: String,
    /// When it was built, in ms since the Unix epoch.
    pub built_ms: u64,
    /// How many networks it has, if they were counted.
    pub networks: Option<u64>,
}

impl Database {
    /// The built-in database. It is not checked here, since a test does that.
    pub(crate) fn built_in() -> Result<Self, GeoError> {
        Self::open("that is built in", Cow::Borrowed(BUILT_IN))
    }

    /// Opens the database in `bytes` and checks all of it. `file` is named in errors.
    pub(crate) fn checked(file: &str, bytes: Vec<u8>) -> Result<Self, GeoError> {
        let mut database = Self::open(file, Cow::Owned(bytes))?;
        let (networks, countries) = database.census().map_err(|error| damaged(file, &error))?;
        if countries == 0 {
            return Err(GeoError::NoCountries { file: file.to_owned(), kind: database.about().kind });
        }
        database.networks = Some(networks);
        Ok(database)
    }

    fn open(file: &str, bytes: Bytes) -> Result<Self, GeoError> {
        let reader = Reader::from_source(bytes).map_err(|error| damaged(file, &error))?;
        Ok(Self { reader, networks: None })
    }

    /// Visits every network and decodes every record. Returns the number of networks, and the number of records with
    /// a location.
    fn census(&self) -> Result<(u64, u64), MaxMindDbError> {
        let (mut networks, mut countries, mut seen) = (0, 0, HashSet::new());
        // A tree has one leaf more than it has nodes. One with far more leaves is damaged and contains a cycle.
        let leaves_max = u64::from(self.reader.metadata().node_count) * 3 + 1;
        let leaves = self.reader.networks(WithinOptions::default().include_networks_without_data())?;
        for (leaf, found) in (0_u64..).zip(leaves) {
            let found = found?;
            if leaf > leaves_max {
                return Err(MaxMindDbError::invalid_database("its search tree contains a cycle"));
            }
            networks += u64::from(found.has_data());
            // Many networks share a record.
            if found.offset().is_some_and(|offset| seen.insert(offset)) {
                found.decode::<serde::de::IgnoredAny>()?;
                countries += u64::from(location(&found) != ClientLocation::default());
            }
        }
        Ok((networks, countries))
    }

    /// The location of an address. It is empty if the database does not know the address; one for IPv4 knows no IPv6
    /// address.
    pub fn place(&self, address: IpAddr) -> ClientLocation {
        let found = self.reader.lookup(address.to_canonical());
        found.map_or_else(|_| ClientLocation::default(), |found| location(&found))
    }

    /// What the database states about itself.
    pub fn about(&self) -> About {
        let metadata = self.reader.metadata();
        About {
            kind: metadata.database_type.clone(),
            built_ms: metadata.build_epoch.saturating_mul(1_000),
            networks: self.networks,
        }
    }
}

/// What a record says, in the nested form of MaxMind's databases or in the flat forms of others. Any other form counts as no
/// location, because valid files have records without one too.
fn location(found: &LookupResult<'_, Bytes>) -> ClientLocation {
    let text = |path: &[PathElement<'_>]| found.decode_path::<&str>(path).ok().flatten();
    let country = |path: &[PathElement<'_>]| text(path)?.parse::<Country>().ok();
    let continent = |path: &[PathElement<'_>]| continent_center(text(path)?);
    let location = ClientLocation {
        country: [&path!["country", "iso_code"][..], &path!["country_code"], &path!["country"]]
            .into_iter()
            .find_map(country),
        coordinates: coordinates(found),
        continent: [&path!["continent", "code"][..], &path!["continent_code"], &path!["continent"]]
            .into_iter()
            .find_map(continent),
    };
    if location != ClientLocation::default() {
        return location;
    }
    // That of the network's owner, whose users may be anywhere.
    ClientLocation { country: country(&path!["registered_country", "iso_code"]), ..location }
}

fn coordinates(found: &LookupResult<'_, Bytes>) -> Option<Coordinates> {
    let degrees = |axis| found.decode_path::<f64>(&path!["location", axis]).ok().flatten();
    Coordinates::new(thousandths(degrees("latitude")?)?, thousandths(degrees("longitude")?)?)
}

fn thousandths(degrees: f64) -> Option<i32> {
    // A value that is out of range becomes the nearest valid number, which is no valid coordinate.
    degrees.is_finite().then(|| (degrees * 1_000.0).round() as i32)
}

fn damaged(file: &str, error: &MaxMindDbError) -> GeoError {
    GeoError::Damaged { file: file.to_owned(), reason: error.to_string() }
}

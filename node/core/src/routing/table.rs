//! The table that assigns countries to regions by name: the defaults and what is configured.

use super::{BadCountry, Coordinates, Country};
use crate::ids::RegionId;
use std::{collections::BTreeMap, fmt, str::FromStr};

/// The region of each country, by the region's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Countries(BTreeMap<Country, String>);

/// The default countries of the three regions that a world has if nothing else is configured.
const DEFAULTS: [(&str, &str); 3] = [
    ("na", "US CA MX"),
    ("eu", "GB DE FR IT ES NL BE SE NO DK FI PL"),
    ("apac", "CN JP KR IN AU NZ SG MY TH VN ID PH"),
];

/// The default positions of these regions: Virginia, Frankfurt and Singapore.
const SITES: [(&str, Option<Coordinates>); 3] = [
    ("na", Coordinates::new(39_040, -77_490)),
    ("eu", Coordinates::new(50_110, 8_680)),
    ("apac", Coordinates::new(1_350, 103_820)),
];

/// The default position of a region with this name, if there is one.
pub fn coordinates_of_region(name: &str) -> Option<Coordinates> {
    SITES.iter().find(|(known, _)| *known == name).and_then(|(_, site)| *site)
}

/// A text that is not a valid table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadCountries {
    /// A row without an equals sign or a region.
    #[error("{0:?} is not a valid routing table entry: use comma-separated pairs of country and region, such as US=na")]
    Row(String),
    /// The left side of a row is not a country code.
    #[error(transparent)]
    Country(#[from] BadCountry),
    /// A country has two rows.
    #[error("{0} appears twice in the routing table: remove one entry")]
    Twice(Country),
}

impl Default for Countries {
    /// The table for a world with the regions `na`, `eu` and `apac`.
    fn default() -> Self {
        let rows = DEFAULTS.iter().flat_map(|(region, countries)| countries.split(' ').map(move |row| (row, region)));
        Self(rows.filter_map(|(country, region)| Some((country.parse().ok()?, (*region).to_owned()))).collect())
    }
}

impl Countries {
    /// This table, with its rows replaced by those of `rows` for the same countries.
    #[must_use]
    pub fn overridden_by(mut self, rows: Self) -> Self {
        self.0.extend(rows.0);
        self
    }

    /// The name of the region of a country.
    pub fn region(&self, country: Country) -> Option<&str> {
        self.0.get(&country).map(String::as_str)
    }

    /// The table with region numbers instead of names. Countries of regions that do not exist are left out; their
    /// clients get the nearest region.
    pub fn resolve(&self, number_of: impl Fn(&str) -> Option<RegionId>) -> BTreeMap<Country, RegionId> {
        self.0.iter().filter_map(|(country, region)| Some((*country, number_of(region)?))).collect()
    }
}

impl FromStr for Countries {
    type Err = BadCountries;

    /// Parses `US=na,GB=eu`; an empty text is an empty table.
    fn from_str(text: &str) -> Result<Self, BadCountries> {
        let mut table = BTreeMap::new();
        for row in text.split(',').map(str::trim).filter(|row| !row.is_empty()) {
            let (country, region) = row.split_once('=').ok_or_else(|| BadCountries::Row(row.to_owned()))?;
            let (country, region): (Country, &str) = (country.trim().parse()?, region.trim());
            if region.is_empty() {
                return Err(BadCountries::Row(row.to_owned()));
            }
            if table.insert(country, region.to_owned()).is_some() {
                return Err(BadCountries::Twice(country));
            }
        }
        Ok(Self(table))
    }
}

impl fmt::Display for Countries {
    /// The format that `from_str` parses.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows: Vec<String> = self.0.iter().map(|(country, region)| format!("{country}={region}")).collect();
        f.write_str(&rows.join(","))
    }
}

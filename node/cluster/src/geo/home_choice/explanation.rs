//! Explains to operators how a home region is chosen.

use super::{HomeChooser, Region};
use crate::geo::geo_ip::About;
use sojourn_core::{
    RegionId,
    routing::{ClientLocation, Decision, Homeless, Placeless, Precision, Why, locatable},
};
use std::{net::IpAddr, path::PathBuf, sync::Arc};

/// The home region of a session from an address, and the reasons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The address as it was given.
    pub address: IpAddr,
    /// The address that was looked up, or why none was.
    pub looked_up: Result<IpAddr, Placeless>,
    /// The location that was found.
    pub place: ClientLocation,
    /// The region that the configuration names for the country, whether the world has such a region or not.
    pub listed: Option<String>,
    /// The home region.
    pub decision: Result<Decision, Homeless>,
    /// The regions, each with its distance in km.
    pub regions: Vec<(Region, Option<u32>)>,
    /// The database file; none for the built-in one.
    pub file: Option<PathBuf>,
    /// What the database states about itself.
    pub about: About,
}

impl HomeChooser {
    /// Explains which home region a session from this address would have if the caller named none.
    pub fn explain(&self, address: IpAddr) -> Explanation {
        let database = self.geo.database();
        let looked_up = locatable(address);
        let place = looked_up.map_or_else(|_| ClientLocation::default(), |address| database.place(address));
        let regions: Arc<[Region]> = self.regions.regions();
        let distance = |region: &Region| Some(region.coordinates?.distance_km(place.position()?.0));
        Explanation {
            address,
            looked_up,
            place,
            listed: place.country.and_then(|country| self.options.countries.region(country)).map(str::to_owned),
            decision: self.home(Some(address), None),
            regions: regions.iter().map(|region| (region.clone(), distance(region))).collect(),
            file: self.geo.file().map(Into::into),
            about: database.about(),
        }
    }
}

impl Explanation {
    /// A region's name.
    pub fn name_of(&self, region: RegionId) -> String {
        let known = self.regions.iter().find(|(known, _)| known.id == region);
        known.map_or_else(|| format!("region {}", region.0), |(known, _)| known.name.clone())
    }

    /// The reason as a sentence.
    pub fn reason(&self) -> String {
        let Decision { region, why, instead_of } = match &self.decision {
            Ok(decision) => *decision,
            Err(homeless) => return homeless.to_string(),
        };
        let (name, named) = (self.name_of(region), self.name_of(instead_of.unwrap_or(region)));
        let reason = match why {
            Why::Chosen => format!("the caller requested {named}"),
            Why::Country(country) => format!("the routing table maps {country} to {named}"),
            Why::Nearest { distance_km, precision } => self.nearest(&named, distance_km, precision),
            Why::Default if self.place.position().is_some() => {
                format!("no available region has a configured location, so the fallback is {named}")
            }
            Why::Default => format!("the address is not in the geo-IP database, so the fallback is {named}"),
            Why::Placeless(placeless) => format!(
                "the client address is {placeless}, so the session stays in {named}, which received the request"
            ),
        };
        match instead_of {
            Some(_) => format!("{reason}; but {named} is not accepting new sessions, so {name} is used instead"),
            None => reason,
        }
    }

    fn nearest(&self, name: &str, distance_km: u32, precision: Precision) -> String {
        let country = self.place.country.map_or_else(String::new, |country| country.to_string());
        let from = match precision {
            Precision::Address => "the address".to_owned(),
            Precision::Country => format!("the center of {country}"),
            Precision::Continent => "the center of the continent".to_owned(),
        };
        let listed = match &self.listed {
            Some(listed) => {
                format!("the routing table maps {country} to {listed}, which is not a region of this cluster")
            }
            None if country.is_empty() => "the country is unknown".to_owned(),
            None => "the country is not in the routing table".to_owned(),
        };
        format!("{listed}; {name} is the nearest to {from}, {distance_km} km")
    }
}

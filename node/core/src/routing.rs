//! Chooses the home region of a new session: by the client's location, unless a rule or the caller decides.
//!
//! [`Atlas::decide`] tries the most reliable criteria first: the caller's choice, the
//! table of countries, the nearest region, the default. A client without a usable address (loopback, a private
//! network) gets the region whose node it asked. Only regions that take new sessions are chosen. If the region that a
//! criterion selects takes none, the nearest one that does replaces it, and the decision says so.

mod address;
mod centroids;
mod coordinates;
mod country;
mod table;

#[cfg(test)]
mod tests;

pub use address::{Placeless, locatable};
pub use coordinates::{BadCoordinates, Coordinates};
pub use country::{BadCountry, Country};
pub use table::{BadCountries, Countries, coordinates_of_region};

use crate::{ids::RegionId, residency::Residency};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// The location of a client, as far as its address tells; all parts may be unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientLocation {
    /// The country.
    pub country: Option<Country>,
    /// The exact position, if the database has it.
    pub coordinates: Option<Coordinates>,
    /// The centre of the continent: see [`continent_center`].
    pub continent: Option<Coordinates>,
}

/// Roughly the middle of a continent's population, by the two-letter code of geo-IP databases.
pub fn continent_center(code: &str) -> Option<Coordinates> {
    let (north, east) = match code.to_ascii_uppercase().as_str() {
        "AF" => (6, 20),
        "AS" => (25, 100),
        "EU" => (50, 15),
        "NA" => (35, -93),
        "OC" => (-31, 149),
        "SA" => (-14, -58),
        _antarctica_or_unknown => return None,
    };
    Coordinates::new(north * 1_000, east * 1_000)
}

/// How precisely a position is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// The coordinates of the address itself.
    Address,
    /// The centre of the client's country.
    Country,
    /// The centre of the client's continent.
    Continent,
}

impl ClientLocation {
    /// The position from which distances are measured: the coordinates of the address, else the centre of the
    /// country, else that of the continent.
    pub fn position(&self) -> Option<(Coordinates, Precision)> {
        let own = self.coordinates.map(|own| (own, Precision::Address));
        own.or_else(|| Some((self.country?.centroid()?, Precision::Country)))
            .or_else(|| Some((self.continent?, Precision::Continent)))
    }
}

/// The origin of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// An address that has no location.
    Nowhere(Placeless),
    /// A public address.
    At(ClientLocation),
}

/// A new session that needs a home region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Newcomer {
    /// The region whose node was asked.
    pub asked: RegionId,
    /// The location of the client.
    pub origin: Origin,
    /// The region that the caller asked for.
    pub chosen: Option<RegionId>,
}

/// The home region of sessions that no other criterion decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// This region.
    To(RegionId),
    /// The region whose node was asked.
    Asked,
}

/// The world's data that decisions are based on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Atlas {
    /// The region of each country that is in the table.
    pub countries: BTreeMap<Country, RegionId>,
    /// The positions of regions. Regions without one are never chosen as the nearest.
    pub sites: BTreeMap<RegionId, Coordinates>,
    /// The default.
    pub fallback: Fallback,
    /// The regions that take new sessions: those that are neither lost nor being drained.
    pub open: BTreeSet<RegionId>,
}

/// The home region of a new session, and the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The home region.
    pub region: RegionId,
    /// The criterion that decided.
    pub why: Why,
    /// The region that the criterion selected, if it takes no new sessions and `region` replaces it.
    pub instead_of: Option<RegionId>,
}

/// The criterion that decided on a home region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// The caller asked for it.
    Chosen,
    /// The table of countries has the client's country.
    Country(Country),
    /// It is the region nearest to the client.
    Nearest {
        /// The distance, in km.
        distance_km: u32,
        /// What the distance is measured from.
        precision: Precision,
    },
    /// The position of the client, or of all regions, is unknown.
    Default,
    /// The client's address has no location.
    Placeless(Placeless),
}

/// Why no home region can be chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Homeless {
    /// The session belongs to the area of this region, and no region there takes new ones.
    #[error(
        "no region in the area of region {} is accepting new sessions, and data residency pins the namespace's \
         sessions to that area: try again later; `sojourn region status` shows why", .0.0
    )]
    Area(RegionId),
    /// No region takes new sessions.
    #[error("no region is accepting new sessions: try again later; `sojourn region status` shows why")]
    AllClosed,
}

impl Atlas {
    /// Chooses the home region of a new session that stays in its area: the one that it would belong to if all regions took new
    /// sessions. So no region of another area stands in.
    ///
    /// # Errors
    /// No region of that area may take the session.
    pub fn decide_within(&self, residency: &Residency, newcomer: &Newcomer) -> Result<Decision, Homeless> {
        let all = self.open.iter().chain(self.sites.keys()).chain(residency.areas.keys()).copied().collect();
        let usual = Self { open: all, ..self.clone() }.decide(newcomer)?;
        let open = self.open.iter().copied().filter(|region| residency.is_same_area(*region, usual.region)).collect();
        Self { open, ..self.clone() }.there(usual.region, usual.why, None).map_err(|_| Homeless::Area(usual.region))
    }

    /// Chooses the home region of a new session.
    ///
    /// # Errors
    /// No region may take the session.
    pub fn decide(&self, newcomer: &Newcomer) -> Result<Decision, Homeless> {
        let Newcomer { asked, origin, chosen } = *newcomer;
        if let Some(chosen) = chosen {
            return self.there(chosen, Why::Chosen, None);
        }
        let place = match origin {
            Origin::Nowhere(placeless) => return self.there(asked, Why::Placeless(placeless), None),
            Origin::At(place) => place,
        };
        let position = place.position();
        let listed = place.country.and_then(|country| Some((country, *self.countries.get(&country)?)));
        if let Some((country, region)) = listed {
            return self.there(region, Why::Country(country), position.map(|(position, _)| position));
        }
        let nearest = position.and_then(|(position, precision)| Some((self.nearest(position)?, precision)));
        if let Some(((region, distance_km), precision)) = nearest {
            return Ok(Decision { region, why: Why::Nearest { distance_km, precision }, instead_of: None });
        }
        match self.fallback {
            Fallback::To(region) => self.there(region, Why::Default, None),
            Fallback::Asked => self.there(asked, Why::Default, None),
        }
    }

    /// The region nearest to a position that takes new sessions, and its distance in km. Of two equally near ones,
    /// the one with the lower number.
    pub fn nearest(&self, position: Coordinates) -> Option<(RegionId, u32)> {
        let open = self.sites.iter().filter(|(region, _)| self.open.contains(region));
        open.map(|(region, site)| (*region, site.distance_km(position))).min_by_key(|(region, km)| (*km, *region))
    }

    /// This region if it takes new sessions; otherwise the nearest one that does, measured from the client or, if its
    /// position is unknown, from this region.
    fn there(&self, region: RegionId, why: Why, client: Option<Coordinates>) -> Result<Decision, Homeless> {
        if self.open.contains(&region) {
            return Ok(Decision { region, why, instead_of: None });
        }
        let near = client.or_else(|| self.sites.get(&region).copied());
        let nearest = near.and_then(|near| self.nearest(near)).map(|(nearest, _)| nearest);
        let stand_in = nearest.or_else(|| self.open.first().copied()).ok_or(Homeless::AllClosed)?;
        Ok(Decision { region: stand_in, why, instead_of: Some(region) })
    }
}

impl fmt::Display for Precision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Address => "address",
            Self::Country => "country",
            Self::Continent => "continent",
        })
    }
}

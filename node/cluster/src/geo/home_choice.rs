//! Chooses the home region of new sessions. It collects the configuration, the locations of the regions and the
//! location of the client for the rules of [`sojourn_core::routing`].

pub(crate) mod explanation;
#[cfg(test)]
mod tests;

pub use explanation::Explanation;

use super::geo_ip::Geo;
use parking_lot::Mutex;
use sojourn_core::{
    RegionId,
    residency::Residency,
    routing::{
        Atlas, Coordinates, Countries, Country, Decision, Fallback, Homeless, Newcomer, Origin, Placeless, locatable,
    },
};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

/// A region, as the choice of a home region sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Region {
    /// Its number.
    pub id: RegionId,
    /// Its name.
    pub name: String,
    /// Its location, if that is configured.
    pub coordinates: Option<Coordinates>,
    /// Whether it takes new sessions: it is neither lost nor draining.
    pub open: bool,
}

/// The regions of the world, as this node knows them.
pub trait Regions: Send + Sync + 'static {
    /// All of them. Returns the same `Arc` as long as nothing changes.
    fn regions(&self) -> Arc<[Region]>;

    /// The region of this node.
    fn own(&self) -> RegionId;
}

/// A world of one region.
pub struct SingleRegion {
    own: RegionId,
    regions: Arc<[Region]>,
}

impl SingleRegion {
    /// A world that has only `region`.
    pub fn new(region: Region) -> Self {
        Self { own: region.id, regions: [region].into() }
    }
}

impl Regions for SingleRegion {
    fn regions(&self) -> Arc<[Region]> {
        self.regions.clone()
    }

    fn own(&self) -> RegionId {
        self.own
    }
}

/// The home region of sessions for which no other rule decides, by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DefaultRegion {
    /// The region of this name; if there is none, the region that received the request.
    Named(String),
    /// The region that received the request.
    Asked,
}

/// What operators configure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HomeOptions {
    /// The region for each country.
    pub countries: Countries,
    /// The region if no other rule decides.
    pub default: DefaultRegion,
}

/// Chooses the home region of new sessions.
pub struct HomeChooser {
    geo: Arc<Geo>,
    regions: Arc<dyn Regions>,
    options: HomeOptions,
    /// The regions that the rules were last built for, and those rules. They are rebuilt only when the regions
    /// change.
    latest: Mutex<(Arc<[Region]>, Arc<Atlas>)>,
}

impl HomeChooser {
    /// Chooses among these regions.
    pub fn new(geo: Arc<Geo>, regions: Arc<dyn Regions>, options: HomeOptions) -> Self {
        let all = regions.regions();
        let atlas = Arc::new(options.atlas(&all));
        Self { geo, regions, options, latest: Mutex::new((all, atlas)) }
    }

    /// The home region of a new session whose client has this address; `within` if the session stays in its area.
    ///
    /// # Errors
    /// No region may take it.
    pub fn home(&self, address: Option<IpAddr>, within: Option<&Residency>) -> Result<Decision, Homeless> {
        let origin = match address.ok_or(Placeless::Unsaid).and_then(locatable) {
            Ok(address) => Origin::At(self.geo.place(address)),
            Err(placeless) => Origin::Nowhere(placeless),
        };
        let (atlas, newcomer) = (self.atlas(), Newcomer { asked: self.regions.own(), origin, chosen: None });
        within.map_or_else(|| atlas.decide(&newcomer), |residency| atlas.decide_within(residency, &newcomer))
    }

    /// The country in which an address is, if that is known.
    pub fn country(&self, address: IpAddr) -> Option<Country> {
        self.geo.place(locatable(address).ok()?).country
    }

    /// The name of a region, if there is one of this number.
    pub fn region_name(&self, region: RegionId) -> Option<String> {
        self.regions.regions().iter().find(|known| known.id == region).map(|known| known.name.clone())
    }

    fn atlas(&self) -> Arc<Atlas> {
        let all = self.regions.regions();
        let mut latest = self.latest.lock();
        if !Arc::ptr_eq(&latest.0, &all) {
            *latest = (all.clone(), Arc::new(self.options.atlas(&all)));
        }
        latest.1.clone()
    }
}

impl HomeOptions {
    fn atlas(&self, regions: &[Region]) -> Atlas {
        let number_of = |name: &str| regions.iter().find(|region| region.name == name).map(|region| region.id);
        let named = match &self.default {
            DefaultRegion::Named(name) => number_of(name),
            DefaultRegion::Asked => None,
        };
        Atlas {
            countries: self.countries.resolve(number_of),
            sites: regions.iter().filter_map(|region| Some((region.id, region.coordinates?))).collect(),
            fallback: named.map_or(Fallback::Asked, Fallback::To),
            open: regions.iter().filter(|region| region.open).map(|region| region.id).collect::<BTreeSet<_>>(),
        }
    }
}

//! The configuration of the other regions of the world.

use super::{
    Fault, Source,
    places::{self, PEERS_PORT},
};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use sojourn_cluster::rpc::directory::Neighbour;
use sojourn_consensus::peers::OutboundProxy;
use sojourn_core::{
    RegionId,
    control::{AUTOMATIC_REGIONS_MIN, FailoverMode},
    minted_ids::MintKey,
    policy::is_namespace_name,
    region::SaidKeys,
};
use std::{collections::BTreeMap, time::Duration};

/// Regions whose names say their numbers: 0, 1 and 2.
pub const USUAL_REGIONS: [&str; 3] = ["na", "eu", "apac"];

/// The secret that all nodes of a world share.
#[derive(Clone, PartialEq, Eq)]
pub struct WorldSecret(String);

impl std::fmt::Debug for WorldSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WorldSecret(..)")
    }
}

impl WorldSecret {
    /// The key for minted ids, derived from the secret, so that every region recognises the ids that another one
    /// minted.
    pub fn mint_key(&self) -> MintKey {
        // HMAC accepts keys of any length, so this does not fail.
        let mac = Hmac::<Sha256>::new_from_slice(self.0.as_bytes());
        let bytes = mac.map(|mac| mac.chain_update(b"mint key").finalize().into_bytes().into());
        MintKey::new(bytes.unwrap_or_default())
    }
}

/// The other regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorldConfig {
    /// The other regions by number; empty in a world of one region.
    pub neighbours: BTreeMap<RegionId, Neighbour>,
    /// Whether this node is their witness.
    pub is_witness: bool,
    /// The world's secret, if configured.
    pub secret: Option<WorldSecret>,
    /// The one before it, if configured.
    pub secret_before: Option<WorldSecret>,
    /// Whether connections to other regions are opened directly or through a proxy.
    pub outbound_proxy: OutboundProxy,
    /// Who decides that a region is lost, for the founding of the world.
    pub failover: FailoverMode,
    /// How long leases between regions last, in ms, for the founding of the world.
    pub lease_ms: u64,
    /// How often replicas of other regions' sessions are compared with the originals.
    pub digest_interval: Duration,
    /// How often to check which tombstones all regions have, so that they can be deleted.
    pub sweep_interval: Duration,
    /// The area of each region by its name, for a world that never had areas.
    areas: BTreeMap<String, String>,
    /// All configured regions, which may include this one.
    listed: BTreeMap<RegionId, Neighbour>,
}

impl Source<'_> {
    /// The region's number and name.
    pub(super) fn region(&self) -> (RegionId, String) {
        let name = self.text("region.name").unwrap_or_default();
        if self.is_given("region.id") {
            return (RegionId(self.number("region.id")), name);
        }
        let regions = self.listed_regions();
        let listed = regions.iter().find(|(_, region)| region.name == name).map(|(id, _)| *id);
        // To the first release names said nothing: it had all others listed with their numbers, and this one was 0.
        let has_number = |one: &str| region(one).is_some_and(|(id, _)| id.is_some_and(|id| id.0 > 0));
        let is_first = self.text("world.regions").is_some_and(|text| text.split(',').map(str::trim).all(has_number));
        let usual = || usual_number(&name).filter(|id| !regions.contains_key(id) && !is_first);
        (listed.or_else(usual).unwrap_or_default(), name)
    }

    fn listed_regions(&self) -> BTreeMap<RegionId, Neighbour> {
        self.read("world.regions", |text| regions(text).ok()).unwrap_or_default()
    }

    pub(super) fn abroad(&self, here: RegionId) -> Result<WorldConfig, Fault> {
        let [secret, secret_before] =
            ["world.secret", "world.secret_before"].map(|key| self.text(key).map(WorldSecret));
        let outbound_proxy = self.text("world.proxy").map_or(OutboundProxy::Direct, OutboundProxy::Proxy);
        let listed = self.listed_regions();
        let mut neighbours = listed.clone();
        neighbours.remove(&here);
        Ok(WorldConfig {
            failover: self.failover(neighbours.len() + 1)?,
            neighbours,
            is_witness: self.flag("region.witness"),
            secret,
            secret_before,
            outbound_proxy,
            lease_ms: self.duration("world.lease"),
            digest_interval: Duration::from_millis(self.duration("world.digest_interval")),
            sweep_interval: Duration::from_millis(self.duration("world.sweep_interval")),
            areas: self.read("world.areas", |text| areas(text).ok()).unwrap_or_default(),
            listed,
        })
    }

    /// Who decides that a region is lost. The default is `automatic` if the world has enough regions for it.
    fn failover(&self, regions: usize) -> Result<FailoverMode, Fault> {
        let enough = regions >= AUTOMATIC_REGIONS_MIN;
        match self.text("world.failover").as_deref() {
            None if enough => Ok(FailoverMode::Automatic),
            Some("automatic") if enough => Ok(FailoverMode::Automatic),
            Some(few @ "automatic") => {
                let mend = "automatic failover needs at least three regions in `world.regions`, including this one: \
                            with fewer, a region failure cannot be distinguished from a network partition, so use \
                            operator";
                Err(Fault::bad_value("world.failover", few, mend))
            }
            // Its form allows no other word.
            None | Some(_) => Ok(FailoverMode::Operator),
        }
    }
}

/// The number of a region whose name says it.
fn usual_number(name: &str) -> Option<RegionId> {
    let position = USUAL_REGIONS.iter().position(|usual| *usual == name)?;
    u16::try_from(position).ok().map(RegionId)
}

/// Parses the regions: `number:name=address/address`, separated by commas. Those with usual names need no number.
///
/// # Errors
/// What to write instead.
pub(crate) fn regions(text: &str) -> Result<BTreeMap<RegionId, Neighbour>, String> {
    let mut regions: BTreeMap<RegionId, Neighbour> = BTreeMap::new();
    for one in text.split(',').map(str::trim).filter(|one| !one.is_empty()) {
        let (id, neighbour) = region(one).ok_or_else(|| {
            format!(
                "{one:?} is not a valid region: write its name and the addresses of some of its nodes, such as \
                 eu=10.1.0.1/10.1.0.2"
            )
        })?;
        let name = &neighbour.name;
        let id = id.or_else(|| usual_number(name)).ok_or_else(|| {
            format!(
                "give {name} an id that no other region has ever had, such as `{name} = {{ id = 3, nodes = \
                 [\"10.3.0.1\"] }}`"
            )
        })?;
        if regions.values().any(|known| known.name == *name) || regions.contains_key(&id) {
            return Err(format!("region {name} (id {}) is a duplicate: region names and ids must be unique", id.0));
        }
        regions.insert(id, neighbour);
    }
    Ok(regions)
}

fn region(text: &str) -> Option<(Option<RegionId>, Neighbour)> {
    let (who, addresses) = text.split_once('=')?;
    let (id, name) = match who.split_once(':') {
        Some((id, name)) => (Some(RegionId(id.trim().parse().ok()?)), name.trim()),
        None => (None, who.trim()),
    };
    let entrances =
        addresses.split('/').map(|address| places::with_port(address, PEERS_PORT)).collect::<Option<_>>()?;
    (!name.is_empty()).then(|| (id, Neighbour { name: name.to_owned(), entrances }))
}

/// Parses `area=region/region`, separated by commas, into the area of each region.
///
/// # Errors
/// What to write instead.
pub(super) fn areas(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut areas = BTreeMap::new();
    for one in text.split(',').map(str::trim).filter(|one| !one.is_empty()) {
        let parts = one.split_once('=').filter(|(area, regions)| is_namespace_name(area.trim()) && !regions.is_empty());
        let (area, regions) = parts.ok_or_else(|| {
            format!(
                "{one:?} is not a valid area: write a name of letters, digits, `_` or `-` and its regions, such as \
                 europe=eu-west/eu-north"
            )
        })?;
        for region in regions.split('/').map(str::trim) {
            if areas.insert(region.to_owned(), area.trim().to_owned()).is_some() {
                return Err(format!("list {region} in one area only"));
            }
        }
    }
    Ok(areas)
}

impl WorldConfig {
    /// The configured area of each region, by its number. `here` is this region.
    pub fn areas(&self, here: &(RegionId, String)) -> BTreeMap<RegionId, String> {
        self.all(here).filter_map(|(id, name)| Some((id, self.areas.get(name)?.clone()))).collect()
    }

    fn all<'a>(&'a self, (id, name): &'a (RegionId, String)) -> impl Iterator<Item = (RegionId, &'a String)> {
        self.neighbours.iter().map(|(id, other)| (*id, &other.name)).chain([(*id, name)])
    }

    /// Checks that the areas have all regions and no others, if there are any.
    fn area_fault(&self, here: &(RegionId, String)) -> Option<Fault> {
        let names: Vec<&String> = self.all(here).map(|(_, name)| name).collect();
        let unknown = self.areas.keys().find(|name| !names.contains(name)).map(|name| format!("with {name}"));
        let missing = names.iter().find(|name| !self.areas.is_empty() && !self.areas.contains_key(**name));
        let wrong = unknown.or(missing.map(|name| format!("without {name}")))?;
        Some(Fault::bad_value(
            "world.areas",
            &wrong,
            "list each region of `world.regions` in exactly one area, and no other regions",
        ))
    }

    /// The keys for minted ids, if a secret is configured.
    pub fn mint_keys(&self) -> Option<SaidKeys> {
        let key = self.secret.as_ref()?.mint_key();
        Some(SaidKeys { key, before: self.secret_before.as_ref().map(WorldSecret::mint_key) })
    }

    /// Checks that settings which several regions need are present, and that no two regions have the same name or
    /// number.
    pub(super) fn faults(&self, world: Option<u128>, region @ (id, name): &(RegionId, String)) -> Vec<Fault> {
        let here = self.listed.get(id);
        let same_name = self.neighbours.values().any(|neighbour| neighbour.name == *name);
        if here.is_some_and(|listed| listed.name != *name) || same_name {
            let value = format!("{name} with region.id {}", id.0);
            return vec![Fault::bad_value(
                "region.name",
                &value,
                "this contradicts `world.regions`: correct one of the two",
            )];
        }
        let missing = |key, draws: &str| {
            Fault::missing(key, &format!("set it to the same value in all regions; generate one with `{draws}`"))
        };
        let (has_others, has_former) = (!self.neighbours.is_empty(), self.secret_before.is_some());
        let is_same = has_former && self.secret == self.secret_before;
        let found = [
            self.area_fault(region).filter(|_| !self.is_witness),
            (world.is_none() && has_others).then(|| missing("region.world", "openssl rand -hex 16")),
            (self.secret.is_none() && (has_others && !self.is_witness || has_former))
                .then(|| missing("world.secret", "openssl rand -hex 32")),
            is_same.then(|| {
                Fault::bad_value(
                    "world.secret_before",
                    "the same as `world.secret`",
                    "set it to the previous secret, or remove it",
                )
            }),
        ];
        found.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{NodeConfig, tests::texts};
    use sojourn_consensus::peers::OutboundProxy;
    use sojourn_core::control::FailoverMode;

    fn with(pairs: &[(&str, &str)]) -> Result<NodeConfig, String> {
        NodeConfig::from_texts(&[&texts(pairs)]).map_err(|error| error.to_string())
    }

    const REGIONS: (&str, &str) = ("world.regions", "0:na=127.0.0.1:7403, 1:eu=127.0.0.1:7503/127.0.0.1:7513");
    const SECRET: (&str, &str) = ("world.secret", "0123456789abcdef0123456789abcdef");
    const WORLD: (&str, &str) = ("region.world", "7");

    #[test]
    fn the_other_regions_are_listed_with_their_entrances() {
        let config = with(&[REGIONS, SECRET, WORLD]).expect("a good configuration");
        assert_eq!(config.other_regions.outbound_proxy, OutboundProxy::Direct);
        let proxied = with(&[REGIONS, SECRET, WORLD, ("world.proxy", "10.0.0.1:3128")]).expect("a good configuration");
        assert_eq!(proxied.other_regions.outbound_proxy, OutboundProxy::Proxy("10.0.0.1:3128".to_owned()));
        let neighbours: Vec<_> = config.other_regions.neighbours.iter().map(|(id, it)| (id.0, &*it.name)).collect();
        assert_eq!(neighbours, [(1, "eu")]);
        assert_eq!(config.other_regions.neighbours[&sojourn_core::RegionId(1)].entrances.len(), 2);
        assert!(!format!("{config:?}").contains("0123456789"), "the secret is not printed");
        let before = ("world.secret_before", "fedcba9876543210fedcba9876543210");
        let changed = with(&[SECRET, before]).expect("a good configuration");
        let keys = changed.other_regions.mint_keys().expect("a secret");
        let former = with(&[("world.secret", before.1)]).expect("a good configuration").other_regions;
        assert_eq!(keys.before, former.mint_keys().map(|keys| keys.key));
        assert!(!format!("{changed:?}").contains("fedcba"), "nor the former one");
    }

    #[test]
    fn regions_with_usual_names_have_numbers_and_others_are_given_one() {
        let world = ("world.regions", "na=10.0.0.1,eu=10.1.0.1/h:1,3:asia=10.3.0.1");
        for (name, number, neighbours) in [("na", 0, [1, 3]), ("eu", 1, [0, 3]), ("asia", 3, [0, 1])] {
            let config = with(&[world, SECRET, WORLD, ("region.name", name)]).expect("a good configuration");
            let others: Vec<u16> = config.other_regions.neighbours.keys().map(|id| id.0).collect();
            assert_eq!((config.region.0.0, &others[..]), (number, &neighbours[..]));
        }
        let config = with(&[world, SECRET, WORLD]).expect("a good configuration");
        let entrances = &config.other_regions.neighbours[&sojourn_core::RegionId(1)].entrances;
        assert_eq!(*entrances, ["10.1.0.1:7403", "h:1"]);
        let other =
            with(&[("world.regions", "1:na=h"), SECRET, WORLD, ("region.name", "eu")]).expect("a configuration");
        assert_eq!(other.region.0.0, 0, "the first number, as long as nothing is said");
        for (others, number) in [("1:eu=h,3:us=i", 0), ("eu=h,3:us=i", 2), ("0:na=h,1:eu=i", 2)] {
            let unlisted = with(&[("world.regions", others), SECRET, WORLD, ("region.name", "apac")]);
            assert_eq!(unlisted.expect("a configuration").region.0.0, number, "{others}");
        }
        for (name, number) in [("apac", 2), ("asia", 0)] {
            assert_eq!(with(&[("region.name", name)]).expect("a region alone").region.0.0, number);
        }
    }

    #[test]
    fn regions_decide_over_losses_where_there_are_three_unless_it_is_said() {
        let three = ("world.regions", "1:eu=127.0.0.1:7503, 2:apac=127.0.0.1:7603");
        let decided = |regions, more: &[(&str, &str)]| {
            let config = with(&[&[regions, SECRET, WORLD], more].concat()).expect("a good configuration");
            (config.other_regions.failover, config.other_regions.lease_ms)
        };
        assert_eq!(decided(three, &[]), (FailoverMode::Automatic, 3_000));
        assert_eq!(decided(REGIONS, &[("world.lease", "2s")]), (FailoverMode::Operator, 2_000));
        assert_eq!(decided(three, &[("world.failover", "operator")]).0, FailoverMode::Operator);
    }

    #[test]
    fn areas_are_given_by_the_names_of_regions() {
        let config = with(&[REGIONS, SECRET, WORLD, ("world.areas", "west=na/eu")]).expect("a good configuration");
        let areas = config.other_regions.areas(&config.region);
        assert_eq!(areas.iter().map(|(id, area)| (id.0, &**area)).collect::<Vec<_>>(), [(0, "west"), (1, "west")]);
    }

    #[test]
    fn what_is_wrong_with_a_world_is_named_with_the_mend() {
        for (pairs, key, mend) in [
            (vec![REGIONS, SECRET], "region.world", "openssl rand"),
            (vec![REGIONS, WORLD], "world.secret", "openssl rand"),
            (vec![REGIONS, WORLD, ("world.secret", "short")], "world.secret", "at least 32"),
            (vec![SECRET, ("world.secret_before", "short")], "world.secret_before", "at least 32"),
            (vec![SECRET, ("world.secret_before", SECRET.1)], "world.secret_before", "set it to the previous secret"),
            (vec![("world.secret_before", SECRET.1)], "world.secret` is missing", "openssl rand"),
            (vec![REGIONS, SECRET, WORLD, ("world.proxy", "10.0.0.1")], "world.proxy", "and a port"),
            (vec![("world.regions", "na"), SECRET, WORLD], "world.regions", "write its name and the addresses"),
            (vec![("world.regions", "asia=10.3.0.1"), SECRET, WORLD], "world.regions", "give asia an id"),
            (vec![("world.regions", "1:eu=a:1,1:apac=b:1"), SECRET, WORLD], "world.regions", "must be unique"),
            (vec![("world.regions", "1:na=a:1"), ("region.id", "0"), SECRET, WORLD], "region.name", "world.regions"),
            (vec![("world.regions", "0:eu=a:1"), SECRET, WORLD], "region.name", "world.regions"),
            (vec![REGIONS, SECRET, WORLD, ("world.failover", "automatic")], "world.failover", "three regions"),
            (vec![("world.failover", "never")], "world.failover", "use automatic or operator"),
            (vec![REGIONS, SECRET, WORLD, ("world.areas", "west=na")], "world.areas", "without eu"),
            (vec![REGIONS, SECRET, WORLD, ("world.areas", "west=na/eu/sa")], "world.areas", "with sa"),
            (vec![("world.areas", "west=na,east=na")], "world.areas", "in one area only"),
            (vec![("world.areas", "na")], "world.areas", "is not a valid area"),
            (vec![("world.lease", "10ms")], "world.lease", "from 1s to 10m"),
            (vec![("world.digest_interval", "10ms")], "world.digest_interval", "at least 1s"),
            (vec![("world.sweep_interval", "soon")], "world.sweep_interval", "at least 1s"),
        ] {
            let error = with(&pairs).expect_err(key);
            assert!(error.contains(key) && error.contains(mend), "{error}");
        }
    }
}

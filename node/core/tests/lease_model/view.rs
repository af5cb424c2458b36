//! A region of the model as the planner sees it.

use crate::world::{KEYS, Records, token};
use sojourn_core::{
    Key, RegionId, Stamp, Token,
    key_leases::KeyLeases,
    request_routing::{Location, OrderedBy, Replica, RoutingPolicy, ShardView},
};

pub struct View<'a> {
    pub here: RegionId,
    pub table: &'a KeyLeases,
    pub records: &'a Records,
    pub now_ms: u64,
}

impl View<'_> {
    pub fn record(&self, key: &Key) -> Option<(RegionId, Token)> {
        let (home, version) = self.records[usize::from(*key == KEYS[1])]?;
        Some((home, token(version)?))
    }
}

impl ShardView for View<'_> {
    fn here(&self) -> RegionId {
        self.here
    }

    fn now(&self) -> Stamp {
        self.now_ms
    }

    fn policy(&self, _key: &Key) -> RoutingPolicy {
        RoutingPolicy { reserves_keys: true, moves_keys: true, is_partial: false }
    }

    fn place(&self, key: &Key) -> OrderedBy {
        match self.record(key) {
            Some((home, _)) if home == self.here => OrderedBy::Here,
            Some((home, _)) => OrderedBy::Away(home),
            None => OrderedBy::Unknown,
        }
    }

    fn version(&self, key: &Key) -> Option<Token> {
        self.record(key).map(|(_, version)| version)
    }

    fn replica(&self, key: &Key, _primary: RegionId, _token: Option<Token>) -> Replica {
        self.version(key)
            .filter(|version| self.table.may_read(key, *version, self.now_ms))
            .map_or(Replica::Stale, Replica::Leased)
    }

    fn absence(&self, key: &Key) -> Option<Location> {
        self.table.absence(key, self.now_ms).map(|_| Location::Missing)
    }
}

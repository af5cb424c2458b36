//! Which of several old stores a session belongs to.
//!
//! Once Sojourn has a record of it, its home region says so. Until then a region uses its own store if that has the id, and
//! otherwise asks the others for their [`Claim`]s. A new session goes to the client's region.

use crate::{
    mover::{Served, SessionMover, away},
    other_stores::Claim,
    store_failover::read_repaired,
};
use parking_lot::Mutex;
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_core::{Key, RegionId, migration::Phase};
use sojourn_stores::Found;
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long a region waits for another one that is creating the same key, before the request is tried again.
const CREATION_WAIT: Duration = Duration::from_secs(1);

/// Where a request is served.
#[derive(Default)]
pub(crate) struct Located<'a> {
    /// The region of the old store; `None` if there is no choice.
    pub home: Option<RegionId>,
    /// Its primary, if that is another region.
    pub elsewhere: Option<RegionId>,
    /// Whether other stores may have the same ids.
    pub may_be_shared: bool,
    _creating: Option<Creating<'a>>,
}

/// The keys that this node may be about to create in the store of a region, with the number of requests for each. They are entered before other regions
/// are asked, so of two regions at least one sees the other.
#[derive(Default)]
pub(crate) struct Creations(Mutex<BTreeMap<(RegionId, Key), usize>>);

struct Creating<'a>(&'a Creations, Vec<(RegionId, Key)>);

impl Creations {
    pub fn contains(&self, home: RegionId, key: &Key) -> bool {
        self.0.lock().contains_key(&(home, key.clone()))
    }

    fn enter(&self, home: RegionId, keys: &[Key]) -> Creating<'_> {
        let keys = Vec::from_iter(keys.iter().map(|key| (home, key.clone())));
        keys.iter().for_each(|key| *self.0.lock().entry(key.clone()).or_default() += 1);
        Creating(self, keys)
    }
}

impl Drop for Creating<'_> {
    fn drop(&mut self) {
        let mut all = self.0.0.lock();
        for key in self.1.drain(..) {
            match all.entry(key) {
                Entry::Occupied(mut requests) if *requests.get() > 1 => *requests.get_mut() -= 1,
                Entry::Occupied(last) => drop(last.remove()),
                Entry::Vacant(_) => {}
            }
        }
    }
}

/// The store for a key with this `home`: that region's own, or else the first that has keys with its prefix.
pub(crate) fn source_of<'a>(sources: &'a [Arc<Served>], key: &Key, home: RegionId) -> Option<&'a Arc<Served>> {
    sources.iter().filter(|served| served.store.id(key).is_some()).min_by_key(|served| served.home != home)
}

impl SessionMover {
    /// Finds the old store for the sessions of a request.
    ///
    /// # Errors
    /// They are in different stores, or a region that may have them does not answer.
    pub(crate) async fn locate(&self, keys: &[Key], is_write: bool) -> Result<Located<'_>, Unavailable> {
        let Some(key) = keys.first() else { return Ok(Located::default()) };
        let sources = self.sources(key.namespace())?;
        let has_prefix = |served: &&Arc<Served>| keys.iter().all(|key| served.store.id(key).is_some());
        let candidates = Vec::from_iter(sources.iter().filter(has_prefix).cloned());
        let Some(nearest) = self.nearest(&candidates, key).filter(|_| sources.len() > 1) else {
            return Ok(Located::default());
        };
        let (mut homes, mut unknown) = (BTreeSet::new(), Vec::new());
        for key in keys {
            match self.holder(&sources, key) {
                Some(holder) => drop(homes.insert(holder)),
                None => unknown.push(key.clone()),
            }
        }
        let (mut may_be_shared, mut creating) = (candidates.len() > 1, None);
        if may_be_shared && !unknown.is_empty() && nearest.migration.has_only_migrated_sessions() {
            let is_here = self.router.primary_region(nearest.home, key) == Some(self.backend.region().region);
            if is_here && self.has_all(nearest, &unknown).await? {
                homes.insert(nearest.home);
            } else {
                creating = (is_here && is_write).then(|| self.creations.enter(nearest.home, &unknown));
                let (claimed, is_complete) = self.find_claimants(&candidates, nearest, &unknown, &mut creating).await?;
                may_be_shared = !(homes.is_empty() && claimed.is_empty() && is_complete);
                homes.extend(claimed);
            }
        }
        if homes.len() > 1 {
            let reason = "during a migration, one command cannot use sessions from the old stores of two regions";
            return Err(Unavailable::Refused(reason.to_owned()));
        }
        let home = homes.pop_first().unwrap_or(nearest.home);
        let primary = self.router.primary_region(home, key);
        let primary = primary.ok_or_else(|| Unavailable::not_acting(home, self.backend.world().as_deref()))?;
        let elsewhere = (primary != self.backend.region().region).then_some(primary);
        Ok(Located { home: Some(home), elsewhere, may_be_shared, _creating: creating.filter(|_| elsewhere.is_none()) })
    }

    /// The store for new sessions: this region's, one that it is the primary of, one in its area, or the first.
    fn nearest<'a>(&self, candidates: &'a [Arc<Served>], key: &Key) -> Option<&'a Arc<Served>> {
        let (here, world) = (self.backend.region().region, self.backend.world());
        candidates.iter().min_by_key(|served| {
            let is_in_area = world.as_ref().is_some_and(|world| world.residency.is_same_area(here, served.home));
            (served.home != here, self.router.primary_region(served.home, key) != Some(here), !is_in_area)
        })
    }

    /// Whether a store of this region answers for all these keys without asking others.
    async fn has_all(&self, served: &Served, keys: &[Key]) -> Result<bool, Unavailable> {
        if served.migration.phase >= Phase::Switched || served.store.is_lost() {
            return Ok(false);
        }
        let found = read_repaired(&self.primary(served, keys)?, served, keys).await.map_err(away)?;
        Ok(!found.contains(&Found::Nothing))
    }

    /// The regions that claim some of these keys, and whether all stores could be asked.
    async fn find_claimants(
        &self,
        candidates: &[Arc<Served>],
        nearest: &Served,
        keys: &[Key],
        creating: &mut Option<Creating<'_>>,
    ) -> Result<(BTreeSet<RegionId>, bool), Unavailable> {
        let began = Instant::now();
        loop {
            let ignored = creating.is_some().then_some(nearest.home);
            let (best, is_complete) = self.best_claims(candidates, keys, ignored).await?;
            let rival = best.values().find(|(claim, _)| *claim == Claim::Creating).map(|(_, home)| *home);
            match rival.filter(|_| creating.is_some()) {
                None => return Ok((best.into_values().map(|(_, home)| home).collect(), is_complete)),
                // The region with the lower number goes first. The other one then finds the key there.
                Some(rival) if nearest.home < rival && began.elapsed() < CREATION_WAIT => {}
                Some(_) => {
                    *creating = None;
                    sleep(began.elapsed().min(CREATION_WAIT)).await;
                    return Err(Unavailable::POSTPONED);
                }
            }
        }
    }

    /// The region of the store that a session belongs to, if this node's replica knows the session.
    pub(crate) fn holder(&self, sources: &[Arc<Served>], key: &Key) -> Option<RegionId> {
        let home = self.router.known_home(key, sources.iter().map(|served| served.home))?;
        source_of(sources, key, home).map(|served| served.home)
    }

    /// Whether a session is known to belong to another store than this one.
    pub(crate) fn belongs_elsewhere(&self, sources: &[Arc<Served>], served: &Served, key: &Key) -> bool {
        sources.len() > 1 && self.holder(sources, key).is_some_and(|holder| holder != served.home)
    }
}

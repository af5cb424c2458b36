//! What the regions of several old stores ask each other about an id: who has it, and to delete it.

use crate::{
    dispatch::KeyTask,
    mover::{Served, SessionMover, away},
    store_failover::read_repaired,
};
use futures::future::join_all;
use sojourn_cluster::backend::Unavailable;
use sojourn_core::{Key, Op, RegionId, Stamp, ids::NEVER, migration::Phase};
use sojourn_proto::{wire::Wire, wire_enum};
use sojourn_stores::Found;
use std::{collections::BTreeMap, sync::Arc};

/// Why a region's store should have an id. The greatest claim wins, and of equal ones that of the earlier store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Claim {
    /// A request there may be about to create it.
    Creating,
    /// The store has it, with this deadline. The later one was usually used last.
    Stored(Stamp),
    /// Sojourn has a record, tombstone or note of it from that store.
    Known,
}

wire_enum!(Claim { 0 => Creating, 1 => Stored[deadline], 2 => Known });

impl Claim {
    /// That of a store which has this.
    pub fn of(found: &Found) -> Option<Self> {
        match found {
            Found::Nothing => None,
            Found::Unreadable(_) => Some(Self::Stored(0)),
            Found::Session(session) => Some(Self::Stored(session.deadline.unwrap_or(NEVER))),
        }
    }
}

/// The claims of one store, and whether the store itself has answered.
pub(crate) type Claims = (Vec<(Key, Claim)>, bool);

/// The winning claim for each id that has one.
pub(crate) type BestClaims = BTreeMap<Key, (Claim, RegionId)>;

impl SessionMover {
    /// Asks the regions of `sources` for their claims. What the region `creator` is creating does not count. Also returns whether
    /// all stores have answered: lost ones are passed over.
    pub(crate) async fn best_claims(
        &self,
        sources: &[Arc<Served>],
        keys: &[Key],
        creator: Option<RegionId>,
    ) -> Result<(BestClaims, bool), Unavailable> {
        let (mut best, mut is_complete) = (BestClaims::new(), true);
        for (home, replies) in self.ask_stores::<Claims>(sources, keys, &KeyTask::Claim).await {
            for (claims, has_answered) in replies?.unwrap_or_else(|| vec![Claims::default()]) {
                is_complete &= has_answered;
                for (key, claim) in claims {
                    let counts = claim != Claim::Creating || Some(home) != creator;
                    if counts && best.get(&key).is_none_or(|(earlier, _)| claim > *earlier) {
                        best.insert(key, (claim, home));
                    }
                }
            }
        }
        Ok((best, is_complete))
    }

    /// Deletes sessions that have ended at one store in all others. Returns `false` if a lost store has yet to do so.
    pub(crate) async fn delete_in_other_stores(&self, served: &Served, keys: &[Key]) -> Result<bool, Unavailable> {
        let others = self.other_sources(served)?;
        let mut is_complete = true;
        for (_, replies) in self.ask_stores::<bool>(&others, keys, &KeyTask::Delete).await {
            is_complete &= replies?.is_some_and(|deleted| deleted.into_iter().all(|is_deleted| is_deleted));
        }
        Ok(is_complete)
    }

    pub(crate) fn other_sources(&self, served: &Served) -> Result<Vec<Arc<Served>>, Unavailable> {
        Ok(self.sources(served.namespace)?.iter().filter(|other| other.home != served.home).cloned().collect())
    }

    /// Gives each region the keys with its prefix. `None` for one that nobody may take over from.
    async fn ask_stores<T: Wire>(
        &self,
        sources: &[Arc<Served>],
        keys: &[Key],
        task: &KeyTask,
    ) -> Vec<(RegionId, Result<Option<Vec<T>>, Unavailable>)> {
        let asked = sources.iter().map(|served| async move {
            let keys = Vec::from_iter(keys.iter().filter(|key| served.store.id(key).is_some()).cloned());
            if keys.first().is_some_and(|key| self.router.is_out_of_reach(served.home, key)) {
                return (served.home, Ok(None));
            }
            (served.home, self.ask_leaders_until_answered(served.home, &keys, task).await.map(Some))
        });
        join_all(asked).await
    }

    /// Answers [`KeyTask::Claim`]. It takes no locks, since the asking node may hold its own.
    pub(crate) async fn claim(&self, served: &Served, keys: &[Key]) -> Result<Claims, Unavailable> {
        let (primary, sources) = (self.primary(served, keys)?, self.sources(served.namespace)?);
        // Before the store is read, or a creation could end unseen in between.
        let creating = |key| self.creations.contains(served.home, key).then_some(Claim::Creating);
        let creating = Vec::from_iter(keys.iter().map(creating));
        self.wait_for_predecessor(&primary, served, keys).await;
        let found = if served.store.is_lost() { None } else { Some(read_repaired(&primary, served, keys).await) };
        let found = match found {
            Some(Err(error)) if served.migration.phase < Phase::Switched => return Err(away(error)),
            found => found.and_then(Result::ok),
        };
        keys.iter().try_for_each(|key| primary.check(key))?;
        let claims = keys.iter().zip(creating).enumerate().filter_map(|(at, (key, creating))| {
            let claim = match self.holder(&sources, key) {
                Some(holder) => (holder == served.home).then_some(Claim::Known),
                None => found.as_ref().and_then(|found| Claim::of(&found[at])).or(creating),
            };
            Some((key.clone(), claim?))
        });
        Ok((claims.collect(), found.is_some()))
    }

    /// Answers [`KeyTask::Delete`].
    pub(crate) async fn delete_duplicates(&self, served: &Served, keys: &[Key]) -> Result<bool, Unavailable> {
        if served.store.is_lost() {
            return Ok(false);
        }
        let _locked = self.locks.lock(keys).await;
        let (primary, sources) = (self.primary(served, keys)?, self.sources(served.namespace)?);
        self.wait_for_predecessor(&primary, served, keys).await;
        let is_own = |key: &&Key| primary.has_record(key) && !self.belongs_elsewhere(&sources, served, key);
        let own = self.own(&primary, served, &Vec::from_iter(keys.iter().filter(is_own).cloned())).await?;
        // Another residency area, or a region that was not asked, has made its own copy.
        let copies = Vec::from_iter(own.into_iter().filter(|own| own.session.is_some()).map(|own| own.key));
        if served.migration.phase >= Phase::Switched {
            // Sojourn decides about those.
            let ended = Vec::from_iter(keys.iter().filter(|key| !copies.contains(key)).cloned());
            return served.store.destroy(&primary, &ended).await.map(|()| true);
        }
        served.store.destroy(&primary, keys).await?;
        self.write_all(&primary, served, copies.into_iter().map(|key| (key, Op::Destroy)).collect())
            .await
            .map(|()| true)
    }
}

//! Obtains, uses and renews the leases with which this region answers reads by itself.

use crate::{
    backend::Unavailable,
    routing::{OrderedBy, SessionRouter, reads::Searched},
    shards::Shard,
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Key, Life, Projection, RegionId, Stamp, Token,
    key_leases::{Granted, Intent, is_absent, version_of},
    policy::{Consistency, Reads},
    replica_reads::{ReplicaStatus, is_unfollowed, replica_status},
};
use sojourn_storage::env::spawn;
use std::{collections::BTreeSet, sync::Arc};

impl SessionRouter {
    /// The version of the local replica, if a read lease lets it answer a caller who has seen `token`.
    pub(crate) fn leased_version(
        &self,
        held: &Shard,
        now: Stamp,
        (key, token): (&Key, Option<Token>),
    ) -> Result<Option<Token>, WriteError> {
        if self.reads_at_home(key) {
            return Ok(None);
        }
        self.with_leases(held, |table, state, now_ms| {
            let is_usable = matches!(replica_status(state, key, token, now), ReplicaStatus::Usable(_));
            let version = state.record(key).map(|record| version_of(record));
            version.filter(|version| is_usable && !is_unfollowed(state, key) && table.may_read(key, *version, now_ms))
        })
    }

    /// The answer for an unknown key, if an absence lease gives it.
    pub(in crate::routing) fn leased_absence(&self, held: &Shard, key: &Key) -> Result<Option<Searched>, WriteError> {
        let granted = self.with_leases(held, |table, _, now_ms| table.absence(key, now_ms))?;
        Ok(granted.map(|granted| Searched { found: None, is_partial: granted == Granted::Partly }))
    }

    /// Whether the local record is a tombstone that other regions may have collected, so that they may have created the key again.
    pub(in crate::routing) fn may_be_collected(&self, held: &Shard, now: Stamp, key: &Key) -> bool {
        let record = held.group.machine().record(key).filter(|record| record.life != Life::Live);
        record.is_some_and(|record| is_absent(Some(&record), now))
            && self.reserves(key)
            && self.minted_in(key).is_none()
    }

    /// Reads a session at its primary, with a request for a read lease if the namespace uses them.
    pub(in crate::routing) async fn read_at_primary(
        &self,
        held: &Shard,
        region: RegionId,
        (key, projection): (&Key, &Projection),
    ) -> Result<Answer, Unavailable> {
        let is_leased = self.consistency(key) == Consistency::Strong && !self.reads_at_home(key);
        let request = || self.with_leases(held, |table, _, now_ms| table.request(key, now_ms)).ok();
        let Some(ticket) = is_leased.then(request).flatten() else {
            return self.regions.read(region, key.clone(), projection.clone()).await;
        };
        let mut answer = self.regions.lease(region, key.clone(), projection.clone(), Intent::Read).await?;
        let is_granted = take_lease(&mut answer).is_some();
        if let Answer::Seen { token, .. } = answer {
            // One region's absence lease is of no use.
            let granted = (is_granted && token.is_some()).then_some(Granted::Fully);
            self.shard_leases(held).table.lock().receive(key, ticket, token, granted);
        }
        Ok(answer)
    }

    /// Gives up the leases on keys that this region has written at their primary. That one counts on it.
    pub(in crate::routing) fn release_leases<'a>(&self, held: &Shard, keys: impl IntoIterator<Item = &'a Key>) {
        let mut table = self.shard_leases(held).table.lock();
        keys.into_iter().for_each(|key| table.release(Some(key)));
    }

    /// Renews the lease on a key that was just read, in the background, if it is half over.
    pub(crate) fn renew_lease(self: &Arc<Self>, held: &Arc<Shard>, key: &Key) {
        if !self.reserves(key) || self.with_leases(held, |table, _, now_ms| table.take_renewal(key, now_ms)) != Ok(true)
        {
            return;
        }
        let (router, held, key) = (self.clone(), held.clone(), key.clone());
        drop(spawn(async move {
            let asked = (&key, &Projection::Summary);
            let is_collected = held.proposer.lead().is_ok_and(|now| router.may_be_collected(&held, now, &key));
            // If this fails, the lease ends and the next read asks by itself.
            match router.place(&held, &key) {
                OrderedBy::Away(region) if !is_collected => drop(router.read_at_primary(&held, region, asked).await),
                _absent => drop(router.ask_everywhere(&held, asked, false, Some(Intent::Read)).await),
            }
        }));
    }

    pub(in crate::routing) fn reads_at_home(&self, key: &Key) -> bool {
        let region = self.agreed.machine().now();
        region.namespaces.get(&key.namespace()).is_some_and(|namespace| namespace.policy.reads == Reads::Home)
    }
}

/// Turns an answer with a lease into an ordinary one. Returns the rivals that it named, or `None` if it had no lease.
pub(in crate::routing) fn take_lease(answer: &mut Answer) -> Option<BTreeSet<RegionId>> {
    let Answer::Leased { view, token, rivals } = answer else { return None };
    let rivals = std::mem::take(rivals);
    *answer = Answer::Seen { view: view.take(), token: *token, age_ms: 0 };
    Some(rivals)
}

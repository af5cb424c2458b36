//! Sessions that are moving to another home region: they are frozen, or their move is committed and the new home region
//! has not taken them in yet.
//!
//! Nobody orders them meanwhile. Requests for them wait until the new region says that it orders them. Before that it
//! may not even know them, and a write there would create another session.

use super::{Deadline, SessionRouter, view::is_partial};
use crate::shards::Shard;
use parking_lot::Mutex;
use sojourn_consensus::shard::WriteError;
use sojourn_core::{Answer, Key, Life, Projection, RegionId, State};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::sleep;

/// How many arrivals are remembered. With more, all are forgotten, and each session has to be asked for once more.
const ARRIVALS_MAX: usize = 65_536;

/// The pause between two questions where a session is.
const ASK_PAUSE: Duration = Duration::from_millis(5);

/// Sessions that were seen where they moved to, with the number of times that they had moved by then.
#[derive(Default)]
pub struct InTransit {
    seen: Mutex<BTreeMap<Key, u32>>,
}

impl InTransit {
    fn note(&self, key: &Key, home_epoch: u32) {
        let mut seen = self.seen.lock();
        if seen.len() >= ARRIVALS_MAX {
            seen.clear();
        }
        seen.insert(key.clone(), home_epoch);
    }

    fn has(&self, key: &Key, home_epoch: u32) -> bool {
        self.seen.lock().get(key).is_some_and(|seen| *seen >= home_epoch)
    }
}

/// A region's answer to the question who orders a session.
enum HomeClaim {
    /// It does itself.
    Mine,
    /// Another one does.
    Of(RegionId),
    /// It does not answer, or knows no such session.
    Nothing,
}

impl SessionRouter {
    /// The home region that a session has moved to according to the local copy, unless it was seen there already. For a
    /// frozen session that is still the old one, whose primary knows whether the move takes place.
    pub(crate) fn on_its_way(&self, held: &Shard, key: &Key) -> Option<RegionId> {
        let sessions = held.group.machine();
        let record = sessions.record(key)?;
        let travelled = record.version.home_epoch;
        let matters = || record.life == Life::Live || sessions.audit(|state| state.is_tombstone_in_transit(key));
        // The region that created a session has a record of it, and turns requests away until it is back.
        let is_known_there = || record.incarnation.region == record.home && !is_partial(held, key);
        (record.is_frozen() || travelled > 0 && !is_known_there() && matters() && !self.in_transit.has(key, travelled))
            .then_some(record.home)
    }

    /// Waits up to `time` for a key that is moving to this region. Asking its old primary would take a round trip each time.
    pub(super) async fn wait_locally(&self, held: &Shard, key: &Key, time: Duration) {
        let has_arrived = |state: &State| state.record(key).is_some_and(|record| state.orders(key, &record));
        let deadline = self.new_deadline().ending_in(time);
        while !held.group.machine().audit(has_arrived) && !self.has_passed(deadline) {
            sleep(ASK_PAUSE).await;
        }
    }

    /// Waits until a region says that it orders a session which is moving to `home`, or on from there, and returns
    /// that region.
    ///
    /// # Errors
    /// No region says so before `deadline`.
    pub(crate) async fn wait_for_arrival(
        &self,
        held: &Shard,
        mut home: RegionId,
        key: &Key,
        deadline: Deadline,
    ) -> Result<RegionId, WriteError> {
        let mut has_asked_twice = false;
        loop {
            let travelled = held.group.machine().record(key).map_or(0, |record| record.version.home_epoch);
            let region = self.target(held, home, key)?;
            match self.said(held, region, key, deadline).await {
                HomeClaim::Mine => {
                    self.in_transit.note(key, travelled);
                    return Ok(region);
                }
                // The question has overtaken the commit. The old primary would only refer back, a round trip later.
                HomeClaim::Of(other)
                    if other != self.here && !has_asked_twice && is_arriving(held, key, (home, travelled)) =>
                {
                    has_asked_twice = true;
                }
                HomeClaim::Of(other) => home = other,
                HomeClaim::Nothing => {}
            }
            if self.has_passed(deadline) {
                return Err(WriteError::HomeAway(home));
            }
            sleep(ASK_PAUSE).await;
        }
    }

    async fn said(&self, held: &Shard, region: RegionId, key: &Key, deadline: Deadline) -> HomeClaim {
        if region == self.here {
            let sessions = held.group.machine();
            return match sessions.record(key) {
                Some(record) if sessions.audit(|state| state.orders(key, &record)) => HomeClaim::Mine,
                Some(record) => HomeClaim::Of(record.home),
                None => HomeClaim::Nothing,
            };
        }
        match self.regions.read(region, key.clone(), Projection::Summary, deadline).await {
            Ok(Answer::Seen { token: Some(_), .. } | Answer::Withheld(_)) => HomeClaim::Mine,
            Ok(Answer::Elsewhere(other) | Answer::EndedElsewhere(other)) => HomeClaim::Of(other),
            Ok(_) | Err(_) => HomeClaim::Nothing,
        }
    }
}

/// Whether the local replica shows a move to `home` that is in progress, or was committed after `home_epoch`.
fn is_arriving(held: &Shard, key: &Key, (home, home_epoch): (RegionId, u32)) -> bool {
    let record = held.group.machine().record(key);
    record.is_some_and(|record| {
        record.next_home() == home && (record.is_frozen() || record.version.home_epoch > home_epoch)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::NamespaceId;

    #[test]
    fn arrivals_are_known_until_the_next_journey_and_bounded() {
        let key = |number: usize| Key::new(NamespaceId(0), &number.to_be_bytes()).expect("a key");
        let arrivals = InTransit::default();
        arrivals.note(&key(0), 1);
        assert!(arrivals.has(&key(0), 1) && !arrivals.has(&key(0), 2) && !arrivals.has(&key(1), 1));
        (1..=ARRIVALS_MAX).for_each(|number| arrivals.note(&key(number), 1));
        assert!(!arrivals.has(&key(0), 1) && arrivals.has(&key(ARRIVALS_MAX), 1));
        assert!(arrivals.seen.lock().len() <= ARRIVALS_MAX);
    }
}

//! Lets a backup go on while regions are down, and says what it may lack then.

use crate::cli::{client::Client, output::counted};
use sojourn_admin::{
    api::{ExportSessions, ExportedSessions, Regions},
    operations,
};
use sojourn_core::forecast::{Event, predict};
use std::{cell::RefCell, collections::BTreeSet};

/// The home regions whose sessions a backup cannot have completely.
#[derive(Debug, Default)]
pub struct Outages {
    /// Those without a primary that answers. Their sessions are read from replicas.
    unserved: RefCell<BTreeSet<String>>,
    /// Those that were failed over, and may have writes that no other region has.
    unreconciled: RefCell<BTreeSet<String>>,
    /// How many sessions the node could not read from a replica either.
    pub omitted: u64,
}

impl Outages {
    /// The present ones.
    pub async fn find(client: &Client) -> Self {
        let outages = Self::default();
        outages.refresh(client).await;
        outages
    }

    /// Exports one page. If that fails, a region may have just been lost, which the next attempt allows for.
    pub async fn export(&self, client: &Client, request: &ExportSessions) -> anyhow::Result<ExportedSessions> {
        let replicas_of = self.unserved.borrow().iter().cloned().collect();
        let page = client.call(operations::export_sessions(&ExportSessions { replicas_of, ..request.clone() })).await;
        if page.is_err() {
            self.refresh(client).await;
        }
        page
    }

    /// A node that does not say is no reason to fail: the backup is then complete, or fails by itself.
    async fn refresh(&self, client: &Client) {
        if let Ok(regions) = client.call(operations::get_regions()).await {
            self.note(&regions);
        }
    }

    fn note(&self, regions: &Regions) {
        let (forecast, here) = (predict(&regions.to_cluster(), &Event::Nothing), regions.id_of(&regions.here));
        for region in &regions.regions {
            let home = regions.id_of(&region.region).and_then(|id| forecast.homes.get(&id));
            // Its own sessions are current in a region that serves them in isolation, but not the others'.
            if home
                .is_some_and(|home| home.primary.is_err() || home.is_served_in_isolation && home.primary.ok() != here)
            {
                self.unserved.borrow_mut().insert(region.region.clone());
            } else if region.diverged {
                self.unreconciled.borrow_mut().insert(region.region.clone());
            }
        }
    }

    /// What the backup may lack, in lines.
    pub fn warnings(&self) -> String {
        let (unserved, mut text) = (self.unserved.borrow(), String::new());
        for region in unserved.iter() {
            text += &format!(
                "Warning: the sessions of {region} had no reachable primary, and were read from replicas. The backup may \
                 lack their latest saves and logouts.\n"
            );
        }
        for region in self.unreconciled.borrow().difference(&unserved) {
            text +=
                &format!("Warning: {region} is failed over. The backup lacks any writes that it had not replicated.\n");
        }
        if self.omitted > 0 {
            text += &format!(
                "Warning: the backup lacks {} of which the contacted node has no current replica. Another node may have \
                 them.\n",
                counted(self.omitted, "session")
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn replicas_are_used_only_for_sessions_that_no_failover_will_serve() {
        let unserved = |failover: &str| {
            let mut regions = healthy::world().regions.remove(0).world.expect("known");
            (regions.failover, regions.regions[2].silent_ms) = (failover.to_owned(), Some(60_000));
            let outages = Outages::default();
            outages.note(&regions);
            (Vec::from_iter(outages.unserved.borrow().clone()), outages.warnings().lines().count())
        };
        assert_eq!(unserved("operator"), (vec!["apac".to_owned()], 1));
        assert_eq!(unserved("automatic"), (vec![], 0));
    }
}

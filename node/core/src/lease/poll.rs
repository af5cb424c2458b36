//! How the control group's leader finds out which leases may still be valid.

use super::{GrantReport, Grants};
use crate::{control::Grantors, ids::NodeId};
use std::collections::BTreeSet;

/// Whether `some` include more than half of `all`.
pub fn is_majority<T: Ord>(some: &BTreeSet<T>, all: &BTreeSet<T>) -> bool {
    2 * all.intersection(some).count() > all.len()
}

/// Collects the reports of grantors for one committed version of the cluster metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Poll {
    /// It needs a majority of each.
    sets: Vec<BTreeSet<NodeId>>,
    answered: BTreeSet<NodeId>,
    grants: Grants,
}

impl Poll {
    /// A poll of the current grantors; `None` while former ones could still grant leases. By `sealed_ms` this node had
    /// seen that they cannot.
    pub fn of_current(grantors: &Grantors, sealed_ms: u64) -> Option<Self> {
        let grants = Grants::new(if grantors.has_older_leases { sealed_ms } else { 0 });
        let poll = Self { sets: vec![grantors.nodes.clone()], answered: BTreeSet::new(), grants };
        grantors.unsealed.is_empty().then_some(poll)
    }

    /// The poll after which former grantors grant no more leases.
    pub fn to_seal(grantors: &Grantors) -> Self {
        Self { sets: grantors.unsealed.clone(), answered: BTreeSet::new(), grants: Grants::new(0) }
    }

    /// The nodes that have not answered.
    pub fn pending(&self) -> BTreeSet<NodeId> {
        self.sets.iter().flat_map(|set| set.difference(&self.answered)).copied().collect()
    }

    /// Adds a report that has arrived at `now_ms`.
    pub fn add(&mut self, from: NodeId, report: &GrantReport, now_ms: u64) {
        self.answered.insert(from);
        self.grants.before_ms = self.grants.before_ms.max(now_ms.saturating_sub(report.uptime_ms));
        for ((home, holder), quiet_ms) in &report.quiet_ms {
            self.grants.note(*home, *holder, now_ms.saturating_sub(*quiet_ms));
        }
    }

    /// When each lease was requested at the latest, once enough grantors have answered.
    pub fn result(&self) -> Option<&Grants> {
        self.sets.iter().all(|set| is_majority(&self.answered, set)).then_some(&self.grants)
    }
}

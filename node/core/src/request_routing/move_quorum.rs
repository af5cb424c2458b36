//! Which regions have to log a frozen session before its move is committed.
//!
//! An automatic failover needs reports from a majority of the regions, and the successor fetches what any of them has. So it gets the
//! frozen version if a majority has it. Where the witnesses and the primary are no majority, all witnesses need it.

use crate::{NamespaceId, RegionId, control::ControlState};
use std::collections::BTreeSet;

/// See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MoveQuorum {
    /// The regions that count: see [`ControlState::move_witnesses`].
    pub witnesses: BTreeSet<RegionId>,
    /// How many of them are needed.
    pub count: usize,
    /// The destination, which has to be among them if it is a witness.
    pub destination: Option<RegionId>,
}

impl MoveQuorum {
    /// For a move from `home` to `to` that `primary` commits.
    pub fn new(
        world: &ControlState,
        primary: RegionId,
        (home, to): (RegionId, RegionId),
        namespace: NamespaceId,
    ) -> Self {
        let witnesses = world.move_witnesses(primary, home, namespace);
        let destination = witnesses.contains(&to).then_some(to);
        // A region outside the witnesses may never tell them that it has the session.
        let count =
            if destination.is_some() { witnesses.len().min(world.members().count() / 2) } else { witnesses.len() };
        Self { witnesses, count, destination }
    }

    /// A region that is needed and lacking, unless the regions that are `ready` are enough.
    pub fn lacking(&self, is_ready: impl Fn(RegionId) -> bool) -> Option<RegionId> {
        let mut unready = self.witnesses.iter().copied().filter(|region| !is_ready(*region));
        self.destination.filter(|to| !is_ready(*to)).or_else(|| unready.nth(self.witnesses.len() - self.count))
    }
}

//! Lets a replica lose all its data without breaking the promises that it made.
//!
//! Its own log may be the corrupt file, so its vote and last entry are taken from the leader. If a quorum without the replica
//! confirms that leader, the replica has not helped to elect a later one, and the leader has every entry that the replica helped to
//! commit. The replica starts with these as its [`ReplicaTombstone`].

use super::{
    Machine, RunningGroup, group::last_id, log_store::LogStore, position::PAST_KEY,
    replica_tombstone::ReplicaTombstone, types::encode,
};
use sojourn_core::NodeId;
use sojourn_proto::wire_struct;
use sojourn_storage::{engine::Engine, log::GroupId};
use std::io;

/// What an empty replica of a group has to start with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebuildMark {
    group: GroupId,
    tombstone: Box<[u8]>,
}

wire_struct!(RebuildMark { group, tombstone });

impl RebuildMark {
    /// Writes it to an empty engine. Blocks on the disk.
    ///
    /// # Errors
    /// The error of the disk.
    pub async fn store(&self, engine: &dyn Engine) -> io::Result<()> {
        engine.write(self.group, vec![(PAST_KEY.to_vec(), Some(self.tombstone.to_vec()))]).await
    }
}

impl<M: Machine> RunningGroup<M> {
    /// The mark for the replica of `node`. It is valid only if that replica has stopped before this call.
    ///
    /// # Errors
    /// Why the group cannot do without that replica now, as a predicate: "has no leader".
    pub async fn rebuild_mark(&self, node: NodeId) -> Result<RebuildMark, &'static str> {
        const NO_LEADER: &str = "has no leader";
        // With more voters, the quorum may miss a candidate that has the replica's vote. Its election ends meanwhile.
        if self.figures().voters.len() > 3 {
            tokio::time::sleep(self.options.election_max).await;
        }
        let term = self.leading_term().ok_or(NO_LEADER)?;
        let (is_confirmed, figures) = (matches!(self.confirm_read().await, Ok(true)), self.figures());
        let is_alive =
            |voter: &NodeId| *voter == figures.node || figures.followers.get(voter).is_some_and(|it| it.lives());
        let others = figures.voters.iter().filter(|voter| **voter != node && is_alive(voter));
        if !is_confirmed || 2 * others.count() <= figures.voters.len() {
            return Err("has no quorum without this node");
        }
        if figures.changing() {
            return Err("is changing its members");
        }
        let vote = Some(self.metrics().vote);
        let last = last_id(&LogStore::new(self.log.group(self.group)), &self.checkpointer).map_err(|_| NO_LEADER)?;
        let tombstone = encode(&ReplicaTombstone { vote, last }).map_err(|_| NO_LEADER)?.into();
        self.reversions.allow(node, term);
        (self.leading_term() == Some(term)).then_some(RebuildMark { group: self.group, tombstone }).ok_or(NO_LEADER)
    }
}

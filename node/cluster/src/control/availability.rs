//! What this node knows of the cluster without asking another one, as the input of [`sojourn_core::forecast`].

use super::{Control, member::ControlMember};
use crate::health::RegionHealth;
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{
    NodeId,
    control::ControlState,
    forecast::{Cluster, Event, Node, Outage, predict},
    lease::RECONNECT_WAIT_MS,
};
use std::{collections::BTreeSet, time::Duration};

impl Control {
    /// Why no region serves any sessions, if that is so and waiting no longer helps.
    pub fn total_outage(&self) -> Option<Outage> {
        let (member, state) = (&self.member, self.member.known.latest()?);
        let limit = Duration::from_millis(RECONNECT_WAIT_MS.max(state.failover.lease_ms));
        let (health, others) = (&member.directory.health, || state.sites().filter(|site| *site != member.here));
        let cannot_commit =
            |site: &_| matches!(health.region(*site), RegionHealth::CannotCommit(time) if time >= limit);
        let node = |number: &NodeId| Some((RemoteRoster::region_of(*number)?, RemoteRoster::node_of(*number)));
        let voters: BTreeSet<Node> = member.deciding_voters(&state).iter().filter_map(node).collect();
        let mut cluster = Cluster {
            metadata: (*state).clone(),
            down_nodes: voters.iter().copied().filter(|voter| member.silence_of(*voter) >= Some(limit)).collect(),
            voters,
            down_sites: others().filter(|site| health.unanswered_for(*site) >= limit).collect(),
            without_quorum: others().filter(cannot_commit).collect(),
            ..Cluster::default()
        };
        cluster.metadata.failover.serves_in_isolation |= member.host.region().serves_in_isolation;
        let forecast = predict(&cluster, &Event::Nothing);
        let serves_none = forecast.outages().count() == forecast.homes.len();
        forecast.homes.get(&member.here)?.primary.err().filter(|_| serves_none)
    }
}

impl ControlMember {
    /// The nodes whose majority grants leases. The metadata of a recreated or older control group does not name them.
    fn deciding_voters(&self, state: &ControlState) -> BTreeSet<NodeId> {
        if state.has_grantors() {
            return state.grantors.nodes.clone();
        }
        let voters = self.group().map(|group| group.figures().voters).filter(|voters| !voters.is_empty());
        // Without a replica, this node knows only the leader, which grants the leases then.
        voters.unwrap_or_else(|| [self.leader.lock().unwrap_or(self.this)].into())
    }

    /// For how long a node of another region has owed this one an answer.
    fn silence_of(&self, (region, node): Node) -> Option<Duration> {
        Some(self.peers.rpc.link(RemoteRoster::number(region, node))?.unanswered_since?.elapsed())
    }
}

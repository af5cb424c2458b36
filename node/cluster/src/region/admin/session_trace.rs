//! What all regions know of one session, so that operators can say what became of it.
//!
//! Each replica of its shard is asked, not only the leader: a replica that is behind shows a session that has ended, and one that has
//! just joined does not know how it ended.

use crate::region::{RegionNode, backend::Unavailable, node::Inner, rpc_messages};
use futures::future::{join, join_all};
use sojourn_consensus::shard::Ending;
use sojourn_core::{
    Answer, Key, Life, NodeId, Projection, Query, Record, RegionId, ShardId, Stamp, State, View, migration::note_key,
    placement::GroupName,
};
use sojourn_proto::{wire::encode, wire_struct};
use sojourn_storage::env::millis;

/// What a region knows of a session.
#[derive(Clone, Debug, PartialEq)]
pub struct RegionTrace {
    /// The shard that has it, or would.
    pub shard: ShardId,
    /// The shard to which it moves with its slot.
    pub moves_to: Option<ShardId>,
    /// What each replica of the shard knows, by the name of its node.
    pub replicas: Vec<(String, ReplicaTrace)>,
    /// The nodes that should have a replica and told of none.
    pub silent: Vec<String>,
}

/// What a replica knows of a session.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicaTrace {
    /// Whether it leads the shard.
    pub leads: bool,
    /// The last entry of the shard's log that it has applied.
    pub applied: u64,
    /// The session, or what is left of it.
    pub known: Option<KnownSession>,
    /// How the last session with this id ended, if that was lately.
    pub ending: Option<Ending>,
    /// Whether it is being renamed to an id in another shard.
    pub is_leaving: bool,
    /// Whether one of the two stores may lack its last change, while its namespace moves between them.
    pub is_noted: bool,
    /// How old the shard's copies may be of sessions with this home region. Only the leader knows that, and not of its own region.
    pub copied_ms: Option<u64>,
}

/// A session, or its tombstone.
#[derive(Clone, Debug, PartialEq)]
pub struct KnownSession {
    /// The session without its fields. Its deadline includes what only the leader knows.
    pub view: Box<View>,
    /// Whether it lives.
    pub life: Life,
    /// When it was last written or read, as far as the replica knows.
    pub used: Stamp,
    /// Whether its user was revoked since the login.
    pub is_revoked: bool,
}

wire_struct!(KnownSession { view, life, used, is_revoked });
wire_struct!(ReplicaTrace { leads, applied, known, ending, is_leaving, is_noted, copied_ms });
wire_struct!(RegionTrace { shard, moves_to, replicas, silent });

impl RegionNode {
    /// What each region knows of a session, this one first.
    pub async fn trace_session(&self, key: Key) -> Vec<(RegionId, Result<RegionTrace, Unavailable>)> {
        let asked: Vec<_> = match self.inner.router() {
            Ok(Some(router)) => {
                let others = router.regions.regions().into_iter();
                others.map(|region| (region, router.regions.trace(region, key.clone()))).collect()
            }
            Ok(None) | Err(_) => Vec::new(),
        };
        let answers = asked.into_iter().map(|(region, answer)| async move { (region, answer.await) });
        let (own, others) = join(self.trace_own(&key), join_all(answers)).await;
        [(self.inner.options.region, Ok(own))].into_iter().chain(others).collect()
    }

    /// What this region knows of a session.
    pub(crate) async fn trace_own(&self, key: &Key) -> RegionTrace {
        let (inner, region) = (&self.inner, self.inner.region());
        let shard = region.slots.shard(key.slot());
        let mut moves = region.slot_moves.wanted.values();
        let moving = moves.find(|wanted| !wanted.given_up && wanted.left.contains(&key.slot()));
        let holders = region.placement.get(&GroupName::Shard(shard)).into_iter().flatten();
        let asked = holders.map(|&node| async move { (node, inner.ask_trace(node, shard, key).await) });
        let (mut replicas, mut silent) = (Vec::new(), Vec::new());
        for (node, answer) in join_all(asked).await {
            let name = region.node_name(node);
            match answer {
                Some(replica) => replicas.push((name, replica)),
                None => silent.push(name),
            }
        }
        RegionTrace { shard, moves_to: moving.map(|wanted| wanted.to), replicas, silent }
    }
}

impl Inner {
    async fn ask_trace(&self, node: NodeId, shard: ShardId, key: &Key) -> Option<ReplicaTrace> {
        if node == self.options.node {
            return self.trace_here(shard, key).await;
        }
        self.ask_node(node, rpc_messages::SESSION_TRACE, &[&encode(&(shard, key.clone()))]).await?
    }

    /// What this node's replica of a shard knows of a session; `None` if it has no replica.
    pub(crate) async fn trace_here(&self, shard: ShardId, key: &Key) -> Option<ReplicaTrace> {
        let held = self.shards.get(shard)?;
        let (sessions, lead) = (held.group.machine(), held.proposer.lead().ok());
        let now = lead.unwrap_or_else(|| sessions.last_stamp());
        let read = Query::Get { key: key.clone(), projection: Projection::LastUse };
        let live = match sessions.query(now, &read).await {
            Ok((Answer::Record(view), _)) => view,
            Ok(_) | Err(_) => None,
        };
        let record = sessions.record(key);
        let age = record.as_ref().and_then(|record| held.updated_staleness()?.age_of_home(record.home, key.slot()));
        let note = note_key(key).and_then(|note| sessions.record(&note));
        Some(ReplicaTrace {
            leads: lead.is_some(),
            applied: sessions.applied().unwrap_or(0),
            known: record.and_then(|record| {
                let is_revoked = sessions.audit(|state| is_revoked(state, key, &record));
                known(&record, live.as_deref(), is_revoked)
            }),
            ending: sessions.ending(key),
            is_leaving: sessions.audit(|state| state.is_leaving(key)),
            is_noted: note.is_some_and(|note| note.life == Life::Live),
            copied_ms: age.map(millis),
        })
    }
}

fn is_revoked(state: &State, key: &Key, record: &Record) -> bool {
    let owner = record.owner.as_ref().filter(|owner| !owner.user.is_empty());
    owner.is_some_and(|owner| owner.revocation_epoch < state.revocation_epoch(key.namespace(), &owner.user))
}

/// `live` is the session as the replica would answer a read with it, so with its last use.
fn known(record: &Record, live: Option<&View>, is_revoked: bool) -> Option<KnownSession> {
    let idle_deadline = live.map_or(record.idle_deadline, |live| live.idle_deadline);
    let view = View::of(record, &Projection::Summary, idle_deadline).ok()?;
    let used = live.map_or(record.written, |live| live.written);
    Some(KnownSession { view: Box::new(view), life: record.life.get(), used, is_revoked })
}

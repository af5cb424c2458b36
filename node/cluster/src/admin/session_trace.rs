//! What all regions know of one session, so that operators can say what became of it.
//!
//! Each replica of its shard is asked, not only the leader: a replica that is behind shows a session that has ended, and one that has
//! just joined does not know how it ended.

use super::{ANSWER_TIMEOUT, Operator};
use crate::{
    backend::Unavailable,
    rpc::{local, remote},
};
use futures::future::{FutureExt, join, join_all};
use sojourn_core::{
    Answer, Key, Life, NodeId, Projection, Query, Record, RegionId, ShardId, View, migration::note_key,
    placement::GroupName,
};
use sojourn_storage::env::millis;

pub use crate::rpc::messages::reports::{KnownSession, RegionTrace, ReplicaTrace};

impl Operator {
    /// What each region knows of a session, this one first.
    pub async fn trace_session(&self, key: Key) -> Vec<(RegionId, Result<RegionTrace, Unavailable>)> {
        let ask = |region| self.trace_in(region, &key).map(move |answer| (region, answer));
        let answers = Vec::from_iter(self.host.other_regions().into_iter().map(ask));
        let (own, others) = join(self.trace_own(&key), join_all(answers)).await;
        [(self.host.here(), Ok(own))].into_iter().chain(others).collect()
    }

    async fn trace_in(&self, region: RegionId, key: &Key) -> Result<RegionTrace, Unavailable> {
        let client = self.host.region_client()?;
        if !client.peers.supports(remote::SESSION_TRACE) {
            let reason = "other regions can be asked after `sojourn cluster upgrade finalize`";
            return Err(Unavailable::Refused(reason.to_owned()));
        }
        client.call(remote::SESSION_TRACE, region, key.clone()).await?.0
    }

    /// What this region knows of a session.
    pub(crate) async fn trace_own(&self, key: &Key) -> RegionTrace {
        let region = self.host.region();
        let shard = region.slots.shard(key.slot());
        let mut moves = region.slot_moves.wanted.values();
        let moving = moves.find(|wanted| !wanted.given_up && wanted.left.contains(&key.slot()));
        let holders = region.placement.get(&GroupName::Shard(shard)).into_iter().flatten();
        let asked = holders.map(|&node| async move { (node, self.ask_trace(node, shard, key).await) });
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

    async fn ask_trace(&self, node: NodeId, shard: ShardId, key: &Key) -> Option<ReplicaTrace> {
        if node == self.host.options.node {
            return self.trace_here(shard, key).await;
        }
        self.host.peers.call(local::SESSION_TRACE, node, &(shard, key.clone()), ANSWER_TIMEOUT).await.ok()?
    }

    /// What this node's replica of a shard knows of a session; `None` if it has no replica.
    pub(crate) async fn trace_here(&self, shard: ShardId, key: &Key) -> Option<ReplicaTrace> {
        let held = self.host.shards.get(shard)?;
        let (sessions, lead) = (held.group.machine(), held.proposer.lead().ok());
        let now = lead.unwrap_or_else(|| sessions.last_stamp());
        let read = Query::Get { key: key.clone(), projection: Projection::LastUse };
        let live = match sessions.query(now, &read).await {
            Ok((Answer::Record(view), _)) => view,
            Ok(_) | Err(_) => None,
        };
        let record = sessions.record(key);
        let age = record.as_ref().and_then(|record| held.updated_staleness()?.age_of_home(record.home, key.slot()));
        let homes = [None, Some(record.as_ref().map_or(self.host.options.region, |record| record.home))];
        let mut notes = homes.into_iter().filter_map(|home| sessions.record(&note_key(key, home)?));
        Some(ReplicaTrace {
            leads: lead.is_some(),
            applied: sessions.applied().unwrap_or(0),
            known: record.and_then(|record| {
                let is_revoked = sessions.audit(|state| state.is_revoked(key, &record));
                known(&record, live.as_deref(), is_revoked)
            }),
            ending: sessions.ending(key),
            is_leaving: sessions.audit(|state| state.is_leaving(key)),
            is_noted: notes.any(|note| note.life == Life::Live),
            copied_ms: age.map(millis),
        })
    }
}

/// `live` is the session as the replica would answer a read with it, so with its last use.
fn known(record: &Record, live: Option<&View>, is_revoked: bool) -> Option<KnownSession> {
    let idle_deadline = live.map_or(record.idle_deadline, |live| live.idle_deadline);
    let view = View::of(record, &Projection::Summary, idle_deadline).ok()?;
    let used = live.map_or(record.written, |live| live.written);
    Some(KnownSession { view: Box::new(view), life: record.life.get(), used, is_revoked })
}

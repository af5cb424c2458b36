//! What became of a session, by what all regions know of it.

use super::{
    Answer, Body, Node, conflicts,
    trace_answer::{self, Story},
};
use crate::api::{SessionTrace, TraceSession, TracedRegion, TracedReplica, life_name, version_name};
use axum::Json;
use sojourn_cluster::{
    admin::session_trace::{KnownSession, RegionTrace, ReplicaTrace},
    backend::Unavailable,
};
use sojourn_core::{Key, Life, RegionId};
use sojourn_gateway::notation::{escape, unescape};
use std::time::Duration;
use tokio::time::timeout;

/// How long the journal of conflicts may take.
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(1);

pub async fn show(node: Node, Body(TraceSession { namespace, id }): Body<TraceSession>) -> Answer<SessionTrace> {
    let (namespace, id) = (node.namespace(&namespace)?, unescape(&id));
    let key = Key::new(namespace.id, &id)?;
    let traces = node.admin.operator.trace_session(key.clone()).await;
    let (region, now) = (node.backend.region(), node.backend.now_ms());
    let origin = region.provenance(namespace.id, &id);
    let name = |region| node.region_name(region);
    let mut known: Vec<(String, &RegionTrace)> =
        traces.iter().filter_map(|(region, trace)| Some((name(*region), trace.as_ref().ok()?))).collect();
    let story = Story::of(&known);
    // A region that may not hold the session is not behind with it.
    let world = node.world().zip(story.home());
    let may_hold =
        |region| world.as_ref().is_none_or(|(world, home)| world.residency.allows(region, namespace.id, *home));
    let abroad: Vec<String> =
        traces.iter().filter(|(region, _)| !may_hold(*region)).map(|(region, _)| name(*region)).collect();
    known.retain(|(region, _)| !abroad.contains(region));
    let (answer, mut notes) = (story.answer(origin, now), trace_answer::notes(&story, &known, name));
    if !abroad.is_empty() {
        notes.push(format!(
            "Sessions of its namespace stay in their area, so it is not copied to {}.",
            abroad.join(", ")
        ));
    }
    let silent = traces.iter().filter_map(|(region, trace)| Some((name(*region), trace.as_ref().err()?)));
    notes.extend(silent.map(|(region, error)| format!("No data from region {region}: {error}.")));
    notes.extend(namespace.policy.moving.migration.as_ref().map(|migration| {
        format!("Its namespace moves between Sojourn and another store. {}", migration.phase.meaning())
    }));
    let conflicts = match timeout(JOURNAL_TIMEOUT, conflicts::of_session(&node, &key)).await {
        Ok(Ok(conflicts)) => conflicts,
        // That hides nothing else.
        Ok(Err(_)) | Err(_) => {
            notes.push("Cannot read the conflict log: check that the session's shard has a leader.".to_owned());
            Vec::new()
        }
    };
    let user = story.user();
    let (session, user_hash) =
        (region.mint_key.pseudonym(namespace.id, &id), user.map(|user| region.mint_key.pseudonym(namespace.id, user)));
    let (user, created_at) = (user.map(escape), story.created());
    let regions = traces.iter().map(|(region, trace)| shown(name(*region), trace, may_hold(*region), &name)).collect();
    Ok(Json(SessionTrace { answer, notes, session, user, user_hash, created_at, regions, conflicts, now }))
}

fn shown(
    region: String,
    trace: &Result<RegionTrace, Unavailable>,
    may_hold: bool,
    name: &impl Fn(RegionId) -> String,
) -> TracedRegion {
    let RegionTrace { shard, moves_to: _, replicas, silent } = match trace {
        Ok(trace) => trace,
        Err(error) => {
            let (error, replicas) = (Some(error.to_string()), Vec::new());
            return TracedRegion { region, error, shard: None, copied_ms: None, replicas };
        }
    };
    let leader = replicas.iter().map(|(_, replica)| replica).find(|replica| replica.leads);
    let lacks = |replica: &ReplicaTrace| leader.map(|leader| leader.applied.saturating_sub(replica.applied));
    let answering = replicas.iter().map(|(node, replica)| TracedReplica {
        leads: replica.leads,
        behind_entries: lacks(replica).filter(|_| may_hold),
        ..replica_of(node, replica.known.as_ref(), name)
    });
    let silent = silent.iter().map(|node| TracedReplica { state: "silent".to_owned(), ..replica_of(node, None, name) });
    TracedRegion {
        region,
        error: None,
        shard: Some(shard.0),
        copied_ms: leader.and_then(|leader| leader.copied_ms).filter(|_| may_hold),
        replicas: answering.chain(silent).collect(),
    }
}

fn replica_of(node: &str, known: Option<&KnownSession>, name: &impl Fn(RegionId) -> String) -> TracedReplica {
    TracedReplica {
        node: node.to_owned(),
        leads: false,
        state: known.map_or("unknown", |known| life_name(known.life)).to_owned(),
        version: known.map(|known| version_name(known.view.version)),
        home: known.map(|known| name(known.view.home)),
        created_at: known.filter(|known| known.life == Life::Live).map(|known| known.view.incarnation.stamp),
        written_at: known.map(|known| known.view.written),
        used_at: known.map(|known| known.used),
        ends_at: known.map(|known| match known.life {
            Life::Live => known.view.deadline(),
            Life::Dead { at, .. } => at,
        }),
        behind_entries: None,
    }
}

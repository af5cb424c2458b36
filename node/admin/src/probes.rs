//! Liveness and readiness probes, and an overview of the endpoint's paths.

use super::{Node, api::ReadinessQuery, dashboard};
use axum::{
    extract::Query,
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Redirect, Response},
};
use sojourn_cluster::backend::Topology;
use sojourn_core::lease::Connectivity;
use std::time::Duration;

pub(super) async fn alive() -> &'static str {
    "ok\n"
}

/// Browsers get the dashboard, others an overview.
pub(super) async fn home(headers: HeaderMap) -> Response {
    if dashboard::is_browser(&headers) { Redirect::to("dashboard").into_response() } else { HOME.into_response() }
}

const HOME: &str = "\
Sojourn is a replicated session store. This is the HTTP endpoint of one of its nodes.

  GET   /livez                    liveness probe
  GET   /readyz                   readiness probe; reports what is missing if the node cannot serve sessions
  GET   /metrics                  Prometheus metrics
  GET   /dashboard                web dashboard

Admin API (JSON; from this machine or with credentials), as used by `sojourn cluster|session|namespace`:

  GET   /v1/status                the region, its members, its Raft groups
  GET   /v1/stats                 sessions, operations and latencies; /v1/stats/history?span=day for their history
  GET   /v1/slow                  slow requests on this node, and what they waited for
  GET   /v1/live                  live dashboard updates (WebSocket)
  POST  /v1/members               reserve an id for a new node
  POST  /v1/stop-intent           tell the other nodes that this one is about to stop
  POST  /v1/members/drain         move leadership and replicas off a node, or cancel the drain
  POST  /v1/members/remove        remove a node
  POST  /v1/groups/transfer       transfer leadership of a group to another node
  POST  /v1/sessions/get          get a session; ids are credentials, so they go in the body
  POST  /v1/sessions/trace        explain what happened to a session
  POST  /v1/sessions/list         list sessions by user, label, deadline or pattern
  POST  /v1/sessions/count        count sessions
  POST  /v1/sessions/ttl          set when a session expires
  POST  /v1/sessions/destroy      delete a session permanently
  POST  /v1/sessions/export       export sessions with their contents, paginated
  POST  /v1/sessions/import       import sessions whose ids are not in use
  GET   /v1/namespaces            all namespaces and their settings
  POST  /v1/namespaces            create a namespace
  GET   /v1/namespaces/{name}     get a namespace
  PATCH /v1/namespaces/{name}     change settings
  DELETE /v1/namespaces/{name}    drop a namespace
  GET   /v1/users                 users and their permissions
  GET   /v1/me                    the caller's identity and role

Users, regions, migrations, keys, backups and the audit log have their own paths under /v1/; see the manual.
";

pub(super) async fn ready(node: Node, Query(query): Query<ReadinessQuery>) -> (StatusCode, String) {
    if let Some(reason) = node.control.as_ref().and_then(|control| control.exclusion()) {
        return readiness(&[reason]);
    }
    if node.admin.host.is_stopping() {
        return readiness(&["this node is stopping".to_owned()]);
    }
    if node.admin.host.health.is_isolated() {
        let reason =
            "no shard has a quorum, and most nodes of this region do not answer: check them and the links to them";
        return readiness(&[reason.to_owned()]);
    }
    if !query.scope.eq_ignore_ascii_case("local") {
        if node.admin.host.leases().is_first_awaited() {
            let reason = "this node has just started, and is finding out whether its region was failed over";
            return readiness(&[reason.to_owned()]);
        }
        if let Some(reason) = why_no_lease(&node) {
            return readiness(&[format!("this node has no lease, because {reason}, and run `sojourn doctor`")]);
        }
        if let Some(outage) = node.control.as_ref().and_then(|control| control.total_outage()) {
            return readiness(&[format!(
                "no reachable region serves sessions, because {outage}: run `sojourn doctor`"
            )]);
        }
    }
    judged(&node.backend.topology(), node.started.elapsed())
}

/// Only once waiting for the lease no longer helps.
fn why_no_lease(node: &Node) -> Option<&'static str> {
    // The last known leaders do not show this.
    if node.admin.host.is_quorum_lost() {
        return Some("no shard has a quorum: check the other nodes of its region");
    }
    let is_isolated = node.backend.connectivity() == Connectivity::Isolated;
    is_isolated.then_some("it reaches no majority of the regions: check the links between them")
}

/// How long a node that starts waits for the leaders of all shards.
const LEADERS_PATIENCE: Duration = Duration::from_secs(10);

/// A shard without a leader is missing at every node, so it is no reason to send clients elsewhere, and they need the others.
fn judged(topology: &Topology, up_for: Duration) -> (StatusCode, String) {
    let missing = missing(topology);
    let serves_some = topology.shards.values().any(|place| place.leader.is_some()) && up_for >= LEADERS_PATIENCE;
    match readiness(&missing) {
        (StatusCode::SERVICE_UNAVAILABLE, text) if serves_some => {
            (StatusCode::OK, text.replacen("not ready", "ready for other shards", 1))
        }
        judged => judged,
    }
}

/// The answer of the readiness probe: ready if nothing is missing.
pub(super) fn readiness(missing: &[String]) -> (StatusCode, String) {
    if missing.is_empty() {
        (StatusCode::OK, "ready\n".to_owned())
    } else {
        let lines: String = missing.iter().map(|what| format!("  {what}\n")).collect();
        (StatusCode::SERVICE_UNAVAILABLE, format!("not ready:\n{lines}"))
    }
}

/// What keeps the node from serving sessions, in words.
fn missing(topology: &Topology) -> Vec<String> {
    if topology.region.world == 0 {
        return vec![
            "the region is not bootstrapped, or this node has not learned of it yet: check that a majority of its \
             nodes are running"
                .to_owned(),
        ];
    }
    let without = topology.shards.iter().filter(|(_, place)| place.leader.is_none());
    without.map(|(shard, _)| format!("shard {} has no leader known to this node", shard.0)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_cluster::backend::ShardPlace;
    use sojourn_core::{NodeId, ShardId, region::RegionState};
    use std::{collections::BTreeMap, sync::Arc};

    #[test]
    fn what_is_missing_is_named() {
        let led = ShardPlace { leader: Some(NodeId(1)), ..ShardPlace::default() };
        let topology = |world, second: &ShardPlace| Topology {
            region: Arc::new(RegionState { world, ..RegionState::default() }),
            this_node: NodeId(1),
            coordinator: None,
            shards: BTreeMap::from([(ShardId(0), led.clone()), (ShardId(1), second.clone())]),
            elsewhere: BTreeMap::new(),
        };
        assert!(missing(&topology(7, &led)).is_empty());
        assert_eq!(missing(&topology(7, &ShardPlace::default())), ["shard 1 has no leader known to this node"]);
        let mut leaderless = topology(7, &ShardPlace::default());
        assert_eq!(judged(&leaderless, Duration::ZERO).0, StatusCode::SERVICE_UNAVAILABLE, "it has just started");
        let partly = "ready for other shards:\n  shard 1 has no leader known to this node\n";
        assert_eq!(judged(&leaderless, LEADERS_PATIENCE), (StatusCode::OK, partly.to_owned()));
        leaderless.shards.remove(&ShardId(0));
        assert_eq!(judged(&leaderless, LEADERS_PATIENCE).0, StatusCode::SERVICE_UNAVAILABLE);
        assert!(missing(&topology(0, &led))[0].contains("not bootstrapped"));
    }
}

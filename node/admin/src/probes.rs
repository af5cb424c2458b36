//! Liveness and readiness probes, and an overview of the endpoint's paths.

use super::{Node, dashboard};
use axum::{
    Router,
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Redirect, Response},
    routing::get,
};
use sojourn_cluster::region::backend::Topology;
use std::time::Duration;

/// The routes that need only the process, not its node.
pub(super) fn of_the_process<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new().route("/", get(home)).route("/livez", get(async || "ok\n"))
}

pub(super) fn routes() -> Router<Node> {
    Router::new().route("/readyz", get(ready))
}

/// Browsers get the dashboard, others an overview.
async fn home(headers: HeaderMap) -> Response {
    if dashboard::is_browser(&headers) { Redirect::to("dashboard").into_response() } else { HOME.into_response() }
}

const HOME: &str = "\
Sojourn keeps web sessions. This is the HTTP endpoint of one of its nodes.

  GET   /livez                    does the process answer?
  GET   /readyz                   can it serve sessions? If not, what is missing
  GET   /metrics                  figures for Prometheus
  GET   /dashboard                a page for browsers

Administration, from this machine or with a login; JSON in and out, as `sojourn cluster|session|namespace` speak it:

  GET   /v1/status                the region, its members, its Raft groups
  GET   /v1/stats                 sessions, operations and latencies; /v1/stats/history?span=day for how they went
  GET   /v1/slow                  what took long at this node, and for what it has waited
  GET   /v1/live                  what the dashboard shows, as it changes (WebSocket)
  POST  /v1/members               reserve a number for a new node
  POST  /v1/members/drain         move leads and replicas away from a node, or stop that
  POST  /v1/members/remove        forget a node
  POST  /v1/groups/transfer       give the lead of a group to another node
  POST  /v1/sessions/get          one session; ids are credentials, so they are in the body
  POST  /v1/sessions/trace        what became of a session
  POST  /v1/sessions/list         sessions by user, label, deadline or pattern
  POST  /v1/sessions/count        how many
  POST  /v1/sessions/ttl          set when a session ends
  POST  /v1/sessions/destroy      end a session for good
  POST  /v1/sessions/export       sessions with their contents, page by page
  POST  /v1/sessions/import       create such sessions where their ids are not in use
  GET   /v1/namespaces            all namespaces and their settings
  POST  /v1/namespaces            create one
  GET   /v1/namespaces/{name}     one of them
  PATCH /v1/namespaces/{name}     change settings
  DELETE /v1/namespaces/{name}    forget one
  GET   /v1/users                 users and their rights
  GET   /v1/me                    who asks, and in which role

Users, regions, migrations, keys, backups and the audit log have paths of their own below /v1/, as the manual says.
";

async fn ready(node: Node) -> (StatusCode, String) {
    judged(&node.backend.topology(), node.started.elapsed())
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
    use sojourn_cluster::region::backend::ShardPlace;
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

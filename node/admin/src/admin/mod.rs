//! The administration API in JSON under `/v1`. Each handler decodes the request, calls the region, and encodes the
//! answer.

mod areas;
mod audit;
mod cluster;
mod conflicts;
pub(super) mod control;
mod error;
mod guard;
mod keys;
mod live;
mod login;
mod migrations;
mod namespaces;
mod prune;
mod scan;
mod session_move;
mod sessions;
mod slots;
mod slow;
mod stats;
mod trace;
mod trace_answer;
mod transfer;
pub(super) mod upgrade;
mod users;

pub(super) use error::{HttpError, unknown_path};
pub(super) use guard::caller;
pub(super) use login::BrowserLogins;

use super::Node;
use axum::{
    Router,
    extract::DefaultBodyLimit,
    middleware,
    routing::{delete, get, patch, post},
};
use error::{Answer, Body, DONE};
use sojourn_core::access::Role;

/// All routes. [`guard::identify`] finds out who asks; each group of routes takes a role.
pub(super) fn routes(node: &Node) -> Router<Node> {
    let taking = |role: Role, routes: Router<Node>| {
        // The layer that was added last runs first: what a role may not do is in the audit log, too.
        routes
            .route_layer(middleware::from_fn_with_state(role, guard::need))
            .route_layer(middleware::from_fn_with_state(node.clone(), audit::record))
            .route_layer(middleware::from_fn_with_state(node.clone(), guard::identify))
            .route_layer(middleware::from_fn_with_state(node.clone(), slow::follow))
    };
    taking(Role::Viewer, for_viewers())
        .merge(taking(Role::Operator, for_operators()))
        .merge(taking(Role::Admin, for_admins()))
        .merge(login::routes())
}

/// What shows the state of the cluster, but no contents of sessions.
fn for_viewers() -> Router<Node> {
    Router::new()
        .route("/me", get(login::me))
        .route("/status", get(cluster::status))
        .route("/regions", get(control::status))
        .route("/regions/areas", get(areas::show))
        .route("/regions/drain/plan", post(control::plan_drain))
        .route("/regions/failover/plan", post(control::plan_failover))
        .route("/regions/route", post(control::explain_route))
        .route("/migrations", get(migrations::list))
        .route("/migrations/{name}", get(migrations::show))
        .route("/rebalance", get(cluster::show_rebalance))
        .route("/rebalance/plan", post(cluster::plan_rebalance))
        .route("/slots/plan", post(slots::plan))
        .route("/slots/spread/plan", post(slots::plan_spread))
        .route("/sessions/count", post(sessions::count))
        .route("/upgrade", get(upgrade::show))
        .route("/keys", get(keys::show))
        .route("/namespaces", get(namespaces::list))
        .route("/namespaces/{name}", get(namespaces::show))
        .route("/namespaces/{name}/where", get(areas::whereabouts))
        .merge(live::routes())
        .merge(slow::routes())
        .merge(stats::routes())
}

/// What runs the cluster day and night.
fn for_operators() -> Router<Node> {
    Router::new()
        .route("/members", post(cluster::add))
        .route("/members/drain", post(cluster::drain))
        .route("/members/remove", post(cluster::remove))
        .route("/stop-intent", post(cluster::set_stop_intent))
        .route("/groups/transfer", post(cluster::transfer))
        .route("/regions/conflicts", post(conflicts::list))
        .route("/regions/failover", post(control::fail_over))
        .route("/regions/failback", post(control::fail_back))
        .route("/regions/drain", post(control::drain))
        .route("/regions/policy", post(control::set_policy))
        .route("/migrations/{name}/advance", post(migrations::advance))
        .route("/migrations/{name}/pause", post(migrations::pause))
        .route("/migrations/{name}/rollback", post(migrations::roll_back))
        .route("/migrations/{name}/unreadable", post(migrations::unreadable))
        .route("/migrations/{name}/verify", post(migrations::verify))
        .route("/rebalance", post(cluster::set_rebalancing))
        .route("/slots/move", post(slots::move_slots))
        .route("/slots/spread", post(slots::spread))
        .route("/slots/stop", post(slots::stop))
        .route("/sessions/get", post(sessions::get))
        .route("/sessions/list", post(sessions::list))
        .route("/sessions/ttl", post(sessions::ttl))
        .route("/sessions/trace", post(trace::show))
        .route("/sessions/move", post(session_move::move_session))
        .route("/sessions/destroy", post(sessions::destroy))
        .route("/sessions/prune", post(prune::prune))
        .route("/sessions/revoke", post(sessions::revoke))
        .route("/sessions/revoke-others", post(sessions::revoke_others))
        .route("/namespaces", post(namespaces::create))
        .route("/namespaces/{name}", patch(namespaces::set))
        .merge(audit::routes())
}

/// What concerns users, takes everything out or in, or cannot be undone.
fn for_admins() -> Router<Node> {
    Router::new()
        .route("/users", get(users::list).post(users::create))
        .route("/users/{name}", patch(users::set).delete(users::forget))
        .route("/regions/areas", post(areas::set))
        .route("/regions/forget", post(control::forget))
        .route("/migrations", post(migrations::begin))
        .route("/migrations/check", post(migrations::check))
        .route("/migrations/{name}", delete(migrations::end))
        .route("/sessions/export", post(transfer::export))
        .route("/sessions/import", post(transfer::import).layer(DefaultBodyLimit::max(transfer::BODY_BYTES_MAX)))
        .route("/revocations/list", post(transfer::revocations))
        .route("/backup", get(transfer::head))
        .route("/upgrade/finalize", post(upgrade::finalize))
        .route("/namespaces/{name}", delete(namespaces::forget))
}

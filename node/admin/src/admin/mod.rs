//! The administration API in JSON under `/v1`. Each handler decodes the request, calls the region, and encodes the
//! answer.

mod areas;
mod audit;
mod cluster;
mod conflicts;
pub(super) mod control;
mod erasure;
mod error;
mod guard;
mod keys;
mod live;
mod login;
mod migrations;
mod namespace_check;
mod namespaces;
pub mod operations;
mod prune;
mod region_lifecycle;
mod scan;
mod session_move;
mod sessions;
mod settings;
mod slots;
mod slow;
mod stats;
mod trace;
mod trace_answer;
mod transfer;
pub(super) mod upgrade;
mod user_name;
mod users;

pub(super) use error::{Body, HttpError, unknown_path};
pub(super) use guard::{caller, is_local};
pub(super) use login::BrowserLogins;

use super::Node;
use crate::operation::Operation;
use axum::{Router, middleware::from_fn_with_state, routing::MethodRouter};
use error::{Answer, DONE};

/// The routes of all [`operations`].
pub(super) fn routes(node: &Node) -> Router<Node> {
    let mut operations: Vec<_> = operations::ALL.iter().collect();
    // A path's last operation also guards the methods that the path does not support.
    operations.sort_by_key(|operation| operation.role);
    operations
        .into_iter()
        .fold(Router::new(), |router, operation| router.route(operation.path, guarded(node, operation)))
}

fn guarded(node: &Node, operation: &'static Operation) -> MethodRouter<Node> {
    let handler = (operation.handler)();
    let Some(role) = operation.role else { return handler };
    // They run in this order, so a request that is denied for its role is audited too.
    handler.layer((
        from_fn_with_state(node.clone(), slow::follow),
        from_fn_with_state(node.clone(), guard::identify),
        from_fn_with_state((node.clone(), operation), audit::record),
        from_fn_with_state(role, guard::need),
    ))
}

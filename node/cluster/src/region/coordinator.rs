//! What the leader of the system group tries again and again by itself, such as to change keys.

use super::{RegionNode, backend::Unavailable, node::WeakNode};
use futures::future::BoxFuture;
use std::time::Duration;

/// How often it looks whether there is something to do.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Takes `step` whenever this node leads the system group. `complain` is told why that fails, once for each reason in a row.
pub(crate) async fn keep_trying(
    node: WeakNode,
    step: fn(&RegionNode) -> BoxFuture<'_, Result<(), Unavailable>>,
    complain: fn(&str),
) {
    let mut said = String::new();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let Some(node) = node.upgrade() else { return };
        let failed = if node.is_coordinator() { step(&node).await.err() } else { None };
        let reason = failed.map(|error| error.to_string()).unwrap_or_default();
        if !reason.is_empty() && reason != said {
            complain(&reason);
        }
        said = reason;
    }
}

//! Tries to reserve disk space again after the disk was full, so that this needs no restart.

use super::node::Inner;
use std::{sync::Weak, time::Duration};

/// How often this task checks whether the log lacks disk space.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Makes the log try again to reserve space while its last attempt found none.
pub(crate) async fn run_space(node: Weak<Inner>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let Some(inner) = node.upgrade() else { return };
        if inner.log.is_out_of_space() {
            // Once the groups have saved their state to the engine, the log can delete the entries before it.
            inner.system.save_soon();
            inner.shards.all().iter().for_each(|(_, shard)| shard.group.save_soon());
            inner.log.retry_space();
        }
    }
}

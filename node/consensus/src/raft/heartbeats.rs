//! Sends the heartbeats of all groups of a node at the same moment, so that those for one peer share a frame.

use super::{Machine, RunningGroup};
use openraft::ServerState;
use sojourn_storage::env::next_beat;
use std::{sync::Weak, time::Duration};
use tokio::time::sleep_until;

/// Runs until the group stops.
pub(super) async fn run<M: Machine>(group: Weak<RunningGroup<M>>, every: Duration) {
    loop {
        sleep_until(next_beat(every)).await;
        let Some(running) = group.upgrade() else { return };
        let leads = match running.metrics() {
            metrics if metrics.running_state.is_err() => return,
            metrics => metrics.state == ServerState::Leader,
        };
        if leads && running.raft().trigger().heartbeat().await.is_err() {
            return;
        }
    }
}

//! Sends the heartbeats of all groups of a node at the same moment, so that those for one peer share a frame.
//!
//! openraft's own timer wakes every replica five times per heartbeat. It is needed for elections only, so it runs only while one may
//! become due.

use super::{Machine, RunningGroup};
use openraft::ServerState;
use sojourn_storage::env::next_beat;
use std::{sync::Weak, time::Duration};
use tokio::time::{Instant, sleep_until};

/// Runs until the group stops.
pub(super) async fn run<M: Machine>(group: Weak<RunningGroup<M>>, every: Duration) {
    let mut next = next_beat(every);
    loop {
        sleep_until(next).await;
        next = next_beat(every);
        let Some(running) = group.upgrade() else { return };
        let leads = match running.metrics() {
            metrics if metrics.running_state.is_err() => return,
            metrics => metrics.state == ServerState::Leader,
        };
        let followed = *running.last_append.lock();
        running.raft().runtime_config().tick(!leads && may_elect_before(next, followed, running.options.election_min));
        if leads && running.raft().trigger().heartbeat().await.is_err() {
            return;
        }
    }
}

/// Whether an election timeout can end before `time`, at a replica that has last accepted an append when it `followed`.
fn may_elect_before(time: Instant, followed: Option<Instant>, election_min: Duration) -> bool {
    followed.is_none_or(|followed| followed + election_min < time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_election_timer_runs_before_its_timeout_can_end() {
        let (followed, timeout) = (Instant::now(), Duration::from_millis(500));
        let may_elect = |ms| may_elect_before(followed + Duration::from_millis(ms), Some(followed), timeout);
        assert_eq!([240, 500, 501].map(may_elect), [false, false, true]);
        assert!(may_elect_before(followed, None, timeout), "it has never had a leader");
    }
}

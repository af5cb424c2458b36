//! Lets followers add their part to the trace of a write: when they had its entry on their disks.
//!
//! Appends carry nothing for that. The leader tells of a traced write once it is done, and each follower looks up when it logged that
//! entry.

use super::{Machine, RunningGroup, log_times::Logged, network::service};
use crate::{peers::Lane, trace::TraceContext};
use sojourn_core::NodeId;
use sojourn_storage::env::spawn;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// How often, and for how long, a follower looks whether it has the entry. One that is later than that adds nothing.
const LOOK_EVERY: Duration = Duration::from_millis(20);
const LOOKS_MAX: u32 = 100;

impl<M: Machine> RunningGroup<M> {
    /// When the entry at `index` was logged at this node, if that was lately.
    pub fn logged(&self, index: u64) -> Option<Logged> {
        self.log_times.of(index)
    }

    /// Tells all other replicas that the entry at `index` belongs to a trace.
    pub fn tell_traced(&self, index: u64, context: TraceContext) {
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        let parts: [&[u8]; 3] = [&self.group.to_le_bytes(), &index.to_le_bytes(), &context.to_bytes()];
        for node in membership.voter_ids().chain(membership.non_write_voter_ids()).filter(|node| *node != metrics.id) {
            self.rpc.notify(NodeId(node), Lane::Fast, service::TRACED, &parts);
        }
    }

    /// Adds this replica's part to a trace, once it has the entry. `told` is what [`Self::tell_traced`] sent after the group.
    pub(super) fn add_to_trace(&self, told: &[u8]) {
        let Some((index, context)) = told.split_first_chunk() else { return };
        let (index, context) = (u64::from_le_bytes(*index), TraceContext::of_bytes(context));
        let (Some(context), Some(tracer)) = (context, self.rpc.tracer().cloned()) else { return };
        let times = Arc::clone(&self.log_times);
        drop(spawn(async move {
            for _look in 0..LOOKS_MAX {
                if let Some(Logged { came, synced: Some(synced) }) = times.of(index) {
                    return tracer.tell(context, "append", (came, synced));
                }
                sleep(LOOK_EVERY).await;
            }
        }));
    }
}

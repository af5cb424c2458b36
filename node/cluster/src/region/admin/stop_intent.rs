//! Keeps two nodes from deciding at the same time that they can stop.
//!
//! A node first reserves its stop, and then reads the status of the others, counting those with a reservation as gone. So of two
//! nodes, at least one sees the other. This is in memory: it needs no quorum, and ends with the process.

use crate::region::node::RegionNode;
use parking_lot::Mutex;
use sojourn_proto::wire_enum;
use sojourn_storage::env::Env;
use std::time::Duration;

/// Whether a node is about to stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StopIntent {
    /// It is not.
    #[default]
    None,
    /// It was asked to, and waits until the others can do without it.
    Waiting,
    /// It may stop at any moment.
    Reserved,
}

wire_enum!(StopIntent { 0 => None, 1 => Waiting, 2 => Reserved });

/// This node's intent, and when it expires on the boot clock.
#[derive(Default)]
pub(crate) struct OwnStopIntent(Mutex<(StopIntent, Duration)>);

impl OwnStopIntent {
    pub fn set(&self, env: &Env, intent: StopIntent, ttl: Duration) {
        *self.0.lock() = (intent, env.clock.boot().saturating_add(ttl));
    }

    pub fn get(&self, env: &Env) -> StopIntent {
        let (intent, expiry) = *self.0.lock();
        if env.clock.boot() < expiry { intent } else { StopIntent::None }
    }
}

impl RegionNode {
    /// Shows `intent` in this node's status for `ttl`.
    pub fn set_stop_intent(&self, intent: StopIntent, ttl: Duration) {
        self.membership.stop_intent.set(&self.host.env, intent, ttl);
    }
}

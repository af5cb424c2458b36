//! Keeps two nodes from deciding at the same time that they can stop.
//!
//! A node first reserves its stop, and then reads the status of the others, counting those with a reservation as gone. So of two
//! nodes, at least one sees the other. This is in memory: it needs no quorum, and ends with the process.

use crate::rpc::messages::status::StopIntent;
use parking_lot::Mutex;
use sojourn_storage::env::Env;
use std::time::Duration;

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

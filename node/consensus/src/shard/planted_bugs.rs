//! Bugs that a simulation plants in a shard. Real nodes have none.

use super::Sessions;
use sojourn_core::{Bug, Stamp};
use sojourn_storage::env::{Env, SlewedClock};
use std::sync::Arc;

/// Reads this replica's clock, for [`Bug::ExpiryByLocalClock`].
pub(super) type LocalClock = Box<dyn Fn() -> Stamp + Send + Sync>;

impl Sessions {
    /// Adds the bugs that `env` asks for, if any.
    #[must_use]
    pub fn plant(mut self, env: &Env, clock: Arc<SlewedClock>) -> Self {
        (self.plants, self.state.get_mut().plants) = (env.planted_bugs, env.planted_bugs);
        if self.plants.has(Bug::ExpiryByLocalClock) {
            let machine = env.clock.clone();
            self.planted_clock = Some(Box::new(move || clock.read_ms(&*machine)));
        }
        self
    }
}

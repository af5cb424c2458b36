//! Keeps one group from filling the shared log, and recovers from a full disk without a restart.

use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::{Host, options::is_shard},
};
use sojourn_storage::{engine::blocking, log::Log};
use std::{sync::Arc, time::Duration};

/// How often a node checks whether the log lacks disk space.
const RETRY_SPACE_EVERY: Duration = Duration::from_millis(500);

/// Makes the log try again to reserve space while its last attempt found none.
pub(crate) struct LogSpace {
    pub host: Arc<Host>,
    pub log: Log,
}

impl Controller for LogSpace {
    const NAME: &'static str = "log_space";

    fn schedule(&self) -> Schedule {
        Schedule::every(RETRY_SPACE_EVERY).delayed()
    }

    async fn step(&mut self) -> StepResult {
        if self.log.is_out_of_space() {
            // Once the groups have saved their state to the engine, the log can delete the entries before it.
            self.host.system.save_soon();
            self.host.shards.all().iter().for_each(|(_, shard)| shard.group.save_soon());
            self.log.retry_space();
        }
        if self.log.is_long() {
            let log = self.log.clone();
            blocking(&self.host.env, "log-relocate", async move { log.relocate(is_shard) }).await?;
        }
        Ok(Next::Scheduled)
    }
}

//! Remembers the request origins of this node's earlier processes.
//!
//! A session cannot move while a write in its slot may be retried, and only the sender can say that it will not be. Without
//! this file nobody could say so for a process that has ended, and moves would wait for minutes.

use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    membership::identity::replace_file,
    pipeline::store::Store,
};
use sojourn_proto::wire::{decode_all, encode};
use sojourn_storage::engine::blocking;
use std::time::Duration;

/// Older processes have ended so long ago that shards have dropped their results.
const ORIGINS_MAX: usize = 16;

/// Reads the file and adds the origin of this process, once.
pub(crate) struct FormerOrigins(pub Store);

impl Controller for FormerOrigins {
    const NAME: &'static str = "former_origins";

    fn schedule(&self) -> Schedule {
        Schedule::every(Duration::from_secs(10))
    }

    async fn step(&mut self) -> StepResult {
        let (host, request_ids) = (&self.0.host, self.0.route.request_ids.clone());
        let (disk, path) = (host.env.disk.clone(), host.options.snapshots.with_file_name("origins"));
        let update = async move {
            // Origins are random, so a corrupt one is nobody's, and a lost one only delays moves.
            let mut origins: Vec<u64> =
                disk.read(&path, 4_096).ok().and_then(|bytes| decode_all(&bytes).ok()).unwrap_or_default();
            origins.truncate(ORIGINS_MAX);
            origins.insert(0, request_ids.succeed(origins.clone()));
            replace_file(&*disk, &path, &encode(&origins)).await
        };
        blocking(&host.env, "former-origins", update).await?;
        Ok(Next::Done)
    }
}

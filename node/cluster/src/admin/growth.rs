//! Adds shards to the region. Once the commands are logged, the controllers do the rest.

use super::{AdminError, Operator};
use crate::backend::{Unavailable, shard_set::GROWTH_SINCE};
use sojourn_core::region::RegionCommand;

impl Operator {
    /// The commands that are still needed for `count` shards to share the slots.
    pub async fn plan_growth(&self, count: u32) -> Result<Vec<RegionCommand>, AdminError> {
        let status = self.known_status().await?;
        let commands = status.region.plan_growth(count)?;
        if count == status.region.shard_count() {
            return Ok(commands);
        }
        let refuse = |reason| Err(Unavailable::Refused(format!("cannot add shards while {reason}")).into());
        // A new shard would start with a replica missing, or in the wrong zone.
        for node in status.members.values().filter(|node| node.member.disk.is_some()) {
            let name = &node.member.name;
            if !node.is_alive() {
                return refuse(format!("{name} is down: start it, or remove it with `sojourn cluster remove-node`"));
            }
            if node.member.draining && !node.votes_in.is_empty() {
                return refuse(format!("{name} is draining: wait, or run `sojourn cluster drain {name} --undo`"));
            }
        }
        // Other regions need the format too, to notice that a survey for tombstone collection lacks a shard.
        for formats in self.metadata.formats().await {
            let formats = formats?;
            if formats.written < GROWTH_SINCE.into() {
                return refuse(format!(
                    "{} writes an older data format: upgrade all nodes, then run `sojourn cluster upgrade finalize`",
                    formats.region
                ));
            }
        }
        Ok(commands)
    }

    /// Adds shards until there are `count`, and starts to spread the slots over all. It is safe to repeat.
    pub async fn grow(&self, count: u32) -> Result<(), AdminError> {
        for command in self.plan_growth(count).await? {
            self.agree(command).await?;
        }
        Ok(())
    }
}

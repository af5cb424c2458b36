//! Restores sessions in their former home regions. A session's home is the region that creates it, so that region is asked to.

use super::Operator;
use crate::{
    backend::{Backend, Results},
    pipeline::{Pipeline, encode::Codec},
    rpc::{Handlers, forwarding::WireResult, remote},
};
use sojourn_core::{Command, Key, Outcome, RegionId};
use std::sync::Arc;

pub(crate) fn serve_remote(codec: &Arc<Codec>, handlers: &mut Handlers) {
    handlers.spawn(remote::RESTORE, codec, |codec, commands| async move {
        Ok(Pipeline::new(codec).write(commands).await.into_iter().map(WireResult).collect())
    });
}

impl Operator {
    /// Whether sessions can be restored in other regions.
    pub fn keeps_homes(&self) -> bool {
        self.host.region_client().is_ok_and(|client| client.peers.supports(remote::RESTORE))
    }

    /// The other region of this name, if it takes new sessions and may hold one that belongs in this area.
    pub fn restorable_home(&self, name: &str, key: &Key) -> Option<RegionId> {
        let (world, here) = (self.host.world().filter(|_| self.keeps_homes())?, self.host.here());
        let home = world.members().find(|region| region.name == name && region.id != here && !region.draining)?.id;
        let is_primary = world.acting(home, key.slot())?.region == home;
        (is_primary && world.residency.allows(home, key.namespace(), here)).then_some(home)
    }

    /// Has another region carry out these writes; `None` if it is unreachable.
    pub async fn restore_at(&self, home: RegionId, commands: Vec<Command>) -> Option<Results<Outcome>> {
        let at = (home, commands.first()?.key.slot());
        let results = self.host.region_client().ok()?.call_guarded(remote::RESTORE, at, commands).await.ok()?;
        Some(results.into_iter().map(|result| result.0).collect())
    }
}

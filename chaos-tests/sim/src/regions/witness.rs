//! The witness of two regions: its admission, and the check that it has held no session.

use super::Regions;
use crate::world::World;
use sojourn_core::State;
use std::time::Duration;

/// Does what `region add --witness` does, and waits until a region would be failed over.
pub async fn add(regions: &Regions, witness: &World) {
    regions.history.ledger.count("runs with a witness");
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let Some((known, running)) = regions.all[0].running(0).and_then(|it| Some((it.agreed()?, it))) else {
            continue;
        };
        if known.members().all(|member| known.may_fence(member.id)) {
            return;
        }
        if !known.is_witness(witness.seat.region) {
            let _agreed = running.propose(witness.seat.admission_as_witness()).await;
        }
    }
}

pub fn check_empty(witness: &World) {
    let mut replicas = witness.shards().filter_map(|shard| witness.running(0)?.node.host.sessions(shard));
    if replicas.any(|replica| replica.audit(State::record_count) > 0) {
        witness.ledger.violation("residency", "the witness holds a session".to_owned());
    }
}

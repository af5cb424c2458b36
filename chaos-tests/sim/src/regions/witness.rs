//! The witness of two regions: its admission, and the check that it has held no session.

use super::Regions;
use crate::world::World;
use sojourn_core::{
    NodeId, State,
    control::{Admitted, ControlCommand},
};
use std::time::Duration;

/// Does what `region add --witness` does, and waits until a region would be failed over.
pub async fn add(regions: &Regions, witness: &World) {
    regions.history.ledger.count("runs with a witness");
    let (region, name) = (witness.seat.region, witness.seat.name.clone());
    let admitted = Admitted { name, entrances: [witness.seat.addresses(NodeId(1)).peers].into(), is_witness: true };
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let Some((known, running)) = regions.all[0].running(0).and_then(|it| Some((it.agreed()?, it))) else {
            continue;
        };
        if known.members().all(|member| known.may_fence(member.id)) {
            return;
        }
        if !known.is_witness(region) {
            let _agreed = running.propose(ControlCommand::Admit { region, admitted: admitted.clone() }).await;
        }
    }
}

pub fn check_empty(witness: &World) {
    let mut replicas = witness.shards().filter_map(|shard| witness.running(0)?.node.host.sessions(shard));
    if replicas.any(|replica| replica.audit(State::record_count) > 0) {
        witness.ledger.violation("residency", "the witness holds a session".to_owned());
    }
}

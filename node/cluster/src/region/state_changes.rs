//! Changes the region's agreed state, through the leader of the system group.

use super::{
    RegionNode,
    backend::{REQUEST_TIMEOUT, Unavailable},
    rpc_messages,
};
use crate::pipeline::route::{RETRY_AFTER_MS, RETRY_PAUSE, TRY_TIMEOUT};
use sojourn_consensus::{
    peers::Lane,
    raft::{Applied, encode_change},
    shard::WriteError,
};
use sojourn_core::region::{RegionCommand, RegionOutcome};
use sojourn_proto::wire::encode_in;
use std::{io::ErrorKind, time::Duration};
use tokio::time::Instant;

/// How long the leader of the system group waits for a change of its own.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(20);

impl RegionNode {
    pub(crate) async fn change(&self, command: RegionCommand) -> Result<RegionOutcome, Unavailable> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            match tokio::time::timeout_at(deadline, self.change_once(&command)).await {
                Ok(Ok(outcome)) => return Ok(outcome),
                Ok(Err(WriteError::NoRoom)) => return Err(Unavailable::DiskFull),
                Ok(Err(error @ WriteError::NotYet)) => return Err(Unavailable::Refused(error.to_string())),
                Ok(Err(_)) if Instant::now() < deadline => tokio::time::sleep(RETRY_PAUSE).await,
                Ok(Err(_)) | Err(_) => {
                    return Err(Unavailable::NoLeader { shard: 0, retry_after_ms: RETRY_AFTER_MS });
                }
            }
        }
    }

    pub(crate) async fn change_once(&self, command: &RegionCommand) -> Result<RegionOutcome, WriteError> {
        let leader = self.host.system.leader().ok_or(WriteError::NotLeader)?;
        let version = self.host.written().now();
        if leader == self.host.options.node {
            let change = encode_change(version, command).map_err(|_| WriteError::NotYet)?;
            // A leader that was replaced and removed while it was cut off never hears what has become of its entry.
            return match tokio::time::timeout(PROPOSAL_TIMEOUT, self.host.system.propose(change)).await {
                Ok(Ok(Some(Applied::Region(outcome)))) => Ok(*outcome),
                Ok(Ok(_)) | Err(_) => Err(WriteError::NotLeader),
                Ok(Err(error)) if error.kind() == ErrorKind::StorageFull => Err(WriteError::NoRoom),
                Ok(Err(_)) => Err(WriteError::Stopped),
            };
        }
        let change = encode_in(version, command).map_err(|_| WriteError::NotYet)?;
        let rpc = self.host.rpc.writing(version);
        let answer = rpc.call(leader, Lane::Fast, rpc_messages::CHANGE, &[&change], TRY_TIMEOUT).await;
        let answer = answer.ok().and_then(|bytes| rpc_messages::decode_answer_in(version, &bytes).ok());
        answer.unwrap_or(Err(WriteError::NotLeader))
    }
}

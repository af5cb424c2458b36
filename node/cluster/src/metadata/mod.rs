//! Changes the region's replicated metadata, through the leader of the system group or the control group.

pub(crate) mod control_plane;
mod namespaces;
pub mod upgrade;
pub(crate) mod wait_applied;

use crate::{
    backend::{REQUEST_TIMEOUT, RETRY_AFTER_MS, RETRY_PAUSE, Unavailable},
    host::Host,
    rpc::{Handlers, forwarding::WireResult, local, remote},
};
use control_plane::ControlPlane;
use sojourn_consensus::{
    raft::{Applied, encode_change},
    shard::WriteError,
};
use sojourn_core::region::{RegionCommand, RegionOutcome};
use sojourn_proto::wire::FORMAT_VERSION;
use std::{
    io::ErrorKind,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use tokio::time::Instant;

/// How long the leader of the system group waits for a change of its own.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(20);

/// Proposes metadata changes from any node.
pub struct Metadata {
    pub(crate) host: Arc<Host>,
    /// This node's access to the control group, if there are other regions.
    pub(crate) control_plane: OnceLock<Weak<dyn ControlPlane>>,
}

impl Metadata {
    pub(crate) fn serve(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.spawn(
            local::CHANGE,
            self,
            |metadata, command| async move { Ok(metadata.change_once(&command).await) },
        );
        handlers.on(local::FORMAT, &(), |(), (), reply| reply.send(&FORMAT_VERSION.into()));
        handlers.spawn(local::ADOPT_FORMAT, self, |metadata, format| async move {
            Ok(metadata.adopt_format_here(format).await?)
        });
        handlers.on(local::CONTROL, self, |metadata, question, reply| match metadata.control() {
            Some(control) => control.answer(question, reply),
            None => reply.refuse("this node does not know any other region yet"),
        });
    }

    pub(crate) fn serve_remote(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.spawn(remote::FORMATS, self, |metadata, ()| async move {
            Ok(WireResult(Ok(metadata.own_formats().await)))
        });
        handlers.spawn(remote::ADOPT_FORMAT, self, |metadata, format| async move {
            Ok(WireResult(metadata.adopt_format(format).await.map(|()| true)))
        });
    }

    pub(crate) fn control(&self) -> Option<Arc<dyn ControlPlane>> {
        self.control_plane.get()?.upgrade()
    }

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
        self.host.peers.call(local::CHANGE, leader, command, sojourn_core::timing::CALL).await?
    }
}

//! Ends an upgrade: the region begins to write in the newest format that all nodes know.
//!
//! Until then nodes of an earlier build can take part, and each node can go back to that build with its data. So nobody
//! decides this but an operator. Regions read what the others write, and forward each other's writes; so all nodes of all
//! regions have to know the format before the first region writes it.

use super::Metadata;
use crate::{
    backend::{REQUEST_TIMEOUT, Unavailable},
    rpc::{RpcError, local, remote},
};
use futures::future::join_all;
use sojourn_consensus::{peers::CallError, raft::encode_change, shard::WriteError};
use sojourn_core::{NodeId, RegionId, region::RegionCommand};
use sojourn_proto::wire::FORMAT_VERSION;
use std::time::Duration;
use tokio::time::Instant;

pub use crate::rpc::messages::reports::RegionFormats;

/// The pause before the leader of the system group is looked for again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How long another node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl Metadata {
    /// The formats of all regions, this one first. Of one that does not answer, the reason.
    pub async fn formats(&self) -> Vec<Result<RegionFormats, Unavailable>> {
        let mut all = vec![Ok(self.own_formats().await)];
        match self.host.router() {
            Ok(Some(_)) => {
                let others = self.other_sites();
                let ask = |region| async move { self.host.region_client()?.call(remote::FORMATS, region, ()).await?.0 };
                all.extend(join_all(others.into_iter().map(ask)).await);
            }
            Ok(None) => {}
            // This node has just started, and cannot ask them yet.
            Err(_) => all.push(Err(Unavailable::Loading)),
        }
        all
    }

    /// Has all regions write the format of this build, if all nodes know it.
    ///
    /// # Errors
    /// A node does not know it, or does not answer. Nothing was changed then, unless a region failed in that moment: the
    /// command can be repeated.
    pub async fn finalize_upgrade(&self) -> Result<(), Unavailable> {
        let version = u64::from(FORMAT_VERSION);
        for formats in self.formats().await {
            if let Some(why) = formats?.lacks(version) {
                return Err(Unavailable::Refused(why));
            }
        }
        self.adopt_format(version).await?;
        for region in self.other_sites() {
            self.host.region_client()?.call(remote::ADOPT_FORMAT, region, version).await?.0?;
        }
        Ok(())
    }

    /// A witness has to read the control group's log, too.
    fn other_sites(&self) -> Vec<RegionId> {
        let witness = self.host.world().and_then(|world| Some(world.witness()?.id));
        self.host.other_regions().into_iter().chain(witness).collect()
    }

    /// The formats of this region.
    pub(crate) async fn own_formats(&self) -> RegionFormats {
        let region = self.host.region();
        let members = region.members.values();
        let asked = members.map(async |member| (member.name.clone(), self.ask_format(member.id).await));
        let (mut known, mut unknown) = (u64::from(FORMAT_VERSION), Vec::new());
        for (name, answer) in join_all(asked).await {
            match answer {
                Ok(theirs) => known = known.min(theirs),
                Err(why) => unknown.push((name, why.to_owned())),
            }
        }
        RegionFormats { region: region.name.clone(), written: self.host.written().now().into(), known, unknown }
    }

    /// The newest format that a node knows, or why it does not say.
    async fn ask_format(&self, node: NodeId) -> Result<u64, &'static str> {
        if node == self.host.options.node {
            return Ok(FORMAT_VERSION.into());
        }
        match self.host.peers.call(local::FORMAT, node, &(), ANSWER_TIMEOUT).await {
            Ok(format) => Ok(format),
            Err(RpcError::Decode(_)) => Err("sent an invalid response"),
            Err(RpcError::Call(CallError::Refused(_))) => {
                Err("runs an older version or is still starting: upgrade it to this version")
            }
            Err(_) => Err("is unreachable: start it, or remove it with `sojourn cluster remove-node`"),
        }
    }

    /// Has this region write a format.
    pub(crate) async fn adopt_format(&self, version: u64) -> Result<(), Unavailable> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        while u64::from(self.host.written().now()) < version {
            if Instant::now() > deadline {
                return Err(Unavailable::NoLeader { shard: 0, retry_after_ms: 1_000 });
            }
            // If this fails, the leader may have changed: the next round tries again.
            match self.host.system.leader() {
                Some(leader) if leader == self.host.options.node => drop(self.adopt_format_here(version).await),
                Some(leader) => drop(self.host.peers.call(local::ADOPT_FORMAT, leader, &version, ANSWER_TIMEOUT).await),
                None => {}
            }
            // This node learns it when it applies the entry.
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Logs an entry in that format that changes nothing else. Whoever applies it writes in that format from then on.
    pub(crate) async fn adopt_format_here(&self, version: u64) -> Result<(), WriteError> {
        let same = RegionCommand::SetRebalancing { paused: None, bytes_per_s_max: None };
        let version = u8::try_from(version).ok().filter(|version| *version <= FORMAT_VERSION);
        let entry = encode_change(version.ok_or(WriteError::NotYet)?, &same);
        let applied = self.host.system.propose(entry.map_err(|_| WriteError::NotYet)?).await;
        applied.ok().flatten().map(drop).ok_or(WriteError::NotLeader)
    }
}

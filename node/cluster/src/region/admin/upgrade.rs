//! Ends an upgrade: the region begins to write in the newest format that all nodes know.
//!
//! Until then nodes of an earlier build can take part, and each node can go back to that build with its data. So nobody
//! decides this but an operator. Regions read what the others write, and forward each other's writes; so all nodes of all
//! regions have to know the format before the first region writes it.

use super::ANSWER_TIMEOUT;
use crate::region::{
    RegionNode,
    backend::{Backend, REQUEST_TIMEOUT, Unavailable},
    rpc_messages,
};
use futures::future::join_all;
use sojourn_consensus::{
    peers::{CallError, Lane},
    raft::encode_change,
    shard::WriteError,
};
use sojourn_core::{NodeId, region::RegionCommand};
use sojourn_proto::wire::{FORMAT_VERSION, decode_all, encode};
use std::time::Duration;
use tokio::time::Instant;

pub use super::reports::RegionFormats;

/// The pause before the leader of the system group is looked for again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl RegionNode {
    /// The formats of all regions, this one first. Of one that does not answer, the reason.
    pub async fn formats(&self) -> Vec<Result<RegionFormats, Unavailable>> {
        let mut all = vec![Ok(self.own_formats().await)];
        match self.host.router() {
            Ok(Some(router)) => {
                let others = router.regions.regions();
                all.extend(join_all(others.into_iter().map(|region| router.regions.formats(region))).await);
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
        for region in self.other_regions() {
            self.host.remote()?.adopt_format(region, version).await?;
        }
        Ok(())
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
        RegionFormats { region: region.name.clone(), written: self.written().now().into(), known, unknown }
    }

    /// The newest format that a node knows, or why it does not say.
    async fn ask_format(&self, node: NodeId) -> Result<u64, &'static str> {
        if node == self.host.options.node {
            return Ok(FORMAT_VERSION.into());
        }
        match self.host.rpc.call(node, Lane::Fast, rpc_messages::FORMAT, &[], ANSWER_TIMEOUT).await {
            Ok(answer) => decode_all(&answer).map_err(|_| "sent an invalid response"),
            Err(CallError::Refused(_)) => Err("runs an older version or is still starting: upgrade it to this version"),
            Err(_) => Err("is unreachable: start it, or remove it with `sojourn cluster remove-node`"),
        }
    }

    /// Has this region write a format.
    pub(crate) async fn adopt_format(&self, version: u64) -> Result<(), Unavailable> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        while u64::from(self.written().now()) < version {
            if Instant::now() > deadline {
                return Err(Unavailable::NoLeader { shard: 0, retry_after_ms: 1_000 });
            }
            // If this fails, the leader may have changed: the next round tries again.
            match self.host.system.leader() {
                Some(leader) if leader == self.host.options.node => drop(self.adopt_format_here(version).await),
                Some(leader) => {
                    let body = encode(&version);
                    let asked =
                        self.host.rpc.call(leader, Lane::Fast, rpc_messages::ADOPT_FORMAT, &[&body], ANSWER_TIMEOUT);
                    drop(asked.await);
                }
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

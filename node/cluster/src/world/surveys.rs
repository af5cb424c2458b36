//! Asks another region for the reports of its shards.

use super::{
    directory::RegionDirectory,
    rpc_messages::{self, Survey},
    streams::compression,
    undone::Undone,
};
use crate::region::RegionNode;
use sojourn_consensus::peers::{Lane, Rpc};
use sojourn_core::{RegionId, Slot, Stamp};
use sojourn_proto::wire::encode;
use std::{sync::Weak, time::Duration};

/// How long a node of that region may take.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks one node after the other. Shards that have not passed the stamp `past` log an entry first, unless it is 0.
pub(crate) async fn ask_for_survey(
    here: &RegionNode,
    rpc: &Rpc,
    directory: &Weak<RegionDirectory>,
    region: RegionId,
    past: Stamp,
) -> Result<Survey, Undone> {
    let nodes = directory.upgrade().ok_or(Undone::Unknown(region))?.nodes_for(region, Slot::default());
    let (mut last, version) = (Undone::Unknown(region), here.written().now());
    let rpc = rpc.writing(version);
    for node in nodes {
        match rpc.call(node, Lane::Bulk, rpc_messages::SURVEY, &[&encode(&past)], SURVEY_TIMEOUT).await {
            Ok(bytes) => return Ok(compression::unpack_in(version, &bytes)?),
            Err(error) => last = error.into(),
        }
    }
    Err(last)
}

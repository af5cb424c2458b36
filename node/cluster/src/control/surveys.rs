//! Asks another region for the reports of its shards.

use super::undone::Undone;
use crate::rpc::{Peers, RpcError, directory::RegionDirectory, messages::replication::Survey, remote};
use sojourn_core::{RegionId, Slot, Stamp};
use std::time::Duration;

/// How long a node of that region may take.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks one node after the other. Shards that have not passed the stamp `past` log an entry first, unless it is 0.
pub(crate) async fn ask_for_survey(
    peers: &Peers,
    directory: &RegionDirectory,
    region: RegionId,
    past: Stamp,
) -> Result<Survey, Undone> {
    let mut last = Undone::Unknown(region);
    for node in directory.nodes_for(region, Slot::default()) {
        match peers.call(remote::SURVEY, node, &past, SURVEY_TIMEOUT).await {
            Ok(survey) => return Ok(survey),
            Err(error @ RpcError::Decode(_)) => return Err(error.into()),
            Err(error) => last = error.into(),
        }
    }
    Err(last)
}

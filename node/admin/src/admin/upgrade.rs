//! Requests about the end of an upgrade.

use super::{Answer, Body, DONE, Node};
use crate::api::{Done, FinalizeUpgrade, RegionUpgrade, Upgrade};
use axum::Json;
use sojourn_cluster::backend::Unavailable;
use sojourn_core::RegionId;
use sojourn_proto::wire::FORMAT_VERSION;

pub async fn show(node: Node) -> Json<Upgrade> {
    let newest_format = FORMAT_VERSION.into();
    let (mut blocked_by, mut regions) = (Vec::new(), Vec::new());
    for formats in node.admin.metadata.formats().await {
        match formats {
            Ok(formats) => {
                blocked_by.extend(formats.lacks(newest_format));
                let (written_format, known_format) = (formats.written, formats.known);
                regions.push(RegionUpgrade { region: formats.region, written_format, known_format });
            }
            Err(Unavailable::HomeAway { region, .. }) => {
                blocked_by.push(format!("region {} is unreachable", node.region_name(RegionId(region))));
            }
            Err(error) => blocked_by.push(format!("a region did not report its data format: {error}")),
        }
    }
    let is_written = |region: &RegionUpgrade| region.written_format >= newest_format;
    let finalized = blocked_by.is_empty() && regions.iter().all(is_written);
    Json(Upgrade { newest_format, finalized, blocked_by, regions })
}

pub async fn finalize(node: Node, Body(FinalizeUpgrade {}): Body<FinalizeUpgrade>) -> Answer<Done> {
    tracing::info!(target: "audit", "finalizing upgrade");
    node.admin.metadata.finalize_upgrade().await?;
    Ok(DONE)
}

//! What the judges of all topics have in common.

use super::thresholds::Thresholds;
use sojourn_admin::{Seen, SeenRegion, api::stats::Stats};
use sojourn_gateway::health::Finding;

/// Finds what is unwell about a topic; `None` if nothing is known about it.
pub type Judge = fn(&Seen, &Thresholds) -> Option<Vec<Finding>>;

/// Judges each region by its sessions and requests; `None` if none has told them.
pub fn by_stats<F: IntoIterator<Item = Finding>>(
    seen: &Seen,
    judge: impl Fn(&SeenRegion, &Stats) -> F,
) -> Option<Vec<Finding>> {
    let mut known = seen.regions.iter().filter_map(|region| Some((region, region.stats.as_ref()?))).peekable();
    known.peek()?;
    Some(known.flat_map(|(region, stats)| judge(region, stats)).collect())
}

const TROUBLES_SINCE: u64 = 10;

/// Whether a region's nodes tell each other what goes wrong for their clients.
pub fn tells_troubles(region: &SeenRegion) -> bool {
    let mut formats = region.upgrade.iter().flat_map(|upgrade| &upgrade.regions);
    !formats.any(|formats| formats.region == region.name() && formats.written_format < TROUBLES_SINCE)
}

/// As [`by_stats`], for what nodes of earlier builds do not tell: where nothing is found, nothing is known.
pub fn by_troubles(seen: &Seen, judge: impl Fn(&SeenRegion, &Stats) -> Option<Finding>) -> Option<Vec<Finding>> {
    by_stats(seen, judge).filter(|found| !found.is_empty() || seen.regions.iter().all(tells_troubles))
}

//! Replication lag between regions. A stream that never starts has a lag too, counted from when it was first expected.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::{Seen, api::RegionStatus};
use sojourn_gateway::{health::Finding, notation::about};

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    let (_, world) = seen.world()?;
    if world.version > 0 && world.control.is_none() {
        // Nobody says which regions are lost.
        return None;
    }
    // Nobody sends changes for a region that is lost or silent, and it gets none: that is said elsewhere.
    let is_heard = |region: &RegionStatus| region.silent_ms.is_none_or(|silent_ms| silent_ms <= thresholds.silence);
    let is_well = |region: &RegionStatus| region.phase == "serving" && is_heard(region);
    let serves = |name: &str| world.regions.iter().any(|region| region.region == name && is_well(region));
    let oldest = seen.lags_ms();
    if oldest.is_empty() && world.regions.len() > 1 {
        return None;
    }
    let between_serving = oldest.into_iter().filter(|((here, of), _)| serves(here) && serves(of));
    let found = between_serving.filter_map(|((here, of), age_ms)| {
        let severity = thresholds.lag.worst(|level| age_ms >= level)?;
        let problem = format!("Replication from {of} to {here} is behind by {}.", about(age_ms));
        let asked = seen.region(here).or_else(|| seen.regions.first())?;
        Some(kinds::LAG.found(severity, &format!("{of} in {here}"), problem, remedy::hurry(of, here, seen, asked)))
    });
    Some(found.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use sojourn_admin::api::Regions;
    use sojourn_gateway::health::{Figures, Severity};

    #[test]
    fn the_oldest_copies_of_each_region_count() {
        let mut seen = healthy::world();
        let lag = |region: &str, shard: u8, seconds: f64| {
            format!("sojourn_stream_lag_seconds{{region=\"{region}\",shard=\"{shard}\"}} {seconds}\n")
        };
        seen.nodes[3].figures = Figures::parse(&(lag("na", 0, 6.5) + &lag("na", 1, 0.1) + &lag("apac", 0, 90.0)));
        let judged = |seen: &Seen| judge(seen, &Thresholds::usual()).expect("known");
        let found = judged(&seen);
        let said: Vec<_> = found.iter().map(|it| (it.severity, it.problem.as_str())).collect();
        let expected = [
            (Severity::Critical, "Replication from apac to eu is behind by 1m30s."),
            (Severity::Warning, "Replication from na to eu is behind by 6s."),
        ];
        assert_eq!(said, expected);
        let mut found_after = |change: fn(&mut Regions)| {
            seen.regions.iter_mut().filter_map(|region| region.world.as_mut()).for_each(change);
            judge(&seen, &Thresholds::usual()).map(|found| found.len())
        };
        assert_eq!(found_after(|world| world.regions[2].phase = "open".to_owned()), Some(1), "apac is lost");
        assert_eq!(found_after(|world| world.regions[0].silent_ms = Some(14_000)), Some(0), "na will be in a moment");
        assert_eq!(found_after(|world| world.control = None), None);
    }
}

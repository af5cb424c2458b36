//! Regions whose clocks agree with each other, but not with those of the other regions.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::Seen;
use sojourn_gateway::{health::Finding, notation::about};

/// Goes by the region that has compared itself with most others. The time in the middle counts as right.
pub fn findings(seen: &Seen, thresholds: &Thresholds) -> Vec<Finding> {
    let best = seen.regions.iter().rev().max_by_key(|region| region.status.region_clocks_ahead_ms.len());
    let Some(best) = best else { return Vec::new() };
    let others = best.status.region_clocks_ahead_ms.iter().map(|(name, ahead_ms)| (*ahead_ms, name.as_str()));
    let mut clocks = Vec::from_iter(others.chain([(0, best.name())]));
    clocks.sort_unstable();
    let (middle_ms, reference) = clocks[(clocks.len() - 1) / 2];
    let wrong = clocks.iter().filter(|(ahead_ms, _)| ahead_ms.abs_diff(middle_ms) > thresholds.clock);
    let finding = |(ahead_ms, name): &(i64, &str)| {
        let side = if *ahead_ms > middle_ms { "ahead of" } else { "behind" };
        let problem = format!(
            "The clocks in {name} are {} {side} those in {reference}, so sessions can expire early, and the session limit can end \
             the wrong one.",
            about(ahead_ms.abs_diff(middle_ms))
        );
        let remedy = match seen.region(name).filter(|region| !region.status.members.is_empty()) {
            Some(region) => {
                Vec::from_iter(region.status.members.iter().map(|it| remedy::set_clock(it, seen))).join("; ")
            }
            None => format!("# On every machine in {name}: sudo chronyc makestep"),
        };
        kinds::CLOCK_OFF.warning(&format!("region {name}"), problem, remedy)
    };
    wrong.map(finding).collect()
}

#[cfg(test)]
mod tests {
    use crate::health::{findings, healthy};

    #[test]
    fn the_region_that_differs_from_the_others_is_named() {
        let problems = |eu: i64, apac: i64| {
            let mut seen = healthy::world();
            seen.regions[0].status.region_clocks_ahead_ms = [("eu".to_owned(), eu), ("apac".to_owned(), apac)].into();
            Vec::from_iter(findings(&seen).iter().filter_map(|found| Some(found.problem.split_once(',')?.0.to_owned())))
        };
        assert_eq!(problems(-30_000, -30_001), ["The clocks in na are 30s ahead of those in eu"]);
        assert_eq!(problems(0, -700), ["The clocks in apac are 700ms behind those in eu"]);
        assert!(problems(300, -300).is_empty());
    }
}

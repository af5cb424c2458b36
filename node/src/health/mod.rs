//! The one judge of what is unwell. It decides by what was seen alone; each topic has a file.
//!
//! `sojourn doctor` and `top` have it judge a world. Each node has it judge its region, for the dashboard, `cluster status`, its log and
//! its metrics.

mod areas;
mod backups;
mod certificates;
mod clients;
mod clocks;
mod controllers;
mod disks;
mod dropped_logins;
mod floods;
#[cfg(test)]
pub mod healthy;
mod kinds;
mod lag;
mod latency;
mod leaders;
mod leads;
mod links;
mod logins;
mod memory;
mod migrations;
pub mod namespaces;
mod nodes;
mod overload;
mod region_clocks;
mod regions;
pub mod remedy;
mod replicas;
mod requests;
mod secrets;
pub mod settings;
mod storage;
pub mod survival;
pub mod thresholds;
mod topic;
mod versions;
pub(crate) mod witness;
mod zones;

pub use certificates::AUTHORITY;
pub use migrations::migration_at_risk;
pub use topic::tells_troubles;

use sojourn_admin::Seen;
use sojourn_gateway::health::{Finding, Severity};
use std::sync::LazyLock;
use thresholds::Thresholds;
use topic::Judge;

/// All topics.
const TOPICS: [(&str, Judge); 21] = [
    ("leaders", leaders::judge),
    ("regions", regions::judge),
    ("nodes", nodes::judge),
    ("replicas", replicas::judge),
    ("disks", disks::judge),
    ("storage", storage::judge),
    ("memory", memory::judge),
    ("certificates", certificates::judge),
    ("secrets", secrets::judge),
    ("clocks", clocks::judge),
    ("lag", lag::judge),
    ("requests", requests::judge),
    ("latency", latency::judge),
    ("namespaces", namespaces::judge),
    ("floods", floods::judge),
    ("logins", logins::judge),
    ("migrations", migrations::judge),
    ("leads", leads::judge),
    ("versions", versions::judge),
    ("settings", settings::judge),
    ("backups", backups::judge),
];

/// What was found, by topic.
#[derive(Clone, Debug)]
pub struct Judgement(Vec<(&'static str, Option<Vec<Finding>>)>);

/// Judges a world.
pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Judgement {
    Judgement(TOPICS.iter().map(|(topic, judge)| (*topic, judge(seen, thresholds))).collect())
}

/// What a node finds, by the usual thresholds.
pub fn findings(seen: &Seen) -> Vec<Finding> {
    static USUAL: LazyLock<Thresholds> = LazyLock::new(Thresholds::usual);
    judge(seen, &USUAL).findings().map(|(_, finding)| finding.clone()).collect()
}

impl Judgement {
    /// Everything that is unwell with its topic, the worst first.
    pub fn findings(&self) -> impl Iterator<Item = (&'static str, &Finding)> {
        [Severity::Critical, Severity::Warning].into_iter().flat_map(move |severity| {
            let all =
                self.0.iter().flat_map(|(topic, found)| found.iter().flatten().map(move |finding| (*topic, finding)));
            all.filter(move |(_, finding)| finding.severity == severity)
        })
    }

    /// How bad the worst finding is.
    pub fn worst(&self) -> Option<Severity> {
        self.findings().map(|(_, finding)| finding.severity).max()
    }

    /// All topics.
    pub fn topics(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().map(|(topic, _)| *topic)
    }

    /// The topics with nothing unwell.
    pub fn well(&self) -> Vec<&'static str> {
        self.0.iter().filter(|(_, found)| found.as_ref().is_some_and(Vec::is_empty)).map(|(topic, _)| *topic).collect()
    }

    /// The topics about which nothing is known.
    pub fn unknown(&self) -> Vec<&'static str> {
        self.0.iter().filter(|(_, found)| found.is_none()).map(|(topic, _)| *topic).collect()
    }

    /// Leaves out what was not unwell in an earlier judgement.
    #[must_use]
    pub fn lasting_since(mut self, earlier: &Self) -> Self {
        for ((_, found), (_, before)) in self.0.iter_mut().zip(&earlier.0) {
            let was_found = |now: &Finding| before.iter().flatten().any(|finding| finding.about == now.about);
            found.iter_mut().for_each(|found| found.retain(was_found));
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_unwell_in_a_healthy_world() {
        let judgement = judge(&healthy::world(), &Thresholds::usual());
        assert_eq!(judgement.findings().next(), None);
        assert_eq!((judgement.well().len(), judgement.unknown()), (TOPICS.len(), vec![]));
        let nothing = judge(&Seen::default(), &Thresholds::usual());
        assert_eq!((nothing.worst(), nothing.well()), (None, vec![]), "who sees nothing calls nothing well");
    }

    #[test]
    fn what_earlier_builds_do_not_tell_is_not_called_well() {
        let mut seen = healthy::world();
        seen.regions[0].upgrade.as_mut().expect("known").regions[0].written_format = 9;
        assert_eq!(judge(&seen, &Thresholds::usual()).unknown(), ["requests", "floods", "logins"]);
    }

    #[test]
    fn what_has_passed_at_the_second_look_is_left_out() {
        let (mut first, mut second) = (healthy::world(), healthy::world());
        healthy::stop(&mut first, "na-1");
        healthy::stop(&mut second, "na-1");
        second.regions[0].status.groups[1].leader = None;
        let judged = |seen| judge(seen, &Thresholds::usual());
        assert_eq!(judged(&second).worst(), Some(Severity::Critical));
        let lasting = judged(&second).lasting_since(&judged(&first));
        let findings: Vec<&str> = lasting.findings().map(|(_, finding)| finding.about.as_str()).collect();
        assert_eq!(findings, ["na-1"]);
        assert!(lasting.well().contains(&"leaders"));
    }
}

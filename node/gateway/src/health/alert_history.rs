//! When a finding began and when it was mended.

use super::Finding;
use serde::{Deserialize, Serialize};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, VecDeque},
};

/// An alert begins when something has been found for so long, and ends when it has not been for as long. So each takes two looks:
/// elections and restarts pass by themselves.
const LASTS_MS: u64 = 2_800;

/// What comes back within this time goes on, so that something unsteady is one alert and not hundreds.
const BACK_WITHIN_MS: u64 = 60_000;

/// How many alerts that are over are kept.
const PAST_MAX: usize = 200;

/// A failing health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Finding"))]
pub struct Alert {
    /// What, where and what mends it.
    #[serde(flatten)]
    pub finding: Finding,
    /// When it began.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schemas::UnixMs"))]
    pub began_at: u64,
    /// When it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "crate::schemas::UnixMs"))]
    pub ended_at: Option<u64>,
}

/// The alerts now and before. They are kept on disk in this form.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Alerts {
    now: Vec<Alert>,
    past: VecDeque<Alert>,
    /// What was found too lately to be an alert, and when.
    #[serde(skip)]
    fresh: BTreeMap<(String, String), u64>,
    /// The alerts that are not found any more, and since when.
    #[serde(skip)]
    fading: BTreeMap<(String, String), u64>,
}

impl Alerts {
    /// Reads what [`Alerts::text`] wrote. What cannot be read is forgotten.
    pub fn read(text: &[u8]) -> Self {
        serde_json::from_slice(text).unwrap_or_default()
    }

    /// All of it as text.
    pub fn text(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// The present alerts, the worst first and then the oldest.
    pub fn now(&self) -> &[Alert] {
        &self.now
    }

    /// At most so many that are over, the latest first.
    pub fn past(&self, count_max: usize) -> Vec<Alert> {
        self.past.iter().take(count_max).cloned().collect()
    }

    /// Takes over what is found at `now`, and logs the alerts that begin or end. Returns whether there are any.
    pub fn note(&mut self, found: Vec<Finding>, now: u64) -> bool {
        // Of several findings about the same, the first is the worst.
        let mut found: BTreeMap<_, _> = found.into_iter().rev().map(|finding| (key(&finding), finding)).collect();
        let mut changed = false;
        for alert in std::mem::take(&mut self.now) {
            let key = key(&alert.finding);
            if let Some(finding) = found.remove(&key) {
                if finding.severity > alert.finding.severity {
                    log(&finding);
                }
                self.fading.remove(&key);
                self.now.push(Alert { finding, ..alert });
            } else if self.fading.entry(key.clone()).or_insert(now).abs_diff(now) < LASTS_MS {
                self.now.push(alert);
            } else {
                let Finding { kind, about, .. } = &alert.finding;
                tracing::info!(kind, about, "alert resolved");
                self.past.push_front(Alert { ended_at: self.fading.remove(&key), ..alert });
                changed = true;
            }
        }
        self.fresh.retain(|fresh, _| found.contains_key(fresh));
        for (key, finding) in found {
            if self.fresh.entry(key.clone()).or_insert(now).abs_diff(now) >= LASTS_MS || finding.is_certain {
                let since = self.fresh.remove(&key).unwrap_or(now);
                self.begin(finding, since);
                changed = true;
            }
        }
        self.past.truncate(PAST_MAX);
        self.now.sort_by_key(|alert| (Reverse(alert.finding.severity), alert.began_at));
        changed
    }

    fn begin(&mut self, finding: Finding, since: u64) {
        log(&finding);
        let is_back = |alert: &Alert| {
            alert.ended_at.is_some_and(|ended| ended + BACK_WITHIN_MS > since) && key(&alert.finding) == key(&finding)
        };
        let before = self.past.iter().position(is_back).and_then(|at| self.past.remove(at));
        self.now.push(Alert { finding, began_at: before.map_or(since, |before| before.began_at), ended_at: None });
    }
}

fn log(Finding { severity, kind, about, problem, remedy, runbook, .. }: &Finding) {
    match severity {
        super::Severity::Warning => tracing::warn!(kind, about, remedy, runbook, "{problem}"),
        super::Severity::Critical => tracing::error!(kind, about, remedy, runbook, "{problem}"),
    }
}

fn key(finding: &Finding) -> (String, String) {
    (finding.kind.clone(), finding.about.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As earlier builds have kept it.
    fn down(about: &str) -> Finding {
        let kept =
            serde_json::json!({ "severity": "warning", "kind": "node_down", "about": about, "what": "", "mend": "" });
        serde_json::from_value(kept).expect("a finding")
    }

    #[test]
    fn nothing_flashes() {
        let mut alerts = Alerts::default();
        assert!(!alerts.note(vec![down("a")], 1_000) && !alerts.note(vec![down("a")], 3_000), "it may only be busy");
        assert!(!alerts.note(vec![], 4_000) && !alerts.note(vec![down("a")], 10_000));
        assert!(alerts.note(vec![down("a")], 13_000));
        assert!(!alerts.note(vec![], 14_000) && !alerts.note(vec![down("a")], 15_000), "it goes on");
        assert_eq!((alerts.now()[0].began_at, alerts.past(9).len()), (10_000, 0));
        let mut alerts = Alerts::read(&alerts.text());
        assert!(!alerts.note(vec![], 20_000) && alerts.note(vec![], 23_000));
        assert_eq!((alerts.past(9)[0].began_at, alerts.past(9)[0].ended_at), (10_000, Some(20_000)));
    }

    #[test]
    fn what_has_happened_is_said_at_once_and_what_comes_back_goes_on() {
        let (mut alerts, certain) = (Alerts::default(), || vec![Finding { is_certain: true, ..down("a") }]);
        for (at, began_at, past) in [(1_000, 1_000, 0), (30_000, 1_000, 0), (200_000, 200_000, 1)] {
            assert!(alerts.note(certain(), at));
            assert_eq!((alerts.now()[0].began_at, alerts.past(9).len()), (began_at, past));
            assert!(!alerts.note(vec![], at + 1_000) && alerts.note(vec![], at + 5_000));
        }
    }

    #[test]
    fn what_is_over_is_forgotten_some_day() {
        let mut alerts = Alerts::default();
        for node in 0..2 * PAST_MAX as u64 {
            alerts.note(vec![down(&node.to_string())], node * 10_000);
            alerts.note(vec![down(&node.to_string())], node * 10_000 + 5_000);
        }
        assert_eq!((alerts.now().len(), alerts.past(usize::MAX).len()), (1, PAST_MAX));
        assert!(Alerts::read(b"half a lin").now().is_empty());
    }
}

//! History per node, and of the replication lag from each remote region.
//!
//! It covers the last hour and day and is kept in memory only (35 KB per node), so that the files of the region's
//! [history](super::history) keep their fixed size. Every node records all nodes of its region, so a node that crashed can be
//! examined from any other.

use super::{
    picture::{NodeLine, Picture},
    ring::{DAY, HOUR, Ring},
};
use crate::api::stats::Series;
use std::collections::BTreeMap;

/// The series of a node, in the order of [`node_values`].
const NODE_SERIES: [&str; 6] =
    ["requests_per_s", "failed_per_s", "p99_ms", "busy_percent", "memory_mib", "disk_percent"];

/// See the [module documentation](self).
#[derive(Default)]
pub struct Breakdown {
    nodes: BTreeMap<String, Rings<{ NODE_SERIES.len() }>>,
    lags: BTreeMap<String, Rings<1>>,
}

impl Breakdown {
    /// Records the state at `now`.
    pub fn add(&mut self, now: u64, picture: &Picture) {
        self.nodes.retain(|name, _| picture.nodes.contains_key(name));
        for (name, node) in &picture.nodes {
            self.nodes.entry(name.clone()).or_default().add(now, node_values(node));
        }
        // The history of a region that stops reporting is kept: it shows what led up to the outage.
        for (region, lag_ms) in &picture.lags_ms {
            self.lags.entry(region.clone()).or_default().add(now, [*lag_ms as f32]);
        }
    }

    /// The series of one node; `None` if the node is not a member or the span is not kept.
    pub fn node(&self, name: &str, span: &str, now: u64) -> Option<BTreeMap<String, Series>> {
        let ring = self.nodes.get(name)?.span(span)?;
        Some(
            NODE_SERIES.iter().enumerate().map(|(index, name)| ((*name).to_owned(), ring.series(index, now))).collect(),
        )
    }

    /// The replication lag in ms by source region; empty if the span is not kept.
    pub fn lags_ms(&self, span: &str, now: u64) -> BTreeMap<String, Series> {
        self.lags
            .iter()
            .filter_map(|(region, rings)| Some((region.clone(), rings.span(span)?.series(0, now))))
            .collect()
    }
}

fn node_values(node: &NodeLine) -> [f32; NODE_SERIES.len()] {
    let values = [
        node.load.map(|load| load.per_s),
        node.usage.failed_per_s,
        node.load.and_then(|load| load.p99_ms),
        node.busy_percent,
        node.usage.memory.map(|memory| memory.resident_mib as f64),
        node.usage.disk.map(|disk| disk.used_percent as f64),
    ];
    values.map(|value| value.map_or(f32::NAN, |value| value as f32))
}

struct Rings<const N: usize>([Ring<N>; 2]);

impl<const N: usize> Default for Rings<N> {
    fn default() -> Self {
        Self([HOUR, DAY].map(Ring::new))
    }
}

impl<const N: usize> Rings<N> {
    fn add(&mut self, now: u64, values: [f32; N]) {
        for ring in &mut self.0 {
            ring.add(now, values);
        }
    }

    fn span(&self, name: &str) -> Option<&Ring<N>> {
        self.0.iter().find(|ring| ring.span.name == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::picture::{MemoryUse, NodeUsage};

    const T: u64 = 1_700_000_000_000;

    fn picture(resident_mib: Option<u64>, lags_ms: &[(&str, u64)]) -> Picture {
        let memory = resident_mib.map(|resident_mib| MemoryUse { resident_mib, limit_mib: 1_024 });
        let node = NodeLine { usage: NodeUsage { memory, ..NodeUsage::default() }, ..NodeLine::default() };
        let lags_ms = lags_ms.iter().map(|(region, ms)| ((*region).to_owned(), *ms)).collect();
        Picture { nodes: [("na-1".to_owned(), node)].into(), lags_ms, ..Picture::default() }
    }

    #[test]
    fn missing_reports_leave_gaps_and_keep_earlier_values() {
        let (mut breakdown, now) = (Breakdown::default(), T + HOUR.step_ms);
        breakdown.add(T, &picture(Some(70), &[("eu", 80), ("apac", 150)]));
        breakdown.add(now, &picture(None, &[("eu", 90)]));
        let node = breakdown.node("na-1", "hour", now).expect("a member");
        assert_eq!(node["memory_mib"][358..], [Some(70.0), None]);
        assert_eq!(node["disk_percent"][358..], [None, None]);
        let lags = breakdown.lags_ms("hour", now);
        assert_eq!(lags["eu"][358..], [Some(80.0), Some(90.0)]);
        assert_eq!(lags["apac"][358..], [Some(150.0), None]);
        assert_eq!(breakdown.lags_ms("day", now)["eu"][719], Some(85.0));
        assert!(breakdown.lags_ms("month", now).is_empty() && breakdown.node("na-1", "month", now).is_none());
    }

    #[test]
    fn a_removed_node_frees_its_history() {
        let mut breakdown = Breakdown::default();
        breakdown.add(T, &picture(Some(70), &[]));
        breakdown.add(T + HOUR.step_ms, &Picture::default());
        assert!(breakdown.node("na-1", "hour", T + HOUR.step_ms).is_none());
    }
}

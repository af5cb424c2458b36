//! Metrics for Prometheus: counts and durations of operations, and the node's state at the time of the scrape.

mod admission;
mod control;
mod controllers;
mod links;
mod maker;
mod node;
mod observer;
mod operations;
pub mod process;
mod remote_regions;

pub use remote_regions::RemoteSources;

use crate::health::{Alert, Symptoms};
use maker::Maker;
use node::Totals;
use observer::Recorder;
use operations::Operations;
use parking_lot::Mutex;
use prometheus::{Registry, TextEncoder};
use sojourn_cluster::{
    control::Control, node::RegionNode, pipeline::Pipeline, rpc::messages::activity::OperationActivity,
};
use std::{collections::BTreeMap, sync::Arc};

/// So many findings are told, the worst first. All nodes of a large region may miss hundreds of others.
const FINDINGS_MAX: usize = 50;

/// The metrics of one node.
pub struct Metrics {
    /// What is counted as it happens. All other metrics are made anew for each scrape, so nothing stays of what has gone.
    registry: Registry,
    operations: Arc<Operations>,
    totals: Totals,
    abroad: Option<RemoteSources>,
    control: Option<Control>,
    node: RegionNode,
    alerts: Mutex<Vec<Alert>>,
}

impl Metrics {
    /// Creates the metrics of `node`. `abroad` and `control` add those of other regions and of the control group;
    /// they are `None` in a world of one region.
    ///
    /// # Errors
    /// Two metrics have the same name, which is a bug.
    pub fn new(node: RegionNode, abroad: Option<RemoteSources>, control: Option<Control>) -> prometheus::Result<Self> {
        let registry = registry()?;
        let operations = Arc::new(Operations::new(&Maker(&registry))?);
        let totals = Totals::new(&Maker(&registry))?;
        Ok(Self { registry, operations, totals, abroad, control, node, alerts: Mutex::default() })
    }

    /// The node as protocol handlers use it, with every operation counted and timed. What goes wrong is noted in `symptoms`.
    pub fn measured(&self, symptoms: Arc<Symptoms>) -> Pipeline {
        self.node.pipeline().observed_by(Recorder { operations: self.operations.clone(), symptoms })
    }

    /// Replaces the findings that the metrics tell.
    pub fn tell(&self, alerts: &[Alert]) {
        *self.alerts.lock() = alerts.to_vec();
    }

    /// The registry, where protocol endpoints register metrics of their own.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// How many operations of each kind gateways asked for, and how long they took, since the node started.
    pub fn operations(&self) -> BTreeMap<&'static str, OperationActivity> {
        self.operations.totals()
    }

    /// All metrics in Prometheus's text format.
    ///
    /// # Errors
    /// A metric cannot be encoded, which is a bug.
    pub fn text(&self) -> prometheus::Result<String> {
        let scraped = registry()?;
        let make = Maker(&scraped);
        let help = "1 for each health problem that this node detects; run `sojourn doctor` for details.";
        let findings = make.gauges("finding", &["kind", "severity", "about"], help)?;
        for Alert { finding, .. } in self.alerts.lock().iter().take(FINDINGS_MAX) {
            findings.with_label_values(&[&finding.kind, finding.severity.name(), &finding.about]).set(1);
        }
        node::measure(&make, &self.totals, Some(&self.node))?;
        admission::measure(&make, &self.node.store)?;
        controllers::measure(&make, &self.node.controllers.health())?;
        links::measure(&make, &self.node, self.abroad.as_ref())?;
        if let Some(abroad) = &self.abroad {
            abroad.measure(&make, &self.node)?;
        }
        if let Some(control) = &self.control {
            control::measure(&make, control, &self.node)?;
        }
        text(&[&self.registry, &scraped])
    }
}

/// The metrics of a process whose node has not started: `ready` is 0, and the process's resource use is filled in.
///
/// # Errors
/// As [`Metrics::text`].
pub fn text_of_starting_node() -> prometheus::Result<String> {
    let registry = registry()?;
    let make = Maker(&registry);
    node::measure(&make, &Totals::new(&make)?, None)?;
    text(&[&registry])
}

fn registry() -> prometheus::Result<Registry> {
    Registry::new_custom(Some("sojourn".to_owned()), None)
}

fn text(registries: &[&Registry]) -> prometheus::Result<String> {
    let mut families: Vec<_> = registries.iter().flat_map(|registry| registry.gather()).collect();
    families.sort_by(|one, other| one.name().cmp(other.name()));
    TextEncoder::new().encode_to_string(&families)
}

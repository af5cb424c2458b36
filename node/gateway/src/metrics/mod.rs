//! Metrics for Prometheus: counts and durations of operations, and the node's state at the time of the scrape.

mod control;
mod maker;
mod measured_backend;
mod node;
mod operations;
pub(crate) mod process;
mod remote_regions;

pub use measured_backend::Measured;
pub use operations::OperationFigures;
pub use remote_regions::RemoteSources;

use crate::health::{Alert, Symptoms};
use control::ControlFigures;
use node::Scraped;
use operations::Operations;
use parking_lot::Mutex;
use prometheus::{Encoder, IntGaugeVec, Registry, TextEncoder};
use remote_regions::RemoteGauges;
use sojourn_cluster::{region::RegionNode, world::control::Control};
use std::sync::Arc;

/// So many findings are told, the worst first. All nodes of a large region may miss hundreds of others.
const FINDINGS_MAX: usize = 50;

/// The metrics of one node.
pub struct Metrics {
    registry: Registry,
    operations: Arc<Operations>,
    scraped: Scraped,
    abroad: Option<RemoteGauges>,
    control: Option<ControlFigures>,
    node: RegionNode,
    findings: IntGaugeVec,
    /// Locked during a scrape, too: gauges are emptied before they are filled, which another scrape must not see.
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
        let operations = Arc::new(Operations::new(&registry)?);
        let scraped = Scraped::new(&registry)?;
        let abroad = abroad.map(|abroad| RemoteGauges::new(&registry, abroad)).transpose()?;
        let control = control.map(|control| ControlFigures::new(&registry, control)).transpose()?;
        let help = "1 for each thing that this node finds unwell; `sojourn doctor` says more.";
        let findings = maker::Maker(&registry).gauges("finding", &["kind", "severity", "about"], help)?;
        Ok(Self { registry, operations, scraped, abroad, control, node, findings, alerts: Mutex::default() })
    }

    /// The node as protocol handlers use it, with every operation counted and timed. What goes wrong is noted in `symptoms`.
    pub fn measured(&self, symptoms: Arc<Symptoms>) -> Measured {
        Measured::new(Arc::new(self.node.edge()), self.operations.clone(), symptoms)
    }

    /// Replaces the findings that the metrics tell.
    pub(crate) fn tell(&self, alerts: &[Alert]) {
        *self.alerts.lock() = alerts.to_vec();
    }

    /// The registry, where protocol endpoints register metrics of their own.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// How many operations of each kind gateways asked for, and how long they took.
    pub fn operations(&self) -> Vec<OperationFigures> {
        self.operations.figures()
    }

    /// All metrics in Prometheus's text format.
    ///
    /// # Errors
    /// A metric cannot be encoded, which is a bug.
    pub fn text(&self) -> prometheus::Result<String> {
        let alerts = self.alerts.lock();
        self.findings.reset();
        for Alert { finding, .. } in alerts.iter().take(FINDINGS_MAX) {
            self.findings.with_label_values(&[&finding.kind, finding.severity.name(), &finding.about]).set(1);
        }
        self.scraped.take(&self.node);
        self.abroad.iter().for_each(|abroad| abroad.take(&self.node));
        self.control.iter().for_each(|control| control.take(&self.node));
        text(&self.registry)
    }
}

/// The metrics of a process whose node has not started: `ready` is 0, and the process's resource use is filled in.
///
/// # Errors
/// As [`Metrics::text`].
pub fn text_of_starting_node() -> prometheus::Result<String> {
    let registry = registry()?;
    Scraped::new(&registry)?.take_process();
    text(&registry)
}

fn registry() -> prometheus::Result<Registry> {
    Registry::new_custom(Some("sojourn".to_owned()), None)
}

fn text(registry: &Registry) -> prometheus::Result<String> {
    let mut text = Vec::new();
    TextEncoder::new().encode(&registry.gather(), &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

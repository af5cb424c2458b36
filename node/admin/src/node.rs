//! The parts of a node that the HTTP endpoint asks.

use super::admin::BrowserLogins;
use axum::{extract::FromRequestParts, http::request::Parts};
use parking_lot::Mutex;
use sojourn_cluster::{backend::Backend, control::Control, geo::home_choice::HomeChooser, node::RegionNode};
use sojourn_core::{NodeId, RegionId, control::ControlState, policy::Namespace, region::RegionRefusal};
use sojourn_gateway::{access::Gatekeeper, audit::Audit, metrics::Metrics, slow_operations::SlowOperations};
use sojourn_migrate::Migrations;
use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Instant};

/// What the handlers work with.
#[derive(Clone)]
pub(super) struct Node {
    pub backend: Arc<dyn Backend>,
    /// The node itself. As a backend it has values as they are stored.
    pub admin: RegionNode,
    pub metrics: Arc<Metrics>,
    pub home_chooser: Arc<HomeChooser>,
    pub migrations: Migrations,
    /// The control group; `None` in a world of one region.
    pub control: Option<Control>,
    /// Checks logins.
    pub gate: Arc<Gatekeeper>,
    /// Who has logged in with a browser.
    pub logins: Arc<BrowserLogins>,
    /// See [`super::HttpOptions::open`].
    pub open: bool,
    /// What is done is recorded there first.
    pub audit: Audit,
    pub slow: Arc<SlowOperations>,
    /// When the node had read its state.
    pub started: Instant,
    /// What the nodes of other regions are called, as far as these have told.
    pub names: Arc<Mutex<BTreeMap<RegionId, BTreeMap<NodeId, String>>>>,
}

impl FromRequestParts<Node> for Node {
    type Rejection = Infallible;

    async fn from_request_parts(_: &mut Parts, node: &Node) -> Result<Self, Infallible> {
        Ok(node.clone())
    }
}

impl Node {
    /// The namespace called `name`.
    pub fn namespace(&self, name: &str) -> Result<Namespace, RegionRefusal> {
        let region = &self.backend.topology().region;
        let id = region.namespace(name)?;
        region.namespaces.get(&id).cloned().ok_or_else(|| RegionRefusal::UnknownNamespace(name.to_owned()))
    }

    /// The name of a node of any region, if that is known.
    pub fn name_of(&self, region: RegionId, node: NodeId) -> Option<String> {
        let own = self.backend.region();
        if region == own.region {
            return Some(own.members.get(&node)?.name.clone());
        }
        self.names.lock().get(&region)?.get(&node).cloned()
    }

    /// A region's name; its number if this node does not know the name.
    pub fn region_name(&self, region: RegionId) -> String {
        let own = self.backend.region();
        if region == own.region {
            return own.name.clone();
        }
        let name = self.world().and_then(|world| world.regions.get(&region).map(|region| region.name.clone()));
        name.unwrap_or_else(|| region.0.to_string())
    }

    /// What the regions have agreed on; `None` in a world of one region, and before the world is founded.
    pub fn world(&self) -> Option<Arc<ControlState>> {
        self.control.as_ref()?.watch().borrow().clone()
    }
}

//! Creates the user `admin` in a new cluster. Without it, the first user can be created only from a node's own machine, which an
//! installer such as Helm cannot reach.

use sojourn_cluster::{api::user_secrets::hash_password, backend::Backend, control::Control, node::RegionNode};
use sojourn_core::{
    access::{Role, User},
    region::{RegionCommand, RegionOutcome},
};
use std::time::Duration;

const NAME: &str = "admin";

/// The pause while the cluster is still bootstrapping.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Tries until the cluster has a user. Every initial member does so, and the cluster accepts only the first.
///
/// It must not run after a restart, when the node's metadata may be too old to show that `admin` was removed on purpose.
pub async fn create(node: RegionNode, control: Option<Control>, password: String) {
    let hashing = tokio::task::spawn_blocking(move || hash_password(password.as_bytes(), &rand::random()));
    let Ok(hash) = hashing.await else { return };
    let (backend, user) = (node.pipeline(), User { role: Role::Admin, passwords: vec![hash], ..User::default() });
    while !node.host.is_stopping() {
        tokio::time::sleep(RETRY_PAUSE).await;
        if node.host.agreed().is_none() || node.operator.until_cluster_defaults().await.is_err() {
            continue;
        }
        // A region that joins a running cluster learns of its users a moment after its namespaces.
        let world = control.as_ref().and_then(|control| control.watch().borrow().clone());
        if !backend.region().users.is_empty() || world.is_some_and(|world| !world.users.is_empty()) {
            return;
        }
        let command = RegionCommand::PutUser { name: NAME.to_owned(), over: 0, user: Box::new(user.clone()) };
        match backend.change_region(command).await {
            Ok(RegionOutcome::Refused(_)) => return,
            Ok(_) => return tracing::info!(target: "audit", user = NAME, "created the initial admin"),
            Err(error) => tracing::debug!(%error, "cannot create the initial admin yet"),
        }
    }
}

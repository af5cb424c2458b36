//! The regions of these tests.

use sojourn_client::{Builder, Client, Session, SessionId};
use sojourn_core::policy::Policy;
pub use sojourn_test_kit::cluster::in_process::Region;
use sojourn_test_kit::until_ok;
use std::time::Duration;
use tokio::sync::OnceCell;

/// How long anything may take that must happen.
pub const SOON: Duration = Duration::from_secs(90);

/// Connects a client whose calls have less time than a busy machine may need; also for that, so it is tried again.
pub async fn connect_hasty(builder: Builder) -> Client {
    until_ok(async || builder.clone().connect().await).await
}

/// The region of tests that harm no node: each works in namespaces of its own.
pub async fn shared() -> &'static Region {
    static SHARED: OnceCell<Region> = OnceCell::const_new();
    SHARED.get_or_init(Region::start_shared).await
}

/// A client in a new namespace of the shared region.
pub async fn client(namespace: &str) -> Client {
    client_with(namespace, Policy::default()).await
}

/// The same with a policy of its own.
pub async fn client_with(namespace: &str, policy: Policy) -> Client {
    let region = shared().await;
    region.create_namespace(namespace, policy).await;
    region.builder(namespace).connect().await.expect("connected")
}

/// A client in the default namespace of a region.
pub async fn connect(region: &Region) -> Client {
    region.builder("default").deadline(SOON).connect().await.expect("connected")
}

/// Reads a session that has to live.
pub async fn live(client: &Client, id: &SessionId) -> Session {
    client.get(id).await.expect("read").expect("it lives")
}

//! Asks another region for a user's sessions, and answers such requests.

use super::store::Store;
use crate::{
    backend::{Unavailable, user_sessions::in_this_region},
    host::Host,
    rpc::{Handlers, forwarding::WireResult, remote},
};
use sojourn_core::{NamespaceId, RegionId, Slot, logins::is_reserved, query::Line};
use std::sync::Arc;

pub(super) async fn ask(
    host: Arc<Host>,
    region: RegionId,
    user: (NamespaceId, Box<[u8]>),
) -> Result<Vec<Line>, Unavailable> {
    host.region_client()?.call_guarded(remote::USER_SESSIONS, (region, Slot::default()), user).await?.0
}

pub(crate) fn serve_remote(store: &Store, handlers: &mut Handlers) {
    handlers.spawn(remote::USER_SESSIONS, store, |store, (namespace, user)| async move {
        let mut found = in_this_region(&store, namespace, &user).await;
        // Labels are contents, which such a namespace shows to no other area. Its own area lists them from replicas.
        if store.host.region().namespaces.get(&namespace).is_none_or(|it| it.policy.refuses_abroad()) {
            let owners = found.iter_mut().flatten().filter_map(|line| line.view.owner.as_mut());
            owners.for_each(|owner| owner.labels.retain(|name, _| is_reserved(name)));
        }
        Ok(WireResult(found))
    });
}

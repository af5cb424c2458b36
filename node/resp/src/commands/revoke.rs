//! `SOJOURN.REVOKE`: logs a user out everywhere, for applications that speak only the Redis protocol.

use crate::{
    call::Call,
    command_plan::{Plan, Planned, replying},
    command_table::{GENERIC, NO_KEYS, Spec, flag::*},
    error::Error,
};
use sojourn_cluster::api::revocations::revoke;
use sojourn_core::lease::RECONNECT_WAIT_MS;
use sojourn_proto::sessions::Failure;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// How long to wait for regions that do not answer. They learn of the revocation later.
const WAIT: Duration = Duration::from_secs(2);

pub const COMMANDS: &[Spec] = &[GENERIC
    .command("sojourn.revoke", 2, revoke_user)
    .flags(WRITE | NOSCRIPT | NO_MULTI | BARRIER)
    .keys(NO_KEYS)
    .docs("7.2.0", "user", "Revokes all sessions of a user in all regions, and returns their number.")];

fn revoke_user(call: &mut Call<'_>) -> Planned {
    let (server, namespace) = (Arc::clone(call.server), Arc::clone(call.namespace()?));
    let user = call.args.at(1).to_vec();
    if user.is_empty() {
        return Err(Error::new("ERR the user name must not be empty; no sessions were revoked"));
    }
    Ok(Plan::task(async move {
        let last_attempt = Instant::now() + Duration::from_millis(RECONNECT_WAIT_MS) - WAIT;
        let mut destroyed = 0;
        loop {
            let revoked = revoke(&*server.backend, (namespace.id, namespace.policy.rules(true)), &user, WAIT).await?;
            destroyed += revoked.destroyed;
            if revoked.bound_ms == Some(0) {
                return replying(move |reply| reply.count(destroyed));
            }
            if Instant::now() > last_attempt || !server.backend.connectivity().is_reconnecting() {
                return Err(format!("NOREPLICAS {}", Failure::NotEverywhere).into());
            }
        }
    }))
}

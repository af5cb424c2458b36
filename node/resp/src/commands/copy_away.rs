//! `COPY ... DB`: copies a session to another database.
//!
//! That is another namespace, which takes the copy by its own rules, as if a client had restored the value there. A copy has the
//! session's state at the time it was read.

use super::{cross_shard::check_one_area, databases, dump::restored, expire::deadline};
use crate::{
    call::Call,
    command_plan::{Plan, Planned, replying},
    drafting,
    error::Error,
    writer::Writer,
};
use sojourn_cluster::{api::Horizon, drafting::Changes};
use sojourn_core::{Expiry, Key, Projection};
use std::sync::Arc;

const WOULD_LEAVE: Error = Error::new(
    "ERR the session is pinned to its area: run COPY in a region of that area, with a destination database that also \
     uses data residency",
);

/// Plans to copy the session whose id is the first argument to the id that is the second one, in database `number`.
///
/// # Errors
/// The client may not use that database, or this is a cluster, which has only one.
pub fn plan(call: &Call<'_>, number: u32, replace: bool) -> Planned {
    if call.server.options.cluster {
        return Err(Error::new("ERR Copying to another database is not allowed in cluster mode"));
    }
    let create = databases::missing_database(call.session, number)?;
    let (from, to) = (call.key(1)?, Box::<[u8]>::from(call.args.at(2)));
    let (here, mut session) = (Writer::new(call)?, call.session.of_script());
    Ok(Plan::task(async move {
        let server = Arc::clone(&here.server);
        if let Some(create) = create {
            // Somebody else may just have made it.
            drop(server.backend.change_region(create).await?);
            session.refresh(&server.backend.region());
        }
        let namespace = session.other(number)?;
        let copied = match here.read(&from, Projection::Whole).await? {
            None => false,
            Some(view) => {
                let expiry = deadline(&view).map_or(Expiry::Default, |ms| Expiry::At { ms });
                let (to, fields) = (Key::new(namespace.id, &to)?, view.fields);
                if let Some(horizon) = Horizon::of(&*server.backend, from.namespace()) {
                    if !namespace.stays() || !horizon.includes(view.home) {
                        return Err(WOULD_LEAVE);
                    }
                    check_one_area(&server, &from, &to).await?;
                }
                // Nothing is written if there is a session that may not be replaced.
                let read = if replace { Vec::new() } else { vec![(to.clone(), None)] };
                let op = restored(&server, &namespace, to.id(), view.kind, fields, expiry, true)?;
                let steps = vec![(to, op)];
                drafting::write(&Writer { server, namespace }, Changes { read, steps }).await?
            }
        };
        replying(move |reply| reply.flag(copied))
    }))
}

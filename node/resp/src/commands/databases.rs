//! `SELECT`: the databases of Redis, which are namespaces with a number. Those that nobody has used are made when they are wanted.

use crate::{
    call::Call,
    command_plan::{Finish, Plan, Planned, finishing},
    command_table::{CONNECTION, Spec, flag::*},
    error::{self, Error},
    server::Server,
    session::{DATABASES, OTHER_PASSWORD, Session},
};
use sojourn_core::{
    policy::{Namespace, Policy},
    region::{DEFAULT_NAMESPACE, RegionCommand},
};
use sojourn_gateway::notation::numbered_name;
use std::sync::Arc;

pub const SELECT: Spec = CONNECTION.command("select", 2, select).flags(LOADING | STALE | FAST | BARRIER).docs(
    "1.0.0",
    "index",
    "Switches to the namespace with this database number.",
);

const UNUSED: Error = Error::new("ERR this database has not been created yet: SELECT it once before MULTI");

/// Refuses to queue a `SELECT` of a database that is still to be made: what follows would be done in another one.
///
/// # Errors
/// Nobody has used the database yet.
pub fn check_queued_select(call: &Call<'_>) -> Result<(), Error> {
    let number = call.unsigned::<u32>(1);
    // A cluster has only one.
    let missing = number.filter(|_| !call.server.options.cluster).map(|number| missing_database(call.session, number));
    if matches!(missing, Some(Ok(Some(_)))) { Err(UNUSED) } else { Ok(()) }
}

fn select(call: &mut Call<'_>) -> Planned {
    let number = call.integer(1)?;
    let number = u32::try_from(number).map_err(|_| error::BAD_DATABASE)?;
    if call.server.options.cluster && number != 0 {
        return Err(Error::new("ERR SELECT is not allowed in cluster mode"));
    }
    if let Some(create) = missing_database(call.session, number)? {
        if call.session.runs_steps {
            // It was dropped since it was queued.
            return Err(UNUSED);
        }
        return Ok(Plan::task(create_database(Arc::clone(call.server), number, create)));
    }
    call.session.select(number)?;
    call.ok()
}

/// The command that makes a namespace for a database of Redis that nobody has used so far, with [settings](Policy::inherited) of the
/// default namespace. Its numbers are in the URLs of many applications. `None` if it is there, or no such one is made.
///
/// # Errors
/// The client may not use it.
pub fn missing_database(session: &Session, number: u32) -> Result<Option<RegionCommand>, Error> {
    let region = session.region();
    let is_there = |namespace: &Namespace| namespace.policy.database == Some(number);
    if number >= DATABASES || number == 0 || region.namespaces.values().any(is_there) {
        return Ok(None);
    }
    let default = region.namespaces.get(&DEFAULT_NAMESPACE).ok_or(error::BAD_DATABASE)?;
    let name = numbered_name(number);
    let may_enter = match &session.login {
        Some(login) => login.user.right(&name).is_some(),
        None => session.may_enter(default),
    };
    if !may_enter {
        return Err(OTHER_PASSWORD);
    }
    let policy = Policy { database: Some(number), ..default.policy.inherited() };
    Ok(Some(RegionCommand::CreateNamespace { name, policy }))
}

async fn create_database(server: Arc<Server>, number: u32, create: RegionCommand) -> Result<Finish, Error> {
    // Somebody else may just have made it; then that is what gets selected.
    drop(server.backend.change_region(create).await?);
    finishing(move |session, reply| {
        session.refresh(&server.backend.region());
        session.select(number)?;
        reply.ok();
        Ok(())
    })
}

//! `RENAME` and `COPY` between shards, which a single log entry cannot do.
//!
//! The region moves a renamed session in steps, and completes a move that a crash interrupted: see
//! [`sojourn_cluster::pipeline::rename`]. A copy has the session's state at the time it was read.

use super::expire::deadline;
use crate::{
    command_plan::{self, Finish, replying},
    error::{self, Error},
    server::Server,
    writer::Writer,
};
use sojourn_cluster::{api::Horizon, backend::COPY_IN_SINCE, pipeline::rename};
use sojourn_core::{Expiry, Key, Op, Outcome, Projection, Refusal, Rules, View};
use std::sync::Arc;

/// Renames a session whose new id is in another shard.
pub async fn rename(server: Arc<Server>, rules: Rules, from: Key, to: Key, replace: bool) -> Result<Finish, Error> {
    if replace {
        check_one_area(&server, &from, &to).await?;
    }
    let moved = rename::rename(&server.backend, rules, from, to, replace).await;
    let renamed = match moved.map_err(|error| Error::from(error).of_part())? {
        Outcome::Count(count) => count > 0,
        Outcome::Refused(Refusal::Missing) => return Err(error::NO_KEY),
        Outcome::Refused(Refusal::Busy) => {
            return Err(Error::new("TRYAGAIN an earlier rename of this id is not finished; try again shortly"));
        }
        Outcome::Refused(refusal) => return Err(refusal.into()),
        _ => return command_plan::unexpected(),
    };
    replying(move |reply| if replace { reply.ok() } else { reply.flag(renamed) })
}

/// Checks that a session which stays in its area would not replace one in another area, and so be written there.
pub async fn check_one_area(server: &Server, from: &Key, to: &Key) -> Result<(), Error> {
    let Some(horizon) = Horizon::of(&*server.backend, from.namespace()) else { return Ok(()) };
    let views: Result<Vec<_>, Error> = server.views([from, to], &Projection::Summary).await.into_iter().collect();
    match &views?[..] {
        [Some(from), Some(to)] if !horizon.is_same_area(from.home, to.home) => Err(Refusal::Stays.into()),
        _ => Ok(()),
    }
}

/// As the first release copies, while its nodes may still take part.
fn released_copy(view: View, to: &Key, replace: bool) -> Op {
    let expiry = if deadline(&view).is_some() { Expiry::At { ms: view.idle_deadline } } else { Expiry::Never };
    let View { kind, fields, absolute_deadline, owner, .. } = view;
    let create = Op::Create { kind, fields, expiry, absolute_deadline: Some(absolute_deadline), owner };
    let ahead = replace.then(|| (to.clone(), Op::Destroy));
    Op::Exec { watched: Vec::new(), steps: ahead.into_iter().chain([(to.clone(), create)]).collect() }
}

/// Copies a session to an id in another shard.
pub async fn copy(writer: Writer, from: Key, to: Key, replace: bool) -> Result<Finish, Error> {
    if replace {
        check_one_area(&writer.server, &from, &to).await?;
    }
    let copied = match writer.read(&from, Projection::Whole).await? {
        Some(view) if writer.server.backend.written_format() < COPY_IN_SINCE => {
            writer.write(&to, released_copy(*view, &to, replace)).await?
        }
        Some(view) => writer.write(&to, Op::CopyIn { view, replace }).await?,
        None => Outcome::Count(0),
    };
    let copied = match copied {
        Outcome::Count(copied) => copied,
        Outcome::Many(steps) => match steps.last() {
            Some(Outcome::Written { .. }) => 1,
            Some(Outcome::Refused(Refusal::Exists)) => 0,
            Some(Outcome::Refused(refusal)) => return Err(refusal.clone().into()),
            _ => return command_plan::unexpected(),
        },
        _ => return command_plan::unexpected(),
    };
    replying(move |reply| reply.integer(copied))
}

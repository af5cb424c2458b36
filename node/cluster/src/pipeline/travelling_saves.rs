//! Guards the saves that travel to another region, which an outage may hold on their way, where nobody can amend them.
//!
//! So each names its session from the start, although it has not waited. The local replica may be behind, and then the primary refuses
//! a new login or a cache's refill. If a refused save has still not waited, it is therefore sent again without a name.

use super::{
    context::Context,
    late_saves::{BASED_ON_SINCE, replica, sessions_of},
};
use crate::{backend::Unavailable, host::Host};
use sojourn_core::{Command, Key, Op, Outcome, Refusal, RegionId, control::Phase, late_saves::Basis};
use std::collections::BTreeMap;

/// The saves of one call as their client has sent them, by position.
#[derive(Default)]
pub(super) struct TravellingSaves(BTreeMap<usize, Command>);

impl TravellingSaves {
    /// Names the sessions of those commands that can be sent again without overtaking another one.
    pub fn name(host: &Host, context: &Context, commands: &mut [Command]) -> Self {
        let mut saves = Self::default();
        if host.router.get().is_none() || context.delay.is_some() || host.written().now() < BASED_ON_SINCE {
            return saves;
        }
        let named = commands.iter().map(|command| remote_sessions(host, context, command)).enumerate();
        let named = Vec::from_iter(named.filter(|(_, sessions)| !sessions.is_empty()));
        if named.is_empty() {
            return saves;
        }
        let mut last_use = BTreeMap::<Key, usize>::new();
        for (position, command) in commands.iter().enumerate() {
            last_use.extend(command.keys().into_iter().map(|key| (key.clone(), position)));
        }
        // A clear or a revocation concerns all keys, and a delete may release the lock that a save relies on.
        let last_barrier =
            commands.iter().rposition(|command| command.op.concerns_no_session() || command.op.deletes());
        for (position, sessions) in named.into_iter().filter(|(position, _)| Some(*position) > last_barrier) {
            let is_last = |key: &Key| last_use[key] == position;
            if commands[position].keys().into_iter().all(is_last) {
                saves.0.insert(position, commands[position].clone());
                commands[position].based_on = sessions;
            }
        }
        saves
    }

    /// Whether a result is not final yet.
    pub fn may_repeat(&self, position: usize, result: &Result<Outcome, Unavailable>) -> bool {
        *result == Ok(Outcome::Refused(Refusal::Destroyed)) && self.0.contains_key(&position)
    }

    /// Those to send again.
    pub fn to_repeat(&self, context: &Context, results: &[Result<Outcome, Unavailable>]) -> Vec<(usize, Command)> {
        let has_waited = || context.caller.as_ref().is_some_and(|caller| caller.has_waited_since(context.sent_after));
        let refused = self.0.iter().filter(|(position, _)| self.may_repeat(**position, &results[**position]));
        refused.filter(|_| !has_waited()).map(|(position, command)| (*position, command.clone())).collect()
    }
}

/// The live sessions that a connection's command saves, and whose primary is another region.
fn remote_sessions(host: &Host, context: &Context, command: &Command) -> Vec<Basis> {
    // The shard would answer a repeated request id with its refusal.
    if !command.based_on.is_empty() || command.request.origin != 0 || matches!(command.op, Op::Run { .. }) {
        return Vec::new();
    }
    sessions_of(host, context, command, |key, at_arrival| {
        let home = replica(host, key).and_then(|replica| replica.audit(|state| state.home_elsewhere(key)));
        // Only a live session has a deadline.
        [home.filter(|home| follows_closely(host, *home)).and_then(|_| at_arrival()).filter(|it| it.deadline > 0)]
    })
}

/// Whether neither region is failed over. Otherwise the replica may be seconds behind, and caches would often be refused.
fn follows_closely(host: &Host, home: RegionId) -> bool {
    host.world().is_none_or(|world| {
        [host.here(), home].iter().filter_map(|id| world.regions.get(id)).all(|region| region.phase == Phase::Serving)
    })
}

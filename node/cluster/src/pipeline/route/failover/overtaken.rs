//! Keeps a save that has waited for its region to reconnect from undoing a logout.
//!
//! Waiting requests of different connections resume in any order, so a delete can overtake a save that was sent seconds before it.
//! Such a save is refused, as with `after_destroy = refuse`.

use super::waiter::Waiter;
use sojourn_core::{Command, Key, Kind, lease::RECONNECT_WAIT_MS, request_routing::may_log_out};
use std::borrow::Cow;

/// Forbids commands that are about to wait to create the sessions that exist now.
pub(super) fn forbid_recreation(waiter: &Waiter<'_>, commands: &mut Cow<'_, [Command]>) {
    let host = &waiter.route.host;
    // A region that forwards its requests and has not caught up may still show sessions that were deleted earlier.
    let is_behind = host.world().is_some_and(|world| world.regions.get(&host.here()).is_some_and(|own| own.diverged));
    if !waiter.awaits_own_region() || is_behind && !host.connectivity().is_cut_off() {
        return;
    }
    // Some clients save a session by deleting it and writing it again.
    let (now, mut deletes) = (host.now_ms(), false);
    for command in commands.iter() {
        command.op.each_step(&command.key, &mut |key, op| {
            deletes |= waiter.replica(key).is_some_and(|record| may_log_out(op, &command.rules, &record, now));
        });
    }
    // Locks and indexes come and go, and a session that expires meanwhile may start again.
    let is_session = |key: &Key| {
        waiter.replica(key).is_some_and(|record| {
            matches!(record.kind, Kind::String | Kind::Hash)
                && !record.is_brief()
                && record.is_live(now + RECONNECT_WAIT_MS)
        })
    };
    for command in commands.to_mut().iter_mut().filter(|command| !deletes && command.keys().into_iter().all(is_session))
    {
        command.rules.refuse_after_destroy = true;
    }
}

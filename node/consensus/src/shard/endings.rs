//! Remembers how the latest sessions of a shard ended, so that somebody who was logged out can be told why.
//!
//! A tombstone says neither whose the session was nor how long it was unused, and it is soon collected. This is known only to the nodes
//! that held the shard then, and only until they stop.

use parking_lot::Mutex;
use sojourn_core::{Effect, Event, Key, Stamp, ids::NEVER, state::Ended};
use sojourn_proto::{wire_enum, wire_struct};
use std::collections::VecDeque;

/// How many endings are remembered. They take about 2 MB.
const KEPT: usize = 16_384;

/// How a session ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// When.
    pub at: Stamp,
    /// By what.
    pub how: End,
    /// Whose it was, if that was known.
    pub user: Option<Box<[u8]>>,
    /// When it was created.
    pub created: Stamp,
    /// When it was last written or touched.
    pub used: Stamp,
    /// Its idle timeout, in ms; 0 for none.
    pub idle_timeout_ms: u64,
}

/// What ends a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It was not used for as long as its idle timeout.
    Idle,
    /// It reached the end of its lifetime.
    Lifetime,
    /// Somebody destroyed it.
    Destroyed,
    /// Its user was revoked.
    Revoked,
    /// It got another id.
    Renamed,
    /// Its namespace was cleared.
    Cleared,
}

wire_enum!(End { 0 => Idle, 1 => Lifetime, 2 => Destroyed, 3 => Revoked, 4 => Renamed, 5 => Cleared });
wire_struct!(Ending { at, how, user, created, used, idle_timeout_ms });

/// The latest endings in one shard, each with the position of its session's key.
#[derive(Default)]
pub(super) struct Endings(Mutex<VecDeque<(u64, Ending)>>);

impl Endings {
    /// Notes the sessions that a command has just ended. `clears` is whether it cleared a namespace.
    pub fn note(&self, (at, clears): (Stamp, bool), ended: Vec<Ended>, effects: &[Effect]) {
        // Most commands end none.
        if ended.is_empty() {
            return;
        }
        let renamed: Vec<&Key> =
            effects.iter().filter(|effect| effect.event == Event::RenameFrom).map(|effect| &effect.key).collect();
        let mut latest = self.0.lock();
        for one in ended.iter().filter(|one| !one.key.namespace().is_reserved()) {
            let how = if renamed.contains(&&one.key) {
                End::Renamed
            } else if clears {
                End::Cleared
            } else {
                end_of(one, at)
            };
            if latest.len() == KEPT {
                latest.pop_front();
            }
            latest.push_back((one.key.position(), ending(one, at, how)));
        }
    }

    /// How the last session under `key` ended, if that was lately.
    pub fn of(&self, key: &Key) -> Option<Ending> {
        let latest = self.0.lock();
        latest.iter().rev().find(|(position, _)| *position == key.position()).map(|(_, ending)| ending.clone())
    }
}

fn end_of(Ended { before, is_revoked, .. }: &Ended, at: Stamp) -> End {
    match before.is_live(at) {
        true if *is_revoked => End::Revoked,
        true => End::Destroyed,
        false if before.idle_deadline <= before.absolute_deadline => End::Idle,
        false => End::Lifetime,
    }
}

fn ending(Ended { before, .. }: &Ended, at: Stamp, how: End) -> Ending {
    let is_idle_limited = before.idle_timeout_ms > 0 && before.idle_deadline != NEVER;
    let used = before.idle_deadline.saturating_sub(before.idle_timeout_ms);
    Ending {
        at,
        how,
        user: before.owner.as_ref().map(|owner| owner.user.clone()).filter(|user| !user.is_empty()),
        created: before.incarnation.stamp,
        used: if is_idle_limited { used } else { before.written },
        idle_timeout_ms: before.idle_timeout_ms,
    }
}

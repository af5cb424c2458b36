//! Moves the keys of one command to one region, so that one log entry can apply it atomically.
//!
//! They move to the client's region if it has one of them, so data follows its user. A key that is being written cannot move, so the
//! others move to it: a shared index stays where it is. A lock also goes to a session whose move would wait for a backlog.

use super::{Deadline, ForwardScope, SessionRouter, not_proposed, waits::WaitReason};
use crate::{backend::only, shards::Shard};
use futures::future::try_join_all;
use sojourn_consensus::shard::WriteError;
use sojourn_core::{Command, Key, Life, Op, Outcome, Refusal, RegionId, Version, request_routing::Primaries, timing};
use std::time::Duration;
use tokio::time::sleep;

/// The pause before keys that are in use are tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How many operations are tried for a key, which may have ended, been created or been changed since it was seen.
const GUESSES_MAX: usize = 4;

/// What became of a key that was to move.
pub(super) enum Moved {
    /// It is in this region. If it was watched and unchanged, it has this version now.
    To(RegionId, Option<Version>),
    /// It has no record.
    Missing,
    /// It stays for this reason.
    Refused(Refusal),
}

impl SessionRouter {
    /// Moves keys until they have one primary, and returns it. The versions that `command` watches are updated, since a move is no
    /// change to its client.
    pub(super) async fn colocate(
        &self,
        held: &Shard,
        command: &mut Command,
        mut primaries: Primaries,
        deadline: Deadline,
    ) -> Result<Result<RegionId, Refusal>, WriteError> {
        let (residency, namespace) = (held.group.machine().residency(), command.key.namespace());
        // Regions that each pull the keys to themselves would swap them for ever, so rivals agree on the lowest number.
        let is_taken = |(key, at): (&Key, &RegionId)| {
            *at != self.here
                && self.shard_leases(held).contention.lock().has_rival(key, self.here, self.leases.now_ms())
        };
        let is_lock = |key: &Key| held.group.machine().record(key).is_some_and(|record| record.is_brief());
        let slow = slow_region(&primaries, is_lock, |key, at| self.leaves_slowly(held, key, at));
        let own = primaries.values().copied().find(|region| *region == self.here);
        let preferred = slow.or(own).filter(|_| !primaries.iter().any(is_taken));
        let mut to = preferred.or(primaries.values().min().copied()).unwrap_or(self.here);
        // The region of a session that cannot leave its area.
        let mut pinned = None;
        let (last_start, mut is_first) = (deadline.before(timing::MOVE), true);
        loop {
            let away =
                Vec::from_iter(primaries.iter().filter(|(_, at)| **at != to).map(|(key, at)| (key.clone(), *at)));
            let Some((_, region)) = away.first() else { return Ok(Ok(to)) };
            if !std::mem::take(&mut is_first) && self.has_passed(last_start) {
                return Ok(Err(Refusal::InUse { region: *region }));
            }
            self.waits.count(WaitReason::Move);
            let watched = command.op.watched_mut();
            let version_of =
                |key: &Key| watched.iter().find(|(other, _)| other == key).and_then(|(_, version)| *version);
            let moves = Vec::from_iter(
                away.iter().map(|(key, at)| self.move_key(held, key, (*at, to), version_of(key), deadline)),
            );
            let (moves, was_pinned, mut in_use) = (try_join_all(moves).await?, pinned.is_some(), None);
            for ((key, at), moved) in away.into_iter().zip(moves) {
                match moved {
                    Moved::To(region, version) => {
                        let seen = watched.iter().find(|(other, _)| *other == key).map(|(_, seen)| *seen);
                        let same = watched.iter_mut().filter(|(other, old)| *other == key && Some(*old) == seen);
                        same.for_each(|(_, old)| *old = version.or(*old));
                        primaries.insert(key, region);
                    }
                    Moved::Missing => drop(primaries.remove(&key)),
                    Moved::Refused(Refusal::Stays) if was_pinned => return Ok(Err(Refusal::Stays)),
                    Moved::Refused(Refusal::Stays) => pinned = Some(at),
                    Moved::Refused(_) => in_use = Some(at),
                }
            }
            let is_allowed =
                |region: &RegionId| pinned.is_none_or(|pinned| residency.allows(*region, namespace, pinned));
            to = in_use.into_iter().chain([to]).find(is_allowed).or(pinned).unwrap_or(to);
            if in_use.is_some() {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Whether another region answers, but its stream is behind. A region with a backlog of its own never says so, or two would swap keys.
    fn leaves_slowly(&self, held: &Shard, key: &Key, region: RegionId) -> bool {
        let lag_max = timing::HICCUP + self.round_trip();
        region != self.here
            && held.updated_staleness().is_some_and(|copies| copies.is_silent(region, key.slot(), lag_max))
            && self.regions.unanswered_for(region).is_zero()
            && !held.geo_acks.has_backlog()
    }

    /// Moves a session or its tombstone, and waits until it has arrived.
    async fn move_key(
        &self,
        held: &Shard,
        key: &Key,
        (from, to): (RegionId, RegionId),
        mut watched: Option<Version>,
        deadline: Deadline,
    ) -> Result<Moved, WriteError> {
        let known = held.group.machine().record(key);
        let mut has_ended = known.as_ref().is_some_and(|record| record.life != Life::Live);
        for _guess in 0..GUESSES_MAX {
            let op = match watched {
                _ if has_ended => Op::MoveTombstone { to },
                Some(version) => Op::ReleaseIf { to, version },
                None => Op::Release { to, leaves_area: false },
            };
            match self.begin_move(key, from, op, deadline).await? {
                Outcome::Written { version, .. } => {
                    return self.arrive(held, key, to, watched.map(|_| version.moved()), deadline).await;
                }
                Outcome::Count(_changed) => watched = None,
                Outcome::Refused(Refusal::Gone) => has_ended = true,
                Outcome::Refused(Refusal::Exists) => has_ended = false,
                // With a tombstone that its primary has collected already, this region would refuse the command.
                Outcome::Refused(Refusal::Missing) if known.is_none() => return Ok(Moved::Missing),
                Outcome::Refused(refusal) => return Ok(Moved::Refused(refusal)),
                _moved_or_there => return self.arrive(held, key, to, None, deadline).await,
            }
        }
        Ok(Moved::Refused(Refusal::Busy))
    }

    /// Has the primary of a key, which is probably `from`, apply an operation that moves it.
    pub(super) async fn begin_move(
        &self,
        key: &Key,
        from: RegionId,
        op: Op,
        deadline: Deadline,
    ) -> Result<Outcome, WriteError> {
        let writer = self.writer.upgrade().ok_or(WriteError::Stopped)?;
        let moved = only(
            writer.write_within(ForwardScope::World, vec![Command::internal(key.clone(), op)], Some(deadline)).await,
        );
        moved.map_err(|error| not_proposed(error.region().unwrap_or(from), &error))
    }

    /// Waits for a key whose move has begun.
    pub(super) async fn arrive(
        &self,
        held: &Shard,
        key: &Key,
        to: RegionId,
        version: Option<Version>,
        deadline: Deadline,
    ) -> Result<Moved, WriteError> {
        if to == self.here {
            self.wait_locally(held, key, timing::HICCUP).await;
        }
        let region = self.wait_for_arrival(held, to, key, deadline).await?;
        // The local replica may still show the old primary.
        held.updated_staleness()
            .filter(|_| region != self.here)
            .inspect(|copies| copies.note_remote_session(key, region));
        Ok(Moved::To(region, version))
    }
}

/// The region of a key that leaves slowly, if only locks have to go there. Other keys would take their saves behind its backlog, where
/// the loss of that region costs more of them.
fn slow_region(
    primaries: &Primaries,
    is_lock: impl Fn(&Key) -> bool,
    leaves_slowly: impl Fn(&Key, RegionId) -> bool,
) -> Option<RegionId> {
    let (_, slow) = primaries.iter().find(|(key, at)| leaves_slowly(key, **at))?;
    primaries.iter().all(|(key, at)| at == slow || is_lock(key)).then_some(*slow)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::key;

    #[test]
    fn a_lock_goes_to_a_region_with_a_backlog_but_a_session_does_not() {
        let (session, lock) = (key(0), key(1));
        let primaries = Primaries::from([(session, RegionId(0)), (lock.clone(), RegionId(1))]);
        let to = |slow| slow_region(&primaries, |key| *key == lock, |_, at| at == RegionId(slow));
        assert_eq!([0, 1, 2].map(to), [Some(RegionId(0)), None, None]);
    }
}

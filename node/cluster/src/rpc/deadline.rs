//! How old a request is, and until when it may wait. Calls carry that to other nodes.
//!
//! Once a deadline has passed, no layer retries or waits any more. Work that makes progress is not cancelled, so a queue causes no errors.

use bytes::{Buf, Bytes};
use sojourn_core::{Bug, late_saves::WAIT_MIN, state::REPEATED_MS_MAX, timing::ATTEMPT};
use sojourn_storage::env::Env;
use std::time::Duration;
use tokio::time::Instant;

/// The format since which calls carry it.
pub(super) const SENT_SINCE: u8 = 14;

/// The format since which they also say for how long earlier calls of the attempt were held.
const HELD_SINCE: u8 = 15;

/// See the module's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline {
    /// When the request reached this node, by the boot clock. Unlike timers, that goes on while the machine is suspended.
    received: Duration,
    /// The start of the limit is kept apart from its length, which grows if links slow down meanwhile.
    began: Instant,
    limit: Option<Duration>,
    /// For how long the attempt was held before it `began` here. Time between nodes is not taken off the limit, or a backlog would cause errors.
    held: Duration,
}

impl Deadline {
    /// That of a request that begins now. It has no limit until it meets an outage, since it may queue behind a bulk load.
    pub(crate) fn open(env: &Env) -> Self {
        Self { received: env.clock.boot(), began: Instant::now(), limit: None, held: Duration::ZERO }
    }

    /// That of a single attempt that begins now.
    pub(crate) fn of_attempt(env: &Env) -> Self {
        Self { limit: Some(ATTEMPT), ..Self::open(env) }
    }

    /// That of the same request, which may take `limit` from now.
    pub(crate) fn ending_in(self, limit: Duration) -> Self {
        Self { began: Instant::now(), limit: Some(limit), ..self }
    }

    /// That of the request's next attempt.
    pub(crate) fn next_attempt(self) -> Self {
        let own = self.ending_in(ATTEMPT);
        if self.limit.is_some_and(|limit| self.began + limit < own.began + ATTEMPT) { self } else { own }
    }

    /// The last moment to begin a step that takes `time`.
    pub(crate) fn before(self, time: Duration) -> Self {
        Self { limit: self.limit.map(|limit| limit.saturating_sub(time)), ..self }
    }

    pub(crate) fn began(self) -> Instant {
        self.began
    }

    pub(crate) fn is_open(self) -> bool {
        self.limit.is_none()
    }

    pub(crate) fn left(self, scale: impl FnOnce(Duration) -> Duration) -> Duration {
        self.left_at(Instant::now(), scale)
    }

    pub(crate) fn left_at(self, time: Instant, scale: impl FnOnce(Duration) -> Duration) -> Duration {
        self.limit.map_or(Duration::MAX, |limit| scale(limit).saturating_sub(time - self.began))
    }

    /// Orders the requests of a node by their arrival.
    pub(crate) fn received(self) -> Duration {
        self.received
    }

    pub(crate) fn age(self, env: &Env) -> Duration {
        env.clock.boot().saturating_sub(self.received)
    }

    /// That of the same attempt, which something has held for this `time` of its age.
    pub(crate) fn held_for(self, time: Duration) -> Self {
        Self { began: self.began + time, held: self.held + time, ..self.before(time) }
    }

    /// When the attempt began, if it has been held since. Its age does not tell that: a contended key takes several round trips.
    pub(crate) fn held_since(self) -> Option<Instant> {
        (self.held >= WAIT_MIN).then(|| self.began.checked_sub(self.held))?
    }

    /// Whether a write may still be sent. After a long suspend, no shard would remember that it has applied it.
    pub(crate) fn allows_write(self, env: &Env) -> bool {
        let age = if env.planted_bugs.has(Bug::TriesOutliveSuspends) { self.began.elapsed() } else { self.age(env) };
        age < Duration::from_millis(REPEATED_MS_MAX)
    }

    /// Clocks differ between nodes, so an attempt's deadline is sent as its age, its length and its loss, in ms.
    pub(super) fn encode(version: u8, deadline: Option<Self>, buffer: &mut [[u8; 2]; 3]) -> &[u8] {
        let attempt = deadline.map(Self::next_attempt).and_then(|it| Some([it.began.elapsed(), it.limit?, it.held]));
        let times = attempt.unwrap_or([Duration::ZERO, ATTEMPT, Duration::ZERO]);
        *buffer = times.map(|time| u16::try_from(time.as_millis()).unwrap_or(u16::MAX).to_le_bytes());
        buffer[..if version >= HELD_SINCE { 3 } else { 2 }].as_flattened()
    }
}

/// The deadline in a call, as the node that answers it counts.
#[derive(Clone, Copy)]
pub(super) struct SentDeadline {
    began: Instant,
    limit: Duration,
    held: Duration,
}

impl SentDeadline {
    /// Takes it off the front of a call that was itself `held` for so long.
    pub fn take(version: u8, body: &mut Bytes, held: Duration) -> Option<Self> {
        let mut next = || Some(Duration::from_millis(body.try_get_u16_le().ok()?.into()));
        let (age, limit, now) = (next()?, next()?, Instant::now());
        let held = if version >= HELD_SINCE { held + next()? } else { held };
        Some(Self { began: now.checked_sub(age).unwrap_or(now), limit, held })
    }

    pub fn received(self, env: &Env) -> Deadline {
        Deadline { received: env.clock.boot(), began: self.began, limit: Some(self.limit), held: self.held }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_storage::env::simulated::{ManualClock, SimulatedDisk, VirtualEnv};
    use std::sync::Arc;

    fn forward(env: &Env, deadline: Deadline, held_ms: u64) -> Deadline {
        let mut sent = Bytes::copy_from_slice(Deadline::encode(HELD_SINCE, Some(deadline), &mut Default::default()));
        SentDeadline::take(HELD_SINCE, &mut sent, Duration::from_millis(held_ms)).expect("complete").received(env)
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_is_held_by_what_all_its_calls_have_lost_and_not_by_its_age() {
        let env = VirtualEnv::on(&SimulatedDisk::new(1));
        let since_ms = |deadline: Deadline| deadline.held_since().map(|began| began.elapsed().as_millis());
        tokio::time::sleep(Duration::from_secs(1)).await;
        let first = forward(&env, Deadline::open(&env), 60);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!([0, 50].map(|held_ms| since_ms(forward(&env, first, held_ms))), [None, Some(2_110)]);
        let repeated = forward(&env, first.held_for(Duration::from_millis(500)), 0);
        assert_eq!((since_ms(repeated), repeated.left(|limit| limit)), (Some(2_060), first.left(|limit| limit)));
    }

    #[tokio::test(start_paused = true)]
    async fn peers_get_only_what_is_left() {
        let env = VirtualEnv::on(&SimulatedDisk::new(1));
        let left_after = async |seconds, deadline| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            forward(&env, deadline, 0).left(|limit| limit).as_secs()
        };
        let limited = Deadline::open(&env).ending_in(Duration::from_secs(9));
        assert_eq!(
            [left_after(1, limited).await, left_after(6, limited).await, left_after(6, limited).await],
            [4, 2, 0]
        );
        assert_eq!(left_after(1, Deadline::open(&env)).await, 4);
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_is_not_sent_after_the_machine_slept() {
        let clock = Arc::new(ManualClock::default());
        let env = Env { clock: clock.clone(), ..VirtualEnv::on(&SimulatedDisk::new(1)) };
        let deadline = Deadline::open(&env);
        assert!(deadline.allows_write(&env));
        // Only the boot clock goes on in suspend.
        clock.set_boot_ms(3_600_000);
        assert!(!deadline.next_attempt().allows_write(&env) && Deadline::open(&env).allows_write(&env));
    }
}

//! Detects when the process has been paused: suspended with its machine, or without CPU time.
//!
//! Clients that sent a request before or during such a pause may have given up by then and asked another node. If the node now ran an
//! old `SET`, it could bring back a session that was destroyed since. The Redis protocol has no deadlines for requests, so the node
//! checks whether the client has hung up instead. Not all do, so the requests that have queued also count as waiting.

use sojourn_storage::env::millis;
use std::{
    sync::atomic::{
        AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
    time::Duration,
};
use tokio::time::Instant;

/// How often [`Pauses::look`] is called.
pub const LOOK_EVERY: Duration = Duration::from_millis(240);

/// For how long after a pause the node checks for clients that have hung up.
const SETTLE_MS: u64 = 2_000;

/// A shorter gap between two looks is ordinary scheduling.
const PAUSE_MS_MIN: u64 = 1_000;

/// Records pauses. Reports none until [`Pauses::look`] has been called for the first time.
#[derive(Debug)]
pub struct Pauses {
    origin: Instant,
    looked_ms: AtomicU64,
    /// In the last pause: when a look was due, and when it came. 0 if there was none.
    frozen_ms: AtomicU64,
    resumed_ms: AtomicU64,
}

impl Default for Pauses {
    fn default() -> Self {
        Self { origin: Instant::now(), looked_ms: u64::MAX.into(), frozen_ms: 0.into(), resumed_ms: 0.into() }
    }
}

impl Pauses {
    /// Must be called every [`LOOK_EVERY`]. A longer gap between calls is a pause.
    pub fn look(&self) {
        let now_ms = self.now_ms();
        if let Some((frozen_ms, resumed_ms)) = self.last_at(now_ms) {
            self.frozen_ms.store(frozen_ms, Relaxed);
            self.resumed_ms.store(resumed_ms, Relaxed);
        }
        // Last, so that whoever sees no gap any more finds the pause recorded.
        self.looked_ms.store(now_ms, Release);
    }

    /// Must follow the last call of [`Self::look`], or the time since then counts as a pause.
    pub fn stop_looking(&self) {
        self.looked_ms.store(u64::MAX, Release);
    }

    /// Whether a client may have hung up during a pause without the node having noticed yet.
    pub fn was_paused_recently(&self) -> bool {
        let now_ms = self.now_ms();
        self.last_at(now_ms).is_some_and(|(_, resumed_ms)| now_ms < resumed_ms + SETTLE_MS)
    }

    /// Whether the process has been paused since `time`.
    pub fn was_paused_since(&self, time: Instant) -> bool {
        self.last_at(self.now_ms()).is_some_and(|(frozen_ms, _)| time <= self.at(frozen_ms))
    }

    /// The earliest time at which bytes can have been sent that the runtime reports only now. If they may have queued, that is a moment
    /// within the pause: the node knew nothing then that it did not know before.
    pub fn sent_after(&self) -> Instant {
        self.draining().map_or_else(Instant::now, |(frozen_ms, _)| self.at(frozen_ms))
    }

    /// Until when the node reads what has queued during a pause, if it does. Replies wait for that, so that nothing which a client
    /// sends in answer to them is taken for a part of the queue.
    pub fn draining_until(&self) -> Option<Instant> {
        self.draining().map(|(_, drained_ms)| self.at(drained_ms))
    }

    fn draining(&self) -> Option<(u64, u64)> {
        let now_ms = self.now_ms();
        let (frozen_ms, resumed_ms) = self.last_at(now_ms)?;
        Some((frozen_ms, resumed_ms + millis(LOOK_EVERY))).filter(|(_, drained_ms)| now_ms < *drained_ms)
    }

    /// After a pause, this may run before the next look, so it checks the gap itself too.
    fn last_at(&self, now_ms: u64) -> Option<(u64, u64)> {
        let looked_ms = self.looked_ms.load(Acquire);
        if now_ms.saturating_sub(looked_ms) >= PAUSE_MS_MIN {
            return Some((looked_ms + millis(LOOK_EVERY), now_ms));
        }
        Some((self.frozen_ms.load(Relaxed), self.resumed_ms.load(Relaxed))).filter(|(frozen_ms, _)| *frozen_ms > 0)
    }

    fn at(&self, ms: u64) -> Instant {
        self.origin + Duration::from_millis(ms)
    }

    fn now_ms(&self) -> u64 {
        millis(self.origin.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    async fn run(pauses: &Pauses, looks: usize) {
        for _ in 0..looks {
            sleep(LOOK_EVERY).await;
            pauses.look();
        }
    }

    /// A process that has just resumed, and a time before its pause.
    async fn resumed() -> (Pauses, Instant) {
        let pauses = Pauses::default();
        run(&pauses, 3).await;
        let before = Instant::now();
        assert!(!pauses.was_paused_recently() && !pauses.was_paused_since(before));
        sleep(Duration::from_secs(5)).await;
        (pauses, before)
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_is_noticed_by_whoever_runs_first() {
        let (pauses, before) = resumed().await;
        assert!(pauses.was_paused_recently() && pauses.was_paused_since(before));
        assert!(!pauses.was_paused_since(Instant::now()));
        pauses.look();
        run(&pauses, 400).await;
        assert!(!pauses.was_paused_recently() && pauses.was_paused_since(before));
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_after_the_last_look_is_no_pause() {
        let (pauses, before) = resumed().await;
        pauses.stop_looking();
        assert!(!pauses.was_paused_recently() && !pauses.was_paused_since(before));
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_count_as_queued_until_replies_may_be_sent() {
        let (pauses, _) = resumed().await;
        // Missed looks follow each other at once.
        (0..20).for_each(|_| pauses.look());
        assert!(pauses.was_paused_since(pauses.sent_after()));
        tokio::time::sleep_until(pauses.draining_until().expect("draining")).await;
        assert!(!pauses.was_paused_since(pauses.sent_after()) && pauses.draining_until().is_none());
    }
}

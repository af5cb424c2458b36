//! Detects when the process has been paused: suspended with its machine, or without CPU time.
//!
//! Clients that sent a request before or during such a pause may have given up by then and asked another node. If the node now ran an
//! old `SET`, it could bring back a session that was destroyed since. The Redis protocol has no deadlines for requests, so the node
//! checks whether the client has hung up instead. Not all do, so the requests that have queued also count as waiting.

use super::caller::Delay;
use sojourn_core::late_saves::WAIT_MIN;
use sojourn_storage::env::millis;
use std::{
    sync::atomic::{
        AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
    time::Duration,
};
use tokio::time::Instant;

/// How often [`Pauses::look`] is called. A pause is always noticed if it exceeds this by [`WAIT_MIN`].
pub const LOOK_EVERY: Duration = Duration::from_millis(80);

/// From this gap between two looks on, a pause is an outage: clients give up, and leaders and leases are lost.
const OUTAGE_MS_MIN: u64 = 1_000;

/// For how long after such a pause the node checks for clients that have hung up.
const SETTLE_MS: u64 = 2_000;

/// Reading what has queued takes this fraction of the pause at most, up to that of the shortest outage.
const DRAIN_DIVISOR: u64 = 4;

/// How long before the creation of [`Pauses`] one can have begun, as while the node read its disk.
const START_MAX: Duration = Duration::from_hours(24);

/// Records pauses. Reports none until [`Pauses::look`] or [`Pauses::start_looking`] has been called.
#[derive(Debug)]
pub struct Pauses {
    origin: Instant,
    looked_ms: AtomicU64,
    /// The last pause that was long enough for each [`Delay`]: when a look was due, and when it came. 0 if there was none.
    last: [[AtomicU64; 2]; 2],
}

impl Default for Pauses {
    fn default() -> Self {
        let now = Instant::now();
        Self { origin: now.checked_sub(START_MAX).unwrap_or(now), looked_ms: u64::MAX.into(), last: Default::default() }
    }
}

impl Pauses {
    /// The first look. Requests have queued since the port was `opened`, so the node's start counts as a pause, however short.
    pub fn start_looking(&self, opened: Instant) {
        let [opened_ms, now_ms] = [opened, Instant::now()].map(|time| self.ms(time));
        self.last[Delay::Queue as usize].iter().zip([opened_ms, now_ms]).for_each(|(last, ms)| last.store(ms, Relaxed));
        self.looked_ms.store(opened_ms.saturating_sub(millis(LOOK_EVERY)), Release);
        self.look();
    }

    /// Must be called every [`LOOK_EVERY`]. A longer gap between calls is a pause.
    pub fn look(&self) {
        let now_ms = self.ms(Instant::now());
        for delay in [Delay::Outage, Delay::Queue] {
            let times = self.last_at(now_ms, delay).unwrap_or_default();
            self.last[delay as usize].iter().zip(times).for_each(|(last, ms)| last.store(ms, Relaxed));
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
        let now_ms = self.ms(Instant::now());
        self.last_at(now_ms, Delay::Outage).is_some_and(|[_, resumed_ms]| now_ms < resumed_ms + SETTLE_MS)
    }

    /// What pauses of the process since `time` amount to.
    pub fn delay_since(&self, time: Instant) -> Option<Delay> {
        let now_ms = self.ms(Instant::now());
        let has_held =
            |delay: &Delay| self.last_at(now_ms, *delay).is_some_and(|[frozen_ms, _]| time <= self.at(frozen_ms));
        [Delay::Outage, Delay::Queue].into_iter().find(has_held)
    }

    /// The earliest time at which bytes can have been sent that the runtime reports only now. If they may have queued, that is a moment
    /// within the pause: the node knew nothing then that it did not know before.
    pub fn sent_after(&self) -> Instant {
        let now = Instant::now();
        self.draining(now).map_or(now, |(frozen_ms, _)| self.at(frozen_ms))
    }

    /// Until when the node reads what has queued during a pause, if it does. Replies wait for that, so that nothing which a client
    /// sends in answer to them is taken for a part of the queue.
    pub fn draining_until(&self) -> Option<Instant> {
        self.draining(Instant::now()).map(|(_, drained_ms)| self.at(drained_ms))
    }

    fn draining(&self, now: Instant) -> Option<(u64, u64)> {
        let now_ms = self.ms(now);
        [Delay::Outage, Delay::Queue].into_iter().find_map(|delay| {
            let [frozen_ms, resumed_ms] = self.last_at(now_ms, delay)?;
            let drained_ms = resumed_ms + resumed_ms.saturating_sub(frozen_ms).min(OUTAGE_MS_MIN) / DRAIN_DIVISOR;
            (now_ms < drained_ms).then_some((frozen_ms, drained_ms))
        })
    }

    /// After a pause, this may run before the next look, so it checks the gap itself too.
    fn last_at(&self, now_ms: u64, delay: Delay) -> Option<[u64; 2]> {
        let looked_ms = self.looked_ms.load(Acquire);
        let gap_ms_min = if delay == Delay::Outage { OUTAGE_MS_MIN } else { millis(LOOK_EVERY + WAIT_MIN) };
        if now_ms.saturating_sub(looked_ms) >= gap_ms_min {
            return Some([looked_ms + millis(LOOK_EVERY), now_ms]);
        }
        Some(self.last[delay as usize].each_ref().map(|ms| ms.load(Relaxed))).filter(|[frozen_ms, _]| *frozen_ms > 0)
    }

    fn at(&self, ms: u64) -> Instant {
        self.origin + Duration::from_millis(ms)
    }

    fn ms(&self, time: Instant) -> u64 {
        millis(time - self.origin)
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
        assert!(!pauses.was_paused_recently() && pauses.delay_since(before).is_none());
        sleep(Duration::from_secs(5)).await;
        (pauses, before)
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_is_noticed_by_whoever_runs_first() {
        let (pauses, before) = resumed().await;
        assert!(pauses.was_paused_recently() && pauses.delay_since(before) == Some(Delay::Outage));
        assert!(pauses.delay_since(Instant::now()).is_none());
        pauses.look();
        run(&pauses, 400).await;
        assert!(!pauses.was_paused_recently() && pauses.delay_since(before) == Some(Delay::Outage));
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_pause_is_a_queue_that_soon_drains() {
        let pauses = Pauses::default();
        run(&pauses, 3).await;
        let before = Instant::now();
        sleep(Duration::from_millis(170)).await;
        assert_eq!(pauses.delay_since(before), None);
        sleep(Duration::from_millis(30)).await;
        pauses.look();
        assert_eq!(pauses.delay_since(pauses.sent_after()), Some(Delay::Queue));
        assert_eq!(pauses.draining_until(), Some(before + Duration::from_millis(230)));
        assert!(!pauses.was_paused_recently());
    }

    #[tokio::test(start_paused = true)]
    async fn a_start_is_a_pause_and_so_is_a_freeze_right_after_it() {
        for (start_ms, frozen_ms, delay) in
            [(2_000, 0, Some(Delay::Outage)), (20, 0, Some(Delay::Queue)), (0, 1_000, Some(Delay::Outage))]
        {
            let opened = Instant::now();
            sleep(Duration::from_millis(start_ms)).await;
            let pauses = Pauses::default();
            pauses.start_looking(opened);
            sleep(Duration::from_millis(frozen_ms)).await;
            assert_eq!(pauses.delay_since(pauses.sent_after()), delay);
            assert!(pauses.sent_after() <= opened + if frozen_ms > 0 { LOOK_EVERY } else { Duration::ZERO });
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_after_the_last_look_is_no_pause() {
        let (pauses, before) = resumed().await;
        pauses.stop_looking();
        assert!(!pauses.was_paused_recently() && pauses.delay_since(before).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_count_as_queued_until_replies_may_be_sent() {
        let (pauses, _) = resumed().await;
        // Missed looks follow each other at once.
        (0..20).for_each(|_| pauses.look());
        assert!(pauses.delay_since(pauses.sent_after()) == Some(Delay::Outage));
        let drained = pauses.draining_until().expect("draining");
        run(&pauses, 3).await;
        tokio::time::sleep_until(drained).await;
        assert!(pauses.delay_since(pauses.sent_after()).is_none() && pauses.draining_until().is_none());
    }
}

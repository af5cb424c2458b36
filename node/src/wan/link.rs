//! A simulated link: one direction between two regions, with its properties and counters.

use super::transit::Meter;
use parking_lot::Mutex;
use rand::RngExt;
use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

/// The properties of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// How long bytes take to arrive.
    pub delay: Duration,
    /// How much the delay varies, up or down. Bytes still arrive in order, as with TCP.
    pub jitter: Duration,
    /// The most bytes per second for all connections together; `None` for no limit.
    pub bytes_per_s_max: Option<u64>,
    /// Whether the link is cut, so that nothing arrives.
    pub cut: bool,
}

/// How long a cut can delay bytes before their connection breaks. That is as long as a node's TCP waits for an
/// acknowledgement.
pub(super) const HELD_MAX: Duration = Duration::from_secs(3);

/// The state of a link that its connections watch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LinkState {
    pub link: Link,
    /// How many times all connections have been broken on request.
    pub breaks: u64,
}

/// A link with the state that its connections share.
#[derive(Default)]
pub(super) struct SharedLink {
    told: watch::Sender<LinkState>,
    /// Applies the limit to all connections together.
    pub meter: Mutex<Meter>,
    connections: AtomicU64,
    bytes_total: AtomicU64,
}

impl SharedLink {
    pub fn change(&self, change: impl FnOnce(&mut Link)) {
        self.told.send_modify(|told| change(&mut told.link));
    }

    pub fn break_connections(&self) {
        self.told.send_modify(|told| told.breaks += 1);
    }

    pub fn watch(&self) -> watch::Receiver<LinkState> {
        self.told.subscribe()
    }

    pub fn figures(&self) -> (Link, u64, u64) {
        let link = self.told.borrow().link;
        (link, self.connections.load(Ordering::Relaxed), self.bytes_total.load(Ordering::Relaxed))
    }

    pub fn count(&self, bytes: usize) {
        self.bytes_total.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts a connection as open until the returned value is dropped.
    pub fn connected(&self) -> Connected<'_> {
        self.connections.fetch_add(1, Ordering::Relaxed);
        Connected(self)
    }

    /// Waits as long as a byte takes to cross the link. Returns `false` if the link stays cut for too long.
    pub async fn cross(&self) -> bool {
        let mut told = self.watch();
        let link = told.borrow().link;
        sleep(link.draw_delay()).await;
        // The sender cannot be dropped while `self` exists.
        matches!(timeout(HELD_MAX, told.wait_for(|told| !told.link.cut)).await, Ok(Ok(_)))
    }

    /// Completes when both directions have been cut for so long that idle connections break too.
    pub async fn until_parted(&self, back: &Self) {
        let (mut there, mut here) = (self.watch(), back.watch());
        let mut parted_since: Option<Instant> = None;
        loop {
            let parted = there.borrow_and_update().link.cut && here.borrow_and_update().link.cut;
            parted_since = parted.then(|| parted_since.unwrap_or_else(Instant::now));
            let breaks_at = async {
                match parted_since {
                    Some(since) => tokio::time::sleep_until(since + HELD_MAX).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = breaks_at => return,
                changed = there.changed() => if changed.is_err() { return },
                changed = here.changed() => if changed.is_err() { return },
            }
        }
    }
}

impl Link {
    /// The delay of the next bytes, with jitter.
    pub fn draw_delay(&self) -> Duration {
        if self.jitter.is_zero() {
            return self.delay;
        }
        let spread = rand::rng().random_range(0.0..=2.0);
        (self.delay + self.jitter.mul_f64(spread)).saturating_sub(self.jitter)
    }
}

/// Keeps a connection counted; see [`SharedLink::connected`].
pub(super) struct Connected<'a>(&'a SharedLink);

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

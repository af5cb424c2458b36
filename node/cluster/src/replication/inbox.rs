//! Keeps a follower's backlog out of its shard's log queue.
//!
//! A stream's window counts compressed bytes, so it can hold seconds of work. That queue is in order of arrival: the region's own
//! writes would wait for all of it, and so would the logouts that it confirms for other regions.

use std::collections::VecDeque;
use tokio::sync::mpsc::UnboundedReceiver;

/// How many uncompressed bytes of a stream may wait for the log. It fills all the entries that a log has in flight: less would slow
/// replication on a slow disk, and so lose more writes in a failover.
const UNLOGGED_BYTES_MAX: usize = 4 << 20;

/// The events of one stream.
pub(super) struct Inbox<'a, T> {
    arrivals: &'a mut UnboundedReceiver<T>,
    /// Whether an event is handled even while the log is behind.
    is_urgent: fn(&T) -> bool,
    /// The stream's window bounds them.
    held: VecDeque<T>,
    /// What the follower has proposed, and the log has not applied yet.
    pub unlogged_bytes: usize,
}

impl<'a, T> Inbox<'a, T> {
    pub fn new(arrivals: &'a mut UnboundedReceiver<T>, is_urgent: fn(&T) -> bool) -> Self {
        Self { arrivals, is_urgent, held: VecDeque::new(), unlogged_bytes: 0 }
    }

    /// Whether events wait for the log.
    pub fn has_backlog(&self) -> bool {
        !self.held.is_empty()
    }

    /// The next event that may be handled, or `None` at the end. Cancelling this loses nothing.
    pub async fn next(&mut self) -> Option<T> {
        if self.unlogged_bytes < UNLOGGED_BYTES_MAX {
            return match self.held.pop_front() {
                None => self.arrivals.recv().await,
                held => held,
            };
        }
        while let Some(event) = self.arrivals.recv().await {
            if (self.is_urgent)(&event) {
                return Some(event);
            }
            self.held.push_back(event);
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn while_the_log_is_behind_only_logouts_pass_and_no_batch_is_lost() {
        let (sender, mut arrivals) = tokio::sync::mpsc::unbounded_channel();
        for event in ["first", "second", "logout", "third"] {
            sender.send(event).expect("open");
        }
        drop(sender);
        let mut inbox = Inbox::new(&mut arrivals, |event| *event == "logout");
        assert_eq!(inbox.next().await, Some("first"));
        inbox.unlogged_bytes = UNLOGGED_BYTES_MAX;
        assert_eq!(inbox.next().await, Some("logout"));
        assert_eq!((inbox.next().now_or_never(), inbox.has_backlog()), (None, true));
        inbox.unlogged_bytes = 0;
        assert_eq!([inbox.next().await, inbox.next().await, inbox.next().await], [Some("second"), Some("third"), None]);
    }
}

//! When the requests of a connection can have been sent at the earliest. A save that waits means the session of that moment.
//!
//! The node cannot see when bytes entered its socket, but it can see that the socket is empty. Whatever follows was sent later.

use sojourn_cluster::backend::{caller::Caller, pauses::Pauses};
use std::collections::VecDeque;
use tokio::time::Instant;

/// Offsets count the bytes of the connection's requests.
pub struct Arrivals {
    /// The bytes from each offset on were sent after its time. Never empty.
    marks: VecDeque<(u64, Instant)>,
    /// Whether the connection was opened during a process pause. Its first command has waited for the handshake.
    has_queued: bool,
}

impl Arrivals {
    pub fn new(pauses: &Pauses) -> Self {
        let sent_after = pauses.sent_after();
        Self { marks: [(0, sent_after)].into(), has_queued: pauses.delay_since(sent_after).is_some() }
    }

    /// Notes that the socket had nothing beyond `offset` until now.
    pub fn note_empty(&mut self, offset: u64, pauses: &Pauses, caller: &Caller) {
        self.has_queued = self.has_queued && !caller.has_called();
        if !self.has_queued {
            self.marks.pop_back_if(|(last, _)| *last == offset);
            self.marks.push_back((offset, pauses.sent_after()));
        }
    }

    /// That of the request at `offset`. Earlier ones are forgotten.
    pub fn sent_after(&mut self, offset: u64) -> Instant {
        while self.marks.get(1).is_some_and(|(next, _)| *next <= offset) {
            self.marks.pop_front();
        }
        self.marks[0].1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn a_backlog_is_as_old_as_the_last_time_that_the_socket_was_empty() {
        let (pauses, opened) = (Pauses::default(), Instant::now());
        let mut arrivals = Arrivals::new(&pauses);
        sleep(Duration::from_secs(100)).await;
        arrivals.note_empty(500, &pauses, &Caller::default());
        assert_eq!([0, 499, 500].map(|offset| arrivals.sent_after(offset)), [opened, opened, Instant::now()]);
    }
}

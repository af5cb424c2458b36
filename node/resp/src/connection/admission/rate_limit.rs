//! Lets a read of an existing session wait for its user's rate limit. Django takes any error of that read for a missing session, and
//! so does phpredis if it expects an array.

use super::{Connection, End, GIVES_UP_AFTER};
use sojourn_cluster::backend::admit::scheduler::CHECK_EVERY;
use sojourn_core::admission::Priority;
use std::time::Duration;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{Instant, sleep},
};

/// The least time between two looks at the limit.
const PAUSE_MIN: Duration = Duration::from_millis(10);

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Connection<S> {
    /// Counts the parsed request against the rate limit, or returns for how long it waits first. If it may not wait,
    /// [`crate::call::check`] decides on it.
    pub(super) fn rate_limit_pause(&mut self, bytes: usize) -> Option<Duration> {
        let login = self.session.login.as_ref().filter(|login| login.user.requests_per_s_max > 0)?;
        if self.session.is_counted || self.server.gate.may_ask(login, || Priority::New) {
            self.session.is_counted = true;
            return None;
        }
        let waited = self.turns.arrival().map_or(Duration::ZERO, |arrived| arrived.elapsed());
        if waited >= self.patience_of(self.priority()?, bytes) {
            return None;
        }
        self.session.is_counted = self.server.gate.may_read(login, waited);
        let pause = (Duration::from_secs(1) / login.user.requests_per_s_max).clamp(PAUSE_MIN, CHECK_EVERY);
        (!self.session.is_counted).then_some(pause)
    }

    /// Answers the earlier requests, and waits.
    pub(super) async fn throttle(&mut self, pause: Duration) -> Result<(), End> {
        let began = Instant::now();
        let has_left = !self.note_waiting(began);
        if has_left && self.turns.arrival().is_some_and(|arrived| began >= arrived + GIVES_UP_AFTER) {
            tracing::debug!(client = self.session.client.id, "dropping throttled requests: client disconnected");
            return Err(End::Quietly);
        }
        self.finish().await?;
        self.tell_changed();
        self.write_out().await?;
        sleep(pause).await;
        // The next turn notes for how long the saves behind the read were held.
        self.turns.end();
        self.session.refresh(&self.server.backend.region());
        Ok(())
    }
}

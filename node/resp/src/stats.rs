//! Numbers about the endpoint, for `INFO` and the node's metrics.

use super::{command_stats::CommandStats, command_table::Spec, counter::Counter, error::Error, slow_log::SlowLog};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// How many error codes are counted separately. Further ones are counted together as `OTHER`.
const ERROR_CODES_MAX: usize = 64;

/// The shortest interval over which rates are measured.
const RATE_EVERY: Duration = Duration::from_millis(100);

/// The counters of one endpoint. They only grow.
#[derive(Default)]
pub struct Stats {
    /// When the endpoint started.
    started: Moment,
    /// Connections that were accepted.
    pub connections: Counter,
    /// Connections that were turned away because there were too many.
    pub rejected: Counter,
    /// Commands that were run.
    pub commands: Counter,
    /// Bytes read from clients.
    pub bytes_in: Counter,
    /// Bytes written to clients.
    pub bytes_out: Counter,
    /// Reads that found a session.
    pub hits: Counter,
    /// Reads that found none.
    pub misses: Counter,
    /// Values above the namespace's `size_warn_bytes`.
    pub size_warnings: Counter,
    /// Values above the namespace's `size_error_bytes`.
    pub size_errors: Counter,
    /// Values above the namespace's `size_bytes_max`, refused.
    pub size_refusals: Counter,
    /// Saves with a user that were dropped, because a login under their key had been ended.
    pub dropped_logins: Counter,
    /// Connections that were closed because a reply was too large.
    pub cut_unread: Counter,
    /// Replies that waited behind a slower command of their connection.
    pub blocked_replies: Counter,
    /// The sum of those waits.
    pub blocked_ms: Counter,
    /// The calls of each command since `CONFIG RESETSTAT`.
    pub per_command: CommandStats,
    /// What took long.
    pub slow: SlowLog,
    errors: Mutex<BTreeMap<String, u64>>,
    /// How many sessions a deadline had ended at the last `CONFIG RESETSTAT`.
    pub expired_at_reset: AtomicU64,
    /// When the rates were measured last, the totals at that time, and the rates.
    rates: Mutex<(Moment, [u64; 3], [f64; 3])>,
}

/// The moment at which this was made.
struct Moment(Instant);

impl Default for Moment {
    fn default() -> Self {
        Self(Instant::now())
    }
}

impl Stats {
    /// How long ago the endpoint started.
    pub fn uptime(&self) -> Duration {
        self.started.0.elapsed()
    }

    /// Counts a call of a command.
    pub fn count_call(&self, spec: &Spec) {
        self.commands.add(1);
        self.per_command.count(spec);
    }

    /// Counts an error reply.
    pub fn count_error(&self, error: &Error) {
        let mut errors = self.errors.lock();
        if let Some(count) = errors.get_mut(error.code()) {
            *count += 1;
            return;
        }
        let code = if errors.len() < ERROR_CODES_MAX { error.code() } else { "OTHER" };
        *errors.entry(code.to_owned()).or_default() += 1;
    }

    /// The number of error replies by code, since `CONFIG RESETSTAT`.
    pub fn errors(&self) -> BTreeMap<String, u64> {
        self.errors.lock().clone()
    }

    /// Starts to count anew for `INFO` (`CONFIG RESETSTAT`). `expired` is how many sessions have ended by a deadline since the start.
    pub fn reset(&self, expired: u64) {
        let Self { connections, rejected, commands, bytes_in, bytes_out, hits, misses, .. } = self;
        [connections, rejected, commands, bytes_in, bytes_out, hits, misses].into_iter().for_each(Counter::reset);
        self.expired_at_reset.store(expired, Relaxed);
        self.errors.lock().clear();
        self.per_command.reset();
    }

    /// The commands, bytes read and bytes written in a second: since somebody asked last, if that is not too recent.
    pub fn rates(&self) -> [f64; 3] {
        let (measured, before, rates) = &mut *self.rates.lock();
        let elapsed = measured.0.elapsed();
        if elapsed >= RATE_EVERY {
            let totals = [&self.commands, &self.bytes_in, &self.bytes_out].map(Counter::total);
            *rates = std::array::from_fn(|at| totals[at].saturating_sub(before[at]) as f64 / elapsed.as_secs_f64());
            (*measured, *before) = (Moment::default(), totals);
        }
        *rates
    }
}

//! Numbers about the endpoint, for `INFO` and the node's metrics.

use super::{command_stats::CommandStats, command_table::Spec, error::Error, slow_log::SlowLog};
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
    pub connections: AtomicU64,
    /// Connections that were turned away because there were too many.
    pub rejected: AtomicU64,
    /// Commands that were run.
    pub commands: AtomicU64,
    /// Bytes read from clients.
    pub bytes_in: AtomicU64,
    /// Bytes written to clients.
    pub bytes_out: AtomicU64,
    /// Reads that found a session.
    pub hits: AtomicU64,
    /// Reads that found none.
    pub misses: AtomicU64,
    /// Values above the namespace's `size_warn_bytes`.
    pub size_warnings: AtomicU64,
    /// Values above the namespace's `size_error_bytes`.
    pub size_errors: AtomicU64,
    /// Values above the namespace's `size_bytes_max`, refused.
    pub size_refusals: AtomicU64,
    /// Connections that were closed because a reply was too large.
    pub cut_unread: AtomicU64,
    /// The calls of each command since `CONFIG RESETSTAT`.
    pub per_command: CommandStats,
    /// What took long.
    pub slow: SlowLog,
    /// In which ten seconds a line about a large value was logged last.
    size_logged: AtomicU64,
    errors: Mutex<BTreeMap<String, u64>>,
    /// The totals at the last `CONFIG RESETSTAT`. The node's metrics go on, as counters of Prometheus must not decrease.
    reset_at: Mutex<Totals>,
    rates: Mutex<(Moment, Totals, Rates)>,
}

/// What `INFO` tells since the start, or since `CONFIG RESETSTAT`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// See [`Stats::connections`].
    pub connections: u64,
    /// See [`Stats::rejected`].
    pub rejected: u64,
    /// See [`Stats::commands`].
    pub commands: u64,
    /// See [`Stats::bytes_in`].
    pub bytes_in: u64,
    /// See [`Stats::bytes_out`].
    pub bytes_out: u64,
    /// See [`Stats::hits`].
    pub hits: u64,
    /// See [`Stats::misses`].
    pub misses: u64,
    /// Sessions that a deadline has ended.
    pub expired: u64,
}

/// What happens in a second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    /// Commands that are run.
    pub commands: f64,
    /// Bytes read from clients.
    pub bytes_in: f64,
    /// Bytes written to clients.
    pub bytes_out: f64,
}

/// The moment at which this was made.
#[derive(Clone, Copy)]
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
        self.commands.fetch_add(1, Relaxed);
        self.per_command.count(spec);
    }

    /// Whether a line about a large value may be logged now: at most one in ten seconds, since an application whose sessions are large
    /// writes them all the time.
    pub fn may_log_size(&self) -> bool {
        let span = self.uptime().as_secs() / 10 + 1;
        self.size_logged.swap(span, Relaxed) != span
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

    fn totals(&self, expired: u64) -> Totals {
        Totals {
            connections: self.connections.load(Relaxed),
            rejected: self.rejected.load(Relaxed),
            commands: self.commands.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            hits: self.hits.load(Relaxed),
            misses: self.misses.load(Relaxed),
            expired,
        }
    }

    /// The totals since `CONFIG RESETSTAT`. `expired` is how many sessions have ended by a deadline since the start.
    pub fn since_reset(&self, expired: u64) -> Totals {
        self.totals(expired).since(&self.reset_at.lock())
    }

    /// Starts to count anew for `INFO` (`CONFIG RESETSTAT`).
    pub fn reset(&self, expired: u64) {
        *self.reset_at.lock() = self.totals(expired);
        self.errors.lock().clear();
        self.per_command.reset();
    }

    /// The current rates: those since somebody asked last, if that is not too recent.
    pub fn rates(&self) -> Rates {
        let mut last = self.rates.lock();
        let (Moment(taken), before, _) = *last;
        let elapsed = taken.elapsed();
        if elapsed >= RATE_EVERY {
            let totals = self.totals(0);
            let new = totals.since(&before);
            let per_second = |new: u64| new as f64 / elapsed.as_secs_f64();
            let rates = Rates {
                commands: per_second(new.commands),
                bytes_in: per_second(new.bytes_in),
                bytes_out: per_second(new.bytes_out),
            };
            *last = (Moment::default(), totals, rates);
        }
        last.2
    }
}

impl Totals {
    /// What has come since `before`.
    fn since(&self, before: &Self) -> Self {
        Self {
            connections: self.connections.saturating_sub(before.connections),
            rejected: self.rejected.saturating_sub(before.rejected),
            commands: self.commands.saturating_sub(before.commands),
            bytes_in: self.bytes_in.saturating_sub(before.bytes_in),
            bytes_out: self.bytes_out.saturating_sub(before.bytes_out),
            hits: self.hits.saturating_sub(before.hits),
            misses: self.misses.saturating_sub(before.misses),
            expired: self.expired.saturating_sub(before.expired),
        }
    }
}

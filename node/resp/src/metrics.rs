//! Exports the Redis endpoint's counters to Prometheus.

use super::{counter::Counter, server::Server};
use prometheus::{
    IntCounter, IntCounterVec, IntGauge, Opts, Registry,
    core::{Collector, Desc},
    proto::MetricFamily,
};
use std::sync::{Arc, Weak};

/// Registers the metrics of `server`. They are updated until the server is dropped.
///
/// # Errors
/// Another endpoint has registered its metrics already.
pub fn register(server: &Arc<Server>, registry: &Registry) -> prometheus::Result<()> {
    registry.register(Box::new(Figures::new(Arc::downgrade(server))?))
}

struct Figures {
    server: Weak<Server>,
    open: IntGauge,
    buffered: IntGauge,
    connections: IntCounterVec,
    commands: IntCounter,
    bytes: IntCounterVec,
    reads: IntCounterVec,
    large: IntCounterVec,
    crossed: IntCounterVec,
    overwritten: IntCounter,
    dropped_logins: IntCounter,
    blocked: IntCounter,
    blocked_time: prometheus::Counter,
}

impl Figures {
    fn new(server: Weak<Server>) -> prometheus::Result<Self> {
        let vec = |name: &str, label: &str, help: &str| IntCounterVec::new(Opts::new(name, help), &[label]);
        Ok(Self {
            server,
            open: IntGauge::new("resp_connections", "Open Redis client connections.")?,
            buffered: IntGauge::new("resp_buffer_bytes", "Memory in unread replies and unprocessed requests.")?,
            connections: vec(
                "resp_connections_total",
                "result",
                "Redis client connections by result: accepted, rejected, cut (closed for exceeding the output \
                 limit), or evicted (stalled while client buffers were full).",
            )?,
            commands: IntCounter::new("resp_commands_total", "Redis commands processed.")?,
            bytes: vec("resp_bytes_total", "direction", "Bytes received from and sent to Redis clients.")?,
            reads: vec("resp_reads_total", "result", "Session reads by Redis clients, by result: hit or miss.")?,
            large: vec(
                "resp_large_values_total",
                "level",
                "Writes that exceeded a session size threshold, by level: warn, error or refused.",
            )?,
            crossed: vec(
                "resp_crossed_saves_total",
                "result",
                "Saves of a session that was modified (merged), or deleted or expired (ended), since the client read \
                 it.",
            )?,
            dropped_logins: IntCounter::new(
                "resp_dropped_logins_total",
                "Saves with a user that were dropped, because a login under their key had been ended.",
            )?,
            blocked: IntCounter::new(
                "resp_blocked_replies_total",
                "Replies that waited 20 ms or more behind a slower command of their connection.",
            )?,
            blocked_time: prometheus::Counter::new("resp_blocked_seconds_total", "Time that those replies waited.")?,
            overwritten: IntCounter::new(
                "resp_overwritten_fields_total",
                "Fields that two concurrent saves both changed, so that the last write won.",
            )?,
        })
    }

    fn parts(&self) -> [&dyn Collector; 12] {
        let Self {
            server: _,
            open,
            buffered,
            connections,
            commands,
            bytes,
            reads,
            large,
            crossed,
            overwritten,
            dropped_logins,
            blocked,
            blocked_time,
        } = self;
        [
            open,
            buffered,
            connections,
            commands,
            bytes,
            reads,
            large,
            crossed,
            overwritten,
            dropped_logins,
            blocked,
            blocked_time,
        ]
    }

    fn take(&self, server: &Server) {
        let (stats, saves) = (&server.stats, &server.saves);
        self.open.set(i64::try_from(server.clients.count()).unwrap_or(i64::MAX));
        self.buffered.set(i64::try_from(server.buffers.bytes()).unwrap_or(i64::MAX));
        raise(&self.blocked, &stats.blocked_replies);
        self.blocked_time.inc_by((stats.blocked_ms.total() as f64 / 1e3 - self.blocked_time.get()).max(0.0));
        raise(&self.commands, &stats.commands);
        raise(&self.dropped_logins, &stats.dropped_logins);
        raise(&self.overwritten, &saves.overwritten);
        for (counter, label, source) in [
            (&self.connections, "accepted", &stats.connections),
            (&self.connections, "rejected", &stats.rejected),
            (&self.connections, "cut", &stats.cut_unread),
            (&self.connections, "evicted", &server.buffers.evicted),
            (&self.bytes, "in", &stats.bytes_in),
            (&self.bytes, "out", &stats.bytes_out),
            (&self.reads, "hit", &stats.hits),
            (&self.reads, "miss", &stats.misses),
            (&self.large, "warn", &stats.size_warnings),
            (&self.large, "error", &stats.size_errors),
            (&self.large, "refused", &stats.size_refusals),
            (&self.crossed, "merged", &saves.merged),
            (&self.crossed, "ended", &saves.ended),
        ] {
            raise(&counter.with_label_values(&[label]), source);
        }
    }
}

impl Collector for Figures {
    fn desc(&self) -> Vec<&Desc> {
        self.parts().into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        if let Some(server) = self.server.upgrade() {
            self.take(&server);
        }
        self.parts().into_iter().flat_map(Collector::collect).collect()
    }
}

/// Raises a counter to its source's value, which never decreases.
fn raise(counter: &IntCounter, source: &Counter) {
    counter.inc_by(source.total().saturating_sub(counter.get()));
}

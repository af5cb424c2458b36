//! Counts operations by kind and result, and measures how long they take.

use super::maker::Maker;
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, core::Metric};
use sojourn_cluster::{pipeline::reply::OperationResult, rpc::messages::activity::OperationActivity};
use std::{collections::BTreeMap, mem};

/// The kinds of operations. Similar commands share one, as Prometheus needs labels with few values.
const KINDS: [&str; 19] = [
    "get", "list", "count", "create", "put", "patch", "touch", "rename", "destroy", "set", "string", "hash", "members",
    "deadline", "exec", "revoke", "clear", "absorb", "rights",
];

/// The results of an operation, in the order of [`OperationResult`].
const RESULTS: [&str; 3] = ["ok", "refused", "unavailable"];

/// The histogram's upper bounds in seconds, from an answer out of memory to a timeout.
const BOUNDS_S: [f64; 14] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.5, 2.0, 5.0];

pub struct Operations {
    counts: Vec<[IntCounter; RESULTS.len()]>,
    times: Vec<Histogram>,
}

impl Operations {
    pub(super) fn new(make: &Maker<'_>) -> prometheus::Result<Self> {
        let help = "Session operations requested through this node, by operation and result.";
        let counts = make.counters("operations_total", &["operation", "result"], help)?;
        let help = "Latency of session operations at the node that received them. A pipelined batch counts once, under \
                    its first operation.";
        let options = HistogramOpts::new("operation_seconds", help).buckets(BOUNDS_S.to_vec());
        let times = make.registered(HistogramVec::new(options, &["operation"])?)?;
        Ok(Self {
            counts: KINDS.iter().map(|kind| RESULTS.map(|result| counts.with_label_values(&[kind, &result]))).collect(),
            times: KINDS.iter().map(|kind| times.with_label_values(&[kind])).collect(),
        })
    }

    /// See [`super::Metrics::operations`].
    pub fn totals(&self) -> BTreeMap<&'static str, OperationActivity> {
        let kinds = KINDS.iter().zip(&self.counts).zip(&self.times);
        let totals = kinds.map(|((&kind, counts), times)| {
            let [ok, refused, unavailable] = counts.each_ref().map(IntCounter::get);
            (kind, OperationActivity { ok, refused, unavailable, per_s: 0.0, times_us: times_us(times) })
        });
        totals.collect()
    }

    pub fn count(&self, kind: &str, became: OperationResult) {
        self.counts[index_of(kind)][became as usize].inc();
    }

    pub fn time(&self, kind: &str, seconds: f64) {
        self.times[index_of(kind)].observe(seconds);
    }
}

/// The calls in each bucket. Prometheus counts those of all lower buckets in, too.
fn times_us(times: &Histogram) -> BTreeMap<u64, u64> {
    let (metric, mut below) = (times.metric(), 0);
    let buckets = metric.get_histogram().get_bucket().iter();
    let within = buckets.map(|bucket| ((bucket.upper_bound() * 1e6).round() as u64, bucket.cumulative_count()));
    let within = within.chain([(u64::MAX, times.get_sample_count())]);
    within.map(|(bound_us, calls)| (bound_us, calls.saturating_sub(mem::replace(&mut below, calls)))).collect()
}

fn index_of(name: &str) -> usize {
    // A linear search over a few short words is cheaper than hashing.
    KINDS.iter().position(|kind| *kind == name).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_in_one_bucket() {
        let options = HistogramOpts::new("seconds", "How long.").buckets(vec![0.001, 0.002]);
        let times = Histogram::with_opts(options).expect("a histogram");
        for seconds in [0.0005, 0.0015, 0.0015] {
            times.observe(seconds);
        }
        assert_eq!(times_us(&times), BTreeMap::from([(1_000, 1), (2_000, 2), (u64::MAX, 0)]));
    }
}

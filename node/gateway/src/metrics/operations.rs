//! Counts operations by kind and result, and measures how long they take.

use super::maker::Maker;
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, core::Metric};
use sojourn_core::{Key, Op, Outcome, Query};

/// The kinds of operations. Similar commands share one, as Prometheus needs labels with few values.
const KINDS: [&str; 19] = [
    "get", "list", "count", "create", "put", "patch", "touch", "rename", "destroy", "set", "string", "hash", "members",
    "deadline", "exec", "revoke", "clear", "absorb", "rights",
];

/// The results of an operation.
const RESULTS: [&str; 3] = ["ok", "refused", "unavailable"];

/// An index into [`RESULTS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationResult {
    Ok,
    Refused,
    Unavailable,
}

/// An index into [`KINDS`].
pub type Kind = usize;

/// The histogram's upper bounds in seconds, from an answer out of memory to a timeout.
const BOUNDS_S: [f64; 14] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.5, 2.0, 5.0];

pub struct Operations {
    counts: Vec<[IntCounter; RESULTS.len()]>,
    times: Vec<Histogram>,
}

/// What is known of the operations of one kind, since the node started.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OperationFigures {
    /// The kind.
    pub operation: &'static str,
    /// How many succeeded.
    pub ok: u64,
    /// How many were refused.
    pub refused: u64,
    /// How many the region could not answer.
    pub unavailable: u64,
    /// How many calls took at most so many seconds, with the bound first, and in the end all of them.
    pub times: Vec<(f64, u64)>,
}

impl Operations {
    pub(super) fn new(make: &Maker<'_>) -> prometheus::Result<Self> {
        let help = "Operations on sessions that gateways asked for, by kind and result.";
        let counts = make.counters("operations_total", &["operation", "result"], help)?;
        let help =
            "How long gateways waited for the region. Operations that a client sent together count once, as the first.";
        let options = HistogramOpts::new("operation_seconds", help).buckets(BOUNDS_S.to_vec());
        let times = make.registered(HistogramVec::new(options, &["operation"])?)?;
        Ok(Self {
            counts: KINDS.iter().map(|kind| RESULTS.map(|result| counts.with_label_values(&[kind, &result]))).collect(),
            times: KINDS.iter().map(|kind| times.with_label_values(&[kind])).collect(),
        })
    }

    /// The figures of all kinds.
    pub fn figures(&self) -> Vec<OperationFigures> {
        let kinds = KINDS.iter().zip(&self.counts).zip(&self.times);
        let figures = kinds.map(|((&operation, counts), times)| {
            let [ok, refused, unavailable] = counts.each_ref().map(IntCounter::get);
            let metric = times.metric();
            let buckets = metric.get_histogram().get_bucket().iter();
            let within = buckets.map(|bucket| (bucket.upper_bound(), bucket.cumulative_count()));
            let times = within.chain([(f64::INFINITY, times.get_sample_count())]).collect();
            OperationFigures { operation, ok, refused, unavailable, times }
        });
        figures.collect()
    }

    pub fn count(&self, kind: Kind, became: OperationResult) {
        self.counts[kind][became as usize].inc();
    }

    pub fn time(&self, kind: Kind, seconds: f64) {
        self.times[kind].observe(seconds);
    }
}

pub fn became<E>(outcome: &Result<Outcome, E>) -> OperationResult {
    match outcome {
        Ok(Outcome::Refused(_)) => OperationResult::Refused,
        Ok(_) => OperationResult::Ok,
        Err(_) => OperationResult::Unavailable,
    }
}

pub fn answered<T, E>(answer: &Result<T, E>) -> OperationResult {
    if answer.is_ok() { OperationResult::Ok } else { OperationResult::Unavailable }
}

pub fn kind_of_query(query: &Query) -> Kind {
    kind(match query {
        Query::Get { .. } | Query::GetAtHome { .. } | Query::GetCopy { .. } | Query::GetSince { .. } => "get",
        Query::RevocationEpoch { .. } => "get",
        Query::Scan { .. } | Query::Random { .. } => "list",
        Query::Count { .. } | Query::CountSlot { .. } => "count",
        Query::Slots { .. } | Query::Revocations { .. } => "rights",
    })
}

pub fn kind_of_op(op: &Op) -> Kind {
    match op {
        Op::Exec { steps, .. } | Op::Prepared { steps, .. } => kind_of_steps(steps),
        op => kind(op.kind()),
    }
}

/// The kind of a transaction: that of its only write, or `exec` if it has several.
fn kind_of_steps(steps: &[(Key, Op)]) -> Kind {
    let mut writes = steps.iter().filter(|(_, op)| !matches!(op, Op::Read { .. }));
    match (writes.next(), writes.next()) {
        (Some((_, op)), None) if !matches!(op, Op::Exec { .. } | Op::Prepared { .. }) => kind_of_op(op),
        _several => kind("exec"),
    }
}

fn kind(name: &'static str) -> Kind {
    // A linear search over a few short words is cheaper than hashing.
    KINDS.iter().position(|kind| *kind == name).unwrap_or_default()
}

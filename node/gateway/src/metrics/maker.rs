//! Creates metrics and registers them.

use prometheus::{
    Gauge, GaugeVec, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
    core::{Atomic, Collector, GenericCounter},
};

/// Each of its methods fails if there is such a metric already.
pub(super) struct Maker<'a>(pub &'a Registry);

impl Maker<'_> {
    pub fn registered<M: Collector + Clone + 'static>(&self, metric: M) -> prometheus::Result<M> {
        self.0.register(Box::new(metric.clone()))?;
        Ok(metric)
    }

    pub fn gauge(&self, name: &str, help: &str) -> prometheus::Result<IntGauge> {
        self.registered(IntGauge::new(name, help)?)
    }

    pub fn gauges(&self, name: &str, labels: &[&str], help: &str) -> prometheus::Result<IntGaugeVec> {
        self.registered(IntGaugeVec::new(Opts::new(name, help), labels)?)
    }

    pub fn number(&self, name: &str, help: &str) -> prometheus::Result<Gauge> {
        self.registered(Gauge::new(name, help)?)
    }

    pub fn numbers(&self, name: &str, labels: &[&str], help: &str) -> prometheus::Result<GaugeVec> {
        self.registered(GaugeVec::new(Opts::new(name, help), labels)?)
    }

    pub fn counter<P: Atomic + 'static>(&self, name: &str, help: &str) -> prometheus::Result<GenericCounter<P>> {
        self.registered(GenericCounter::new(name, help)?)
    }

    pub fn counters(&self, name: &str, labels: &[&str], help: &str) -> prometheus::Result<IntCounterVec> {
        self.registered(IntCounterVec::new(Opts::new(name, help), labels)?)
    }
}

/// Raises a counter to the total that its source reports. A source's total never decreases.
pub(super) fn raise<P: Atomic>(counter: &GenericCounter<P>, total: P::T)
where
    P::T: PartialOrd + std::ops::Sub<Output = P::T>,
{
    if total > counter.get() {
        counter.inc_by(total - counter.get());
    }
}

pub(super) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

//! Rates and latencies out of counters that only grow.

pub use sojourn_cluster::rpc::messages::activity::{OperationActivity, ShardActivity};

use sojourn_consensus::shard::Turnover;
use sojourn_core::{ShardId, Stamp};
use sojourn_gateway::health::Figures;
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// The time over which rates are measured.
pub const RATE_OVER: Duration = Duration::from_secs(10);

/// The time over which latencies are: longer, so that one in a hundred is more than one.
const LATENCY_OVER: Duration = Duration::from_secs(60);

/// Samples that are kept are at least so far apart, however often somebody asks.
const APART: Duration = Duration::from_millis(500);

/// The counters at one moment.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// How often the node has waited for another region, by reason.
    pub region_waits: BTreeMap<&'static str, u64>,
    /// When, on the boot clock.
    pub at: Duration,
    /// What clients asked for since the node started, by the kind of operation.
    pub operations: BTreeMap<&'static str, OperationActivity>,
    /// For each shard of which this node has a replica: its sessions, and the time that its log has reached.
    pub shards: BTreeMap<ShardId, (Turnover, Stamp)>,
}

/// The samples of the last minute.
#[derive(Debug, Default)]
pub struct Rates(VecDeque<Sample>);

impl Rates {
    /// Adds the latest sample.
    pub fn add(&mut self, sample: Sample) {
        // One that is older has to stay, or the oldest would be younger than a minute.
        while self.0.get(1).is_some_and(|second| second.at + LATENCY_OVER <= sample.at) {
            self.0.pop_front();
        }
        let last_but_one = self.0.len().checked_sub(2).and_then(|at| self.0.get(at));
        if last_but_one.is_some_and(|before| sample.at < before.at + APART) {
            self.0.pop_back();
        }
        self.0.push_back(sample);
    }

    /// The latest sample, and the latest one that is `over` older, or the oldest.
    fn ends(&self, over: Duration) -> Option<(&Sample, &Sample)> {
        let now = self.0.back()?;
        let then = self.0.iter().rev().find(|sample| sample.at + over <= now.at).or(self.0.front())?;
        Some((then, now))
    }

    /// What clients asked of this node, by the kind of operation.
    pub fn operations(&self) -> BTreeMap<String, OperationActivity> {
        let (Some((lately, now)), Some((before, _))) = (self.ends(RATE_OVER), self.ends(LATENCY_OVER)) else {
            return BTreeMap::new();
        };
        let activity = now.operations.iter().filter(|(_, all)| count(all) > 0).map(|(&kind, all)| {
            let since = |then: &Sample| between(then.operations.get(kind), all, now.at - then.at);
            (kind.to_owned(), OperationActivity { per_s: since(lately).per_s, ..since(before) })
        });
        activity.collect()
    }

    /// How many requests got no answer lately.
    pub fn failed(&self) -> u64 {
        let failed = |sample: &Sample| sample.operations.values().map(|all| all.unavailable).sum::<u64>();
        self.ends(RATE_OVER).map_or(0, |(then, now)| failed(now).saturating_sub(failed(then)))
    }

    /// How many requests a second have waited for another region, by the reasons that occurred.
    pub fn region_waits(&self) -> BTreeMap<String, f64> {
        let Some((then, now)) = self.ends(LATENCY_OVER) else { return BTreeMap::new() };
        // Over a whole minute even after a start, so that a short burst does not count.
        let seconds = (now.at - then.at).max(LATENCY_OVER).as_secs_f64();
        let since = |(reason, count): (&&str, &u64)| {
            let count = count.saturating_sub(then.region_waits.get(reason).copied().unwrap_or(0));
            (count > 0).then(|| ((*reason).to_owned(), count as f64 / seconds))
        };
        now.region_waits.iter().filter_map(since).collect()
    }

    /// How many sessions begin and end in the shards of which this node has a replica.
    pub fn turnover(&self) -> BTreeMap<ShardId, ShardActivity> {
        let Some((then, now)) = self.ends(RATE_OVER) else { return BTreeMap::new() };
        let elapsed_ms = (now.at - then.at).as_millis() as u64;
        let shards = now.shards.iter().map(|(shard, (new, until))| {
            let (old, from) = then.shards.get(shard).copied().unwrap_or((*new, *until));
            // A replica that catches up applies in a second what took an hour.
            let seconds = Duration::from_millis(until.saturating_sub(from).max(elapsed_ms).max(1)).as_secs_f64();
            let rate = |new: u64, old: u64| new.saturating_sub(old) as f64 / seconds;
            let activity = ShardActivity {
                sessions: BTreeMap::new(),
                created_per_s: rate(new.created, old.created),
                expired_per_s: rate(new.expired, old.expired),
                destroyed_per_s: rate(new.destroyed, old.destroyed),
            };
            (*shard, activity)
        });
        shards.collect()
    }
}

/// The request rate and latency histogram between two readings of a node's counters.
pub fn between(before: Option<&OperationActivity>, now: &OperationActivity, elapsed: Duration) -> OperationActivity {
    // Counters that went down were reset by a restart.
    let before = before.filter(|before| count(before) <= count(now));
    let calls = count(now) - before.map_or(0, count);
    let per_s = if elapsed.is_zero() { 0.0 } else { calls as f64 / elapsed.as_secs_f64() };
    let earlier = |bound: &u64| before?.times_us.get(bound).copied();
    let since = |(bound, calls): (&u64, &u64)| (*bound, calls.saturating_sub(earlier(bound).unwrap_or(0)));
    OperationActivity { per_s, times_us: now.times_us.iter().map(since).collect(), ..*now }
}

/// A node's counters according to its `/metrics`, for all operations together. Every outcome counts as `ok`.
pub fn scraped(figures: &Figures) -> OperationActivity {
    let mut times_us = BTreeMap::<u64, u64>::new();
    for bucket in figures.named("sojourn_operation_seconds_bucket") {
        let Ok(seconds) = bucket.label("le").parse::<f64>() else { continue };
        // `+Inf` saturates to `u64::MAX`.
        *times_us.entry((seconds * 1e6).round() as u64).or_default() += bucket.value as u64;
    }
    // Prometheus buckets are cumulative.
    let mut below = 0;
    for calls in times_us.values_mut() {
        (*calls, below) = (calls.saturating_sub(below), *calls);
    }
    let ok = figures.sum("sojourn_operations_total").unwrap_or_default() as u64;
    OperationActivity { ok, times_us, ..OperationActivity::default() }
}

fn count(all: &OperationActivity) -> u64 {
    all.ok + all.refused + all.unavailable
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many reads, of which some were fast.
    fn gets(second: u64, ok: u64, fast: u64) -> Sample {
        let times_us = [(1_000, fast), (2_000, ok - fast), (u64::MAX, 0)].into();
        Sample { operations: [("get", OperationActivity { ok, times_us, ..Default::default() })].into(), ..at(second) }
    }

    fn at(second: u64) -> Sample {
        Sample { at: Duration::from_secs(second), ..Sample::default() }
    }

    #[test]
    fn rates_are_of_the_last_seconds_and_latencies_of_the_last_minute() {
        let mut rates = Rates::default();
        rates.add(gets(0, 1_000, 0));
        rates.add(gets(50, 1_000, 0));
        rates.add(gets(60, 1_100, 50));
        let gets_now = &rates.operations()["get"];
        assert_eq!((gets_now.ok, gets_now.per_s, gets_now.within_ms(0.5)), (1_100, 10.0, Some(1.0)));
        assert_eq!(gets_now.times_us, BTreeMap::from([(1_000, 50), (2_000, 50), (u64::MAX, 0)]));
        for _ in 0..1_000 {
            rates.add(gets(120, 1_100, 50));
        }
        assert!(rates.0.len() < 5, "{} samples of one moment", rates.0.len());
        assert_eq!(rates.operations()["get"].within_ms(0.99), None, "nobody has asked for a minute");
    }

    #[test]
    fn who_catches_up_tells_no_flood() {
        let shards =
            |created, stamp| BTreeMap::from([(ShardId(0), (Turnover { created, ..Turnover::default() }, stamp))]);
        let mut rates = Rates::default();
        rates.add(Sample { shards: shards(0, 0), ..at(0) });
        rates.add(Sample { shards: shards(3_600, 3_600_000), ..at(1) });
        let expected = ShardActivity { created_per_s: 1.0, ..ShardActivity::default() };
        assert_eq!(rates.turnover(), BTreeMap::from([(ShardId(0), expected)]));
    }

    fn metrics(counts: [u32; 3]) -> OperationActivity {
        let mut text = format!("sojourn_operations_total{{operation=\"get\"}} {}\n", counts[2]);
        for (bound, count) in ["0.001", "0.1", "+Inf"].iter().zip(counts) {
            text += &format!("sojourn_operation_seconds_bucket{{operation=\"get\",le=\"{bound}\"}} {count}\n");
        }
        scraped(&Figures::parse(&text))
    }

    #[test]
    fn scraped_rates_cover_the_time_between_two_readings() {
        let rates = between(Some(&metrics([90, 95, 100])), &metrics([190, 295, 300]), Duration::from_secs(2));
        assert_eq!((rates.per_s, rates.within_ms(0.5), rates.within_ms(0.75)), (100.0, Some(1.0), Some(50.5)));
    }

    #[test]
    fn a_restarted_node_counts_from_zero() {
        let rates = between(Some(&metrics([300, 300, 300])), &metrics([0, 0, 10]), Duration::from_secs(1));
        assert_eq!((rates.per_s, rates.within_ms(0.5)), (10.0, Some(100.0)), "longer than the last bound");
    }
}

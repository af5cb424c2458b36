//! Counts the calls of each command and how long they took, for `INFO commandstats`, `INFO latencystats` and
//! `LATENCY HISTOGRAM`.
//!
//! Commands that are sent to the region together are answered together, so each of them has taken as long as all. Thus the
//! clock is read once for a batch, and commands of one kind in a row are counted in one step. Commands without keys, which
//! the node answers by itself, are timed one by one.

use super::{command_table::Spec, commands, counter::Counter};
use std::time::Duration;

/// How many ranges of times are told apart: up to 1, 2, 4, 8 µs and so on, up to a minute.
const RANGES: usize = 27;

/// The counters of all commands, in order of their index.
pub struct CommandStats(Box<[CommandFigures]>);

/// What is known of one command.
#[derive(Default)]
pub struct CommandFigures {
    /// The command, or the subcommand as `config|get`.
    pub name: &'static str,
    /// How often it was run.
    pub calls: Counter,
    /// How many of the calls ended with an error.
    pub failed: Counter,
    /// How often it was refused before it was run.
    pub rejected: Counter,
    /// How long all calls took, in µs.
    pub time_us: Counter,
    /// How many calls took a time of each range.
    times: [Counter; RANGES],
}

impl Default for CommandStats {
    fn default() -> Self {
        Self(commands::names().map(|name| CommandFigures { name, ..CommandFigures::default() }).collect())
    }
}

impl CommandStats {
    fn add(&self, spec: &Spec, counter: fn(&CommandFigures) -> &Counter) {
        // Commands that do not exist have no counters.
        if let Some(counters) = self.0.get(spec.index) {
            counter(counters).add(1);
        }
    }

    /// Counts a call.
    pub fn count(&self, spec: &Spec) {
        self.add(spec, |counters| &counters.calls);
    }

    /// Counts a call that ended with an error.
    pub fn count_failed(&self, spec: &Spec) {
        self.add(spec, |counters| &counters.failed);
    }

    /// Counts a request that was refused, and so is no call.
    pub fn count_rejected(&self, spec: &Spec) {
        self.add(spec, |counters| &counters.rejected);
    }

    /// Notes that `calls` calls took this long each.
    pub fn add_time(&self, spec: &Spec, calls: u64, each: Duration) {
        let Some(counters) = self.0.get(spec.index).filter(|_| calls > 0) else { return };
        let each_us = u64::try_from(each.as_micros()).unwrap_or(u64::MAX);
        counters.time_us.add(each_us.saturating_mul(calls));
        counters.times[range(each_us)].add(calls);
    }

    /// Starts to count anew.
    pub fn reset(&self) {
        for CommandFigures { name: _, calls, failed, rejected, time_us, times } in &self.0 {
            [calls, failed, rejected, time_us].into_iter().chain(times).for_each(Counter::reset);
        }
    }

    /// All commands that somebody has sent.
    pub fn figures(&self) -> impl Iterator<Item = &CommandFigures> {
        self.0.iter().filter(|figures| figures.calls.since_reset() + figures.rejected.since_reset() > 0)
    }
}

/// The range of a time. The last one has no end.
fn range(time_us: u64) -> usize {
    const LONGEST_US: u64 = 1 << (RANGES - 1);
    time_us.min(LONGEST_US).next_power_of_two().ilog2() as usize
}

impl CommandFigures {
    /// The ends in µs of all ranges in which there were calls, each with the number of calls up to it.
    pub fn histogram(&self) -> Vec<(u64, u64)> {
        let mut within = 0_u64;
        let ranges = self.times.iter().map(Counter::since_reset).enumerate().filter(|(_, calls)| *calls > 0);
        ranges
            .map(|(at, calls)| {
                within += calls;
                (1 << at, within)
            })
            .collect()
    }
}

/// The time in µs within which this share of the calls of a histogram was answered, as if the calls of a range were spread evenly
/// over it. `None` if none was timed.
pub fn quantile_us(histogram: &[(u64, u64)], share: f64) -> Option<f64> {
    let wanted = share * histogram.last()?.1 as f64;
    let mut below = 0_u64;
    for &(end_us, within) in histogram {
        if within as f64 >= wanted {
            let (begin_us, part) = ((end_us / 2) as f64, (wanted - below as f64) / (within - below) as f64);
            return Some(begin_us + (end_us as f64 - begin_us) * part);
        }
        below = within;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_with_their_times() {
        let stats = CommandStats::default();
        let get = commands::find(b"get").unwrap();
        for _ in 0..4 {
            stats.count(get);
        }
        stats.add_time(get, 3, Duration::from_micros(100));
        stats.add_time(get, 1, Duration::from_micros(700));
        stats.count_failed(get);
        stats.count_rejected(get);
        stats.count(commands::unknown());
        let all: Vec<_> = stats.figures().collect();
        let [get] = &all[..] else { panic!("one command") };
        let counts = [&get.calls, &get.failed, &get.rejected, &get.time_us].map(Counter::since_reset);
        assert_eq!((get.name, counts), ("get", [4, 1, 1, 1_000]));
        let histogram = get.histogram();
        assert_eq!(histogram, [(128, 3), (1_024, 4)]);
        assert_eq!([0.75, 1.0].map(|share| quantile_us(&histogram, share)), [Some(128.0), Some(1_024.0)]);
        assert!(quantile_us(&histogram, 0.5).is_some_and(|us| (64.0..128.0).contains(&us)));
        stats.reset();
        assert!(stats.figures().next().is_none());
    }

    #[test]
    fn every_time_has_its_range() {
        for (time_us, at) in [(0, 0), (1, 0), (2, 1), (3, 2), (4, 2), (5, 3), (1 << 26, 26), (u64::MAX, 26)] {
            assert_eq!(range(time_us), at, "{time_us} µs");
        }
    }
}

//! From when on something is unwell.

use clap::Parser;
use sojourn_gateway::{health::Severity, notation::parse_duration};

/// The thresholds, each a flag.
#[derive(Clone, Debug, Parser)]
#[command(next_help_heading = "Thresholds (two values mean WARNING,CRITICAL)")]
pub struct Thresholds {
    /// Maximum clock skew between a node and the others; a node that is off by more than a second cannot be a leader
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = duration)]
    pub clock: u64,
    /// Minimum free disk space; 20 GiB always counts as enough
    #[arg(long, value_name = "PERCENT,PERCENT", default_value = "15,5", value_parser = percents)]
    pub disk_free: Levels,
    /// Minimum time until a certificate expires
    #[arg(long, value_name = "DURATION,DURATION", default_value = "14d,3d", value_parser = durations)]
    pub certificate: Levels,
    /// Maximum time without contact with a region or a running replica
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration)]
    pub silence: u64,
    /// Maximum cross-region replication lag
    #[arg(long, value_name = "DURATION,DURATION", default_value = "5s,1m", value_parser = durations)]
    pub lag: Levels,
    /// Maximum p99 request latency
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = duration)]
    pub slow: u64,
    /// Maximum number of log entries by which a replica may lag its leader
    #[arg(long, value_name = "ENTRIES", default_value_t = 10_000)]
    pub behind: u64,
    /// Session growth in a region per ten minutes that counts as a flood, if it also exceeds half of the namespace's
    /// sessions or sessions are created at over 8 times the usual rate
    #[arg(long, value_name = "SESSIONS", default_value_t = 10_000)]
    pub flood: u64,
    /// Maximum time that a migration may make no progress
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration)]
    pub stuck: u64,
    /// Maximum age of the newest backup
    #[arg(long, value_name = "DURATION,DURATION", default_value = "2d,7d", value_parser = durations)]
    pub backup_age: Levels,
}

impl Thresholds {
    /// The thresholds that hold if nobody says anything else.
    pub fn usual() -> Self {
        Self::parse_from(["sojourn"])
    }
}

/// Where warnings begin, and where something is critical.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Levels {
    /// Where warnings begin.
    pub warning: u64,
    /// Where something is critical.
    pub critical: u64,
}

impl Levels {
    /// The worst level that something has passed; `None` if it has passed neither.
    pub fn worst(self, has_passed: impl Fn(u64) -> bool) -> Option<Severity> {
        let levels = [(self.critical, Severity::Critical), (self.warning, Severity::Warning)];
        levels.into_iter().find_map(|(level, severity)| has_passed(level).then_some(severity))
    }
}

/// Reads a duration in ms.
pub fn duration(text: &str) -> Result<u64, String> {
    parse_duration(text).ok_or_else(|| "give a duration such as 30s, 10m or 14d".to_owned())
}

fn durations(text: &str) -> Result<Levels, String> {
    levels(text, parse_duration).ok_or_else(|| "give two durations such as 14d,3d".to_owned())
}

fn percents(text: &str) -> Result<Levels, String> {
    let percent = |text: &str| text.parse::<u64>().ok().filter(|percent| *percent <= 100);
    levels(text, percent).ok_or_else(|| "give two percentages such as 15,5".to_owned())
}

fn levels(text: &str, parse: impl Fn(&str) -> Option<u64>) -> Option<Levels> {
    let (warning, critical) = text.split_once(',')?;
    Some(Levels { warning: parse(warning)?, critical: parse(critical)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_are_read_from_flags() {
        let set =
            Thresholds::try_parse_from(["sojourn", "--lag", "1s,2m", "--disk-free", "30,10"]).expect("understood");
        assert_eq!(set.lag, Levels { warning: 1_000, critical: 120_000 });
        assert_eq!((set.disk_free.warning, set.clock), (30, Thresholds::usual().clock));
        for wrong in [["--lag", "1s"], ["--lag", "1,2"], ["--disk-free", "101,5"], ["--clock", "1"]] {
            assert!(Thresholds::try_parse_from([&["sojourn"], &wrong[..]].concat()).is_err(), "{wrong:?}");
        }
    }
}

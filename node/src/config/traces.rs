//! The configuration of what is followed of clients' requests: which are slow, and which are traced.

use super::{Fault, Source};
use crate::telemetry::Collector;
use sojourn_consensus::trace::MILLION;
use std::time::Duration;

/// What is followed of requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TracingConfig {
    /// How long a request takes that is slow; none is if this is zero.
    pub slow_after: Duration,
    /// Where traces go; `None` if there are none.
    pub collector: Option<Collector>,
    /// How many of [`MILLION`] requests are traced whose callers say nothing of it.
    pub share: u32,
}

impl Source<'_> {
    pub(super) fn tracing(&self) -> Result<TracingConfig, Fault> {
        let value = self.text("tracing.share").unwrap_or_default();
        let share = share(&value).ok_or_else(|| {
            Fault::bad_value("tracing.share", &value, "use a percentage from 0% to 100%, such as 0.5%")
        })?;
        Ok(TracingConfig {
            slow_after: Duration::from_millis(self.duration("log.slow_after")),
            collector: self.understood("tracing.otlp")?,
            share,
        })
    }
}

/// A share in percent, of [`MILLION`].
fn share(text: &str) -> Option<u32> {
    let percent: f64 = text.strip_suffix('%')?.trim_end().parse().ok()?;
    let share = (percent * f64::from(MILLION) / 100.0).round();
    (0.0..=f64::from(MILLION)).contains(&share).then_some(share as u32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{NodeConfig, Texts};

    fn with(key: &str, value: &str) -> Result<TracingConfig, String> {
        let given: Texts = [(key.to_owned(), value.to_owned())].into();
        NodeConfig::from_texts(&[&given]).map(|config| config.tracing).map_err(|error| error.to_string())
    }

    #[test]
    fn a_share_of_the_requests_is_traced_once_a_collector_is_named() {
        let config = with("tracing.otlp", "http://127.0.0.1:4318").expect("a good one");
        assert!(config.collector.is_some() && config.share == 10_000);
        assert_eq!(config.slow_after, Duration::from_millis(50));
        assert_eq!(with("tracing.share", "0.25%").map(|config| config.share), Ok(2_500));
        assert_eq!(
            with("log.slow_after", "0").map(|config| (config.slow_after, config.collector)),
            Ok((Duration::ZERO, None))
        );
        for (key, value) in [
            ("tracing.share", "half"),
            ("tracing.share", "101%"),
            ("tracing.otlp", "https://c"),
            ("log.slow_after", "50"),
        ] {
            let error = with(key, value).expect_err(value);
            assert!(error.contains(key) && error.contains("such as"), "{error}");
        }
    }
}

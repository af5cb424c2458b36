//! What nodes did between two looks at their figures: operations a second, and how long these took.

use sojourn_gateway::health::Figures;
use std::time::Duration;

/// The operations of one or more nodes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rates {
    /// Operations a second.
    pub operations: f64,
    /// How many took at most as many seconds, by ascending seconds.
    buckets: Vec<(f64, f64)>,
}

impl Rates {
    /// What a node did between two looks. A counter that has become smaller began anew.
    pub fn between(before: &Figures, now: &Figures, passed: Duration) -> Self {
        let grown = |before: f64, now: f64| if now >= before { now - before } else { now };
        let total = |figures: &Figures| figures.sum("sojourn_operations_total").unwrap_or_default();
        let mut buckets = buckets(now);
        let earlier = self::buckets(before);
        for (bucket, (_, before)) in buckets.iter_mut().zip(earlier) {
            bucket.1 = grown(before, bucket.1);
        }
        Self { operations: grown(total(before), total(now)) / passed.as_secs_f64().max(1e-3), buckets }
    }

    /// Adds what another node did.
    #[must_use]
    pub fn and(mut self, other: &Self) -> Self {
        self.operations += other.operations;
        if self.buckets.is_empty() {
            self.buckets.clone_from(&other.buckets);
        } else {
            self.buckets.iter_mut().zip(&other.buckets).for_each(|(bucket, (_, more))| bucket.1 += more);
        }
        self
    }

    /// The time in seconds within which a share of the operations was answered, estimated as Prometheus does; `None`
    /// if there were none.
    pub fn quantile(&self, share: f64) -> Option<f64> {
        let rank = share * self.buckets.last().map(|(_, count)| *count).filter(|count| *count > 0.0)?;
        let (mut from, mut below) = (0.0_f64, 0.0_f64);
        for &(to, count) in &self.buckets {
            if count >= rank {
                let inside = (rank - below) / (count - below).max(f64::MIN_POSITIVE);
                return Some(if to.is_finite() { from + (to - from) * inside } else { from });
            }
            (from, below) = (to, count);
        }
        None
    }
}

/// The histogram of all operations together.
fn buckets(figures: &Figures) -> Vec<(f64, f64)> {
    let mut buckets = Vec::<(f64, f64)>::new();
    for figure in figures.named("sojourn_operation_seconds_bucket") {
        let Ok(bound) = figure.label("le").parse::<f64>() else { continue };
        match buckets.iter_mut().find(|(known, _)| *known == bound) {
            Some((_, count)) => *count += figure.value,
            None => buckets.push((bound, figure.value)),
        }
    }
    buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
    buckets
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(total: u32, counts: [u32; 3]) -> Figures {
        let buckets = ["0.001", "0.1", "+Inf"].iter().zip(counts).map(|(bound, count)| {
            format!("sojourn_operation_seconds_bucket{{operation=\"get\",le=\"{bound}\"}} {count}\n")
        });
        Figures::parse(&format!(
            "sojourn_operations_total{{operation=\"get\"}} {total}\n{}",
            buckets.collect::<String>()
        ))
    }

    #[test]
    fn rates_are_of_the_time_between() {
        let rates =
            Rates::between(&figures(100, [90, 95, 100]), &figures(300, [190, 295, 300]), Duration::from_secs(2));
        assert_eq!(rates.operations, 100.0);
        assert_eq!(rates.quantile(0.5), Some(0.001));
        let slow = rates.quantile(0.75).expect("operations");
        assert!((0.05..0.051).contains(&slow), "{slow}");
        let both = rates.clone().and(&rates);
        assert_eq!((both.operations, both.quantile(0.75)), (200.0, Some(slow)));
        assert_eq!(Rates::default().and(&rates), rates);
    }

    #[test]
    fn a_restarted_node_counts_anew() {
        let rates = Rates::between(&figures(300, [300, 300, 300]), &figures(10, [0, 0, 10]), Duration::from_secs(1));
        assert_eq!((rates.operations, rates.quantile(0.5)), (10.0, Some(0.1)), "longer than the last bound");
        assert_eq!(Rates::default().quantile(0.5), None);
    }
}

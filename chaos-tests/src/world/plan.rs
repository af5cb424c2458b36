//! What is measured, how long, and how often.

use sojourn_test_kit::cluster::Spec;
use std::{path::PathBuf, time::Duration};

/// All that is measured.
#[derive(Clone, Debug)]
pub struct Plan {
    /// How long what goes from one region to another takes.
    pub delay: Duration,
    /// Writes a second in each region under which lag is measured, one after the other.
    pub lag_writes_per_s: Vec<f64>,
    /// Reads, and writes whose bytes are counted, that are due in a second.
    pub operations_per_s: f64,
    /// What is not measured of a load.
    pub warm_up: Duration,
    /// What is.
    pub measured: Duration,
    /// Sessions that loads go to.
    pub sessions: u64,
    /// Writes whose bytes are counted.
    pub counted_writes: u64,
    /// How often a region is lost in `lost` and `frozen`.
    pub losses: usize,
    /// The same in `geo` and `cut`.
    pub region_losses: usize,
    /// Whether an operator forces their failovers, so that nobody waits for leases.
    pub forces_failovers: bool,
    /// Users that are logged out.
    pub revocations: usize,
    /// Sessions that are destroyed in races.
    pub destroys: u64,
    /// Where data goes.
    pub place: PathBuf,
}

impl Plan {
    /// Everything, as the figures are published.
    pub fn full(place: PathBuf) -> Self {
        Self {
            delay: Duration::from_millis(80),
            lag_writes_per_s: vec![400.0, 1_000.0, 2_000.0],
            operations_per_s: 1_000.0,
            warm_up: Duration::from_secs(2),
            measured: Duration::from_secs(20),
            sessions: 20_000,
            counted_writes: 20_000,
            losses: 3,
            region_losses: 20,
            forces_failovers: false,
            revocations: 500,
            destroys: 10_000,
            place,
        }
    }

    /// The headline figures.
    pub fn quick(place: PathBuf) -> Self {
        Self {
            warm_up: Duration::from_secs(1),
            measured: Duration::from_secs(5),
            sessions: 5_000,
            counted_writes: 5_000,
            losses: 1,
            region_losses: 2,
            revocations: 100,
            destroys: 1_000,
            ..Self::full(place)
        }
    }

    /// A few seconds of each, to see that everything works.
    pub fn smoke(place: PathBuf) -> Self {
        Self {
            delay: Duration::from_millis(20),
            lag_writes_per_s: vec![20.0],
            operations_per_s: 50.0,
            warm_up: Duration::from_millis(500),
            measured: Duration::from_secs(2),
            sessions: 100,
            counted_writes: 100,
            losses: 1,
            region_losses: 1,
            forces_failovers: true,
            revocations: 5,
            destroys: 24,
            ..Self::full(place)
        }
    }

    /// Three regions of three nodes.
    pub fn cluster(&self) -> Spec {
        Spec { place: self.place.clone(), ..Spec::default() }.in_three_regions(self.delay)
    }
}

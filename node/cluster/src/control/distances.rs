//! Measures how far the other regions are from this one, so that timeouts suit the distance: see [`GroupTiming`].

use super::member::ControlMember;
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    rpc::messages::control::{Answer, Question},
};
use futures::future::join_all;
use sojourn_core::{
    RegionId, Slot,
    control::{GroupTiming, RoundTrips},
};
use sojourn_storage::env::millis;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// How often the distances are measured.
const MEASURE_EVERY: Duration = Duration::from_secs(5);

/// How often they are as long as the distance to a region that was met is not known: the control group is founded only
/// afterwards.
const MEASURE_SOON: Duration = Duration::from_millis(100);

/// How long an answer may take. The first one has to wait until connections are opened in both directions.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// A round trip that exceeds the typical one by more is measured again.
const UNCONFIRMED_RISE_MS_MAX: u64 = 200;

/// How far the regions are apart, as round trips.
#[derive(Default)]
pub(crate) struct Distances {
    /// From this node to each other region.
    measured: BTreeMap<RegionId, RoundTrips>,
    /// The longest one that a node of each other region has measured, in ms.
    told_ms: BTreeMap<RegionId, u64>,
}

impl Distances {
    /// Whether the distance to each of these regions is known.
    pub fn are_known(&self, regions: &[RegionId]) -> bool {
        regions.iter().all(|region| self.measured.get(region).is_some_and(|trips| trips.typical_ms().is_some()))
    }

    /// The longest round trip from this node, in ms; 0 if none is known.
    pub fn longest_here_ms(&self) -> u64 {
        self.measured.values().filter_map(RoundTrips::typical_ms).max().unwrap_or(0)
    }

    /// The longest round trip between any two regions, in ms; `None` if none is known.
    pub fn longest_ms(&self) -> Option<u64> {
        let measured = self.measured.values().filter_map(RoundTrips::typical_ms);
        measured.chain(self.told_ms.values().copied()).max()
    }
}

/// Measures the round-trip time to each other region.
pub(crate) struct LatencyProbe {
    pub member: Arc<ControlMember>,
}

impl Controller for LatencyProbe {
    const NAME: &'static str = "latency_probe";

    fn schedule(&self) -> Schedule {
        Schedule::every(MEASURE_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        let member = &self.member;
        let mut met = member.directory.sites();
        met.retain(|region| member.directory.location(*region).is_some());
        let measured_ms = join_all(met.iter().map(|region| member.measure(*region))).await;
        // Raft's heartbeats time out at such a distance, so the group is of no use until the median has followed.
        let heartbeat_ms = member.wanted_timing().heartbeat_ms();
        let has_jumped = measured_ms.into_iter().flatten().min() > Some(heartbeat_ms);
        let is_complete = !met.is_empty() && member.distances.lock().are_known(&met);
        Ok(if is_complete && !has_jumped { Next::Scheduled } else { Next::Within(MEASURE_SOON) })
    }
}

impl ControlMember {
    async fn measure(self: &Arc<Self>, region: RegionId) -> Option<u64> {
        let mut samples_ms = vec![self.probe(region).await?];
        // An answer that a partition has held back is followed by a fast one. With a flapping region, most are held back.
        let typical_ms = self.distances.lock().measured.get(&region).and_then(RoundTrips::typical_ms);
        if typical_ms.is_some_and(|typical_ms| samples_ms[0] > typical_ms + UNCONFIRMED_RISE_MS_MAX) {
            samples_ms.push(self.probe(region).await?);
        }
        let (round_trip_ms, mut distances) = (*samples_ms.iter().min()?, self.distances.lock());
        samples_ms.iter().for_each(|_| distances.measured.entry(region).or_default().note(round_trip_ms));
        Some(round_trip_ms)
    }

    /// One round trip, in ms.
    async fn probe(self: &Arc<Self>, region: RegionId) -> Option<u64> {
        let any = || self.directory.nodes_for(region, Slot::default()).first().copied();
        let (node, began) = (self.directory.voter(region).or_else(any)?, Instant::now());
        let Answer::Distance { longest_ms } = self.ask(node, &Question::Distance, ANSWER_TIMEOUT).await? else {
            return None;
        };
        self.distances.lock().told_ms.insert(region, longest_ms);
        Some(millis(began.elapsed()))
    }

    /// How long to wait for something that takes up to `near` between nearby regions, and this many round trips.
    pub(crate) fn patience(&self, near: Duration, round_trips: u32) -> Duration {
        near + Duration::from_millis(self.distances.lock().longest_here_ms()) * round_trips
    }

    /// The timeouts that the control group should have by now.
    pub(crate) fn wanted_timing(&self) -> GroupTiming {
        let now = *self.timing.lock();
        self.distances.lock().longest_ms().map_or(now, |longest_ms| now.following(longest_ms))
    }
}

//! How much each client asks of this node: who is the load, and who floods.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sojourn_core::{NamespaceId, admission::Priority, region::RegionState};
use std::{
    collections::{HashMap, VecDeque},
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

/// The most callers to count. Further ones are left out until others have gone.
const CALLERS_MAX: usize = 10_000;

/// Rates are those of so many samples, which are at least [`APART`] apart.
const SAMPLES: usize = 10;
const APART: Duration = Duration::from_millis(900);

/// The load from one address on one namespace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CallerLoad {
    /// Client address.
    pub address: String,
    /// The authenticated user.
    pub user: Option<String>,
    /// Namespace name.
    pub namespace: String,
    /// Open Redis connections.
    pub connections: u64,
    /// Request rate.
    pub per_s: f64,
    /// Rate of requests that may create a session.
    pub saves_per_s: f64,
    /// Rate of replies that waited behind a slower command of their connection.
    pub blocked_per_s: f64,
    /// The sum of those waits, in ms per second.
    pub blocked_ms_per_s: f64,
    /// Rate of requests refused because of overload.
    pub refused_per_s: f64,
    /// The part of that rate that concerned existing sessions.
    pub refused_existing_per_s: f64,
}

/// The callers of a node.
#[derive(Default)]
pub struct Callers(Mutex<HashMap<Who, Counted>>);

type Who = (IpAddr, Option<Arc<str>>, NamespaceId);

#[derive(Default)]
struct Counted {
    tally: Arc<Tally>,
    samples: VecDeque<(Instant, [u64; 6])>,
}

/// The requests of a caller, its saves, its blocked replies and their waits, and its refusals.
/// Connections keep it, so that they need not look for it.
#[derive(Debug, Default)]
pub struct Tally([AtomicU64; 6]);

impl Tally {
    /// Counts a refusal because of overload.
    pub fn count_refused(&self, priority: Priority) {
        self.0[4].fetch_add(1, Relaxed);
        self.0[5].fetch_add((priority >= Priority::Existing).into(), Relaxed);
    }

    /// Counts a reply that has waited so long behind another command.
    pub fn count_blocked(&self, ms: u64) {
        self.0[2].fetch_add(1, Relaxed);
        self.0[3].fetch_add(ms, Relaxed);
    }

    /// Counts a request that may begin so many sessions.
    pub fn count(&self, saves: u64) {
        self.0[0].fetch_add(1, Relaxed);
        if saves > 0 {
            self.0[1].fetch_add(saves, Relaxed);
        }
    }
}

impl Callers {
    /// Where a caller is counted.
    pub fn tally(&self, address: IpAddr, user: Option<Arc<str>>, namespace: NamespaceId) -> Arc<Tally> {
        let (mut callers, who) = (self.0.lock(), (address.to_canonical(), user, namespace));
        if callers.len() >= CALLERS_MAX && !callers.contains_key(&who) {
            return Arc::default();
        }
        let new = || Counted { samples: [(Instant::now(), [0; 6])].into(), ..Counted::default() };
        callers.entry(who).or_insert_with(new).tally.clone()
    }

    /// What each has asked lately. Those who have gone are forgotten.
    pub fn loads(&self, region: &RegionState) -> Vec<CallerLoad> {
        let (mut loads, now) = (Vec::new(), Instant::now());
        self.0.lock().retain(|(address, user, namespace), Counted { tally, samples }| {
            let counts = tally.0.each_ref().map(|count| count.load(Relaxed));
            if samples.back().is_none_or(|(at, _)| *at + APART <= now) {
                samples.push_back((now, counts));
                samples.drain(..samples.len().saturating_sub(SAMPLES));
            }
            let (then, before) = samples.front().copied().unwrap_or((now, counts));
            let rate = |at: usize| (counts[at] - before[at]) as f64 / (now - then).max(APART).as_secs_f64();
            let connections = Arc::strong_count(tally) as u64 - 1;
            loads.extend(region.namespaces.get(namespace).map(|namespace| CallerLoad {
                address: address.to_string(),
                user: user.as_deref().map(str::to_owned),
                namespace: namespace.name.clone(),
                connections,
                per_s: rate(0).ceil(),
                saves_per_s: rate(1).ceil(),
                blocked_per_s: (10.0 * rate(2)).round() / 10.0,
                blocked_ms_per_s: rate(3).floor(),
                refused_per_s: rate(4).ceil(),
                refused_existing_per_s: rate(5).ceil(),
            }));
            connections > 0 || counts != before
        });
        loads
    }
}

impl CallerLoad {
    /// Adds up what the same callers ask of several nodes. Of these it keeps `count` who ask most, in that order, who saves most
    /// and who is blocked or refused most.
    pub fn busiest<'a>(loads: impl Iterator<Item = &'a Self>, count: usize) -> Vec<Self> {
        let mut sums = std::collections::BTreeMap::<_, Self>::new();
        for load in loads {
            let add = |sum: &mut Self| {
                sum.connections += load.connections;
                sum.per_s += load.per_s;
                sum.saves_per_s += load.saves_per_s;
                sum.blocked_per_s += load.blocked_per_s;
                sum.blocked_ms_per_s += load.blocked_ms_per_s;
                sum.refused_per_s += load.refused_per_s;
                sum.refused_existing_per_s += load.refused_existing_per_s;
            };
            sums.entry((&load.address, &load.user, &load.namespace)).and_modify(add).or_insert_with(|| load.clone());
        }
        let mut sums: Vec<Self> = sums.into_values().collect();
        sums.sort_by(|one, other| other.per_s.total_cmp(&one.per_s));
        let mut others = sums.split_off(count.min(sums.len()));
        let rates: [fn(&Self) -> f64; 3] =
            [|load| load.saves_per_s, |load| load.blocked_per_s, |load| load.refused_per_s];
        for rate in rates {
            others.sort_by(|one, other| rate(one).total_cmp(&rate(other)));
            sums.extend(others.pop_if(|load| rate(load) > 0.0));
        }
        sums
    }
}

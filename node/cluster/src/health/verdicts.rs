//! Judges nodes and regions by their answers to probes, and by their own reports.
//!
//! Each is compared with its like: a node with the others of its region, and a region with the other regions. So neither a slow link
//! nor this node's own partition singles one out.

use sojourn_consensus::peers::{LinkState, RemoteRoster};
use sojourn_core::{NodeId, RegionId, timing::Timing};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// For how long a report counts: more than two of its repetitions.
const REPORT_COUNTS_FOR: Duration = Duration::from_millis(700);

/// A little more than is supported. A longer round trip is an answer that an outage has held back.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(960);

/// Whether another region can serve. The times say for how long it could not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RegionHealth {
    Up,
    /// It answers, but most of its nodes are down, isolated or stalled.
    CannotCommit(Duration),
    /// It does not answer, while another region does.
    Silent(Duration),
    /// No region answers, so this node may be the one that is cut off.
    Unknown,
}

/// What a node reports of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    Isolated,
    DiskStalled,
}

/// What is known besides the state of the links.
#[derive(Default)]
pub(super) struct Facts {
    pub lease_ms: u64,
    pub regions: BTreeMap<RegionId, RegionFacts>,
    /// The first and the last of each run of reports.
    pub problems: BTreeMap<(NodeId, Problem), (Instant, Instant)>,
    /// The same for heartbeats from nodes that owe an answer.
    pub heartbeats: BTreeMap<NodeId, (Instant, Instant)>,
    pub own_stall: Option<Instant>,
}

#[derive(Default)]
pub(super) struct RegionFacts {
    pub nodes: Vec<NodeId>,
    discovered: Option<Instant>,
    undiscovered_since: Option<Instant>,
}

impl Facts {
    pub fn note_problem(&mut self, node: NodeId, problem: Problem) {
        let now = Instant::now();
        self.problems.retain(|_, (_, last)| now - *last < REPORT_COUNTS_FOR);
        self.problems.entry((node, problem)).or_insert((now, now)).1 = now;
    }
}

impl RegionFacts {
    pub fn note_discovery(&mut self, has_answered: bool) {
        if has_answered {
            (self.discovered, self.undiscovered_since) = (Some(Instant::now()), None);
        } else {
            self.undiscovered_since.get_or_insert_with(Instant::now);
        }
    }
}

/// All that is known at one moment.
pub(super) struct Evidence<'a> {
    links: &'a BTreeMap<NodeId, LinkState>,
    facts: &'a Facts,
    now: Instant,
    pub timing: Timing,
}

impl<'a> Evidence<'a> {
    pub fn new(links: &'a BTreeMap<NodeId, LinkState>, facts: &'a Facts, stretch: f64, now: Instant) -> Self {
        let latest = |region: &RegionFacts| {
            let links = region.nodes.iter().filter_map(|node| links.get(node));
            links.max_by_key(|link| link.answered).map(|link| link.round_trip)
        };
        let round_trip = facts.regions.values().filter_map(latest).max().unwrap_or_default().min(ROUND_TRIP_MAX);
        Self { links, facts, now, timing: Timing { lease_ms: facts.lease_ms, round_trip, stretch } }
    }

    pub fn region(&self, region: RegionId) -> RegionHealth {
        let silence = self.unanswered_for(region);
        if !silence.is_zero() {
            let answers = |other: &RegionId| {
                self.unanswered_for(*other).is_zero() && self.links_of(*other).any(|link| self.outlasts(link, silence))
            };
            let is_alone = self.facts.regions.keys().any(answers);
            return if is_alone { RegionHealth::Silent(silence) } else { RegionHealth::Unknown };
        }
        let is_stalled_too = self.facts.own_stall.is_some_and(|at| self.now - at <= 3 * REPORT_COUNTS_FOR);
        let stalled_for = |node| self.reported_for(node, Problem::DiskStalled).filter(|_| !is_stalled_too);
        let nodes = self.nodes_of(region);
        // The links to its nodes begin to relay one after the other.
        let silent_for = |node| self.down_for(node).filter(|time| *time >= self.timing.region_silence());
        let unfit_for = |node| silent_for(node).or(self.reported_for(node, Problem::Isolated)).or(stalled_for(node));
        let unfit = || nodes.iter().copied().filter_map(unfit_for);
        match unfit().min() {
            Some(time) if 2 * unfit().count() > nodes.len() => RegionHealth::CannotCommit(time),
            _ => RegionHealth::Up,
        }
    }

    pub fn unanswered_for(&self, region: RegionId) -> Duration {
        let Some(facts) = self.facts.regions.get(&region) else { return Duration::ZERO };
        // One node may be down while the others have nothing to answer.
        let needed = facts.nodes.len().clamp(1, 2);
        let since = if self.links_of(region).count() < needed {
            facts.undiscovered_since
        } else {
            let mut unanswered = Vec::from_iter(self.links_of(region).filter_map(|link| link.unanswered_since));
            unanswered.sort_unstable();
            unanswered.get(needed - 1).copied()
        };
        let silence = since.map(|since| self.now - self.last_answer(region).map_or(since, |last| last.max(since)));
        silence.filter(|silence| *silence >= self.timing.region_silence()).unwrap_or_default()
    }

    pub fn last_answer(&self, region: RegionId) -> Option<Instant> {
        self.links_of(region).map(|link| link.answered).chain(self.facts.regions.get(&region)?.discovered).max()
    }

    pub fn is_avoided(&self, node: NodeId) -> bool {
        self.down_for(node).is_some() && self.siblings(node).any(|other| self.down_for(other).is_none())
    }

    fn down_for(&self, node: NodeId) -> Option<Duration> {
        let silence = |link: &LinkState| {
            link.unanswered_since.map(|since| self.now - since).filter(|time| *time >= self.timing.node_silence())
        };
        let is_alone = |time: &Duration| {
            let mut others = self.siblings(node).filter_map(|other| self.links.get(&other));
            others.any(|other| silence(other).is_none() && self.outlasts(other, *time))
        };
        self.reported_for(node, Problem::Isolated).or_else(|| silence(self.links.get(&node)?).filter(is_alone))
    }

    /// Whether a link has answered a probe that was sent after a silence elsewhere began.
    fn outlasts(&self, link: &LinkState, silence: Duration) -> bool {
        self.now - link.answered + self.timing.round_trip < silence
    }

    fn reported_for(&self, node: NodeId, problem: Problem) -> Option<Duration> {
        let (first, last) = self.facts.problems.get(&(node, problem))?;
        (self.now - *last < REPORT_COUNTS_FOR).then(|| self.now - *first)
    }

    fn nodes_of(&self, region: RegionId) -> &[NodeId] {
        self.facts.regions.get(&region).map_or(&[], |facts| &facts.nodes)
    }

    fn links_of(&self, region: RegionId) -> impl Iterator<Item = &LinkState> {
        self.nodes_of(region).iter().filter_map(|node| self.links.get(node))
    }

    fn siblings(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let nodes = RemoteRoster::region_of(node).into_iter().flat_map(|region| self.nodes_of(region));
        nodes.copied().filter(move |other| *other != node)
    }
}

//! The settings and the fault of one run. The timeline is fixed beforehand, so the oracles are pure functions of it.

use clap::ValueEnum;
use rand::{RngExt, rngs::StdRng};
use sojourn_core::{
    lease::LEASE_MS_DEFAULT,
    logins::Eviction,
    policy::{Consistency, LogoutAck},
};
use std::{fmt, ops::Range, time::Duration};

pub const REGIONS: [&str; 3] = ["na", "eu", "apac"];
pub const NODES_PER_REGION: usize = 3;

/// The longest one-way delay that is supported.
pub const DELAY_MAX: Duration = Duration::from_millis(400);

pub const DEFAULT_LEASE: Duration = Duration::from_millis(LEASE_MS_DEFAULT);

/// That of upgraded clusters.
pub const LONG_LEASE: Duration = seconds(10);

pub const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// What goes wrong in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// Nothing, for a minute.
    None,
    /// One node's process is killed.
    NodeKilled,
    /// One node stops answering, like a lost machine.
    NodeFrozen,
    /// One node's process is paused for 4 s, as by a live migration of its machine.
    NodePaused,
    /// All links between regions slow down to 400 ms one way.
    DelayJump,
    /// A region is frozen for 2 s.
    BriefPause,
    /// A region is partitioned for 2 s.
    BriefPartition,
    /// A region is partitioned for 5 s, so it is failed over, but its users only wait.
    ShortOutage,
    /// All nodes of a region are killed.
    RegionKilled,
    /// All nodes of a region stop answering.
    RegionFrozen,
    /// A region reaches no other one.
    RegionPartitioned,
    /// Two of a region's three nodes are killed.
    NoQuorum,
    /// No disk of a region completes a sync.
    StalledDisks,
    /// A region is partitioned for four seconds out of six.
    Flapping,
    /// A region is killed, returns, and stays healthy for minutes.
    RegionReturns,
    /// A region is killed, returns, and is killed again before its failback.
    SecondDeath,
    /// A region is killed long after the lease was shortened.
    ShorterLease,
    /// The link between two regions is cut, so the third has to relay.
    LinkCut,
    /// The same in one direction.
    LinkCutOneWay,
    /// The same link is cut and healed every few seconds.
    LinkFlapping,
    /// One node loses the others of its region, but not the other regions.
    NodeIsolated,
    /// The link between two nodes of a region is cut.
    LocalLinkCut,
    /// A region can send, but receives nothing.
    CannotReceive,
    /// Each sync in a region takes 5 s.
    SlowDisks,
    /// A region's firewall forgets its connections.
    Firewall,
    /// Links are limited to 100 kB/s, and a region writes what takes them about 5 s.
    Congestion,
}

impl Fault {
    /// How soon the region has to be failed over with the default lease; `None` if it must not be.
    fn failover_within(self) -> Option<Duration> {
        match self {
            Self::None | Self::NodeKilled | Self::NodeFrozen | Self::NodePaused | Self::DelayJump => None,
            Self::BriefPause | Self::BriefPartition | Self::NodeIsolated | Self::LocalLinkCut => None,
            Self::LinkCut | Self::LinkCutOneWay | Self::LinkFlapping | Self::Firewall | Self::Congestion => None,
            Self::RegionKilled | Self::RegionFrozen | Self::RegionPartitioned => Some(seconds(5)),
            Self::RegionReturns | Self::SecondDeath | Self::ShorterLease | Self::ShortOutage => Some(seconds(5)),
            Self::CannotReceive => Some(seconds(8)),
            Self::NoQuorum | Self::StalledDisks | Self::SlowDisks => Some(seconds(15)),
            Self::Flapping => Some(seconds(60)),
        }
    }

    /// Whether the region still answers, at least at times, but cannot be used.
    pub fn is_partial(self) -> bool {
        matches!(self, Self::NoQuorum | Self::StalledDisks | Self::SlowDisks | Self::CannotReceive | Self::Flapping)
    }

    /// Whether the region loses its links to the others, and goes on running.
    pub fn is_partition(self) -> bool {
        matches!(self, Self::BriefPartition | Self::ShortOutage | Self::RegionPartitioned | Self::Flapping)
    }

    pub fn is_of_one_link(self) -> bool {
        matches!(self, Self::LinkCut | Self::LinkCutOneWay | Self::LinkFlapping)
    }

    pub fn is_of_one_node(self) -> bool {
        matches!(self, Self::NodeKilled | Self::NodeFrozen | Self::NodePaused | Self::NodeIsolated | Self::LocalLinkCut)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Node {
    pub region: usize,
    pub machine: usize,
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", REGIONS[self.region], self.machine + 1)
    }
}

/// The drawn settings of the namespace whose sessions have users.
#[derive(Clone, Copy, Debug)]
pub struct LoginSettings {
    pub eviction: Eviction,
    pub logout_ack: LogoutAck,
}

#[derive(Clone, Debug)]
pub struct Scenario {
    pub consistency: Consistency,
    pub is_ack_geo: bool,
    /// Between regions, one way.
    pub delay: Duration,
    /// The region whose links have that delay, if the link between the other two has only a quarter of it.
    pub far_region: Option<usize>,
    pub shards: u32,
    pub lease: Duration,
    pub is_rehoming: bool,
    /// `None` if there is no such namespace.
    pub logins: Option<LoginSettings>,
    /// Whether the cluster began with one region, whose operator configured the namespace then.
    pub has_grown: bool,
    /// Whether a script fails the victim over, as an operator would.
    pub has_planned_failover: bool,
    pub fault: Fault,
    pub fault_at: Duration,
    /// When [`Self::second_victim`] is killed, if it is.
    pub second_fault_at: Option<Duration>,
    /// Whether a lasting fault ends before the run does.
    pub heals: bool,
    /// How long the fault lasts, if a script decides that.
    pub lasts: Option<Duration>,
    /// The node that fails, alone or with others of its region.
    pub victim: Node,
    /// Whether that has to be the control group's leader, which it is in half of the runs otherwise.
    pub hits_control_leader: bool,
    /// The control group's leader before the fault.
    pub control_leader: Node,
}

impl Scenario {
    /// Mostly the defaults of a new cluster. Each setting is drawn independently.
    pub fn draw(fault: Option<Fault>, rng: &mut StdRng) -> Self {
        let faults = Fault::value_variants();
        let fault = fault.unwrap_or(faults[rng.random_range(0..faults.len())]);
        Self {
            consistency: match rng.random_range(0..8) {
                0 => Consistency::Bounded,
                1 => Consistency::Local,
                _ => Consistency::Strong,
            },
            is_ack_geo: rng.random_ratio(1, 5),
            delay: Duration::from_millis(match fault {
                _ if fault.is_of_one_node() && rng.random() => 250,
                _ if fault.is_of_one_link() && rng.random() => 150,
                _ => 80,
            }),
            shards: rng.random_range(1..=2),
            fault,
            fault_at: Duration::from_millis(rng.random_range(8_000..12_000)),
            heals: rng.random(),
            lasts: None,
            hits_control_leader: false,
            far_region: None,
            lease: DEFAULT_LEASE,
            is_rehoming: false,
            logins: None,
            has_grown: false,
            has_planned_failover: false,
            second_fault_at: None,
            victim: Node { region: rng.random_range(0..REGIONS.len()), machine: rng.random_range(0..NODES_PER_REGION) },
            control_leader: Node::default(),
        }
    }

    /// Draws what scripted runs do not expect.
    pub fn with_variations(self, rng: &mut StdRng) -> Self {
        // The timelines of these assume the default.
        let is_lease_fixed =
            matches!(self.fault, Fault::Flapping | Fault::SecondDeath | Fault::ShorterLease | Fault::ShortOutage);
        let second_fault_at = self.fault_at - seconds(3) + Duration::from_millis(rng.random_range(0..12_000));
        let drawn = Self {
            lease: if rng.random_ratio(1, 4) && !is_lease_fixed { LONG_LEASE } else { DEFAULT_LEASE },
            is_rehoming: rng.random_ratio(1, 3),
            second_fault_at: rng.random_ratio(1, 5).then_some(second_fault_at),
            far_region: rng.random_ratio(1, 3).then(|| rng.random_range(0..REGIONS.len())),
            // Nobody chooses its consistency, so it has to get the default.
            has_grown: rng.random_ratio(1, 3) && self.consistency == Consistency::Strong,
            logins: Some(LoginSettings {
                eviction: if rng.random() { Eviction::LeastRecentlyUsed } else { Eviction::Oldest },
                logout_ack: if rng.random() { LogoutAck::Users } else { LogoutAck::Geo },
            }),
            ..self
        };
        // Rehoming is a default too.
        Self { is_rehoming: drawn.is_rehoming || drawn.has_grown, ..drawn }
    }

    /// How soon the victim's region has to be failed over; `None` if it must not be.
    pub fn failover_within(&self) -> Option<Duration> {
        // A region whose disks stall keeps its lease while it is judged.
        let leases = if matches!(self.fault, Fault::StalledDisks | Fault::SlowDisks) { 2.1 } else { 1.1 };
        let within = self.fault.failover_within()? + (self.lease - DEFAULT_LEASE).mul_f64(leases);
        // The second victim may lead a shard of the successor, or the control group.
        let meets_second = self.second_fault_at.is_some_and(|at| at < self.fault_at + within);
        Some(within + if meets_second { seconds(3) } else { Duration::ZERO })
    }

    /// The documented deadline of a request.
    pub fn deadline(&self) -> Duration {
        self.lease + seconds(6)
    }

    /// A node of the region that is neither the victim's nor [`Self::healthy_region`].
    pub fn second_victim(&self) -> Node {
        Node { region: (self.victim.region + 2) % REGIONS.len(), ..self.victim }
    }

    /// When the fault is active, and when the workload ends, in seconds after `fault_at`.
    fn timeline(&self) -> (&'static [(u64, u64)], u64) {
        const NEVER: u64 = 1_000;
        match self.fault {
            Fault::None => (&[], 50),
            Fault::NodeKilled | Fault::NodeFrozen => (&[(0, NEVER)], 25),
            Fault::NodeIsolated | Fault::LocalLinkCut => (&[(0, 20)], 25),
            Fault::DelayJump | Fault::LinkCut | Fault::LinkCutOneWay => (&[(0, 20)], 25),
            Fault::BriefPause | Fault::BriefPartition => (&[(0, 2)], 15),
            Fault::NodePaused => (&[(0, 4)], 15),
            Fault::ShortOutage => (&[(0, 5)], 20),
            Fault::Firewall => (&[(0, 1)], 15),
            Fault::Congestion => (&[(0, 8)], 15),
            Fault::Flapping | Fault::LinkFlapping => (&[(0, 70)], 70),
            Fault::RegionReturns => (&[(0, 20)], 160),
            Fault::SecondDeath => (&[(0, 20), (35, NEVER)], 50),
            _lasting if self.heals => (&[(0, 30)], 50),
            _lasting => (&[(0, NEVER)], 35),
        }
    }

    /// The periods in which the fault is active.
    pub fn outages(&self) -> impl Iterator<Item = Range<Duration>> {
        self.timeline()
            .0
            .iter()
            .map(|(from, until)| self.fault_at + seconds(*from)..self.fault_at + self.lasts.unwrap_or(seconds(*until)))
    }

    /// The last of them that has begun by `time`.
    pub fn outage_before(&self, time: Duration) -> Option<Range<Duration>> {
        self.outages().filter(|outage| outage.start <= time).last()
    }

    pub fn end(&self) -> Duration {
        self.fault_at + self.lasts.map_or(seconds(self.timeline().1), |length| length + seconds(8))
    }

    /// Whether a failover may have undone acknowledged writes of the victim's sessions by `time`.
    pub fn may_have_lost_writes(&self, time: Duration) -> bool {
        !self.is_ack_geo && self.fault.failover_within().is_some() && time >= self.fault_at
    }

    /// A region that the fault leaves alone, or the other end of a cut link.
    pub fn healthy_region(&self) -> usize {
        (self.victim.region + 1) % REGIONS.len()
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { consistency, is_ack_geo, delay, fault, fault_at, victim, control_leader, .. } = self;
        let ack = if *is_ack_geo { "geo" } else { "local" };
        write!(
            f,
            "{fault} of {victim} at {fault_at:.2?}; {consistency:?}, ack {ack}, {delay:?}, leader {control_leader}"
        )?;
        write!(f, ", lease {:?}{}", self.lease, if self.is_rehoming { ", rehoming" } else { "" })?;
        f.write_str(if self.has_grown { ", grown from one region" } else { "" })?;
        self.logins.map_or(Ok(()), |it| write!(f, ", evicts {:?}, logout ack {:?}", it.eviction, it.logout_ack))?;
        self.far_region.map_or(Ok(()), |far| write!(f, ", {} is far", REGIONS[far]))?;
        self.second_fault_at.map_or(Ok(()), |at| write!(f, "; {} killed at {at:.2?}", self.second_victim()))
    }
}

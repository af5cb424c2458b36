//! The availability oracle: every error, and every wait beyond the cost table, needs a fault that affects the request's keys.
//! `docs/internals/testing.md` has the contract as a table.

use super::{
    changes::LastChanges,
    cluster::JITTER,
    finding::Symptom,
    request::{Exposure, Home, Operation, Request},
    scenario::{DELAY_MAX, Fault, Scenario, seconds},
};
use sojourn_core::policy::Consistency;
use std::{ops::Range, time::Duration};

/// For the work within regions. Less than a round trip, so that one too many is noticed.
const LOCAL_WORK: Duration = Duration::from_millis(120);

/// A move is committed by a periodic task.
const MOVE_COMMIT: Duration = Duration::from_millis(200);

/// A node measures a deadline with its own clock.
const CLOCK_DRIFT: Duration = Duration::from_millis(10);

/// One shard election.
const ELECTION: Duration = seconds(2);

/// How soon all nodes relay around a cut link, beside three round trips.
const RELAYED: Duration = Duration::from_millis(500);

/// With a longer round trip, a reader's lease can end before its renewal arrives.
const RENEWED_IN_TIME_MAX: Duration = Duration::from_millis(500);

/// The round trips of a move that a request meets, and of the way to its new home.
const REHOMING: u32 = 3;

/// The longest documented wait for the key leases of an unreachable region.
const KEY_LEASES: Duration = Duration::from_millis(3_200);

/// How long a region that returns may take to start and to catch up.
const CATCH_UP: Duration = seconds(15);

/// How soon after that it is local again.
const FAILBACK: Duration = seconds(120);

/// How long it has to be healthy first.
const HOLD_OFF: Duration = seconds(30);

/// The documented wait during a failback or a planned failover.
const FAILBACK_WAIT: Duration = seconds(4);

/// How long a silent region may hold up a shared connection, beyond the usual round trips of those in line.
const BLOCKED_MAX: Duration = seconds(1);

/// Part of the error for a late save.
pub const DESTROYED: &str = "was destroyed";

/// What a fault excuses.
#[derive(Default)]
struct Allowance {
    round_trips: u32,
    wait: Duration,
    error: bool,
}

const ANYTHING: Allowance = Allowance { round_trips: 0, wait: seconds(3_600), error: true };

impl Allowance {
    fn and(self, other: Self) -> Self {
        Self {
            round_trips: self.round_trips + other.round_trips,
            wait: self.wait + other.wait,
            error: self.error || other.error,
        }
    }
}

pub fn judge<'a>(scenario: &Scenario, request: &'a Request, changes: LastChanges) -> Option<Symptom<'a>> {
    let (exposure, outage) = (request.exposure(scenario), scenario.outage_before(request.ended));
    let round_trip = round_trip(scenario, request);
    let allowed = outage.as_ref().map(|outage| allowance(scenario, request, outage, changes)).unwrap_or_default();
    let allowed = allowed.and(of_second_fault(scenario, request, changes)).and(of_rehoming(scenario, request));
    let is_handed_over = scenario.has_planned_failover && follows(request, changes.primary);
    let allowed = allowed.and(Allowance { wait: FAILBACK_WAIT * u32::from(is_handed_over), ..Allowance::default() });
    let work = LOCAL_WORK + if request.operation == Operation::Move { MOVE_COMMIT } else { Duration::ZERO };
    let budget = work + round_trip * (request.round_trips(scenario) + allowed.round_trips) + allowed.wait;
    // Only a save that has waited can be late, and only a fault makes it wait.
    let may_seem_late = request.operation == Operation::RefillElsewhere && outage.is_some();
    let may_fail = allowed.error || may_seem_late && request.failed_with(DESTROYED);
    if request.error.is_some() && !may_fail || request.ended - request.first_in_line > budget {
        return Some(Symptom::Unserved(request, exposure));
    }
    let loses_node = scenario.fault.is_of_one_node() || scenario.second_fault_at.is_some();
    let election = if loses_node && follows(request, changes.leader) { ELECTION } else { Duration::ZERO };
    // A failback fails no request, so one that waits for it holds up those behind it.
    let meets_failback = outage.as_ref().is_some_and(|outage| meets_failback(request, outage, changes));
    let failback = if meets_failback { FAILBACK_WAIT } else { Duration::ZERO };
    let in_line = round_trip * (4 + REHOMING * u32::from(scenario.is_rehoming));
    // So does a write that waits for a backlog: its region is not silent.
    let backlog = outage.filter(|_| scenario.fault == Fault::Congestion && scenario.is_ack_geo);
    let backlog = backlog.map_or(Duration::ZERO, |outage| outage.end.saturating_sub(request.sent));
    let is_blocked = request.first_in_line - request.sent > failback.max(backlog).max(BLOCKED_MAX + election + in_line);
    (is_blocked && request.is_multiplexed && exposure == Exposure::Unrelated).then_some(Symptom::BlockedConnection)
}

/// Whether a request has met a change, or the key leases from before it.
fn follows(request: &Request, change: Option<Duration>) -> bool {
    change.is_some_and(|at| request.sent < at + KEY_LEASES)
}

fn meets_failback(request: &Request, outage: &Range<Duration>, changes: LastChanges) -> bool {
    request.ended > outage.end + HOLD_OFF && follows(request, changes.primary)
}

/// Whether a request has failed rather than hold up the others of its connection.
fn has_given_way(request: &Request) -> bool {
    let is_in_doubt = request.failed_with("INDOUBT") && !request.failed_with("durable in its own region");
    request.is_multiplexed && (request.failed_with("CLUSTERDOWN") || is_in_doubt)
}

fn of_rehoming(scenario: &Scenario, request: &Request) -> Allowance {
    match request.may_be_rehomed(scenario) {
        true => Allowance { round_trips: REHOMING + u32::from(scenario.is_ack_geo), wait: MOVE_COMMIT, error: false },
        false => Allowance::default(),
    }
}

/// While another region is in trouble, even a logout at home needs that of the second victim.
fn of_second_fault(scenario: &Scenario, request: &Request, changes: LastChanges) -> Allowance {
    let victim = scenario.second_victim();
    let is_local = request.round_trips(scenario) == 0 && !request.may_use_replicas(scenario);
    match scenario.second_fault_at.filter(|at| *at <= request.ended) {
        Some(_) if request.node == victim => ANYTHING,
        Some(at) if request.node.region == victim.region || !is_local => {
            let alone = of_lost_node(scenario, request, at, changes);
            let meets_both = alone.round_trips > 0 && scenario.outage_before(request.ended).is_some();
            // A new leader cannot recall key leases from a region that is unreachable, and waits them out.
            let together = Allowance { round_trips: 0, wait: KEY_LEASES, error: has_given_way(request) };
            if meets_both { alone.and(together) } else { alone }
        }
        Some(_) | None => Allowance::default(),
    }
}

/// A new leader recalls the key leases of its predecessor, also when leaders are rebalanced later.
fn of_lost_node(scenario: &Scenario, request: &Request, lost: Duration, changes: LastChanges) -> Allowance {
    if !follows(request, changes.leader.max(Some(lost))) {
        return Allowance::default();
    }
    // Until its replicas are fresh, it also looks up new keys.
    let lookup = u32::from(request.operation == Operation::Login);
    // A request that the change interrupts starts over.
    let round_trips = 2 + lookup + request.round_trips(scenario);
    Allowance { round_trips, wait: (lost + ELECTION).saturating_sub(request.first_in_line), error: false }
}

/// The longest WAN round trip while a request was in flight.
fn round_trip(scenario: &Scenario, request: &Request) -> Duration {
    // Frames that were sent before the delay fell are still on their way.
    let is_delayed = |outage: Range<Duration>| request.sent < outage.end + 2 * DELAY_MAX;
    let is_delayed = scenario.outage_before(request.ended).is_some_and(is_delayed);
    match scenario.fault {
        Fault::DelayJump if is_delayed => 2 * (JITTER + DELAY_MAX),
        // The relay is kept for some seconds after the link has healed.
        fault if fault.is_of_one_link() && request.ended > scenario.fault_at => 4 * (JITTER + scenario.delay),
        _ => 2 * (JITTER + scenario.delay),
    }
}

fn allowance(scenario: &Scenario, request: &Request, outage: &Range<Duration>, changes: LastChanges) -> Allowance {
    let exposure = request.exposure(scenario);
    let left_until = |time: Duration| time.saturating_sub(request.first_in_line);
    match (scenario.fault, scenario.failover_within()) {
        // Replicas and read leases grow too old on the way, so what they answer otherwise is forwarded.
        (Fault::DelayJump, _) => {
            Allowance { round_trips: request.may_use_replicas(scenario).into(), ..Allowance::default() }
        }
        (Fault::Congestion, _) => of_congestion(scenario, request, outage),
        (fault, _) if fault.is_of_one_link() => of_cut_link(scenario, request, outage, changes),
        // A new leader or primary recalls all read leases.
        _ if exposure == Exposure::Unrelated => {
            let is_leased = request.operation == Operation::RepeatedRead && scenario.consistency == Consistency::Strong;
            let is_recalled = is_leased && follows(request, changes.leader.max(changes.primary));
            Allowance { round_trips: is_recalled.into(), ..Allowance::default() }
        }
        (Fault::NodeKilled | Fault::NodeFrozen | Fault::NodePaused | Fault::NodeIsolated, _)
            if request.node == scenario.victim && request.sent < outage.end + ELECTION =>
        {
            ANYTHING
        }
        (fault, _) if fault.is_of_one_node() => of_lost_node(scenario, request, outage.start, changes),
        (_, Some(within)) => of_lost_region(scenario, request, changes, (outage, within)),
        (_brief, None) if request.sent > outage.end + ELECTION + KEY_LEASES => Allowance::default(),
        (_brief, None) => Allowance {
            round_trips: 2,
            wait: left_until(outage.end + ELECTION),
            error: has_given_way(request) && exposure != Exposure::Inside,
        },
    }
}

/// Only what travels in a stream waits for the backlog: moves, and the writes of `ack = geo`. Logouts overtake it.
fn of_congestion(scenario: &Scenario, request: &Request, outage: &Range<Duration>) -> Allowance {
    let is_of_victim = matches!(request.exposure(scenario), Exposure::Inside | Exposure::Dependent);
    let is_streamed = scenario.is_ack_geo || request.home == Home::Anywhere || request.may_be_rehomed(scenario);
    let round_trips = request.may_use_replicas(scenario).into();
    match request.operation {
        _ if request.sent > outage.end => Allowance::default(),
        _ if is_of_victim && is_streamed => {
            Allowance { round_trips, wait: outage.end - request.sent, error: request.is_multiplexed }
        }
        Operation::Logout if is_of_victim => Allowance { round_trips: 2, wait: seconds(2), error: false },
        _ => Allowance { round_trips, ..Allowance::default() },
    }
}

fn of_cut_link(scenario: &Scenario, request: &Request, outage: &Range<Duration>, changes: LastChanges) -> Allowance {
    let relayed = RELAYED + 6 * scenario.delay;
    // Cuts that are too brief to start a lasting relay each cost the same wait, and a request can meet two.
    let cut = changes.cut.map_or(outage.start, |cut| cut.max(request.first_in_line));
    let are_replicas_late = request.sent < cut + 2 * relayed || round_trip(scenario, request) > RENEWED_IN_TIME_MAX;
    let round_trips = u32::from(request.may_use_replicas(scenario) && are_replicas_late);
    let is_local = round_trips + request.round_trips(scenario) == 0;
    let wait = if is_local { Duration::ZERO } else { (cut + relayed).saturating_sub(request.first_in_line) };
    Allowance { round_trips, wait, error: false }
}

/// Whether a request is that of a user at home with a connection of their own, in an outage that must cause no error.
fn only_waits(scenario: &Scenario, request: &Request) -> bool {
    let is_at_home = request.home == Home::In(request.node.region) && !request.is_multiplexed;
    is_at_home && scenario.fault == Fault::ShortOutage && scenario.second_fault_at.is_none()
}

fn of_lost_region(
    scenario: &Scenario,
    request: &Request,
    changes: LastChanges,
    (outage, failover_within): (&Range<Duration>, Duration),
) -> Allowance {
    let (failed_over, caught_up) = (outage.start + failover_within, outage.end + CATCH_UP);
    let (is_failing_over, exposure) = (request.sent < failed_over, request.exposure(scenario));
    // In `bounded`, lookups need all primaries.
    let needs_successor = exposure == Exposure::Dependent || scenario.consistency == Consistency::Bounded;
    let left_until = |time: Duration| time.saturating_sub(request.first_in_line);
    match exposure {
        _ if request.sent > caught_up + FAILBACK => Allowance::default(),
        Exposure::Inside if request.sent < caught_up => Allowance { error: !only_waits(scenario, request), ..ANYTHING },
        _ if meets_failback(request, outage, changes) => {
            Allowance { round_trips: 2, wait: FAILBACK_WAIT, error: false }
        }
        // Its requests go to the acting primary, whose key leases it has to get or give up.
        Exposure::Inside => Allowance { round_trips: 2, ..Allowance::default() },
        _ if is_failing_over => Allowance {
            round_trips: 1,
            wait: match needs_successor {
                true => (failed_over - request.sent).clamp(KEY_LEASES, scenario.deadline()),
                false => KEY_LEASES,
            },
            error: has_given_way(request)
                || needs_successor && request.ended - request.sent + CLOCK_DRIFT >= scenario.deadline()
                || request.failed_with("no such key") && scenario.may_have_lost_writes(request.ended),
        },
        // The successor has inherited key leases, and a region that flaps keeps getting new ones.
        _ if request.sent < failed_over + KEY_LEASES || scenario.fault == Fault::Flapping => {
            // A shared connection does not wait for a silent region.
            let may_meet_silence = scenario.fault == Fault::Flapping && exposure == Exposure::Coordinating;
            Allowance { round_trips: 1, wait: KEY_LEASES, error: has_given_way(request) && may_meet_silence }
        }
        // The returning region is asked again, and its new leaders recall their predecessors' key leases.
        _ if request.ended > outage.end && request.sent < caught_up => {
            Allowance { round_trips: 2, wait: left_until(outage.end + ELECTION + KEY_LEASES), error: false }
        }
        // The returning region's users now share their keys with the acting primary.
        Exposure::Dependent if request.ended > outage.end => Allowance { round_trips: 1, ..Allowance::default() },
        _ => Allowance::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::availability::scenario::Node;

    /// eu has the fault from second 10 on.
    fn scenario(fault: Fault) -> Scenario {
        Scenario {
            consistency: Consistency::Strong,
            is_ack_geo: false,
            delay: Duration::from_millis(80),
            shards: 1,
            fault_at: seconds(10),
            heals: false,
            victim: Node { region: 1, machine: 0 },
            ..Scenario::draw(Some(fault), &mut rand::SeedableRng::seed_from_u64(1))
        }
    }

    /// Whether a read in na of a session of `home` passes, if it is sent at `second`.
    fn passes(fault: Fault, home: usize, second: u64, (took_ms, error): (u64, Option<&str>)) -> bool {
        let request = Request {
            ended: seconds(second) + Duration::from_millis(took_ms),
            error: error.map(str::to_owned),
            ..Request::new(Operation::Read, Home::In(home), Node::default(), seconds(second))
        };
        judge(&scenario(fault), &request, LastChanges::default()).is_none()
    }

    #[test]
    fn one_round_trip_too_many_is_noticed() {
        assert!(passes(Fault::None, 0, 11, (5, None)) && !passes(Fault::None, 0, 11, (160, None)));
        assert!(passes(Fault::None, 1, 11, (170, None)) && !passes(Fault::None, 1, 11, (320, None)));
    }

    #[test]
    fn a_fault_excuses_only_its_own_keys_and_only_until_the_failover() {
        let (waited, failed) = ((4_000, None), (1, Some("CLUSTERDOWN")));
        assert_eq!([0, 1, 2].map(|home| passes(Fault::RegionKilled, home, 11, waited)), [false, true, false]);
        assert!(!passes(Fault::RegionKilled, 1, 11, failed), "it has to wait");
        assert_eq!(
            [0, 11, 26].map(|second| passes(Fault::NoQuorum, 1, second, (9_000, failed.1))),
            [false, true, false]
        );
        assert!(!passes(Fault::NoQuorum, 1, 11, failed), "it has to wait until its deadline");
    }

    #[test]
    fn only_a_failback_may_hold_up_a_shared_connection_for_seconds() {
        let passes = |(second, in_line): (u64, u64)| {
            let ended = seconds(second + in_line);
            let read = Request::new(Operation::Read, Home::In(0), Node::default(), seconds(second));
            judge(
                &scenario(Fault::RegionReturns),
                &Request { first_in_line: ended, ended, is_multiplexed: true, ..read },
                LastChanges { primary: Some(seconds(63).min(ended)), ..LastChanges::default() },
            )
            .is_none()
        };
        assert_eq!([(11, 3), (62, 3), (62, 5), (70, 3)].map(passes), [false, true, false, false]);
    }
}

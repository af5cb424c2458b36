//! Decides whether a client's request that could not be served is retried, waits or fails.
//!
//! One error can log a user out, so a request waits until its deadline for anything that will end without an operator.

use crate::{
    lease::Connectivity,
    timing::{HICCUP, RECONNECT, Timing},
};
use std::time::Duration;

/// How often a request is retried while its node is cut off. Its shard's leader may be better connected.
const CUT_OFF_RETRY_EVERY: Duration = Duration::from_millis(500);

/// Why a request was not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Nothing that a network can cause.
    Refusal,
    /// Something that needs an operator, or a region's return.
    Lasting,
    /// An outage that a failover is about to end, or has just ended.
    Outage,
    /// No outage explains it. It may be too early to know, or there may be an election.
    Transient,
}

/// How the known outages of other regions concern a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exposure {
    /// There are none.
    None,
    /// It may need a region that has one.
    Possible,
    /// Its keys are unknown here, and their lookup has to wait for such a region.
    Lookup,
    /// Its keys have no usable primary.
    Primary,
}

/// What else uses a request's connection. Replies are ordered, so a wait stalls all its users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// Nothing, or a failback is in progress, which is too short to fail anybody.
    Alone,
    /// Other users' requests.
    Shared,
    /// The same, and an earlier request has already stalled them in vain.
    Stalled,
}

/// What is known of a request's client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// It waits for the reply.
    Waiting,
    /// It may have moved on: the request was sent before a process pause, or has queued behind one that waited in vain.
    Overdue,
    /// It has hung up.
    Gone,
}

/// A request, and the health of the cluster as its node sees it.
#[derive(Clone, Copy, Debug)]
pub struct Situation {
    /// The limits.
    pub timing: Timing,
    /// That of the request's own node.
    pub connectivity: Connectivity,
    /// See [`Exposure`].
    pub exposure: Exposure,
    /// See [`Sharing`].
    pub sharing: Sharing,
    /// See [`Client`].
    pub client: Client,
    /// The time since the request arrived.
    pub age: Duration,
    /// The time since its errors first had their present cause.
    pub failing_for: Duration,
    /// The time since its last attempt ended.
    pub idle_for: Duration,
}

/// What happens next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Another attempt may succeed.
    Retry,
    /// Not yet.
    Wait,
    /// The client gets the error.
    Fail,
    /// The same, for the sake of the other users of its connection.
    GiveWay,
}

impl Situation {
    /// Whether the request waits for its own region to reconnect. All users of its connection have to then.
    pub fn awaits_own_region(&self) -> bool {
        self.connectivity != Connectivity::Connected && self.client == Client::Waiting
    }

    /// The age at which the request fails.
    pub fn deadline(&self) -> Duration {
        match self.connectivity {
            Connectivity::Connected => self.timing.request(),
            // The failover that it waits for makes grantors refuse heartbeats for a moment.
            Connectivity::Interrupted | Connectivity::Recovering if self.exposure == Exposure::Primary => {
                self.timing.request()
            }
            Connectivity::Interrupted | Connectivity::Recovering | Connectivity::Isolated => RECONNECT,
        }
    }

    /// The step after an attempt has failed.
    pub fn decide(&self, cause: Cause) -> Decision {
        if cause == Cause::Refusal || self.client == Client::Gone || self.age >= self.deadline() {
            return Decision::Fail;
        }
        let (is_cut_off, lacks_primary) = (self.connectivity.is_cut_off(), self.exposure == Exposure::Primary);
        // A node that was cut off knows too little of the others to tell what will last.
        if !self.awaits_own_region() {
            if self.stalls_others() && (cause == Cause::Outage || lacks_primary) {
                return Decision::GiveWay;
            }
            let is_hurried = is_cut_off || cause == Cause::Transient && self.sharing != Sharing::Alone;
            if cause == Cause::Lasting || is_hurried && self.failing_for >= HICCUP {
                return Decision::Fail;
            }
        }
        if lacks_primary || is_cut_off && self.idle_for < CUT_OFF_RETRY_EVERY {
            Decision::Wait
        } else {
            Decision::Retry
        }
    }

    /// Whether an outage makes it useless to wait for the end of an attempt that has taken so long.
    pub fn interrupts(&self, attempt: Duration) -> bool {
        self.exposure == Exposure::Primary && attempt > self.timing.usual_request() || self.stalls_others()
    }

    fn stalls_others(&self) -> bool {
        let is_late = self.exposure != Exposure::None && self.age > self.timing.usual_request();
        match self.sharing {
            _ if self.awaits_own_region() => false,
            Sharing::Alone => false,
            Sharing::Shared => is_late,
            Sharing::Stalled => is_late || self.exposure >= Exposure::Lookup,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Decision::*, *};

    fn after(ms: u64, exposure: Exposure) -> Situation {
        let age = Duration::from_millis(ms);
        Situation {
            timing: Timing { lease_ms: 3_000, round_trip: Duration::from_millis(160), stretch: 1.0 },
            connectivity: Connectivity::Connected,
            exposure,
            sharing: Sharing::Alone,
            client: Client::Waiting,
            age,
            failing_for: age,
            idle_for: Duration::ZERO,
        }
    }

    #[test]
    fn a_request_fails_early_only_if_waiting_cannot_help() {
        let causes = [Cause::Refusal, Cause::Lasting, Cause::Outage, Cause::Transient];
        let decisions = |situation: Situation| causes.map(|cause| situation.decide(cause));
        assert_eq!(decisions(after(8_900, Exposure::None)), [Fail, Fail, Retry, Retry]);
        assert_eq!(decisions(after(8_900, Exposure::Primary)), [Fail, Fail, Wait, Wait]);
        assert_eq!(decisions(after(9_000, Exposure::Primary)), [Fail; 4]);
        assert_eq!(decisions(Situation { client: Client::Gone, ..after(0, Exposure::Primary) }), [Fail; 4]);
    }

    #[test]
    fn a_late_heartbeat_does_not_shorten_the_wait_for_a_failover() {
        let mut waiting = Situation { connectivity: Connectivity::Interrupted, ..after(12_000, Exposure::Primary) };
        waiting.timing.lease_ms = 10_000;
        assert_eq!(waiting.decide(Cause::Outage), Wait);
        assert_eq!(Situation { connectivity: Connectivity::Isolated, ..waiting }.decide(Cause::Outage), Fail);
    }

    #[test]
    fn a_shared_connection_is_stalled_once_and_briefly() {
        let decide = |sharing, ms, exposure, cause| Situation { sharing, ..after(ms, exposure) }.decide(cause);
        assert_eq!([500, 600].map(|ms| decide(Sharing::Shared, ms, Exposure::Primary, Cause::Outage)), [Wait, GiveWay]);
        assert_eq!([900, 1_000].map(|ms| decide(Sharing::Shared, ms, Exposure::None, Cause::Transient)), [Retry, Fail]);
        let at_once = |exposure| decide(Sharing::Stalled, 0, exposure, Cause::Outage);
        assert_eq!([Exposure::Possible, Exposure::Lookup].map(at_once), [Retry, GiveWay]);
    }

    #[test]
    fn everybody_waits_for_their_own_region_unless_they_may_have_left() {
        let (connectivity, sharing) = (Connectivity::Interrupted, Sharing::Stalled);
        let cut_off = Situation { connectivity, sharing, ..after(5_000, Exposure::None) };
        assert_eq!(cut_off.decide(Cause::Lasting), Wait);
        assert_eq!(Situation { idle_for: CUT_OFF_RETRY_EVERY, ..cut_off }.decide(Cause::Lasting), Retry);
        assert_eq!(Situation { client: Client::Overdue, ..cut_off }.decide(Cause::Outage), Fail);
    }
}

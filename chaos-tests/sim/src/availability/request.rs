//! A request as the contract sees it: what it may cost, and which regions it needs.

use super::scenario::{Node, Scenario};
use sojourn_core::policy::Consistency::{Bounded, Local, Strong};
use std::time::Duration;

/// The rows of the cost table in `docs/reference/consistency.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Reads a key that no other region uses at the same time.
    Read,
    /// The same for a key that this region has read within the last second, and that nobody writes.
    RepeatedRead,
    /// Writes a key that no other region uses at the same time.
    Write,
    /// Reads a key that other regions use too.
    SharedRead,
    /// Writes one.
    SharedWrite,
    /// Reads a key that no region has.
    Lookup,
    /// Reads several keys at one moment. Another region's primary does that in a log entry.
    Snapshot,
    /// A plain `SET` of a new key.
    Login,
    /// Another write of a new key.
    Create,
    /// A plain `SET` of a key that was just deleted through another node: see "Refused cache refill" in the known issues.
    RefillElsewhere,
    Logout,
    /// Takes or releases a lock that all regions compete for.
    Lock,
    /// The same just after they have raced to create it.
    NewLock,
    /// Runs a script on a key that other regions use too.
    Script,
    /// Moves a key, by itself or to the other key of an atomic command.
    Move,
    /// Any request of the workload `devices`, which judges effects. The contract has no budget for a search of all regions.
    Device,
}

/// Where the keys of a request have their home.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    In(usize),
    Anywhere,
}

/// How a request depends on the region with the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exposure {
    /// Not at all.
    Unrelated,
    /// That region is asked too, or may hold a key lease, but a majority is enough.
    Coordinating,
    /// Its keys have their home there.
    Dependent,
    /// The client is connected to it.
    Inside,
}

/// One attempt. Times count from the start of the run.
#[derive(Clone, Debug)]
pub struct Request {
    pub operation: Operation,
    pub home: Home,
    pub node: Node,
    /// Whether its connection carries the requests of many users.
    pub is_multiplexed: bool,
    pub sent: Duration,
    /// When it was sent and all earlier replies on its connection had arrived.
    pub first_in_line: Duration,
    pub ended: Duration,
    pub error: Option<String>,
}

impl Request {
    pub fn new(operation: Operation, home: Home, node: Node, sent: Duration) -> Self {
        Self { operation, home, node, is_multiplexed: false, sent, first_in_line: sent, ended: sent, error: None }
    }

    /// The WAN round trips that it may take in a healthy cluster.
    pub fn round_trips(&self, scenario: &Scenario) -> u32 {
        let forward = u32::from(self.home != Home::In(self.node.region));
        let (recall, lookup) = (u32::from(scenario.consistency == Strong), u32::from(scenario.consistency != Local));
        let ack = u32::from(scenario.is_ack_geo);
        match self.operation {
            Operation::Read => forward,
            Operation::RepeatedRead | Operation::Device => 0,
            Operation::Write => forward + ack,
            // A write is shown only once it is confirmed.
            Operation::SharedRead => forward + recall.max(ack),
            Operation::SharedWrite => forward + recall + ack,
            // Scripts on one key take turns, which include their confirmation.
            Operation::Script => forward + recall + 3 * ack,
            Operation::Lookup => lookup,
            Operation::Snapshot => lookup + ack,
            Operation::Login => ack,
            Operation::Create | Operation::RefillElsewhere => lookup + ack,
            Operation::Logout => (forward + ack).max(u32::from(scenario.consistency != Bounded)),
            // Finding a key that has just moved reads it, which waits for its last write's confirmation.
            Operation::Lock => 3 + recall + 2 * ack,
            Operation::NewLock => 8 + ack,
            Operation::Move if self.home == Home::Anywhere => 7 + 2 * ack,
            Operation::Move => lookup + 3 + forward + recall + 2 * ack,
        }
    }

    /// Whether its key may have moved to a region that uses it, or be on its way there.
    pub fn may_be_rehomed(&self, scenario: &Scenario) -> bool {
        scenario.is_rehoming && (self.is_of_shared_key() || self.home != Home::In(self.node.region))
    }

    fn is_of_shared_key(&self) -> bool {
        matches!(self.operation, Operation::SharedRead | Operation::SharedWrite | Operation::Script)
    }

    /// Whether fresh replicas or read leases save it a round trip.
    pub fn may_use_replicas(&self, scenario: &Scenario) -> bool {
        matches!(self.operation, Operation::RepeatedRead | Operation::Login | Operation::Lookup | Operation::Snapshot)
            || matches!(self.operation, Operation::Create | Operation::RefillElsewhere) && scenario.consistency == Local
    }

    pub fn exposure(&self, scenario: &Scenario) -> Exposure {
        let victim = scenario.victim.region;
        if self.node.region == victim {
            Exposure::Inside
        } else if self.home == Home::In(victim)
            || self.home == Home::Anywhere
            || scenario.is_rehoming && self.is_of_shared_key()
        {
            Exposure::Dependent
        } else if matches!(
            self.operation,
            Operation::Read | Operation::RepeatedRead | Operation::Write | Operation::Logout
        ) {
            Exposure::Unrelated
        } else {
            Exposure::Coordinating
        }
    }

    /// Whether it failed with an error that contains `text`.
    pub fn failed_with(&self, text: &str) -> bool {
        self.error.as_ref().is_some_and(|error| error.contains(text))
    }
}

//! What happened during one drill: all that the judge sees. Times are seconds since its start.

use super::{apps::App, topology::Host};
pub use crate::load::flood::Counts as Load;
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use sojourn_test_kit::history::now_ms;
use std::{collections::BTreeMap, sync::Arc, time::Instant};

#[derive(Clone, Debug, Default, Serialize)]
pub struct History {
    /// The start, to find a page in the nodes' logs.
    pub unix_ms: u64,
    /// The regions where the trouble is.
    pub troubled: Vec<usize>,
    /// Whether the third site is a witness, which has no users.
    pub has_witness: bool,
    /// Single nodes that the fault takes out.
    pub victims: Vec<Host>,
    pub fault_began: f64,
    pub fault_ended: f64,
    /// When all regions were ready and had caught up again, before any failback.
    pub returned: Option<f64>,
    /// Why the cluster did not get back to normal.
    pub unrecovered: Option<String>,
    pub sessions: Vec<Session>,
    pub probes: Vec<Probe>,
    pub epochs: Vec<Epoch>,
    /// Measured only where the contract forbids them.
    pub elections: u64,
    pub load: Load,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Habit {
    /// Uses the home region, whatever happens.
    Stays,
    /// Uses the next region while the load balancer has no ready node at home.
    Follows,
    /// Logs in at home, and then uses the next region.
    Travels,
    /// Is idle until the home region is lost, and then loads one page elsewhere. These users time the failover.
    Leaves,
}

/// A session's pages never overlap.
#[derive(Clone, Debug, Serialize)]
pub struct Session {
    pub key: String,
    pub home: usize,
    pub habit: Habit,
    pub app: App,
    /// Whether the user's framework drops the cookie when it cannot read the session, as Django does.
    pub drops_cookie: bool,
    pub pages: Vec<Page>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Action {
    /// Checks that the id is unused, and saves a cart with item 0.
    Login,
    /// Reads the cart, and saves it with this item added or does what its [`App`] does instead.
    Save(usize),
    /// Reads the session and deletes it.
    Logout,
    /// Presents the cookie again after a logout. Not a user's page.
    Replay,
    /// Reads the session after the drill. Not a user's page.
    Audit,
}

impl Action {
    /// What a save adds to the cart.
    pub fn item(self) -> Option<usize> {
        match self {
            Self::Login => Some(0),
            Self::Save(item) => Some(item),
            Self::Logout | Self::Replay | Self::Audit => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Read {
    Cart(Vec<usize>),
    Missing,
    Failed,
    /// The page failed before, while it took the session's lock.
    Skipped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Outcome {
    Acknowledged,
    /// Any error that does not say otherwise, or a condition that was not met.
    NotApplied,
    /// A timeout, a broken connection, or an error that says so.
    Unknown,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Write {
    pub outcome: Outcome,
    pub ended: f64,
}

/// A user's values besides the session, by name. A member of a set is 1.
pub type Cells = BTreeMap<&'static str, i64>;

#[derive(Clone, Copy, Debug, Serialize)]
pub enum Change {
    Add(&'static str, i64),
    Set(&'static str, i64),
    Delete(&'static str),
}

/// An atomic write to [`Cells`].
#[derive(Clone, Debug, Serialize)]
pub struct Update {
    pub changes: Vec<Change>,
    pub write: Write,
}

#[derive(Clone, Debug, Serialize)]
pub struct Page {
    pub action: Action,
    pub via: Host,
    pub began: f64,
    pub ended: f64,
    pub read: Read,
    /// That of the session, if one was sent.
    pub write: Option<Write>,
    /// The user's other values before the updates, if the page has read them.
    pub seen: Option<Cells>,
    pub updates: Vec<Update>,
    pub error: Option<String>,
}

impl Page {
    /// A page that has not sent anything yet.
    pub fn begin(action: Action, via: Host, now: f64) -> Self {
        let (read, updates) = (Read::Failed, Vec::new());
        Self { action, via, began: now, ended: now, read, write: None, seen: None, updates, error: None }
    }

    /// Whether its write of the session was acknowledged.
    pub fn wrote(&self) -> bool {
        self.write.is_some_and(|write| write.outcome == Outcome::Acknowledged)
    }

    pub fn seconds(&self) -> f64 {
        self.ended - self.began
    }
}

/// One request for `/readyz`.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Probe {
    pub at: f64,
    pub host: Host,
    pub is_ready: bool,
    /// Whether the load balancer has any node of that region in rotation.
    pub region_is_up: bool,
}

/// A region's state as some node reported it. It may be stale.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Epoch {
    pub at: f64,
    pub region: usize,
    pub epoch: u64,
    pub is_serving: bool,
}

/// The history while it is written.
#[derive(Clone)]
pub struct Recorder {
    origin: Instant,
    history: Arc<Mutex<History>>,
}

impl Recorder {
    pub fn start() -> Self {
        let history = History { unix_ms: now_ms(), ..History::default() };
        Self { origin: Instant::now(), history: Arc::new(Mutex::new(history)) }
    }

    pub fn now(&self) -> f64 {
        self.origin.elapsed().as_secs_f64()
    }

    pub fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }
}

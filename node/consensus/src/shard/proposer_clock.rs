//! The stamps of a shard's log entries, as its leader gives them.

use super::Sessions;
use crate::raft::RunningGroup;
use parking_lot::Mutex;
use sojourn_core::{Stamp, clock::LogClock};
use sojourn_storage::env::{Env, SlewedClock};
use std::sync::Arc;

/// The clock from which entries get their timestamps.
#[derive(Clone)]
pub struct ProposerClock {
    /// The node's clocks.
    pub env: Env,
    clock: Arc<SlewedClock>,
    /// The clock of the shard's log, and the term in which this node leads by it. Each term begins with the log as its
    /// last leader left it.
    log: Arc<Mutex<(u64, LogClock)>>,
}

impl ProposerClock {
    /// No term has begun yet.
    pub fn new(env: Env, clock: Arc<SlewedClock>) -> Self {
        Self { env, clock, log: Arc::new(Mutex::new((0, LogClock::start(0)))) }
    }

    /// The time in the term that this node leads, if it is known which. Later calls never return an earlier time.
    pub fn now_ms(&self, group: &RunningGroup<Sessions>, term: Option<u64>) -> Stamp {
        let last = group.machine().last_stamp();
        let mut log = self.log.lock();
        let boot_ms = self.env.clock.boot_ms();
        if let Some(term) = term.filter(|term| *term != log.0) {
            *log = (term, LogClock::start(boot_ms));
        }
        log.1.read(last, self.clock.read_ms(&*self.env.clock), boot_ms)
    }
}

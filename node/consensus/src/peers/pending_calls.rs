//! The calls of a node that have no answer yet.

use super::{CallError, Lane};
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_core::NodeId;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The result of a call, and for what the called node says that it has waited.
pub type Answered = (Result<Bytes, CallError>, Option<Bytes>);

/// The calls that wait for an answer.
pub struct PendingCalls(Mutex<Calls>);

struct Calls {
    /// The last call number. Numbers start at a random value: an answer to a call from before a restart may still
    /// arrive, and must not be taken for the answer to a new call.
    last: u64,
    waiting: BTreeMap<u64, Waiting>,
}

struct Waiting {
    to: NodeId,
    lane: Lane,
    answer: oneshot::Sender<Answered>,
    /// Whether a page of the request or the answer got through since the last timeout.
    has_advanced: bool,
}

impl PendingCalls {
    /// None yet. Their numbers come after `last`.
    pub fn new(last: u64) -> Self {
        Self(Mutex::new(Calls { last, waiting: BTreeMap::new() }))
    }

    /// Adds a call to `to`. Returns its number, and where its answer comes.
    pub fn begin(&self, to: NodeId, lane: Lane) -> (u64, oneshot::Receiver<Answered>) {
        let (answer, answered) = oneshot::channel();
        let mut calls = self.0.lock();
        calls.last = calls.last.wrapping_add(1);
        let call = calls.last;
        calls.waiting.insert(call, Waiting { to, lane, answer, has_advanced: false });
        (call, answered)
    }

    /// Ends a call with the answer of `from`. If addresses lead to other nodes than they should, one node is called as two: it
    /// must not vote for both.
    pub fn finish(&self, (from, call): (NodeId, u64), answered: Answered) {
        let waiting = self.0.lock().waiting.extract_if(call..=call, |_, waiting| waiting.to == from).next();
        if let Some((_, waiting)) = waiting {
            // The caller may have given up, which is fine.
            let _gone = waiting.answer.send(answered);
        }
    }

    /// Notes that a page of a call to `peer` got through. Returns whether the call is still pending.
    pub fn advance(&self, peer: NodeId, call: u64) -> bool {
        let mut calls = self.0.lock();
        let waiting = calls.waiting.get_mut(&call).filter(|waiting| waiting.to == peer);
        waiting.map(|waiting| waiting.has_advanced = true).is_some()
    }

    /// Whether a call has advanced since this was last asked.
    pub fn has_advanced(&self, call: u64) -> bool {
        self.0.lock().waiting.get_mut(&call).is_some_and(|waiting| std::mem::take(&mut waiting.has_advanced))
    }

    /// Fails all pending calls to a peer on a lane, because their answers may be lost.
    pub fn fail(&self, peer: NodeId, lane: Lane) {
        let is_lost = |_: &u64, waiting: &mut Waiting| waiting.to == peer && waiting.lane == lane;
        let lost: Vec<_> = self.0.lock().waiting.extract_if(.., is_lost).collect();
        for (_, waiting) in lost {
            let _gone = waiting.answer.send((Err(CallError::Unreachable(peer.0)), None));
        }
    }

    /// Drops a call for whose answer nobody waits any more.
    pub fn give_up(&self, call: u64) {
        self.0.lock().waiting.remove(&call);
    }
}

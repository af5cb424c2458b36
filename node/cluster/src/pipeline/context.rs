//! What a request carries through the pipeline.

use crate::{
    backend::caller::{Caller, Delay},
    host::Host,
    routing::{Deadline, ForwardScope},
};
use tokio::time::Instant;

/// See the module's documentation. Dropping a request's future cancels it.
#[derive(Clone)]
pub(crate) struct Context {
    /// How far its writes may be forwarded.
    pub scope: ForwardScope,
    pub deadline: Deadline,
    /// Its connection, if it is a Redis client's.
    pub caller: Option<Caller>,
    /// The earliest time at which it can have been sent. If it waits, its saves mean the sessions that this node knew of then.
    pub sent_after: Instant,
    /// What has made it wait so far.
    pub delay: Option<Delay>,
}

impl Context {
    /// That of a request which begins now, or continues one with this `deadline`.
    pub fn new(host: &Host, scope: ForwardScope, deadline: Option<Deadline>) -> Self {
        let deadline = deadline.unwrap_or_else(|| Deadline::open(&host.env));
        Self { scope, deadline, caller: None, sent_after: deadline.began(), delay: None }
    }

    /// The same for a connection's request.
    pub fn of_caller(self, host: &Host, caller: Caller) -> Self {
        let (sent_after, delay) = caller.begin_call();
        let mut context = Self { caller: Some(caller), sent_after, delay, ..self };
        context.check_pauses(host);
        context
    }

    /// Notes that the request waits. So do those behind it on its connection.
    pub fn note_waiting(&mut self, delay: Delay) {
        self.delay = self.delay.max(Some(delay));
        self.caller.iter().for_each(|caller| caller.note_waiting(delay));
    }

    /// Notes whether a pause of the process has held the request.
    pub fn check_pauses(&mut self, host: &Host) {
        if let Some(delay) = host.pauses.delay_since(self.sent_after) {
            self.note_waiting(delay);
        }
    }
}

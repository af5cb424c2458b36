//! Every request for one session, with its reply. A session has one client, which sends one request at a time.

use crate::checker::{self, Violation};
use std::{
    fmt,
    time::{SystemTime, UNIX_EPOCH},
};

/// How many events a failure shows.
const EVENTS_SHOWN: usize = 12;

/// A request. Values are represented by their version, which counts a session's saves from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// `GET`.
    Read,
    /// `SET`.
    Save(u64),
    /// `SET ... XX`, which never creates a session.
    Update(u64),
    /// `EXPIRE`.
    Touch,
    /// Any kind of logout.
    Delete,
}

impl Operation {
    /// The version that it stores, if any.
    pub fn version(self) -> Option<u64> {
        match self {
            Self::Save(version) | Self::Update(version) => Some(version),
            Self::Read | Self::Touch | Self::Delete => None,
        }
    }
}

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The write or touch was acknowledged.
    Done,
    /// The read returned this version.
    Found(u64),
    /// The session does not exist.
    Missing,
    /// A transient error, which means that a write was not applied.
    Refused(String),
    /// A timeout, a failed connection, or an error that says that a write may have been applied.
    Unknown(String),
    /// Any other error, or a malformed reply or value.
    Invalid(String),
}

/// One attempt. Times are of the wall clock, which the nodes share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The request.
    pub operation: Operation,
    /// The reply.
    pub outcome: Outcome,
    /// When the request was sent.
    pub sent_ms: u64,
    /// When the reply arrived, or the client gave up.
    pub ended_ms: u64,
}

impl Event {
    /// Whether it changed the session's value, or may have.
    pub fn is_write(&self) -> bool {
        !matches!(self.operation, Operation::Read | Operation::Touch)
            && !matches!(self.outcome, Outcome::Missing | Outcome::Refused(_))
    }

    /// When it was acknowledged, if it was.
    pub fn acknowledged_ms(&self) -> Option<u64> {
        (self.outcome == Outcome::Done).then_some(self.ended_ms)
    }
}

/// The events of one session, in order.
#[derive(Clone, Debug)]
pub struct History {
    /// The session's id.
    pub id: String,
    events: Vec<Event>,
    version: u64,
}

impl History {
    /// A session that does not exist yet.
    pub fn new(id: impl Into<String>) -> Self {
        Self { id: id.into(), events: Vec::new(), version: 0 }
    }

    /// Appends an event, and has the checker judge it.
    ///
    /// # Errors
    /// The reply contradicts earlier ones.
    pub fn record(&mut self, event: Event) -> Result<(), Violation> {
        let verdict = checker::check(self, &event);
        let seen = match event.outcome {
            Outcome::Done => event.operation.version(),
            Outcome::Found(version) => Some(version),
            _ => None,
        };
        self.version = self.version.max(seen.unwrap_or_default());
        self.events.push(event);
        verdict
    }

    /// The highest version that was acknowledged or read; 0 for none.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The writes that were acknowledged or have an unknown outcome.
    pub fn writes(&self) -> impl DoubleEndedIterator<Item = &Event> {
        self.events.iter().filter(|event| event.is_write())
    }

    /// Whether the last write is a logout that was not acknowledged.
    pub fn is_logging_out(&self) -> bool {
        self.logout().is_some_and(|logout| logout.outcome != Outcome::Done)
    }

    /// Whether the last write is an acknowledged logout.
    pub fn is_logged_out(&self) -> bool {
        self.logout().is_some_and(|logout| logout.outcome == Outcome::Done)
    }

    fn logout(&self) -> Option<&Event> {
        self.writes().next_back().filter(|write| write.operation == Operation::Delete)
    }

    /// Forgets the events before the last acknowledged write, to limit the memory of long runs.
    pub fn compact(&mut self) {
        let last = self.events.iter().rposition(|event| event.is_write() && event.outcome == Outcome::Done);
        self.events.drain(..last.unwrap_or_default());
        self.events.shrink_to_fit();
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the last requests for {}:", self.id)?;
        let last = &self.events[self.events.len().saturating_sub(EVENTS_SHOWN)..];
        last.iter().try_for_each(|Event { operation, outcome, sent_ms, ended_ms }| {
            write!(f, "\n  {sent_ms} {operation:?}: {outcome:?} after {} ms", ended_ms.saturating_sub(*sent_ms))
        })
    }
}

/// The wall clock, in milliseconds.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

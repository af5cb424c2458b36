//! One client with its own sessions. Every request that it sends is recorded and checked.

use super::{Counts, Done, LogoutWay};
use crate::{
    checker::Violation,
    client::{
        admin::ASK_TIMEOUT,
        outcome::Wording,
        resp::{Client, REFUSED_MAX},
    },
    cluster::Node,
    history::{Event, History, Operation, Outcome, now_ms},
};
use anyhow::{bail, ensure};
use parking_lot::Mutex;
use sojourn_cluster::backend::REQUEST_TIMEOUT;
use std::{
    collections::BTreeSet,
    mem,
    net::SocketAddr,
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

/// For how long one user may be told that nobody leads. Another leader is found in a second or two; the rest is for a machine that stands
/// still at times.
const LEADERLESS_MAX: Duration = Duration::from_secs(30);

/// How a user behaves.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The ways to log out, used in turn.
    pub logouts: &'static [LogoutWay],
    /// The pause between two steps.
    pub pause: Duration,
    /// How long to wait for a reply before trying the next node.
    pub timeout: Duration,
    /// The sessions' time to live, which must outlast their use.
    pub lifetime: Duration,
    /// Whether values have incompressible payloads of two sizes, and are compared byte for byte.
    pub has_payloads: bool,
    /// How the oldest of the nodes words its errors.
    pub wording: Wording,
    /// Whether a violation ends the run, or is only counted. An invalid reply always ends it.
    pub fails_fast: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            logouts: &[LogoutWay::Del],
            pause: Duration::from_millis(5),
            timeout: ASK_TIMEOUT,
            lifetime: Duration::from_secs(3_600),
            has_payloads: false,
            wording: Wording::Explicit,
            fails_fast: true,
        }
    }
}

/// The result of one or more requests.
pub type Step = Result<(), Failure>;

/// Why a step was not completed.
#[derive(Debug)]
pub enum Failure {
    /// The node accepts no connection, so nothing was sent.
    Unreachable,
    /// A transient error or a failed connection, and how long the user waited for it.
    Transient(String, Duration),
    /// The run must end.
    Fatal(anyhow::Error),
}

#[derive(Clone, Copy)]
pub(super) struct Endpoint {
    resp: SocketAddr,
    pub http: SocketAddr,
}

/// What other threads see of a user. It is never locked during a request.
#[derive(Default)]
pub(super) struct Progress {
    /// All acknowledged saves; `counts` is reset for each report.
    pub saves: u64,
    pub counts: Counts,
    pub done: Vec<Done>,
    /// Errors that directly followed another one, or that ended the run.
    pub errors: BTreeSet<String>,
}

/// A client that moves on to the next of its nodes after each failure.
pub struct User {
    /// Its sessions. Methods name them by their position here.
    pub sessions: Vec<History>,
    /// Its number, which is part of its values.
    pub number: usize,
    /// How it behaves.
    pub options: Options,
    pub(super) progress: Arc<Mutex<Progress>>,
    nodes: Vec<Endpoint>,
    position: usize,
    client: Option<Client>,
    has_failed: bool,
    leaderless_since: Option<Instant>,
    /// When the first attempt at the present step began.
    waits_since: Option<Instant>,
}

impl User {
    /// A user of these nodes, without sessions.
    pub fn new<'a>(number: usize, nodes: impl IntoIterator<Item = &'a Node>, options: Options) -> Self {
        Self {
            sessions: Vec::new(),
            number,
            options,
            progress: Arc::default(),
            nodes: nodes.into_iter().map(|node| Endpoint { resp: node.resp, http: node.http }).collect(),
            position: number,
            client: None,
            has_failed: false,
            leaderless_since: None,
            waits_since: None,
        }
    }

    /// Adds a session, which its first save creates. Returns its position.
    pub fn add_session(&mut self, id: String) -> usize {
        self.sessions.push(History::new(id));
        self.sessions.len() - 1
    }

    /// Sends the next request to a random node, over a new connection.
    pub fn roam(&mut self) {
        (self.client, self.position) = (None, rand::random_range(0..self.nodes.len()));
    }

    pub(super) fn node(&self) -> Endpoint {
        self.nodes[self.position % self.nodes.len()]
    }

    /// Saves the next version of a session, once.
    pub fn save(&mut self, session: usize) -> Step {
        self.send(session, Operation::Save(self.sessions[session].version() + 1))
    }

    /// Sends one request, once.
    pub fn send(&mut self, session: usize, operation: Operation) -> Step {
        let address = self.node().resp;
        let kept = self.client.take().filter(|client| client.address == address);
        let client = kept.or_else(|| Client::connect(address, self.options.timeout).ok());
        let mut client = client.ok_or(Failure::Unreachable)?;
        let (sent, sent_ms) = (Instant::now(), now_ms());
        let outcome = self.exchange(&mut client, session, operation);
        let checked = self.record(session, Event { operation, outcome: outcome.clone(), sent_ms, ended_ms: now_ms() });
        checked.map_err(|error| Failure::Fatal(error.context(format!("wrong reply from {address}"))))?;
        match (operation, outcome) {
            // This closes the connection, on which a reply may still arrive.
            (_, Outcome::Refused(error) | Outcome::Unknown(error)) => {
                return Err(Failure::Transient(error, sent.elapsed()));
            }
            (Operation::Save(_) | Operation::Update(_), Outcome::Done) => self.count_save(sent),
            (Operation::Delete, Outcome::Done) => self.progress.lock().counts.logouts += 1,
            _ => {}
        }
        self.client = Some(client);
        Ok(())
    }

    fn count_save(&mut self, sent: Instant) {
        let due = self.waits_since.take().unwrap_or(sent);
        let (took, mut progress) = (due.elapsed(), self.progress.lock());
        progress.saves += 1;
        progress.done.push(Done { due, took });
        progress.counts.visits += 1;
        progress.counts.longest_ms = progress.counts.longest_ms.max(took.as_millis() as u64);
    }

    /// Has the checker judge the value that `read` returns for each session.
    pub(super) fn audit(&mut self, mut read: impl FnMut(&str) -> anyhow::Result<Option<String>>) -> anyhow::Result<()> {
        for session in 0..self.sessions.len() {
            let (id, sent_ms) = (&self.sessions[session].id, now_ms());
            let outcome = self.found(id, read(id)?);
            self.record(session, Event { operation: Operation::Read, outcome, sent_ms, ended_ms: now_ms() })?;
        }
        Ok(())
    }

    fn record(&mut self, session: usize, event: Event) -> anyhow::Result<()> {
        let Err(violation) = self.sessions[session].record(event) else { return Ok(()) };
        let (error, mut progress) = (format!("{violation:?}; {}", self.sessions[session]), self.progress.lock());
        match violation {
            Violation::LostWrite => progress.counts.lost += 1,
            Violation::Revived => progress.counts.revived += 1,
            Violation::LoggedOut => progress.counts.logged_out += 1,
            Violation::InvalidReply => bail!(error),
        }
        ensure!(!self.options.fails_fast, error);
        progress.errors.insert(error);
        Ok(())
    }

    /// Tries a step once, and returns whether it was completed.
    pub(super) fn attempt(&mut self, step: &mut impl FnMut(&mut Self) -> Step) -> anyhow::Result<bool> {
        self.waits_since.get_or_insert_with(Instant::now);
        match step(self) {
            Ok(()) => {
                (self.has_failed, self.leaderless_since, self.waits_since) = (false, None, None);
                return Ok(true);
            }
            Err(Failure::Fatal(error)) => return Err(error),
            Err(Failure::Transient(error, waited)) => self.count_failure(error, waited),
            Err(Failure::Unreachable) => {}
        }
        self.position += 1;
        Ok(false)
    }

    fn count_failure(&mut self, error: String, waited: Duration) {
        let is_in_a_row = if (REQUEST_TIMEOUT..self.options.timeout).contains(&waited) {
            self.leaderless_since.get_or_insert_with(Instant::now).elapsed() > LEADERLESS_MAX
        } else {
            mem::replace(&mut self.has_failed, true)
        };
        let mut progress = self.progress.lock();
        progress.counts.failures += 1;
        if is_in_a_row {
            progress.counts.failures_in_a_row += 1;
            progress.errors.insert(error);
        }
    }

    /// Repeats a request after transient failures.
    ///
    /// # Errors
    /// A reply is wrong, or the failures last too long.
    pub fn complete(&mut self, session: usize, operation: Operation) -> anyhow::Result<()> {
        let began = Instant::now();
        while !self.attempt(&mut |user: &mut Self| user.send(session, operation))? {
            ensure!(began.elapsed() < REFUSED_MAX, "no node serves {operation:?}; {}", self.sessions[session]);
            sleep(self.options.pause);
        }
        Ok(())
    }
}

//! Users who visit again and again, and remember what they were told.
//!
//! They do what connect-redis does: they read a session, write it back with one visit more, now and then only touch it, and
//! log out in the end, or are logged out by an operator. Three things must never happen: an acknowledged visit is missing, a
//! session that was ended is there again, a user is logged out.

use crate::load::Done;
use anyhow::{Context, ensure};
use parking_lot::Mutex;
use sojourn_cluster::region::backend::REQUEST_TIMEOUT;
use sojourn_test_kit::{
    client::{
        admin::{self, ASK_TIMEOUT},
        resp::{Client, Reply, said, text},
        transient::is_unavailable,
    },
    cluster::Node,
    wait_until,
};
use std::{
    collections::BTreeSet,
    fmt, mem,
    net::SocketAddr,
    ops::Range,
    slice,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// For how long one user may be told that nobody leads. Another leader is found in a second or two; the rest is for a machine that stands
/// still at times.
const LEADERLESS_MAX: Duration = Duration::from_secs(30);

/// How long all visitors may take to get on.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(300);

/// A user logs out after so many visits, and logs in again.
const VISITS_A_SESSION: u64 = 40;

/// How long a session lives that is not used. Far longer than a run.
const LIFETIME_S: &str = "3600";

/// What connect-redis puts before an id.
const PREFIX: &str = "sess:";

/// The pause between two visits of one user.
const PAUSE: Duration = Duration::from_millis(5);

/// Where a node answers users, and where operators.
#[derive(Clone, Copy)]
struct Addresses {
    resp: SocketAddr,
    http: SocketAddr,
}

/// What users saw.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Visits that were acknowledged.
    pub visits: u64,
    /// Requests that failed; users try again at another node then.
    pub failures: u64,
    /// Requests that failed although one of the same user had failed just before. Those for which a node has looked for a leader for as
    /// long as nodes do count only after half a minute of them: some happen where a machine stands still.
    pub failures_in_a_row: u64,
    /// Acknowledged visits that were missing later.
    pub lost: u64,
    /// Sessions that were there again after they had been ended.
    pub revived: u64,
    /// Sessions that were gone although nobody had ended them.
    pub logged_out: u64,
    /// The longest time that a user waited until a visit was written, with all tries, in ms.
    pub longest_ms: u64,
}

impl Counts {
    /// Both together.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            visits: self.visits + other.visits,
            failures: self.failures + other.failures,
            failures_in_a_row: self.failures_in_a_row + other.failures_in_a_row,
            lost: self.lost + other.lost,
            revived: self.revived + other.revived,
            logged_out: self.logged_out + other.logged_out,
            longest_ms: self.longest_ms.max(other.longest_ms),
        }
    }

    /// How often what must never happen did.
    pub fn broken(&self) -> u64 {
        self.lost + self.revived + self.logged_out
    }
}

/// What users saw in each step of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// What happened, and what they saw meanwhile.
    pub rows: Vec<(String, Counts)>,
    /// Whether something is done that has requests fail again and again.
    pub expects_failures: bool,
}

impl Report {
    /// Checks that no promise was broken.
    ///
    /// # Errors
    /// One was.
    pub fn check(&self) -> anyhow::Result<()> {
        let holds = |counts: &Counts| counts.broken() == 0 && (self.expects_failures || counts.failures_in_a_row == 0);
        ensure!(self.rows.iter().all(|(_, counts)| holds(counts)), "promises were broken\n{self}");
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| step | visits | failed once | failed again | lost | revived | logged out | longest wait |")?;
        writeln!(f, "| --- | --- | --- | --- | --- | --- | --- | --- |")?;
        for (step, counts) in &self.rows {
            let Counts { visits, failures, failures_in_a_row, lost, revived, logged_out, longest_ms } = counts;
            let once = failures - failures_in_a_row;
            writeln!(
                f,
                "| {step} | {visits} | {once} | {failures_in_a_row} | {lost} | {revived} | {logged_out} | {longest_ms} ms |"
            )?;
        }
        Ok(())
    }
}

/// Some users, each with a thread.
pub struct Visitors {
    memories: Vec<Arc<Mutex<Memory>>>,
    threads: Vec<JoinHandle<anyhow::Result<()>>>,
    signs: Arc<Signs>,
}

#[derive(Default)]
struct Signs {
    stop: AtomicBool,
    waits: AtomicBool,
}

/// What one user has seen. It is never held while a node is asked.
#[derive(Default)]
struct Memory {
    /// All that were acknowledged, also those whose counts were taken.
    visits: u64,
    counts: Counts,
    /// Each visit that was written.
    done: Vec<Done>,
    /// What failed right after another failure, and what ended the visits.
    errors: BTreeSet<String>,
    /// Why requests have failed.
    failures: BTreeSet<String>,
    session: Option<Session>,
    ended: Vec<String>,
}

#[derive(Clone)]
struct Session {
    id: String,
    /// The last count that was acknowledged.
    acknowledged: u64,
    /// Whether the user has tried to log out.
    is_ending: bool,
}

impl Visitors {
    /// Lets users with these numbers visit a region, who log out in these ways in turn.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start(numbers: Range<usize>, nodes: &[Node], ways: &'static [LogoutWay]) -> anyhow::Result<Self> {
        Self::travelling(numbers, [nodes, nodes], ways)
    }

    /// The same for users who log in at the first nodes, and then visit the others.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn travelling(numbers: Range<usize>, nodes: [&[Node]; 2], ways: &'static [LogoutWay]) -> anyhow::Result<Self> {
        let nodes: [Vec<Addresses>; 2] =
            nodes.map(|nodes| nodes.iter().map(|node| Addresses { resp: node.resp, http: node.http }).collect());
        let mut visitors = Self { memories: Vec::new(), threads: Vec::new(), signs: Arc::default() };
        for number in numbers {
            let (nodes, signs) = (nodes.clone(), visitors.signs.clone());
            let mut user = User { number, ways, memory: Arc::default(), logins: 0, unknown: 0, visits_since: None };
            visitors.memories.push(user.memory.clone());
            visitors.threads.push(thread::Builder::new().spawn(move || {
                // The first that finds something strange ends the run.
                user.visit_all(&nodes, &signs).inspect_err(|error| {
                    user.memory.lock().errors.insert(format!("{error:#}"));
                    signs.stop.store(true, Ordering::Relaxed);
                })
            })?);
        }
        Ok(visitors)
    }

    /// Waits until every user was answered some more times.
    pub fn go_on(&self) -> anyhow::Result<()> {
        Self::all_go_on(slice::from_ref(self))
    }

    /// The same for several groups of users, who are all waited for at the same time.
    pub fn all_go_on(all: &[Self]) -> anyhow::Result<()> {
        Self::all_visit(all, VISITS_A_SESSION)
    }

    /// Waits until every user of these groups has made so many more visits.
    pub fn all_visit(all: &[Self], visits: u64) -> anyhow::Result<()> {
        let told = || all.iter().flat_map(|visitors| &visitors.memories).map(|memory| memory.lock().visits);
        let wanted: Vec<u64> = told().map(|told| told + visits).collect();
        let has_stopped = || all.iter().any(|visitors| visitors.signs.stop.load(Ordering::Relaxed));
        let reached = || told().zip(&wanted).all(|(told, wanted)| told >= *wanted);
        wait_until("all users to be answered", PROGRESS_TIMEOUT, || has_stopped() || reached())?;
        let errors = || all.iter().flat_map(Self::errors).collect::<BTreeSet<String>>();
        ensure!(!has_stopped(), "a user stopped: {:?}", errors());
        Ok(())
    }

    /// Whether nothing can be answered at present: then users try once in a while only.
    pub fn pause(&self, waits: bool) {
        self.signs.waits.store(waits, Ordering::Relaxed);
        thread::sleep(Duration::from_secs(1));
    }

    /// The errors of all requests that failed right after another one, and what ended the visits, each once.
    pub fn errors(&self) -> BTreeSet<String> {
        self.memories.iter().flat_map(|memory| memory.lock().errors.clone()).collect()
    }

    /// Why requests have failed since the last call.
    pub fn take_failures(&self) -> BTreeSet<String> {
        self.memories.iter().flat_map(|memory| mem::take(&mut memory.lock().failures)).collect()
    }

    /// The sessions that are in use.
    pub fn sessions(&self) -> Vec<String> {
        let sessions = self.memories.iter().filter_map(|memory| memory.lock().session.clone());
        sessions.filter(|session| session.acknowledged > 0).map(|session| session.id).collect()
    }

    /// What was seen since the last call.
    pub fn take_counts(&self) -> Counts {
        self.memories.iter().map(|memory| mem::take(&mut memory.lock().counts)).fold(Counts::default(), Counts::plus)
    }

    /// The same of several groups of users together.
    pub fn take_all_counts(all: &[Self]) -> Counts {
        all.iter().map(Self::take_counts).fold(Counts::default(), Counts::plus)
    }

    /// Each visit since the last call: when it began, and how long it took until it was written, with all tries.
    pub fn take_done(&self) -> Vec<Done> {
        self.memories.iter().flat_map(|memory| mem::take(&mut memory.lock().done)).collect()
    }

    /// Ends all visits, then looks at every session once more at a node.
    pub fn stop_at(self, node: &Node) -> anyhow::Result<Counts> {
        let mut client = node.connect()?;
        self.stop(|session| client.get(session))
    }

    /// The same where `look` returns the text of a session.
    pub fn stop(mut self, mut look: impl FnMut(&str) -> anyhow::Result<Option<String>>) -> anyhow::Result<Counts> {
        self.signs.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().map_err(|_| anyhow::anyhow!("a user panicked"))??;
        }
        let mut counts = self.take_counts();
        for memory in self.memories.iter().map(|memory| memory.lock()) {
            // On a busy machine somebody may not have come to a login yet.
            if let Some(Session { id, acknowledged, is_ending }) = &memory.session {
                match look(id)? {
                    Some(text) => counts.lost += u64::from(views(&text)? < *acknowledged),
                    None => counts.logged_out += u64::from(*acknowledged > 0 && !is_ending),
                }
            }
            for ended in &memory.ended {
                counts.revived += u64::from(look(ended)?.is_some());
            }
        }
        Ok(counts)
    }
}

impl Drop for Visitors {
    /// Nobody visits a region that is gone.
    fn drop(&mut self) {
        self.signs.stop.store(true, Ordering::Relaxed);
    }
}

/// The visits that a session counts.
fn views(text: &str) -> anyhow::Result<u64> {
    let json: serde_json::Value = serde_json::from_str(text).with_context(|| text.to_owned())?;
    json["views"].as_u64().context("a session without views")
}

/// One who visits.
struct User {
    number: usize,
    ways: &'static [LogoutWay],
    memory: Arc<Mutex<Memory>>,
    logins: usize,
    /// Visits since the last acknowledged one that may have been written all the same.
    unknown: u64,
    /// When the visit began that is to be written, with its first question.
    visits_since: Option<Instant>,
}

impl User {
    fn visit_all(&mut self, [at_login, later]: &[Vec<Addresses>; 2], signs: &Signs) -> anyhow::Result<()> {
        let (mut at, mut connected) = (self.number, None::<Client>);
        let (mut has_failed, mut leaderless_since) = (false, None);
        while !signs.stop.load(Ordering::Relaxed) {
            thread::sleep(if signs.waits.load(Ordering::Relaxed) { 20 * PAUSE } else { PAUSE });
            let session = self.session();
            let nodes = if session.acknowledged == 0 { at_login } else { later };
            let node = nodes[at % nodes.len()];
            let kept = connected.filter(|client| client.address == node.resp);
            connected = kept.or_else(|| Client::connect(node.resp, ASK_TIMEOUT).ok());
            let Some(client) = &mut connected else {
                at += 1;
                continue;
            };
            let (error, is_in_a_row) = match self.visit(client, node.http, session) {
                Ok(()) => {
                    (has_failed, leaderless_since) = (false, None);
                    continue;
                }
                Err(Failed::Strange(error)) => return Err(error),
                Err(Failed::NoAnswer(error)) => (error, mem::replace(&mut has_failed, true)),
                Err(Failed::NoLeader(error)) => {
                    (error, leaderless_since.get_or_insert_with(Instant::now).elapsed() > LEADERLESS_MAX)
                }
            };
            let mut memory = self.memory.lock();
            memory.failures.insert(error.clone());
            memory.counts.failures += 1;
            if is_in_a_row {
                memory.counts.failures_in_a_row += 1;
                memory.errors.insert(error);
            }
            // The next node is asked, over a new connection: an answer to this one may still come.
            (connected, at) = (None, at + 1);
        }
        Ok(())
    }

    /// The present session; a new one after a logout.
    fn session(&mut self) -> Session {
        let log_in = || {
            (self.logins, self.unknown) = (self.logins + 1, 0);
            Session { id: format!("{PREFIX}{}-{}", self.number, self.logins), acknowledged: 0, is_ending: false }
        };
        self.memory.lock().session.get_or_insert_with(log_in).clone()
    }

    fn visit(&mut self, client: &mut Client, http: SocketAddr, session: Session) -> Result<(), Failed> {
        if session.is_ending {
            return self.log_out(client, http, session);
        }
        let (id, acknowledged, unknown) = (session.id.as_bytes(), session.acknowledged, self.unknown);
        // Whoever waits for the answer to the first question waits, too.
        let began = *self.visits_since.get_or_insert_with(Instant::now);
        let views = match ask(client, &[b"GET", id])? {
            Reply::Nil => 0,
            reply => views(&text(&reply).unwrap_or_default()).map_err(Failed::Strange)?,
        };
        if views < acknowledged {
            let counts = &mut self.memory.lock().counts;
            if views == 0 { counts.logged_out += 1 } else { counts.lost += 1 }
        } else if views > acknowledged + unknown {
            return Err(Failed::Strange(anyhow::anyhow!("{views} visits, {acknowledged} and {unknown} were made")));
        }
        if views >= VISITS_A_SESSION {
            self.visits_since = None;
            return self.log_out(client, http, session);
        }
        let value =
            format!(r#"{{"cookie":{{"originalMaxAge":3600000}},"user":"u-{}","views":{}}}"#, self.number, views + 1);
        self.unknown += 1;
        if ask(client, &[b"SET", id, value.as_bytes(), b"EX", LIFETIME_S.as_bytes()])? != Reply::Okay {
            return Err(Failed::NoAnswer("no OK for SET".to_owned()));
        }
        (self.unknown, self.visits_since) = (0, None);
        self.note_visit(Session { acknowledged: views + 1, ..session.clone() }, began);
        if views % 4 == 0 {
            ask(client, &[b"EXPIRE", id, LIFETIME_S.as_bytes()])?;
        }
        Ok(())
    }

    fn note_visit(&self, session: Session, began: Instant) {
        let (took, mut memory) = (began.elapsed(), self.memory.lock());
        memory.session = Some(session);
        memory.visits += 1;
        memory.done.push(Done { due: began, took });
        memory.counts.visits += 1;
        memory.counts.longest_ms = memory.counts.longest_ms.max(took.as_millis() as u64);
    }

    /// Ends the session, until that is acknowledged, and looks at earlier ones.
    fn log_out(&self, client: &mut Client, http: SocketAddr, session: Session) -> Result<(), Failed> {
        let (id, number) = (session.id.clone(), self.number);
        self.memory.lock().session = Some(Session { is_ending: true, ..session });
        match self.ways[self.logins % self.ways.len()] {
            LogoutWay::Del => drop(ask(client, &[b"DEL", id.as_bytes()])?),
            LogoutWay::Transaction => {
                ask(client, &[b"MULTI"])?;
                ask(client, &[b"DEL", id.as_bytes()])?;
                ask(client, &[b"EXEC"])?;
            }
            LogoutWay::Operator => post(http, "/v1/sessions/destroy", &format!(r#"{{"id":"{id}"}}"#))?,
            LogoutWay::Revocation => post(http, "/v1/sessions/revoke", &format!(r#"{{"user":"u-{number}"}}"#))?,
        }
        let ended = {
            let mut memory = self.memory.lock();
            memory.session = None;
            memory.ended.push(id);
            memory.ended.clone()
        };
        for id in ended.iter().rev().take(5) {
            if ask(client, &[b"GET", id.as_bytes()])? != Reply::Nil {
                self.memory.lock().counts.revived += 1;
            }
        }
        Ok(())
    }
}

/// How a session ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogoutWay {
    /// By `DEL`.
    Del,
    /// By `DEL` in a transaction.
    Transaction,
    /// By its id, over HTTP.
    Operator,
    /// With all sessions of the user, over HTTP.
    Revocation,
}

impl LogoutWay {
    /// All ways.
    pub const ALL: &'static [Self] = &[Self::Del, Self::Transaction, Self::Operator, Self::Revocation];

    /// Those that need no settings, and that the first release has.
    pub const PLAIN: &'static [Self] = &[Self::Del, Self::Transaction, Self::Operator];
}

/// Why a visit came to nothing.
enum Failed {
    /// Nobody knows whether the request was carried out.
    NoAnswer(String),
    /// The same, after a node has looked for a leader for as long as nodes do.
    NoLeader(String),
    /// An answer that must not be given.
    Strange(anyhow::Error),
}

fn ask(client: &mut Client, arguments: &[&[u8]]) -> Result<Reply, Failed> {
    let asked = Instant::now();
    match client.call(arguments) {
        Ok(Reply::ServerError(error)) if is_unavailable(error.code()) && asked.elapsed() >= REQUEST_TIMEOUT => {
            Err(Failed::NoLeader(said(&error)))
        }
        Ok(Reply::ServerError(error)) => Err(Failed::NoAnswer(said(&error))),
        Err(error) => Err(Failed::NoAnswer(error.to_string())),
        Ok(reply) => Ok(reply),
    }
}

fn post(http: SocketAddr, path: &str, json: &str) -> Result<(), Failed> {
    let asked = Instant::now();
    match admin::request("POST", path, json).send(http) {
        Ok(response) if response.status == 200 => Ok(()),
        Ok(response) if response.status == 503 && asked.elapsed() >= REQUEST_TIMEOUT => {
            Err(Failed::NoLeader(format!("{path}: {}", response.body)))
        }
        Ok(response) => Err(Failed::NoAnswer(format!("{path}: {}", response.body))),
        Err(error) => Err(Failed::NoAnswer(format!("{path}: {error}"))),
    }
}

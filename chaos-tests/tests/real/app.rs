//! Applications of others: their packages, their processes, and visitors that count.

use anyhow::{Context, anyhow, ensure};
use sojourn_chaos_tests::examples;
pub use sojourn_chaos_tests::examples::{copy_of, install_npm, install_pip};
use sojourn_cluster::backend::REQUEST_TIMEOUT;
pub use sojourn_test_kit::required;
use sojourn_test_kit::{Child, Launch, Request, cluster::Region, in_parallel, wait_until};
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::{Duration, Instant},
};

/// Longer than a node looks for a leader for all of a visit's commands: what is given up sooner may be saved later, over what was counted
/// since.
const VISIT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a visitor looks at an answer: whoever never does takes the processors from nodes that start.
const READING_TIME: Duration = Duration::from_millis(20);

/// How long the visitors may take to get on, whatever happens to the nodes.
pub const PROGRESS_TIMEOUT: Duration = Duration::from_secs(180);

/// The JSON of an answer, and the cookie that the visitor has after it.
type Answer = (serde_json::Value, String);

/// A running application.
pub struct App {
    /// Where it listens.
    pub address: SocketAddr,
    /// How long an answer may take.
    pub timeout: Duration,
    _process: Child,
}

impl App {
    /// Starts it for the node at `redis`, and waits until it listens.
    pub fn start(launch: Launch, redis: SocketAddr) -> anyhow::Result<Self> {
        let (address, process) = examples::start(launch.variable("REDIS_URL", format!("redis://{redis}")))?;
        Ok(Self { address, timeout: VISIT_TIMEOUT, _process: process })
    }

    /// Asks for something as the visitor with `cookie`.
    pub fn ask(&self, method: &str, path: &str, cookie: &str, json: &str) -> anyhow::Result<Answer> {
        let sent = (!cookie.is_empty()).then_some(cookie);
        let response = Request { method, path, cookie: sent, json, timeout: self.timeout }.ask(self.address)?;
        Ok((serde_json::from_str(&response.body)?, response.cookie.unwrap_or_else(|| cookie.to_owned())))
    }

    /// Asks again where a node may have refused, see [`may_be_refused`].
    pub fn until_answered(&self, method: &str, path: &str, cookie: &str, json: &str) -> anyhow::Result<Answer> {
        let began = Instant::now();
        loop {
            let asked = Instant::now();
            let answer = self.ask(method, path, cookie, json);
            if answer.is_ok() || !may_be_refused(asked) || began.elapsed() > PROGRESS_TIMEOUT {
                return answer;
            }
        }
    }
}

/// Whether a node may have refused what was begun then: it looks for a leader for so long, in vain where the machine stands still. Whatever
/// goes wrong sooner is a fault.
fn may_be_refused(began: Instant) -> bool {
    began.elapsed() >= REQUEST_TIMEOUT
}

/// One who visits again and again, and remembers what the application said.
#[derive(Default)]
pub struct Visitor {
    number: usize,
    cookie: parking_lot::Mutex<String>,
    acknowledged: AtomicU64,
    /// Visits that failed since. They may have been counted all the same.
    unknown: AtomicU64,
}

impl Visitor {
    /// Visits until `stop`. A visit that fails is made at the next application.
    fn visit(&self, apps: &[App], stop: &AtomicBool) -> anyhow::Result<()> {
        let mut at = self.number;
        while !stop.load(Ordering::Relaxed) {
            if self.visit_once(&apps[at % apps.len()])? {
                std::thread::sleep(READING_TIME);
            } else {
                at += 1;
            }
        }
        Ok(())
    }

    /// Visits an application; whether it answered.
    fn visit_once(&self, app: &App) -> anyhow::Result<bool> {
        let (asked, known) = (Instant::now(), self.cookie());
        let Ok((answer, cookie)) = app.ask("GET", "/", &known, "") else {
            self.unknown.fetch_add(1, Ordering::Relaxed);
            return Ok(false);
        };
        // Django begins another session where a node refuses to read this one, which has to be there at the next visit.
        if !known.is_empty() && cookie != known && may_be_refused(asked) {
            return Ok(false);
        }
        let (acknowledged, unknown) = (self.acknowledged(), self.unknown.swap(0, Ordering::Relaxed));
        let views = answer["views"].as_u64().context("an answer without views")?;
        let possible = acknowledged + 1..=acknowledged + 1 + unknown;
        ensure!(
            possible.contains(&views),
            "visitor {} was told {acknowledged}, failed {unknown} times since, and is told {views} now",
            self.number
        );
        *self.cookie.lock() = cookie;
        self.acknowledged.store(views, Ordering::Relaxed);
        Ok(true)
    }

    /// Visits each application once more: every count that was acknowledged has to be there, whichever is asked.
    pub fn visit_each(&self, apps: &[App]) -> anyhow::Result<()> {
        for app in apps {
            let (began, mut asked) = (Instant::now(), Instant::now());
            while !self.visit_once(app)? {
                let is_for_now = may_be_refused(asked) && began.elapsed() < PROGRESS_TIMEOUT;
                ensure!(is_for_now, "visitor {} is refused after {:?}", self.number, asked.elapsed());
                asked = Instant::now();
            }
        }
        Ok(())
    }

    /// The last count that it was told.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Its cookie.
    pub fn cookie(&self) -> String {
        self.cookie.lock().clone()
    }
}

/// Does something as one of the visitors. Where a node may have refused a part of it, nobody knows what became of the session, so another
/// visitor does it.
pub fn as_any(visitors: &[Visitor], act: impl Fn(&Visitor) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let mut refused = anyhow!("nobody visits");
    for visitor in visitors {
        let began = Instant::now();
        match act(visitor) {
            Err(error) if may_be_refused(began) => refused = error,
            done => return done,
        }
    }
    Err(refused)
}

/// Visitors that visit while something happens to the region.
pub struct Traffic<'a> {
    acknowledged: Vec<&'a AtomicU64>,
    stop: &'a AtomicBool,
}

impl Traffic<'_> {
    /// Whether a visitor has found something wrong, so that waiting for them is of no use.
    pub fn has_failed(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Waits until every visitor was answered `visits` more times.
    pub fn goes_on(&self, visits: u64) -> anyhow::Result<()> {
        let told = || self.acknowledged.iter().map(|told| told.load(Ordering::Relaxed));
        let wanted: Vec<u64> = told().map(|told| told + visits).collect();
        let reached = || told().zip(&wanted).all(|(told, wanted)| told >= *wanted);
        let answered = || self.has_failed() || reached();
        let waited = wait_until("all visitors to be answered", PROGRESS_TIMEOUT, answered);
        waited.with_context(|| format!("told {:?} of {wanted:?} visits", told().collect::<Vec<_>>()))
    }
}

/// Lets `count` visitors visit while `events` happen; tells the visitors as they were at the end.
pub fn with_traffic(
    apps: &[App],
    count: usize,
    events: impl FnOnce(&Traffic<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Visitor>> {
    let visitors: Vec<Visitor> = (0..count).map(|number| Visitor { number, ..Visitor::default() }).collect();
    let acknowledged = visitors.iter().map(|visitor| &visitor.acknowledged);
    while_visited(acknowledged, |number, stop| visitors[number].visit(apps, stop), events)?;
    Ok(visitors)
}

/// Lets visitors `visit` until they are told to stop, each on a thread of its own, while `events` happen. What each of them
/// was told is counted in `acknowledged`.
pub fn while_visited<'a, T: Send>(
    acknowledged: impl IntoIterator<Item = &'a AtomicU64>,
    visit: impl Fn(usize, &AtomicBool) -> anyhow::Result<T> + Sync,
    events: impl FnOnce(&Traffic<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<Vec<T>> {
    let acknowledged: Vec<&AtomicU64> = acknowledged.into_iter().collect();
    let stop = AtomicBool::new(false);
    let visit = |number| {
        let ended = visit(number, &stop);
        // The first that finds something wrong ends the run.
        stop.store(true, Ordering::Relaxed);
        ended
    };
    std::thread::scope(|scope| {
        let count = acknowledged.len();
        let visits = scope.spawn(move || in_parallel(0..count, visit));
        let happened = events(&Traffic { acknowledged, stop: &stop });
        stop.store(true, Ordering::Relaxed);
        let visited = visits.join().expect("it only waits")?;
        happened.map(|()| visited)
    })
}

/// Kills a leader in the middle of traffic, brings it back, then restarts the nodes of `rolling` one after another.
pub fn hurt(region: &mut Region, victim: usize, rolling: &[usize], traffic: &Traffic<'_>) -> anyhow::Result<()> {
    traffic.goes_on(5)?;
    for (turn, &node) in [victim].iter().chain(rolling).enumerate() {
        if turn == 0 {
            region.kill(node)?
        } else {
            region.shut_down(node)?
        }
        traffic.goes_on(5)?;
        region.start_node(node)?;
        region.wait_ready()?;
        traffic.goes_on(5)?;
    }
    Ok(())
}

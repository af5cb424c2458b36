//! The session workload: [`User`]s who repeat a step, each in a thread, while a scenario injects faults.
//!
//! The usual step is [`visit`]. Whatever the step, each reply goes into a [history](crate::history) and to the [checker](crate::checker).

mod report;
mod requests;
mod user;

pub use report::{Counts, Done};
pub use requests::{LogoutWay, version_of};
pub use user::{Failure, Options, Step, User};

use crate::{
    cluster::{Node, Region},
    history::{History, Operation},
    in_parallel, wait_until,
};
use anyhow::{anyhow, ensure};
use parking_lot::Mutex;
use std::{
    collections::BTreeSet,
    mem,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};
use user::Progress;

/// How long all visitors may take to get on.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(300);

/// A user logs out after so many visits, and logs in again.
pub const VISITS_A_SESSION: u64 = 40;

/// How many of its ended sessions a user reads again after a logout.
const RECHECKED: usize = 5;

/// One page view as connect-redis serves it: a read, a save and sometimes a touch. After 40 of them, a logout.
pub fn visit(user: &mut User) -> Step {
    if user.sessions.last().is_none_or(History::is_logged_out) {
        user.add_session(format!("sess:{}-{}", user.number, user.sessions.len() + 1));
    }
    let session = user.sessions.len() - 1;
    if !user.sessions[session].is_logging_out() {
        user.send(session, Operation::Read)?;
    }
    let views = user.sessions[session].version();
    if views < VISITS_A_SESSION {
        user.save(session)?;
        return if views.is_multiple_of(4) { user.send(session, Operation::Touch) } else { Ok(()) };
    }
    user.send(session, Operation::Delete)?;
    if let Some(old) = session.checked_sub(RECHECKED) {
        user.sessions[old].compact();
    }
    (0..=session).rev().take(RECHECKED).try_for_each(|ended| user.send(ended, Operation::Read))
}

/// Running users. They stop when this is dropped, or when one of them gets a wrong reply.
pub struct Workload {
    progress: Vec<Arc<Mutex<Progress>>>,
    threads: Vec<JoinHandle<anyhow::Result<User>>>,
    signals: Arc<Signals>,
}

#[derive(Default)]
struct Signals {
    stop: AtomicBool,
    waits: AtomicBool,
}

impl Workload {
    /// Has users with these numbers [`visit`] a region.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start(numbers: Range<usize>, nodes: &[Node], logouts: &'static [LogoutWay]) -> anyhow::Result<Self> {
        Self::run(numbers.map(|number| User::new(number, nodes, Options { logouts, ..Options::default() })), visit)
    }

    /// Has each user repeat a step.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn run(
        users: impl IntoIterator<Item = User>,
        step: impl FnMut(&mut User) -> Step + Clone + Send + 'static,
    ) -> anyhow::Result<Self> {
        let mut workload = Self { progress: Vec::new(), threads: Vec::new(), signals: Arc::default() };
        for mut user in users {
            let (mut step, signals) = (step.clone(), workload.signals.clone());
            workload.progress.push(user.progress.clone());
            workload.threads.push(thread::Builder::new().spawn(move || {
                while !signals.stop.load(Ordering::Relaxed) {
                    if let Err(error) = user.attempt(&mut step) {
                        user.progress.lock().errors.insert(format!("{error:#}"));
                        signals.stop.store(true, Ordering::Relaxed);
                        return Err(error);
                    }
                    thread::sleep(user.options.pause * if signals.waits.load(Ordering::Relaxed) { 20 } else { 1 });
                }
                Ok(user)
            })?);
        }
        Ok(workload)
    }

    /// Waits until every user of these groups has saved so many more times.
    pub fn all_save(all: &[&Self], saves: u64) -> anyhow::Result<()> {
        let told = || all.iter().flat_map(|workload| &workload.progress).map(|user| user.lock().saves);
        let wanted: Vec<u64> = told().map(|told| told + saves).collect();
        let has_stopped = || all.iter().any(|workload| workload.signals.stop.load(Ordering::Relaxed));
        let reached = || told().zip(&wanted).all(|(told, wanted)| told >= *wanted);
        wait_until("all users to be answered", PROGRESS_TIMEOUT, || has_stopped() || reached())?;
        let errors = || all.iter().copied().flat_map(Self::errors).collect::<BTreeSet<String>>();
        ensure!(!has_stopped(), "a user stopped: {}", Vec::from_iter(errors()).join("\n"));
        Ok(())
    }

    /// Whether nothing can be answered at present: then users try once in a while only.
    pub fn pause(&self, waits: bool) {
        self.signals.waits.store(waits, Ordering::Relaxed);
    }

    /// The errors of all requests that failed right after another one, and what ended the visits, each once.
    pub fn errors(&self) -> BTreeSet<String> {
        self.progress.iter().flat_map(|user| user.lock().errors.clone()).collect()
    }

    /// What was seen since the last call.
    pub fn take_counts(&self) -> Counts {
        self.progress.iter().map(|user| mem::take(&mut user.lock().counts)).fold(Counts::default(), Counts::plus)
    }

    /// Each visit since the last call: when it began, and how long it took until it was written, with all tries.
    pub fn take_done(&self) -> Vec<Done> {
        self.progress.iter().flat_map(|user| mem::take(&mut user.lock().done)).collect()
    }

    /// Ends all visits, then reads every session once more in each region.
    pub fn stop_in(mut self, regions: &[Region]) -> anyhow::Result<Counts> {
        let audit = |mut user: User| {
            regions.iter().try_for_each(|region| {
                let mut client = region.first().connect()?;
                user.audit(|session| client.get(session))
            })
        };
        in_parallel(self.finish()?, audit)?;
        Ok(self.take_counts())
    }

    /// The same where `read` returns the value of a session.
    pub fn stop(mut self, mut read: impl FnMut(&str) -> anyhow::Result<Option<String>>) -> anyhow::Result<Counts> {
        self.finish()?.iter_mut().try_for_each(|user| user.audit(&mut read))?;
        Ok(self.take_counts())
    }

    /// Has the users stop after their present step, without waiting for that.
    pub fn halt(&self) {
        self.signals.stop.store(true, Ordering::Relaxed);
    }

    /// Stops the users, and returns them with their histories.
    ///
    /// # Errors
    /// One of them got a wrong reply.
    pub fn finish(&mut self) -> anyhow::Result<Vec<User>> {
        self.halt();
        self.threads.drain(..).map(|thread| thread.join().map_err(|_| anyhow!("a user panicked"))?).collect()
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.halt();
    }
}

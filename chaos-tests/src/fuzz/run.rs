//! Gives each target a thread of its own, and notices parsers that do not come back.

use super::{
    judge::{self, Fault, Verdict},
    memory,
    mutation::Mutator,
    targets::Target,
};
use sojourn_test_kit::cpu_times;
use std::{
    fs, io,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
        mpsc::{self, Sender},
    },
    thread,
    time::{Duration, Instant},
};

/// The longest that a parser may work on one input, in CPU time, so that a busy machine makes no findings. A virtual machine may
/// count as work what its host was doing meanwhile, so this is far above the milliseconds that the slowest input takes.
const WORK_MAX: Duration = Duration::from_secs(5);

/// The longest that it may wait without working.
const REST_MAX: Duration = Duration::from_secs(30);

/// How often the watcher looks.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// How many inputs are read between two looks at the time.
const INPUTS_AT_ONCE: u64 = 64;

/// How long a target is fed.
#[derive(Clone, Copy, Debug)]
pub enum Amount {
    /// With so many inputs.
    Inputs(u64),
    /// For so long.
    Time(Duration),
}

impl Amount {
    fn is_reached(self, inputs: u64, began: Instant) -> bool {
        match self {
            Self::Inputs(most) => inputs >= most,
            Self::Time(most) => inputs.is_multiple_of(INPUTS_AT_ONCE) && began.elapsed() >= most,
        }
    }
}

/// A target and what makes its inputs.
pub struct Job {
    /// The target.
    pub target: &'static Target,
    /// Makes the inputs.
    pub mutator: Mutator,
}

/// What became of a target.
pub struct Tally {
    /// The target.
    pub target: &'static Target,
    /// How many inputs it was fed.
    pub tried: u64,
    /// How many of them it accepted.
    pub accepted: u64,
    /// How long that took.
    pub took: Duration,
    /// Its faults, each with the shortest input that was found.
    pub findings: Vec<Finding>,
}

/// A fault and an input that shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The fault.
    pub fault: Fault,
    /// The input.
    pub input: Vec<u8>,
}

impl Tally {
    fn note(&mut self, fault: Fault, input: &[u8]) {
        match self.findings.iter_mut().find(|known| known.fault.at == fault.at) {
            Some(known) if known.input.len() <= input.len() => {}
            Some(known) => *known = Finding { fault, input: input.to_vec() },
            None => self.findings.push(Finding { fault, input: input.to_vec() }),
        }
    }
}

/// Feeds the targets, as many at a time as there are `threads`.
///
/// # Errors
/// The system starts no thread.
pub fn feed(mut jobs: impl Iterator<Item = Job>, amount: Amount, threads: usize) -> io::Result<Vec<Tally>> {
    judge::catch_panics();
    let (done, finished) = mpsc::channel();
    let (mut workers, mut tallies): (Vec<Worker>, Vec<Tally>) = Default::default();
    loop {
        while workers.len() < threads
            && let Some(job) = jobs.next()
        {
            workers.push(Worker::start(job, amount, done.clone())?);
        }
        if workers.is_empty() {
            return Ok(tallies);
        }
        if let Ok(tally) = finished.recv_timeout(LOOK_EVERY)
            && let Some(at) = workers.iter().position(|worker| worker.job.target.name == tally.target.name)
        {
            workers.swap_remove(at);
            tallies.push(tally);
        }
        // Nothing can end a thread from outside. It ends with the process.
        let stuck = workers.iter_mut().enumerate().find_map(|(at, worker)| Some((at, worker.fault()?)));
        if let Some((at, fault)) = stuck {
            tallies.push(workers.swap_remove(at).given_up(fault));
        }
    }
}

/// How far a thread is, for whoever watches it.
#[derive(Default)]
struct Progress {
    /// The number of the present input.
    input: AtomicU64,
    /// Grows with every input that is read.
    steps: AtomicU64,
    /// See [`memory::watch`].
    refused_bytes: AtomicUsize,
    /// What the system calls the thread.
    thread: OnceLock<PathBuf>,
}

/// A thread that feeds one target, as the watcher sees it.
struct Worker {
    job: Arc<Job>,
    progress: &'static Progress,
    began: Instant,
    /// The last step that was seen, when, and the CPU time that the thread had used by then.
    seen: (u64, Instant, Duration),
}

impl Worker {
    fn start(job: Job, amount: Amount, done: Sender<Tally>) -> io::Result<Self> {
        let job = Arc::new(job);
        // A thread that never comes back uses it for ever.
        let progress: &'static Progress = Box::leak(Box::<Progress>::default());
        // The system's last words name the thread if its stack overflows.
        let name = format!("fuzz --target {}", job.target.name);
        let own = job.clone();
        thread::Builder::new().name(name).spawn(move || {
            // Nobody listens any more if it was given up.
            let _unheard = done.send(work(&own, amount, progress));
        })?;
        Ok(Self { job, progress, began: Instant::now(), seen: (0, Instant::now(), Duration::ZERO) })
    }

    /// What is wrong with a parser that is still at the same input.
    fn fault(&mut self) -> Option<Fault> {
        let refused_bytes = self.progress.refused_bytes.load(Relaxed);
        if refused_bytes > 0 {
            return Some(Fault::of_memory(refused_bytes, self.input().len()));
        }
        let (steps, since, used) = self.seen;
        let times = self.progress.thread.get().and_then(|thread| cpu_times(thread.display()).ok());
        let uses: Duration = times.into_iter().flatten().sum();
        if self.progress.steps.load(Relaxed) != steps {
            self.seen = (self.progress.steps.load(Relaxed), Instant::now(), uses);
            return None;
        }
        let (worked, lasted) = (uses.saturating_sub(used), since.elapsed());
        (worked > WORK_MAX || lasted > REST_MAX).then(|| Fault {
            at: "time".to_owned(),
            what: format!(
                "not done after {:.1} s, {:.1} s of them at work",
                lasted.as_secs_f64(),
                worked.as_secs_f64()
            ),
        })
    }

    fn input(&self) -> Vec<u8> {
        let mut input = Vec::new();
        self.job.mutator.make(self.progress.input.load(Relaxed), &mut input);
        input
    }

    fn given_up(self, fault: Fault) -> Tally {
        let findings = vec![Finding { fault, input: self.input() }];
        let tried = self.progress.input.load(Relaxed) + 1;
        Tally { target: self.job.target, tried, accepted: 0, took: self.began.elapsed(), findings }
    }
}

fn work(job: &Job, amount: Amount, progress: &'static Progress) -> Tally {
    let (target, mutator) = (job.target, &job.mutator);
    memory::watch(&progress.refused_bytes);
    progress.thread.get_or_init(|| fs::read_link("/proc/thread-self").unwrap_or_default());
    let (mut input, began) = (Vec::new(), Instant::now());
    let mut tally = Tally { target, tried: 0, accepted: 0, took: Duration::ZERO, findings: Vec::new() };
    while !amount.is_reached(tally.tried, began) {
        progress.input.store(tally.tried, Relaxed);
        progress.steps.fetch_add(1, Relaxed);
        mutator.make(tally.tried, &mut input);
        tally.tried += 1;
        match judge::judge(target, &input) {
            Verdict::Accepted => tally.accepted += 1,
            Verdict::Refused => {}
            Verdict::Failed(fault) => tally.note(fault, &input),
        }
    }
    tally.took = began.elapsed();
    for finding in &mut tally.findings {
        let step = || {
            progress.steps.fetch_add(1, Relaxed);
        };
        finding.input = judge::shorten(target, &finding.fault, std::mem::take(&mut finding.input), step);
    }
    tally
}

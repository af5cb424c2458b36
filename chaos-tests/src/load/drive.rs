//! The closed loop: every connection asks, waits for the answer, and asks again.

use super::{
    keys::{Keys, key_of},
    net::runtime,
    staggered::{CONNECTIONS_PER_NODE, PIPELINE},
    target::{Connection, Operation, Target},
    values::Values,
};
use anyhow::{bail, ensure};
use futures::future::try_join_all;
use hdrhistogram::Histogram;
use rand::{SeedableRng, rngs::SmallRng};
use sojourn_test_kit::usage;
use std::{
    cell::{Cell, RefCell},
    ops::Range,
    time::{Duration, Instant},
};
use tokio::task::unconstrained;

/// Latencies are kept from a microsecond to a minute, to three digits.
const LATENCY_US_MAX: u64 = 60_000_000;

/// A server that answers nothing for so long never will.
const STALL_MAX: Duration = Duration::from_secs(120);

/// When a load ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// After a warm-up that is not measured and this time.
    After {
        /// What is not measured.
        warm_up: Duration,
        /// What is.
        measured: Duration,
    },
    /// After so many operations, rounded up to whole pipelines. All are measured.
    Operations(u64),
}

/// What to send.
#[derive(Clone, Debug)]
pub struct Load {
    /// The operation.
    pub operation: Operation,
    /// Of which sessions.
    pub keys: Keys,
    /// What is written.
    pub values: Values,
    /// How many connections ask at a time.
    pub connections: usize,
    /// How many operations a connection sends before it waits. Each counts with the latency of all.
    pub pipeline: u64,
}

impl Load {
    /// With values of so many bytes, as sessions have them.
    pub fn new(operation: Operation, keys: Keys, value_bytes: usize, connections: usize) -> Self {
        Self { operation, keys, values: Values::new(value_bytes), connections, pipeline: 1 }
    }

    /// Sends it and waits for its end. `on_start` is called when the warm-up is over.
    ///
    /// # Errors
    /// Any operation failed for good: a comparison of wrong answers means nothing.
    pub fn run(&self, target: &Target, stop: Stop, on_start: impl FnOnce()) -> anyhow::Result<Measured> {
        runtime()?.block_on(run(target, self, stop, on_start))
    }
}

/// Creates these sessions, each once. Fails as [`Load::run`] does.
pub fn fill(target: &Target, sessions: Range<u64>, value_bytes: usize, connections: usize) -> anyhow::Result<Measured> {
    let load = Load::new(Operation::Create, Keys::Counting(sessions.start), value_bytes, connections);
    load.run(target, Stop::Operations(sessions.end - sessions.start), || {})
}

/// Creates at least so many sessions from number 0 on, in pipelines. Returns how many. Fails as [`Load::run`] does.
pub fn fill_pipelined(target: &Target, sessions: u64, values: Values) -> anyhow::Result<u64> {
    let connections = CONNECTIONS_PER_NODE * target.addresses.len();
    let load = Load { operation: Operation::Create, keys: Keys::Counting(0), values, connections, pipeline: PIPELINE };
    Ok(load.run(target, Stop::Operations(sessions), || {})?.operations)
}

/// What was measured.
#[derive(Clone, Debug)]
pub struct Measured {
    /// Operations that were answered.
    pub operations: u64,
    /// In which time.
    pub elapsed: Duration,
    /// Answers that asked to try again, which was done.
    pub refused: u64,
    /// How long each took, in microseconds, until it was done.
    pub latency_us: Histogram<u64>,
    /// CPU time of the generator itself.
    pub generator_cpu: Duration,
}

impl Measured {
    /// Operations per second.
    pub fn rate(&self) -> f64 {
        self.operations as f64 / self.elapsed.as_secs_f64()
    }

    /// The latency that `percent` of the operations did not exceed, in milliseconds.
    pub fn latency_ms(&self, percent: f64) -> f64 {
        self.latency_us.value_at_percentile(percent) as f64 / 1000.0
    }
}

/// Shared by all connections of one load; they run on one thread.
struct Shared<'a> {
    load: &'a Load,
    stop: Stop,
    latency_us: RefCell<Histogram<u64>>,
    begun: Cell<u64>,
    refused: Cell<u64>,
    from: Instant,
    until: Cell<Option<Instant>>,
}

impl Shared<'_> {
    /// Whether the measured time is over. One operation is measured at least, however long the machine stands still.
    fn is_over(&self, now: Instant) -> bool {
        self.until.get().is_some_and(|until| now >= until) && !self.latency_us.borrow().is_empty()
    }

    /// Notes an operation, unless it is none of those that are measured.
    fn note(&self, asked: Instant, answered: Instant) -> anyhow::Result<()> {
        if answered < self.from || self.is_over(answered) {
            return Ok(());
        }
        self.until.set(self.until.get().map(|until| until.max(answered)));
        let latency_us = (answered - asked).as_micros().clamp(1, LATENCY_US_MAX.into()) as u64;
        Ok(self.latency_us.borrow_mut().record_n(latency_us, self.load.pipeline)?)
    }
}

async fn run(target: &Target, load: &Load, stop: Stop, on_start: impl FnOnce()) -> anyhow::Result<Measured> {
    let connections = try_join_all((0..load.connections).map(|number| Connection::open(target, number))).await?;
    let (warm_up, measured) = match stop {
        Stop::After { warm_up, measured } => (warm_up, Some(measured)),
        Stop::Operations(_) => (Duration::ZERO, None),
    };
    let from = Instant::now() + warm_up;
    let shared = Shared {
        load,
        stop,
        latency_us: RefCell::new(Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)?),
        begun: Cell::new(0),
        refused: Cell::new(0),
        from,
        until: Cell::new(measured.map(|measured| from + measured)),
    };
    let generator_cpu = Cell::new(Duration::ZERO);
    let begin = async {
        tokio::time::sleep_until(from.into()).await;
        generator_cpu.set(usage(std::process::id())?.cpu);
        on_start();
        anyhow::Ok(())
    };
    let loops = connections.into_iter().zip(0..).map(|(connection, seed)| work(&shared, connection, seed));
    // All connections are one task, which would otherwise be made to pause after each 128 replies.
    let all = futures::future::try_join(begin, unconstrained(try_join_all(loops)));
    tokio::select! {
        done = all => drop(done?),
        () = stalled(&shared.begun) => bail!("no operation was answered for {STALL_MAX:?}"),
    }
    let ended = shared.until.get().unwrap_or_else(Instant::now);
    let latency_us = shared.latency_us.into_inner();
    ensure!(!latency_us.is_empty(), "no operation ended in the measured time");
    Ok(Measured {
        operations: latency_us.len(),
        elapsed: ended - from,
        refused: shared.refused.get(),
        latency_us,
        generator_cpu: usage(std::process::id())?.cpu - generator_cpu.get(),
    })
}

/// Returns when no operation has begun for a while, as none does when none is answered.
async fn stalled(begun: &Cell<u64>) {
    loop {
        let before = begun.get();
        tokio::time::sleep(STALL_MAX).await;
        if begun.get() == before {
            return;
        }
    }
}

async fn work(shared: &Shared<'_>, mut connection: Connection, seed: u64) -> anyhow::Result<()> {
    let load = shared.load;
    let mut random = SmallRng::seed_from_u64(seed);
    let mut sessions = Vec::new();
    loop {
        let begun = shared.begun.get();
        if matches!(shared.stop, Stop::Operations(all) if begun >= all) {
            return Ok(());
        }
        shared.begun.set(begun + load.pipeline);
        let draw = |number| (key_of(load.keys.draw(number, &mut random)), load.values.draw(&mut random));
        sessions.clear();
        sessions.extend((begun..begun + load.pipeline).map(draw));
        let asked = Instant::now();
        if shared.is_over(asked) {
            return Ok(());
        }
        let refused = connection.until_done(load.operation, &sessions).await?;
        shared.refused.set(shared.refused.get() + refused);
        shared.note(asked, Instant::now())?;
    }
}

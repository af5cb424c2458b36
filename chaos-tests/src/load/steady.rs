//! The open loop: a steady load that asks at fixed times, whatever became of what was asked before.
//!
//! A latency counts from the time at which the operation was due, so a server that stands still is charged for all that
//! waits meanwhile; a closed loop would only ask less and show a single slow answer ("coordinated omission", Gil Tene).

use super::{
    drive::Load,
    keys::key_of,
    net::runtime,
    target::{Connection, Target},
};
use crate::figures;
use anyhow::{Context, anyhow};
use futures::future::try_join_all;
use rand::{SeedableRng, rngs::SmallRng};
use serde::Serialize;
pub use sojourn_test_kit::workload::Done;
use std::{
    ops::Range,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};
use tokio::{
    sync::{mpsc, watch},
    task::unconstrained,
};

/// How long those took that were due in a time, in ms.
pub fn took_ms(done: &[Done], due: Range<Instant>) -> Vec<f64> {
    done.iter().filter(|one| due.contains(&one.due)).map(|one| one.took.as_secs_f64() * 1e3).collect()
}

/// A write that takes longer is counted as delayed, in milliseconds: no snapshot may do that.
pub const DELAYED_MS: f64 = 50.0;

/// How long writes took, from when they were due.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Delays {
    /// How many.
    pub writes: usize,
    /// Half took no longer.
    pub p50_ms: f64,
    /// 99 of 100 took no longer.
    pub p99_ms: f64,
    /// 999 of 1000 took no longer.
    pub p999_ms: f64,
    /// None took longer.
    pub max_ms: f64,
    /// How many took longer than 50 ms.
    pub over_50_ms: usize,
}

impl Delays {
    /// How long those of `done` took that were due in a time.
    ///
    /// # Errors
    /// None was.
    pub(crate) fn of(done: &[Done], from: Instant, until: Instant) -> anyhow::Result<Self> {
        let mut took_ms = took_ms(done, from..until);
        let (writes, over_50_ms) = (took_ms.len(), took_ms.iter().filter(|took_ms| **took_ms > DELAYED_MS).count());
        let mut at = |part| figures::at(&mut took_ms, part).context("no write was due");
        Ok(Self { writes, p50_ms: at(0.5)?, p99_ms: at(0.99)?, p999_ms: at(0.999)?, max_ms: at(1.0)?, over_50_ms })
    }
}

/// A steady load that goes on in threads of its own until it is ended.
pub struct Going {
    end: watch::Sender<Option<Instant>>,
    load: JoinHandle<anyhow::Result<Vec<Done>>>,
}

impl Going {
    /// Ends the load and tells all that was done: all that was due by now, however late the machine is.
    ///
    /// # Errors
    /// Any operation failed for good.
    pub fn end(self) -> anyhow::Result<Vec<Done>> {
        self.end.send_replace(Some(Instant::now()));
        self.load.join().map_err(|_| anyhow!("the load panicked"))?
    }

    /// Whether an operation failed for good: waiting for the load to do something is of no use then.
    pub fn has_failed(&self) -> bool {
        self.load.is_finished()
    }
}

/// Begins a load of which so many operations are due in a second. All its connections are open when this returns.
///
/// # Errors
/// There are no threads left.
pub fn steady(target: Target, load: Load, operations_per_s: f64) -> anyhow::Result<Going> {
    let (end, ending) = watch::channel(None);
    let (begun, begins) = std::sync::mpsc::channel();
    let work = move || runtime()?.block_on(run(&target, &load, operations_per_s, (begun, ending)));
    let load = thread::Builder::new().name("steady-load".to_owned()).spawn(work).context("cannot start a thread")?;
    // If it fails before, whoever ends it is told why.
    let _failed = begins.recv();
    Ok(Going { end, load })
}

async fn run(
    target: &Target,
    load: &Load,
    operations_per_s: f64,
    (begun, ending): (std::sync::mpsc::Sender<()>, watch::Receiver<Option<Instant>>),
) -> anyhow::Result<Vec<Done>> {
    let connections = try_join_all((0..load.connections).map(|number| Connection::open(target, number))).await?;
    begun.send(())?;
    let (turns, taken): (Vec<_>, Vec<_>) = connections.iter().map(|_| mpsc::unbounded_channel()).unzip();
    let workers = connections.into_iter().zip(taken).zip(0..);
    let workers = workers.map(|((connection, turns), seed)| work(load, connection, turns, seed));
    // Timers of the runtime are a millisecond coarse, which is as much as a write takes.
    let every = Duration::from_secs_f64(1.0 / operations_per_s);
    let clock = thread::Builder::new().name("steady-clock".to_owned()).spawn(move || tick(every, &turns, &ending))?;
    // All connections are one task, see the closed loop.
    let done = unconstrained(try_join_all(workers)).await?;
    clock.join().map_err(|_| anyhow!("the clock panicked"))?;
    Ok(done.into_iter().flatten().collect())
}

/// Gives each connection its turns, until the end or until one of them is gone.
fn tick(every: Duration, turns: &[mpsc::UnboundedSender<(u64, Instant)>], ending: &watch::Receiver<Option<Instant>>) {
    let mut due = Instant::now();
    for (number, turn) in (0..).zip(turns.iter().cycle()) {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        if ending.borrow().is_some_and(|end| due >= end) || turn.send((number, due)).is_err() {
            return;
        }
        due += every;
    }
}

async fn work(
    load: &Load,
    mut connection: Connection,
    mut turns: mpsc::UnboundedReceiver<(u64, Instant)>,
    seed: u64,
) -> anyhow::Result<Vec<Done>> {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut done = Vec::new();
    while let Some((number, due)) = turns.recv().await {
        let key = key_of(load.keys.draw(number, &mut random));
        connection.until_done(load.operation, &[(key, load.values.draw(&mut random))]).await?;
        done.push(Done { due, took: due.elapsed() });
    }
    Ok(done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::{Confirm, Keys, Operation, Protocol};
    use std::{
        io::{Read, Write},
        net::{SocketAddr, TcpListener},
    };

    const STALL: Duration = Duration::from_millis(300);

    /// Answers everything at once, but for one write.
    fn server() -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a client");
            let mut input = [0; 1024];
            for number in 0.. {
                if stream.read(&mut input).expect("a command") == 0 {
                    return;
                }
                thread::sleep(if number == 20 { STALL } else { Duration::ZERO });
                stream.write_all(b"+OK\r\n").expect("a client");
            }
        });
        address
    }

    #[test]
    fn whatever_waits_behind_a_stall_is_charged_for_it() {
        let target = Target { addresses: vec![server()], protocol: Protocol::Resp(Confirm::None) };
        let going =
            steady(target, Load::new(Operation::Update, Keys::Uniform(0..10), 100, 1), 200.0).expect("it begins");
        thread::sleep(3 * STALL);
        let done = going.end().expect("all were answered");
        let late = done.iter().filter(|one| one.took > STALL / 10).count();
        assert!(done.len() > 100, "{} in {:?}", done.len(), 3 * STALL);
        assert!(late > 40, "of 60 that were due in {STALL:?}, {late} were charged for it");
    }
}

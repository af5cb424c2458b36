//! Lets long work on a thread of its own, such as the copy of a shard, give way to writes.
//!
//! Such work takes a processor and the disk for many seconds, and the syncs of the log queue up behind it. A lower priority helps with
//! the processor only. So it rests most of the time, whatever it is that makes it slow.

use super::Env;
use std::time::Duration;

/// For how long work goes on before it rests.
const WORK_AT_ONCE: Duration = Duration::from_millis(2);

/// It then rests this many times as long.
const REST_TIMES: u32 = 3;

/// For how long it rests in all. Then it hurries: the leader keeps its log meanwhile, and waits only so long for the end of a copy.
const REST_IN_ALL: Duration = Duration::from_secs(60);

/// The rests of one piece of work.
#[derive(Clone)]
pub struct GivingWay {
    env: Env,
    works_since: Duration,
    rest_left: Duration,
}

impl GivingWay {
    /// For work that begins now.
    pub fn new(env: &Env) -> Self {
        Self { env: env.clone(), works_since: env.clock.boot(), rest_left: REST_IN_ALL }
    }

    /// Notes that the work goes on now, after it has waited for something else.
    pub fn resume(&mut self) {
        self.works_since = self.env.clock.boot();
    }

    /// Blocks the thread for a rest, if one is due. Cheap enough for each row.
    pub fn step(&mut self) {
        let worked = self.env.clock.boot().saturating_sub(self.works_since);
        if worked >= WORK_AT_ONCE {
            let rest = self.rest_left.min(worked * REST_TIMES);
            self.rest_left -= rest;
            self.env.spawn.pause(rest);
            self.resume();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::{Clock, RealEnv, Spawn, Work};
    use parking_lot::Mutex;
    use std::sync::Arc;

    /// A thread whose time passes only when it is told to, or pauses.
    #[derive(Default)]
    struct Thread(Mutex<Duration>);

    impl Clock for Thread {
        fn wall_ms(&self) -> u64 {
            0
        }

        fn boot(&self) -> Duration {
            *self.0.lock()
        }
    }

    impl Spawn for Thread {
        fn spawn(&self, _name: &'static str, _work: Work) {}

        fn spawn_blocking(&self, _name: &'static str, _work: Work) {}

        fn pause(&self, time: Duration) {
            *self.0.lock() += time;
        }
    }

    #[tokio::test]
    async fn work_takes_four_times_as_long_but_at_most_a_minute_more() {
        let thread = Arc::new(Thread::default());
        let mut work = GivingWay::new(&Env { clock: thread.clone(), spawn: thread.clone(), ..RealEnv::current() });
        let seconds_for = |work: &mut GivingWay, seconds: u64| {
            let began = thread.boot();
            for _ in 0..seconds * 1_000 {
                thread.pause(Duration::from_millis(1));
                work.step();
            }
            (thread.boot() - began).as_secs()
        };
        assert_eq!(seconds_for(&mut work, 5), 20);
        thread.pause(Duration::from_secs(9));
        work.resume();
        assert_eq!(seconds_for(&mut work, 5), 20, "waiting is no work");
        assert_eq!(seconds_for(&mut work, 100), 130);
    }
}

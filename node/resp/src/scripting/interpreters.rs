//! The Lua interpreters of a node, and the scripts that run in them.
//!
//! An interpreter is kept for the next script of the same application, because making one takes longer than most scripts
//! do. Applications never share one.

use super::{Script, Source, commands::Commands, interpreter::Interpreter, slots};
use crate::{error::Error, reply::Reply};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use sojourn_core::NamespaceId;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

/// How long a script may compute.
const CPU_TIME_MAX: Duration = Duration::from_secs(1);

/// How long it may run.
const TIME_MAX: Duration = Duration::from_secs(5);

/// How long it may wait for reads and for its turn besides: enough for a failover.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The most interpreters that are kept for later.
const IDLE_MAX: usize = 16;

/// The result of a script, or an error of its own: as in Redis, what it had changed by then stays. The outer error says that it could
/// not run or was stopped, so that nothing of what it did counts.
pub type Ended = Result<Result<Reply, Error>, Error>;

/// Tells a running script when it has to end. Belongs to the thread on which that runs.
pub struct Watch {
    began: Instant,
    /// The thread's CPU time at the beginning.
    used: Duration,
    killed: AtomicBool,
}

impl Watch {
    fn begin() -> Self {
        Self { began: Instant::now(), used: cpu_time(), killed: AtomicBool::new(false) }
    }

    /// Lets other long scripts run, and then returns [`Self::reason`].
    pub fn checkpoint(&self) -> Option<Error> {
        slots::take_turns(cpu_time().saturating_sub(self.used));
        self.reason()
    }

    /// Why the script has to end now, if it has to.
    pub fn reason(&self) -> Option<Error> {
        if self.killed.load(Relaxed) {
            return Some(Error::new("ERR Script killed by user with SCRIPT KILL; nothing was written"));
        }
        let has_computed = cpu_time().saturating_sub(self.used) > CPU_TIME_MAX;
        let most = if has_computed { CPU_TIME_MAX } else { TIME_MAX };
        let is_over = has_computed || self.began.elapsed() > TIME_MAX + slots::waited().min(WAIT_MAX);
        is_over.then(|| format!("ERR the script ran longer than {most:?}; nothing was written").into())
    }
}

/// What the present thread has used of a processor.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// See the module's documentation.
#[derive(Default)]
pub struct Interpreters {
    idle: Mutex<Vec<(NamespaceId, Interpreter)>>,
    running: Mutex<Vec<(NamespaceId, Arc<Watch>)>>,
}

impl Interpreters {
    /// Runs a script to its end.
    pub(super) fn run(&self, script: &Script, commands: &mut Commands) -> Ended {
        let namespace = script.namespace;
        let mut interpreter = self.take(namespace)?;
        let watch = Arc::new(Watch::begin());
        self.running.lock().push((namespace, Arc::clone(&watch)));
        let ended = interpreter.run(script, commands, &watch);
        self.running.lock().retain(|(_, other)| !Arc::ptr_eq(other, &watch));
        if ended.is_ok() {
            self.keep(namespace, interpreter);
        }
        ended
    }

    /// Checks whether a text is Lua.
    ///
    /// # Errors
    /// It is not.
    pub fn check(&self, namespace: NamespaceId, source: &Source) -> Result<(), Error> {
        let mut interpreter = self.take(namespace)?;
        interpreter.compile(source)?;
        self.keep(namespace, interpreter);
        Ok(())
    }

    /// Ends the running scripts of a namespace. Returns whether there are any.
    pub fn kill(&self, namespace: NamespaceId) -> bool {
        let running = self.running.lock();
        let own = running.iter().filter(|(of, _)| *of == namespace);
        own.inspect(|(_, watch)| watch.killed.store(true, Relaxed)).count() > 0
    }

    fn take(&self, namespace: NamespaceId) -> Result<Interpreter, Error> {
        let mut idle = self.idle.lock();
        if let Some(at) = idle.iter().rposition(|(of, _)| *of == namespace) {
            return Ok(idle.swap_remove(at).1);
        }
        drop(idle);
        Interpreter::new().map_err(|error| format!("ERR cannot start the Lua interpreter: {error}").into())
    }

    fn keep(&self, namespace: NamespaceId, interpreter: Interpreter) {
        if !interpreter.is_small() {
            return;
        }
        let mut idle = self.idle.lock();
        if idle.len() >= IDLE_MAX {
            idle.remove(0);
        }
        idle.push((namespace, interpreter));
    }
}

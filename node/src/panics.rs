//! Logs every panic, and aborts the node unless the panic is known to be contained.
//!
//! Tokio and threads swallow panics. A node without its expiry or lease renewal task would look healthy, whereas its peers take over
//! from one that has exited. A hook covers every task and thread, including those of libraries.

use sojourn_gateway::client_tasks;
use sojourn_storage::{
    engine::is_reading_files,
    env::{CorruptionAlarm, halt},
};
use std::{
    backtrace::{Backtrace, BacktraceStatus},
    panic::{self, PanicHookInfo},
    process,
    sync::Arc,
    thread,
    time::Duration,
};

/// How long logging a fatal panic may take. The panicking thread still holds its locks, and standard error may be a full pipe.
const ABORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Panics abort the process while this exists. Later ones are only logged: timers panic when their runtime shuts down.
#[must_use]
pub struct AbortOnPanic {
    _armed: Arc<()>,
}

impl AbortOnPanic {
    /// Installs the process's panic hook. A panic over the storage engine's files raises `alarm`, which leads to a rebuild.
    pub fn install(alarm: CorruptionAlarm) -> Self {
        let armed = Arc::new(());
        let (guard, default_hook) = (Arc::downgrade(&armed), panic::take_hook());
        panic::set_hook(Box::new(move |panic| {
            // No value of `log.level` hides a panic.
            let report = |event| match tracing::enabled!(tracing::Level::ERROR) {
                true => log(event, panic),
                false => default_hook(panic),
            };
            if is_reading_files() {
                // After an abort, the node would panic on the same file again.
                report("panic in the storage engine");
                alarm.raise("the storage engine's files are corrupt: a file cannot be decoded");
            } else if client_tasks::is_current() {
                report("panic while serving a client");
            } else if guard.strong_count() == 0 {
                report("panic after shutdown");
            } else {
                let _watchdog = thread::Builder::new().spawn(|| {
                    thread::sleep(ABORT_TIMEOUT);
                    process::abort()
                });
                report("panic in a background task");
                halt("a background task panicked; this is a bug in Sojourn: restart the node and report its log");
            }
        }));
        Self { _armed: armed }
    }
}

fn log(event: &str, panic: &PanicHookInfo<'_>) {
    let backtrace = Some(Backtrace::capture()).filter(|trace| trace.status() == BacktraceStatus::Captured);
    tracing::error!(
        panic = panic.payload_as_str(),
        location = panic.location().map(tracing::field::display),
        thread = thread::current().name(),
        backtrace = backtrace.map(tracing::field::display),
        "{event}"
    );
}

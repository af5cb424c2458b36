//! Asking a server how it is, until it is as it should be.

use anyhow::Context;
use std::{
    fmt::{Debug, Display},
    time::{Duration, Instant},
};

/// How long something that must happen may take on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Between two looks of a test: what it waits for is no event of its own.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The longest pause after a slow look.
const LOOK_PAUSE_MAX: Duration = Duration::from_millis(250);

/// Between two probes of a server that is not ready: short beside the times that are measured with them.
const PROBE_EVERY: Duration = Duration::from_millis(5);

/// Polls for a state; an error says why it is not reached yet. Requests use `client::transient::retry` instead.
///
/// # Errors
/// It did not in time; the last error says why.
pub fn until_done<T>(what: &str, timeout: Duration, mut act: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let started = Instant::now();
    loop {
        match act() {
            Err(error) if started.elapsed() > timeout => {
                return Err(error.context(format!("waited {timeout:?} in vain for {what}")));
            }
            Err(_) => std::thread::sleep(PROBE_EVERY),
            done => return done,
        }
    }
}

/// Probes until `holds`.
///
/// # Errors
/// It did not hold in time.
pub fn wait_until(what: &str, timeout: Duration, mut holds: impl FnMut() -> bool) -> anyhow::Result<()> {
    until_done(what, timeout, || holds().then_some(()).context("it is not so yet"))
}

/// A test waits until something holds.
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    until_seen(what, || if holds() { Ok(()) } else { Err(String::new()) });
}

/// As [`until`]; what `look` has found. A test that waits in vain shows what it has seen instead.
#[track_caller]
pub fn until_seen<T>(what: &str, mut look: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        let looked = Instant::now();
        match look() {
            Ok(found) => return found,
            Err(seen) => assert!(began.elapsed() < PATIENCE, "still waiting: {what}\n{seen}"),
        }
        // Many looks start a process. Back to back, they would take a core from the nodes that they wait for.
        std::thread::sleep((4 * looked.elapsed()).clamp(LOOK_EVERY, LOOK_PAUSE_MAX));
    }
}

/// As [`until_seen`], where what is seen and what is wanted are of one kind.
#[track_caller]
pub fn until_found<T: Debug>(what: &str, mut look: impl FnMut() -> T, is_right: impl Fn(&T) -> bool) -> T {
    until_seen(what, || match look() {
        found if is_right(&found) => Ok(found),
        seen => Err(format!("{seen:?}")),
    })
}

/// As [`until`], in a task.
pub async fn eventually(what: &str, holds: impl AsyncFnMut() -> bool) {
    within(PATIENCE, what, holds).await;
}

/// As [`eventually`], with a limit of its own.
pub async fn within(limit: Duration, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !holds().await {
        assert!(began.elapsed() < limit, "still waiting: {what}");
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// As [`until_done`], in a task. Requests use `client::transient::until_available` instead.
pub async fn until_ok<T, E: Display>(mut ask: impl AsyncFnMut() -> Result<T, E>) -> T {
    let began = Instant::now();
    loop {
        match ask().await {
            Ok(answer) => return answer,
            Err(error) => assert!(began.elapsed() < PATIENCE, "{error:#}"),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// A test asks again at once while it is refused for now, which must end within `limit`. Any other answer is returned.
pub async fn retried<T, E: Display>(
    limit: Duration,
    is_for_now: impl Fn(&E) -> bool,
    mut ask: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, E> {
    let began = Instant::now();
    loop {
        match ask().await {
            Err(error) if is_for_now(&error) => assert!(began.elapsed() < limit, "{error}"),
            answer => return answer,
        }
    }
}

//! A clock that is wrong by as much as a file says, for `sojourn dev clock`. The nodes of a world on one machine share its clock, and
//! nobody wants to set that wrong for all other programs.

use sojourn_storage::env::{Clock, Env};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

/// How often the file is read.
const LOOK_EVERY: Duration = Duration::from_millis(250);

struct WrongClock {
    right: Arc<dyn Clock>,
    ahead_ms: Arc<AtomicI64>,
}

impl Clock for WrongClock {
    fn wall_ms(&self) -> u64 {
        self.right.wall_ms().saturating_add_signed(self.ahead_ms.load(Ordering::Relaxed))
    }

    fn boot(&self) -> Duration {
        self.right.boot()
    }

    fn processor_time(&self) -> Option<Duration> {
        self.right.processor_time()
    }

    fn processors(&self) -> usize {
        self.right.processors()
    }
}

/// The same environment with a clock that is ahead by as many ms as the file says, or behind if that is negative. It is right as long
/// as there is no such file.
pub fn follow(env: Env, file: PathBuf) -> Env {
    let ahead_ms = Arc::new(AtomicI64::new(read(&file)));
    let clock = WrongClock { right: env.clock.clone(), ahead_ms: ahead_ms.clone() };
    tokio::spawn(async move {
        loop {
            tokio::time::sleep_until(sojourn_storage::env::end_of_pause(LOOK_EVERY)).await;
            ahead_ms.store(read(&file), Ordering::Relaxed);
        }
    });
    Env { clock: Arc::new(clock), ..env }
}

fn read(file: &Path) -> i64 {
    fs::read_to_string(file).ok().and_then(|text| text.trim().parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_storage::env::RealEnv;

    #[tokio::test(start_paused = true)]
    async fn the_clock_is_as_wrong_as_the_file_says() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("clock");
        let (right, env) = (RealEnv::current(), follow(RealEnv::current(), file.clone()));
        let is_right = || env.clock.wall_ms().abs_diff(right.clock.wall_ms()) < 60_000;
        assert!(is_right());
        fs::write(&file, "-7200000").expect("written");
        tokio::time::sleep(2 * LOOK_EVERY).await;
        assert!(!is_right());
        fs::remove_file(&file).expect("removed");
        tokio::time::sleep(2 * LOOK_EVERY).await;
        assert!(is_right());
    }
}

//! The errors that test clients may retry. Any other error, and any wrong reply, fails the test at once.

use crate::until_ok;
use std::{
    fmt::Display,
    time::{Duration, Instant},
};

/// Redis error codes of a server that cannot serve the request at present. Only Redis itself sends `MASTERDOWN`.
const UNAVAILABLE: [&str; 4] = ["CLUSTERDOWN", "TRYAGAIN", "LOADING", "MASTERDOWN"];

/// The Redis error code of a write that was applied, but that too few regions have confirmed.
const UNCONFIRMED: &str = "NOREPLICAS";

/// The Redis error code of a write that is unsafe to repeat, in place of either.
const IN_DOUBT: &str = "INDOUBT";

/// Parts of error messages, for the command line and other callers that get no code.
const MESSAGES: &[&str] = &[
    // Startup and elections. Earlier releases say "met".
    "the node is starting",
    "have not all connected",
    "have not all met",
    "no leader",
    "will elect a leader",
    "no longer the group's leader",
    // Other regions.
    "is needed for this request and is unreachable",
    "a move needs every region",
    "this move needs its confirmation",
    "no primary that can accept writes",
    "no region is accepting new sessions",
    "check that the other regions are up",
    "is still reconciling its unreplicated writes",
    // Moves and concurrent changes.
    "has to move from region",
    "a recent write in its slot may still be retried",
    "are still evicting their replicas",
    "the move is still in progress",
    "was modified concurrently",
    "the phase was changed concurrently",
    // A slow node, or the old store of a migration.
    "requests in flight",
    "did not answer within",
    "timed out before every shard",
    "shows the old store's error",
    // The admin API's status for all of the above, as `admin::ask` reports it.
    "is answered with 503",
];

/// The admin API's refusal while an earlier change is in progress. Only a caller that waits for one names it to [`retry`].
pub const CONFLICT: &str = "is answered with 409";

pub(super) const PAUSE: Duration = Duration::from_millis(20);

fn code(error: &str) -> &str {
    error.trim_start_matches('-').split(' ').next().unwrap_or_default()
}

/// Whether a Redis error, with or without its `-`, says that the server cannot serve the request at present.
pub fn is_unavailable(error: &str) -> bool {
    UNAVAILABLE.contains(&code(error)) || code(error) == IN_DOUBT && !error.contains("durable in its own region")
}

/// Whether an idempotent command may be repeated after this Redis error.
pub fn is_retryable(error: &str) -> bool {
    is_unavailable(error) || [UNCONFIRMED, IN_DOUBT].contains(&code(error))
}

/// Whether an error message names a transient cause.
pub fn is_transient(message: &str) -> bool {
    MESSAGES.iter().any(|part| message.contains(part))
}

/// Repeats a request while its error is transient or contains one of `expected`.
///
/// # Errors
/// Any other error, or the last one after `timeout`.
pub fn retry<T>(
    timeout: Duration,
    expected: &[&str],
    mut request: impl FnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let began = Instant::now();
    let may_retry = |text: String| is_transient(&text) || expected.iter().any(|part| text.contains(part));
    loop {
        match request() {
            Err(error) if may_retry(format!("{error:#}")) && began.elapsed() < timeout => std::thread::sleep(PAUSE),
            result => return result,
        }
    }
}

/// Repeats a call while its error is transient, and panics on any other.
pub async fn until_available<T, E: Display>(mut call: impl AsyncFnMut() -> Result<T, E>) -> T {
    let check = |error: &E| assert!(is_transient(&error.to_string()), "{error}");
    until_ok(async || call().await.inspect_err(check)).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_cluster::backend::Unavailable;

    #[test]
    fn the_list_matches_the_servers_messages() {
        let (name, retry_after_ms) = (|| "na".to_owned(), 1);
        for error in [
            Unavailable::Loading,
            Unavailable::NoLeader { shard: 0, retry_after_ms },
            Unavailable::HomeAway { region: 0, name: name(), retry_after_ms },
            Unavailable::NotActing { region: 0, name: name(), retry_after_ms },
            Unavailable::InUse { name: name(), retry_after_ms },
            Unavailable::Overloaded { requests_max: 1 },
        ] {
            assert!(is_transient(&error.to_string()), "{error}");
        }
        assert!(!is_transient(&Unavailable::DiskFull.to_string()));
    }

    #[test]
    fn retries_end_at_the_first_error_that_is_not_named() {
        let mut errors = ["shard 1 has no leader", "busy", "the id must not be used again", "unreached"].into_iter();
        let result = retry::<()>(crate::PATIENCE, &["busy"], || anyhow::bail!("{}", errors.next().unwrap()));
        assert_eq!(result.unwrap_err().to_string(), "the id must not be used again");
        assert!(is_retryable("-NOREPLICAS 0") && !is_unavailable("-NOREPLICAS 0") && !is_retryable("-ERR try again"));
    }
}

//! The rows that do not meet the contract yet. Some fail only at times, so remove an entry together with its cause.

use super::contract::Check::{self, *};

/// A row, the checks that it may violate, and why. Any other violation fails the run.
#[rustfmt::skip]
const EXPECTED_FAILURES: &[(&str, &[Check], &str)] = &[
    // The network.
    ("slow-link", &[FailedPage], "logout confirmations queue behind the backlog"),
    ("large-packets", &[ForcedLogout, FailedPage], "probes are small, so the link is not relayed"),
    ("slow-dns-local", &[ForcedLogout, FailedPage], "connecting inside a region times out before DNS answers"),
    ("firewall", &[Failover], "dead connections are redialled only after the lease has expired"),
    ("cut-2s", &[Failover], "TCP backoff outlasts the lease"),
    ("node-isolated", &[ForcedLogout, FailedPage, SlowPage, Readiness], "an isolated node stays in service for clients and other regions"),
    ("local-link", &[ForcedLogout, FailedPage, SlowPage], "nothing is relayed inside a region"),
    ("stalled-disks", &[FailoverTime], "any commit counts as health, however slow"),
    // Planned operations.
    ("rolling-restart", &[ForcedLogout, FailedPage], RESTART),
    ("node-stopped", &[ForcedLogout, FailedPage], RESTART),
    ("upgrade", &[ForcedLogout, FailedPage], RESTART),
    // Load.
    ("overload", &[ForcedLogout, FailedPage, SlowPage, Failover, Election, Shedding], "there is no admission control"),
    ("bulk-write", &[FailedPage], "logout confirmations queue behind the backlog"),
    ("noisy-scripts", &[FailedPage, SlowPage], "namespaces get no fair share of the CPU"),
    ("noisy-flood", &[SlowPage], "namespaces get no fair share of the CPU"),
    ("noisy-scans", &[SlowPage], "scans do not yield"),
];

const RESTART: &str =
    "a node closes its connections, and then answers -LOADING, before the load balancer has removed it";

/// The checks that a row may violate, and why.
pub fn of(row: &str) -> Option<(&'static [Check], &'static str)> {
    EXPECTED_FAILURES.iter().find(|(name, ..)| *name == row).map(|&(_, checks, reason)| (checks, reason))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::rows;

    #[test]
    fn each_entry_names_one_row_and_excuses_no_undone_logout() {
        for &(name, checks, reason) in EXPECTED_FAILURES {
            assert_eq!(rows::all().filter(|row| row.name == name).count(), 1, "{name}");
            assert_eq!(of(name), Some((checks, reason)), "{name} is listed twice");
            assert!(!checks.contains(&UndoneLogout) && !checks.contains(&Audit), "{name}");
        }
    }
}

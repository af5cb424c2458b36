//! A committed move is final: no later primary of the old home region goes on with the session.
//!
//! The exception is a region that was no witness, because it had been failed over itself.

use super::{Evidence, Findings, reference::Change};
use crate::exemptions;

/// Looks for writes in the old home region that follow a commit.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (key, history) in &evidence.reference.histories {
        for commit in history.iter().filter(|change| !change.settled && change.releases()) {
            let (moved, hands) = (&commit.record, &evidence.reference.hands);
            let forks = |change: &&Change| {
                let stayed =
                    change.record.version.home_epoch < moved.version.home_epoch && change.by.home == commit.by.home;
                let is_same = change.record.incarnation == moved.incarnation && change.lives();
                stayed && is_same && !change.settled && change.by.epoch > commit.by.epoch
            };
            match history.iter().find(forks) {
                Some(fork) if hands.was_failed_over(fork.by.region, commit.by.at) => {
                    findings.coverage.exempt(exemptions::MISSED_MOVE);
                }
                Some(fork) => findings.report(format!(
                    "{key:?}: {:?} committed a move, and {:?} wrote {:?} without it",
                    commit.by,
                    fork.by,
                    fork.rank()
                )),
                None => findings.coverage.count("moves that were final"),
            }
        }
    }
}

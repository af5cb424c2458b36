//! The admit stage: a namespace's policy for ids, redaction, sizes and quotas.
//!
//! Protocols and imports call it for each command as they build it, because a script or `MULTI` has to fail at that command, and must
//! not see what is never stored. They only put its verdicts into their own words. The size of a whole session is checked by its shard,
//! where all of its fields are known.

pub mod ids;
pub(crate) mod memory_full;
pub mod quota;
pub mod redaction;
pub mod scheduler;

use super::json;
use parking_lot::Mutex;
use quota::Quota;
use scheduler::Scheduler;
use sojourn_core::{
    Fields,
    policy::{Policy, Stay},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The shortest time between two log lines about large values. An application whose sessions are large writes them all the time.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// The state of the admit stage.
#[derive(Default)]
pub struct Admission {
    /// Decides when requests start.
    pub scheduler: Arc<Scheduler>,
    quota: Quota,
    size_logged_at: Mutex<Option<Instant>>,
}

/// The highest of a namespace's size limits that a write exceeds.
#[derive(Debug, PartialEq, Eq)]
pub enum Exceeds {
    /// `size_warn`.
    Warning,
    /// `size_error`. The write is still stored.
    Error,
    /// `size_max`.
    Max {
        /// The size of the write.
        bytes: u64,
        /// Its largest fields, with their sizes.
        largest: Vec<(Box<[u8]>, u64)>,
    },
}

impl Admission {
    pub(crate) fn new(scheduler: Arc<Scheduler>) -> Self {
        Self { scheduler, ..Self::default() }
    }

    /// Redacts the fields of a hash, or the value of a string, and checks the size of the rest. `namespace` is the name for the log.
    pub fn contents(&self, namespace: &str, policy: &Policy, fields: Fields) -> (Fields, Option<Exceeds>) {
        let fields = redaction::fields(policy, fields);
        let bytes = fields.iter().map(|(name, value)| (name.len() + value.len()) as u64).sum();
        let exceeds = match bytes {
            _ if bytes > policy.size_bytes_max => Exceeds::Max { bytes, largest: largest(policy, &fields) },
            _ if bytes > policy.size_error_bytes => Exceeds::Error,
            _ if bytes > policy.size_warn_bytes => Exceeds::Warning,
            _ => return (fields, None),
        };
        if self.may_log_size() {
            // The session may be at home in another area.
            let named = if policy.stay == Stay::Area { Vec::new() } else { largest(policy, &fields) };
            let largest = Vec::from_iter(named.iter().map(|(name, bytes)| (String::from_utf8_lossy(name), bytes)));
            match exceeds {
                Exceeds::Warning => tracing::warn!(namespace, bytes, ?largest, "session exceeds size_warn"),
                Exceeds::Error => {
                    tracing::error!(namespace, bytes, ?largest, "session exceeds size_error; storing it anyway")
                }
                Exceeds::Max { .. } => tracing::error!(namespace, bytes, ?largest, "session exceeds size_max"),
            }
        }
        (fields, Some(exceeds))
    }

    fn may_log_size(&self) -> bool {
        let mut logged_at = self.size_logged_at.lock();
        let is_due = logged_at.is_none_or(|at| at.elapsed() >= LOG_EVERY);
        if is_due {
            *logged_at = Some(Instant::now());
        }
        is_due
    }
}

/// The largest fields, or the largest members of a JSON value.
fn largest(policy: &Policy, fields: &Fields) -> Vec<(Box<[u8]>, u64)> {
    match fields.get(b"").filter(|_| policy.fields.reads_json() && fields.len() == 1).and_then(json::read) {
        Some(document) => json::largest(&document),
        None => {
            json::top(fields.iter().map(|(name, value)| (name.into(), (name.len() + value.len()) as u64)).collect())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::policy::FieldsFormat;

    #[test]
    fn only_what_is_stored_counts_towards_the_limits() {
        let redact = vec!["card".to_owned()];
        let (size_warn_bytes, size_error_bytes, size_bytes_max) = (10, 20, 30);
        let fields = FieldsFormat::Json;
        let policy = Policy { size_warn_bytes, size_error_bytes, size_bytes_max, redact, fields, ..Policy::default() };
        let admit = |fields| Admission::default().contents("shop", &policy, fields);
        let hash = |bytes| Fields::from_slices(vec![(b"card", &[0; 99]), (b"a", &vec![0; bytes])]);
        assert_eq!(admit(hash(9)), (Fields::from_slices(vec![(b"a", &[0; 9])]), None));
        assert_eq!([10, 20].map(|bytes| admit(hash(bytes)).1), [Some(Exceeds::Warning), Some(Exceeds::Error)]);
        let text = format!(r#"{{"card":"4111","cart":"{}"}}"#, "x".repeat(30));
        let (_, exceeds) = admit(Fields::value(text.into_bytes().into()));
        assert!(
            matches!(&exceeds, Some(Exceeds::Max { bytes: 41, largest }) if *largest[0].0 == *b"cart"),
            "{exceeds:?}"
        );
    }
}

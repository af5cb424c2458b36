//! Removes fields that a namespace never stores, and reports large sessions, before the state machine sees them.

use super::{NamespaceScope, redaction};
use parking_lot::Mutex;
use sojourn_core::{Fields, policy::Stay};
use std::time::{Duration, Instant};

/// The shortest time between two reports.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// The most fields that a report names.
const LARGEST_NAMED_MAX: usize = 5;

/// Reports large sessions, at most one per [`REPORT_EVERY`].
#[derive(Default)]
pub(crate) struct Sizes {
    reported_at: Mutex<Option<Instant>>,
}

impl Sizes {
    /// The fields without those that the namespace never stores. Reports them if they are large. Whether they are too
    /// large is decided where all fields of the session are known.
    pub fn kept(&self, scope: &NamespaceScope<'_>, mut fields: Fields) -> Fields {
        let redact = &scope.policy().redact;
        if redact.iter().any(|name| fields.get(name.as_bytes()).is_some()) {
            fields = fields.without(redact.iter().map(String::as_bytes));
        }
        if let Some(value) = fields.get(b"").and_then(|value| redaction::value(scope.policy(), value)) {
            fields.insert(Box::default(), value);
        }
        self.report(scope, &fields);
        fields
    }

    fn report(&self, scope: &NamespaceScope<'_>, fields: &Fields) {
        let (policy, bytes) = (scope.policy(), fields.bytes());
        if bytes <= policy.size_warn_bytes.min(policy.size_error_bytes).min(policy.size_bytes_max) {
            return;
        }
        let mut reported_at = self.reported_at.lock();
        if reported_at.is_some_and(|at| at.elapsed() < REPORT_EVERY) {
            return;
        }
        *reported_at = Some(Instant::now());
        drop(reported_at);
        let mut largest: Vec<_> = fields
            .iter()
            .map(|(name, value)| (String::from_utf8_lossy(name).into_owned(), name.len() + value.len()))
            .collect();
        largest.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        // The session may be at home in another area.
        largest.truncate(if policy.stay == Stay::Area { 0 } else { LARGEST_NAMED_MAX });
        let namespace = scope.name();
        if bytes > policy.size_bytes_max {
            tracing::error!(
                namespace,
                bytes,
                ?largest,
                "session exceeds the size limit; the write is rejected unless it shrinks the session"
            );
        } else if bytes > policy.size_error_bytes {
            tracing::error!(
                namespace,
                bytes,
                ?largest,
                "session size exceeds the error threshold; the write is accepted"
            );
        } else {
            tracing::warn!(namespace, bytes, ?largest, "session size exceeds the warning threshold");
        }
    }
}

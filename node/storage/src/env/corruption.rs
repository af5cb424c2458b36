//! Tells the rest of a node that one of its files is corrupt.

use std::{
    fmt::Display,
    sync::{Arc, OnceLock},
};

/// Raised by whoever finds corruption. It stays raised until the process restarts. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct CorruptionAlarm(Arc<OnceLock<String>>);

impl CorruptionAlarm {
    /// Reports corruption. The first report is kept and logged.
    pub fn raise(&self, reason: impl Display) {
        self.0.get_or_init(|| {
            tracing::error!(%reason, "this node's data is corrupt");
            reason.to_string()
        });
    }

    /// What was found first, if anything.
    pub fn reason(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }
}

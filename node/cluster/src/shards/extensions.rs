//! The deadlines of other regions' sessions that a shard's leader has extended.

use parking_lot::Mutex;
use sojourn_core::{Answer, Key, touch::Touch};
use std::collections::BTreeMap;
use tokio::time::Instant;

/// When an extension was confirmed, and by which idle timeout.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unsent {
    pub at: Instant,
    pub timeout_ms: u64,
}

/// The deadlines that a shard's leader has confirmed lately, each with when it did so if the primary has not heard of that yet.
#[derive(Default)]
pub(crate) struct Extensions(pub Mutex<BTreeMap<Key, (Touch, Option<Unsent>)>>);

impl Extensions {
    /// Makes an answer show the deadline that was confirmed here.
    pub fn apply(&self, key: Option<&Key>, mut answer: Answer) -> Answer {
        if let (Some(key), Answer::Record(Some(view)) | Answer::Seen { view: Some(view), .. }) = (key, &mut answer)
            && let Some((touch, _)) = self.0.lock().get(key).filter(|(touch, _)| touch.version == view.version)
        {
            view.idle_deadline = view.idle_deadline.max(touch.deadline);
        }
        answer
    }

    /// When the unsent extension of a session was confirmed. Without one, the session is forgotten.
    pub fn unsent(&self, key: &Key) -> Option<Unsent> {
        let mut pending = self.0.lock();
        let unsent = pending.get(key).and_then(|(_, confirmed)| *confirmed);
        if unsent.is_none() {
            pending.remove(key);
        }
        unsent
    }

    pub fn mark_sent(&self, key: &Key, confirmed: Unsent) {
        self.0.lock().get_mut(key).map(|(_, latest)| latest.take_if(|latest| *latest == confirmed));
    }
}

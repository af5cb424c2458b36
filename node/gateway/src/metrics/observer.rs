//! Turns what the request pipeline reports into metrics and health symptoms.

use super::operations::Operations;
use crate::health::Symptoms;
use sojourn_cluster::{
    backend::Unavailable,
    pipeline::reply::{Observer, OperationResult},
};
use sojourn_core::NamespaceId;
use std::{sync::Arc, time::Duration};

pub(super) struct Recorder {
    pub operations: Arc<Operations>,
    pub symptoms: Arc<Symptoms>,
}

impl Observer for Recorder {
    fn count(&self, kind: &str, result: OperationResult) {
        self.operations.count(kind, result);
    }

    fn time(&self, kind: &str, took: Duration) {
        self.operations.time(kind, took.as_secs_f64());
    }

    fn note_failure(&self, why: Option<&Unavailable>) {
        self.symptoms.note_failure(why);
    }

    fn wants_refused_save(&self) -> bool {
        self.symptoms.wants_refused_save()
    }

    fn note_refused_save(&self, namespace: NamespaceId, user: &[u8], bytes: u64, largest: &[(Box<[u8]>, u64)]) {
        self.symptoms.note_refused_save(namespace, user, bytes, largest);
    }
}

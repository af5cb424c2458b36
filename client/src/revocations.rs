//! Tells the request that a task handles whom it has logged out everywhere, through whichever client. It may log that user in again,
//! as after a change of the password.

use bytes::Bytes;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};

/// The users whom a request has logged out everywhere, with their revocation epochs from then on.
pub(crate) type Revocations = Mutex<BTreeMap<Bytes, u64>>;

tokio::task_local! {
    /// The request that this task handles.
    pub(crate) static HANDLED: Arc<dyn AsRef<Revocations> + Send + Sync>;
}

pub(crate) fn note(user: Bytes, epoch: u64) {
    let _no_request = HANDLED.try_with(|request| (**request).as_ref().lock().insert(user, epoch));
}

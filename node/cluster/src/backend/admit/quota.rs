//! A namespace's limits on how many sessions it holds and how large they are together.
//!
//! Counting reads all shards, so it runs in the background, at most once a second and only while something is
//! written. A namespace can therefore exceed its limit by what is created within a second.

use super::{
    ids::for_each_created,
    memory_full::{is_lock, is_short_lived},
};
use crate::backend::Backend;
use parking_lot::Mutex;
use sojourn_core::{Command, Key, NamespaceId, policy::Policy, query::Filter, state::Usage};
use std::{
    collections::{BTreeSet, HashMap},
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

/// How old a count may be.
const COUNT_AGE_MAX: Duration = Duration::from_secs(1);

/// What has no room for new sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Full {
    /// The namespace has reached one of its limits.
    Namespace,
    /// A node of the region is low on memory.
    Memory,
}

/// What the namespaces with limits hold, as last counted.
#[derive(Debug, Default)]
pub(super) struct Quota(Mutex<HashMap<NamespaceId, Total>>);

#[derive(Debug, Default)]
struct Total {
    held: Usage,
    read_at: Option<Instant>,
    counting: bool,
}

/// Why no session may be created in the namespace, if that is so.
pub fn check_full(backend: &Arc<dyn Backend>, namespace: NamespaceId, policy: &Policy) -> Option<Full> {
    if backend.is_memory_full() {
        return Some(Full::Memory);
    }
    is_reached(backend, namespace, policy).then_some(Full::Namespace)
}

/// The keys that these writes must not create, for lack of room.
pub fn without_room(
    backend: &Arc<dyn Backend>,
    namespace: NamespaceId,
    policy: &Policy,
    writes: &[Command],
) -> BTreeSet<Key> {
    let mut keys = BTreeSet::new();
    if writes.is_empty() || check_full(backend, namespace, policy).is_none() {
        return keys;
    }
    // Users who are logged in cannot save without their lock.
    let is_exempt = if is_reached(backend, namespace, policy) { is_lock } else { is_short_lived };
    let has_reserve = !backend.is_memory_exhausted();
    for write in writes.iter().filter(|write| !(has_reserve && is_exempt(&write.key, &write.op))) {
        for_each_created(slice::from_ref(write), |key| keys.extend([key.clone()]));
    }
    keys
}

/// Starts a new count if the last one is old.
fn is_reached(backend: &Arc<dyn Backend>, namespace: NamespaceId, policy: &Policy) -> bool {
    if policy.sessions_max == 0 && policy.bytes_max == 0 {
        return false;
    }
    let mut totals = backend.admission().quota.0.lock();
    let total = totals.entry(namespace).or_default();
    if !total.counting && total.read_at.is_none_or(|at| at.elapsed() >= COUNT_AGE_MAX) {
        total.counting = true;
        tokio::spawn(count(Arc::clone(backend), namespace));
    }
    policy.sessions_max > 0 && total.held.sessions >= policy.sessions_max
        || policy.bytes_max > 0 && total.held.bytes >= policy.bytes_max
}

async fn count(backend: Arc<dyn Backend>, namespace: NamespaceId) {
    let sum = backend.count_sessions(namespace, Filter::default()).await;
    let mut totals = backend.admission().quota.0.lock();
    let total = totals.entry(namespace).or_default();
    total.counting = false;
    total.read_at = Some(Instant::now());
    total.held = sum.unwrap_or(total.held);
}

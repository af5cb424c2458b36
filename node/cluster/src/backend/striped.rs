//! State that is divided by thread or by shard, so that the requests of a node do not all take one lock.

use sojourn_core::ShardId;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Further threads or shards share stripes.
const STRIPES: usize = 32;

/// See the module's documentation.
pub(crate) struct Striped<T>(Box<[Stripe<T>; STRIPES]>);

/// Aligned so that no two share a cache line.
#[derive(Default)]
#[repr(align(128))]
struct Stripe<T>(T);

impl<T: Default> Default for Striped<T> {
    fn default() -> Self {
        Self(Box::default())
    }
}

impl<T> Striped<T> {
    pub fn of_thread(&self) -> &T {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static NUMBER: usize = THREADS.fetch_add(1, Relaxed));
        &self.0[NUMBER.with(|number| *number) % STRIPES].0
    }

    pub fn of_shard(&self, shard: ShardId) -> &T {
        &self.0[shard.0 as usize % STRIPES].0
    }
}

//! How fast users ask: a bucket for each that has a limit, which fills at the permitted rate and holds a second's worth.

use parking_lot::Mutex;
use sojourn_core::admission::Priority;
use std::{collections::HashMap, sync::Arc};
use tokio::time::Instant;

/// The buckets of users, by name, as of their last request.
#[derive(Default)]
pub struct RequestRates(Mutex<HashMap<Arc<str>, (f64, Instant)>>);

impl RequestRates {
    /// Takes a request out of the user's bucket. Returns whether there was one.
    pub fn take(&self, user: &Arc<str>, per_s_max: u32, priority: Priority) -> bool {
        let (mut buckets, now, most) = (self.0.lock(), Instant::now(), f64::from(per_s_max));
        let (left, last) = buckets.entry(user.clone()).or_insert((most, now));
        *left = (*left + now.duration_since(*last).as_secs_f64() * most).min(most);
        *last = now;
        let has_one = *left + most * priority.overdraft_s() >= 1.0;
        *left -= f64::from(u8::from(has_one));
        has_one
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn a_second_holds_as_many_requests_as_are_permitted() {
        let (rates, ada) = (RequestRates::default(), Arc::from("ada"));
        let taken = || (0..100).filter(|_| rates.take(&ada, 10, Priority::New)).count();
        assert_eq!((taken(), taken()), (10, 0));
        tokio::time::advance(Duration::from_millis(500)).await;
        assert_eq!(taken(), 5);
        let overdrawn = Priority::ALL.map(|priority| (0..100).filter(|_| rates.take(&ada, 10, priority)).count());
        assert_eq!(overdrawn, [0, 0, 2, 8]);
        assert!(rates.take(&Arc::from("bob"), 1, Priority::New), "everybody has a bucket of their own");
    }
}

//! How fast users ask: a bucket for each that has a limit, which fills at the permitted rate and holds a second's worth.

use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};
use tokio::time::Instant;

/// The buckets of users, by name, as of their last request.
#[derive(Default)]
pub struct RequestRates(Mutex<HashMap<Arc<str>, (f64, Instant)>>);

impl RequestRates {
    /// Takes a request out of the user's bucket, which it may overdraw by so many seconds' worth. Returns whether there was one.
    pub fn take(&self, user: &Arc<str>, per_s_max: u32, overdraft_s: f64) -> bool {
        let (mut buckets, now, most) = (self.0.lock(), Instant::now(), f64::from(per_s_max));
        let (left, last) = buckets.entry(user.clone()).or_insert((most, now));
        *left = (*left + now.duration_since(*last).as_secs_f64() * most).min(most);
        *last = now;
        let has_one = *left + most * overdraft_s >= 1.0;
        *left -= f64::from(u8::from(has_one));
        has_one
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::admission::{Priority, READ_DEADLINE, waiting_overdraft_s};
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn a_second_holds_as_many_requests_as_are_permitted() {
        let (rates, ada) = (RequestRates::default(), Arc::from("ada"));
        let taken = || (0..100).filter(|_| rates.take(&ada, 10, 0.0)).count();
        assert_eq!((taken(), taken()), (10, 0));
        tokio::time::advance(Duration::from_millis(500)).await;
        assert_eq!(taken(), 5);
        let overdrawn =
            Priority::ALL.map(|priority| (0..100).filter(|_| rates.take(&ada, 10, priority.overdraft_s())).count());
        assert_eq!(overdrawn, [0, 0, 2, 0, 8]);
        assert!(rates.take(&Arc::from("bob"), 1, 0.0), "everybody has a bucket of their own");
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_that_waits_outlasts_a_flood_of_saves_and_leaves_room_for_logouts() {
        let (rates, ada) = (RequestRates::default(), Arc::from("ada"));
        let taken = |overdraft_s| (0..1_000).filter(|_| rates.take(&ada, 100, overdraft_s)).count();
        assert_eq!((taken(waiting_overdraft_s(Duration::ZERO)), taken(Priority::Existing.overdraft_s())), (105, 15));
        assert!(taken(waiting_overdraft_s(READ_DEADLINE / 4)) > 0 && taken(waiting_overdraft_s(READ_DEADLINE)) > 0);
        assert!(taken(Priority::Logout.overdraft_s()) >= 19);
    }
}

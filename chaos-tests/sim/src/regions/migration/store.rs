//! The old store. A write that was sent arrives, whatever becomes of its sender.

use async_trait::async_trait;
use parking_lot::Mutex;
use sojourn_core::Stamp;
use sojourn_storage::env::tasks;
use sojourn_stores::{Found, Health, ScanPage, SessionStore, StoreError, StoredSession};
use std::{collections::BTreeMap, ops::Bound, time::Duration};
use tokio::time::{Instant, sleep};

/// How long a call takes to reach the store, in ms: usually, and in one of twenty cases.
const DELAY_MS_MAX: u64 = 10;
const SLOW_MS_MAX: u64 = 200;

/// How much longer one write in two hundred takes, in ms: more than a leader change, less than the store's timeout.
const STALLED_MS_MAX: u64 = 1_400;

/// The most ids in a page.
const PAGE_MAX: usize = 16;

type Sessions = BTreeMap<Box<[u8]>, StoredSession>;
type Change = Box<dyn FnOnce(&mut Sessions) + Send>;

#[derive(Default)]
pub struct OldStore(Mutex<State>);

#[derive(Default)]
struct State {
    sessions: Sessions,
    /// Writes on their way, with the time of their arrival.
    sent: Vec<(Instant, Change)>,
    is_down: bool,
}

impl OldStore {
    /// Looks at the sessions, or changes them, as of now.
    pub fn with<T>(&self, work: impl FnOnce(&mut Sessions) -> T) -> T {
        let State { sessions, sent, .. } = &mut *self.0.lock();
        sent.sort_by_key(|(at, _)| *at);
        sent.extract_if(.., |(at, _)| *at <= Instant::now()).for_each(|(_, change)| change(sessions));
        work(sessions)
    }

    /// While it is down, it takes no calls. It forgets nothing.
    pub fn set_down(&self, is_down: bool) {
        self.0.lock().is_down = is_down;
    }

    fn check_up(&self) -> Result<(), StoreError> {
        if self.0.lock().is_down { Err(StoreError::Away("it is down".to_owned())) } else { Ok(()) }
    }

    async fn read<T>(&self, read: impl FnOnce(&mut Sessions) -> T) -> Result<T, StoreError> {
        sleep(delay()).await;
        self.check_up()?;
        let answer = self.with(read);
        sleep(delay()).await;
        Ok(answer)
    }

    /// If the store goes down meanwhile, the write is applied and its answer is lost.
    async fn write(&self, change: Change) -> Result<(), StoreError> {
        self.check_up()?;
        let drawn = tasks::simulated_u64().unwrap_or(1);
        let stalled_ms = if drawn.is_multiple_of(200) { drawn / 200 % STALLED_MS_MAX } else { 0 };
        let arrives_in = delay() + Duration::from_millis(stalled_ms);
        self.0.lock().sent.push((Instant::now() + arrives_in, change));
        sleep(arrives_in + delay()).await;
        self.check_up()
    }
}

fn delay() -> Duration {
    let drawn = tasks::simulated_u64().unwrap_or(1);
    Duration::from_millis(1 + drawn / 20 % if drawn.is_multiple_of(20) { SLOW_MS_MAX } else { DELAY_MS_MAX })
}

#[async_trait]
impl SessionStore for OldStore {
    async fn get(&self, ids: &[Box<[u8]>]) -> Result<Vec<Found>, StoreError> {
        let found = |all: &Sessions, id: &[u8]| all.get(id).cloned().map_or(Found::Nothing, Found::Session);
        self.read(|all| ids.iter().map(|id| found(all, id)).collect()).await
    }

    async fn set(&self, id: &[u8], session: &StoredSession) -> Result<(), StoreError> {
        let (id, session) = (Box::from(id), session.clone());
        self.write(Box::new(move |all| drop(all.insert(id, session)))).await
    }

    async fn touch(&self, id: &[u8], deadline: Option<Stamp>) -> Result<bool, StoreError> {
        let touched = Box::<[u8]>::from(id);
        self.write(Box::new(move |all| all.get_mut(&touched).into_iter().for_each(|it| it.deadline = deadline)))
            .await?;
        Ok(self.with(|all| all.contains_key(id)))
    }

    async fn destroy(&self, ids: &[Box<[u8]>]) -> Result<(), StoreError> {
        let ids = ids.to_vec();
        self.write(Box::new(move |all| all.retain(|id, _| !ids.contains(id)))).await
    }

    async fn scan(&self, from: Option<&str>, count: usize) -> Result<ScanPage, StoreError> {
        let (from, count) = (from.map_or(Bound::Unbounded, |id| Bound::Excluded(id.as_bytes())), count.min(PAGE_MAX));
        let page = |all: &mut Sessions| {
            all.range::<[u8], _>((from, Bound::Unbounded)).take(count).map(|(id, _)| id.clone()).collect()
        };
        let ids: Vec<Box<[u8]>> = self.read(page).await?;
        let next = ids.last().filter(|_| ids.len() == count).map(|id| String::from_utf8_lossy(id).into_owned());
        Ok(ScanPage { ids, next })
    }

    async fn count(&self) -> Result<u64, StoreError> {
        self.read(|all| all.len() as u64).await
    }

    async fn check(&self) -> Result<Health, StoreError> {
        self.read(|_| Health::default()).await
    }

    async fn run_id(&self) -> Result<Option<String>, StoreError> {
        self.read(|_| Some("only".to_owned())).await
    }
}

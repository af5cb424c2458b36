//! A shop's users. They arrive in open loop, so a stalled cluster gets as many pages as a healthy one.

use super::{
    apps::App,
    balancer::Balancer,
    history::{Action, Habit, Page, Read, Recorder, Session},
    page::Visit,
    topology::Host,
};
use anyhow::bail;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sojourn_test_kit::client::outcome::Wording;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

/// The habits of ten users.
const MIX: [Habit; 10] = {
    use Habit::{Follows, Stays, Travels};
    [Stays, Stays, Stays, Stays, Stays, Stays, Follows, Follows, Follows, Travels]
};

/// The mean time between two pages of a user.
const THINK_S: usize = 5;

/// The share of pages that are logins, and also of those that are logouts.
const LOGIN_SHARE: f64 = 0.08;

/// The pauses before each replay of a cookie. The first replay of a logout that a failover has lost waits for the successor.
const REPLAY_PAUSES_S: [u64; 3] = [1, 4, 4];

const LEAVER_INTERVAL: Duration = Duration::from_millis(250);

/// Pages at a time, before and after the drill.
const CONCURRENCY: usize = 96;

const AUDIT_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Users {
    balancer: Arc<Balancer>,
    recorder: Recorder,
    wording: Wording,
    apps: &'static [App],
    /// Pages per second and region.
    rate: usize,
    /// The sessions of the users who are logged in and not waiting for a page.
    idle: Mutex<BTreeMap<(usize, Habit), Vec<usize>>>,
    stopped: watch::Sender<bool>,
}

impl Users {
    pub fn new(
        balancer: Arc<Balancer>,
        recorder: Recorder,
        wording: Wording,
        apps: &'static [App],
        rate: usize,
    ) -> Self {
        Self { balancer, recorder, wording, apps, rate, idle: Mutex::default(), stopped: watch::Sender::new(false) }
    }

    /// Logs in the first users, and enough others to leave the region `lost` for the time `outage`.
    pub async fn populate(&self, lost: usize, outage: Duration) -> anyhow::Result<()> {
        let habits = MIX.into_iter().cycle().take(self.rate * THINK_S);
        let residents = habits.flat_map(|habit| (0..self.regions()).map(move |home| (home, habit)));
        let leavers = std::iter::repeat_n((lost, Habit::Leaves), outage.div_duration_f64(LEAVER_INTERVAL) as usize);
        let all = stream::iter(leavers.chain(residents));
        all.for_each_concurrent(CONCURRENCY, |(home, habit)| self.log_in(home, habit)).await;
        let history = self.recorder.lock();
        let error = history.sessions.iter().flat_map(|session| &session.pages).find_map(|page| page.error.as_ref());
        error.map_or(Ok(()), |error| bail!("a login failed before the fault: {error}"))
    }

    /// Starts pages as a Poisson process until [`Users::stop`], and waits for the last of them.
    pub async fn arrive(self: Arc<Self>, seed: u64) {
        let (mut random, mut due, mut pages) = (StdRng::seed_from_u64(seed), Instant::now(), JoinSet::new());
        while !*self.stopped.borrow() {
            let (home, habit) = (random.random_range(0..self.regions()), MIX[random.random_range(0..MIX.len())]);
            pages.spawn(self.clone().visit(home, habit, random.random()));
            let per_s = (self.rate * self.regions()) as f64;
            due += Duration::from_secs_f64((1.0 - random.random::<f64>()).ln().abs() / per_s);
            sleep_until(due).await;
        }
        pages.join_all().await;
    }

    /// Sends the users who leave a lost region to the other ones, one after the other.
    pub async fn leave(self: Arc<Self>, home: usize) {
        let mut pages = JoinSet::new();
        while let Some(session) = self.take_idle(home, Habit::Leaves) {
            sleep(LEAVER_INTERVAL).await;
            let users = self.clone();
            let region = self.balancer.network().next_region(home, 1 + session % (self.regions() - 1));
            pages.spawn(async move { users.load(session, Action::Save(1), region).await });
        }
        pages.join_all().await;
    }

    pub fn stop(&self) {
        self.stopped.send_replace(true);
    }

    /// Reads every session at home and in another region, and those that were logged out in all regions.
    pub async fn audit(&self) {
        let sessions = self.recorder.lock().sessions.clone();
        let read = async |(number, session): (usize, Session)| {
            let is_read_everywhere = self.regions() == 2 || session.pages.iter().any(|it| it.action == Action::Logout);
            for steps in (0..self.regions()).filter(|steps| is_read_everywhere || *steps != 1 + number % 2) {
                let region = self.balancer.network().next_region(session.home, steps);
                while self.load(number, Action::Audit, region).await.error.is_some() {
                    sleep(Duration::from_secs(1)).await;
                }
            }
        };
        let reads = stream::iter(sessions.into_iter().enumerate()).for_each_concurrent(CONCURRENCY, &read);
        // The judge reports the sessions that were not read.
        let _incomplete = tokio::time::timeout(AUDIT_TIMEOUT, reads).await;
    }

    fn regions(&self) -> usize {
        self.balancer.network().regions
    }

    async fn visit(self: Arc<Self>, home: usize, habit: Habit, chance: f64) {
        // If all users are waiting for a page, the arrival is a new one.
        let Some(session) = (chance >= LOGIN_SHARE).then(|| self.take_idle(home, habit)).flatten() else {
            return self.log_in(home, habit).await;
        };
        let region = match habit {
            Habit::Stays => home,
            Habit::Follows => self.balancer.nearest_ready(home),
            Habit::Travels | Habit::Leaves => self.balancer.network().next_region(home, 1),
        };
        if chance < 2.0 * LOGIN_SHARE {
            if self.load(session, Action::Logout, region).await.wrote() {
                let mut stopped = self.stopped.subscribe();
                tokio::select! {
                    () = self.replay(session, home) => {}
                    _ = stopped.wait_for(|stopped| *stopped) => {}
                }
            }
            return;
        }
        let item = self.recorder.lock().sessions[session].pages.len();
        let is_logged_in = match self.load(session, Action::Save(item), region).await.read {
            Read::Cart(_) | Read::Skipped => true,
            Read::Missing => false,
            Read::Failed => !self.recorder.lock().sessions[session].drops_cookie,
        };
        if is_logged_in {
            self.idle.lock().entry((home, habit)).or_default().push(session);
        }
    }

    async fn log_in(&self, home: usize, habit: Habit) {
        let key = format!("sess:{:032x}", rand::random::<u128>());
        let session = {
            let mut history = self.recorder.lock();
            // The users who time a failover send only two commands.
            let app =
                if habit == Habit::Leaves { App::Cart } else { self.apps[rand::random_range(0..self.apps.len())] };
            history.sessions.push(Session { key, home, habit, app, drops_cookie: rand::random(), pages: Vec::new() });
            history.sessions.len() - 1
        };
        let region = if habit == Habit::Follows { self.balancer.nearest_ready(home) } else { home };
        if self.load(session, Action::Login, region).await.wrote() {
            self.idle.lock().entry((home, habit)).or_default().push(session);
        }
    }

    async fn replay(&self, session: usize, home: usize) {
        for (turn, pause_s) in REPLAY_PAUSES_S.into_iter().enumerate() {
            sleep(Duration::from_secs(pause_s)).await;
            self.load(session, Action::Replay, self.balancer.network().next_region(home, turn + 1)).await;
        }
    }

    fn take_idle(&self, home: usize, habit: Habit) -> Option<usize> {
        let mut idle = self.idle.lock();
        let sessions = idle.get_mut(&(home, habit)).filter(|sessions| !sessions.is_empty())?;
        Some(sessions.swap_remove(rand::random_range(0..sessions.len())))
    }

    /// Loads a page and records it.
    async fn load(&self, session: usize, action: Action, region: usize) -> Page {
        let (key, app) = {
            let session = &self.recorder.lock().sessions[session];
            (session.key.clone(), session.app)
        };
        let mut page = Page::begin(action, Host { region, node: 0 }, self.recorder.now());
        let Self { balancer, recorder, wording, .. } = self;
        let visited = Visit { balancer, recorder, wording: *wording, app, key: &key, page: &mut page }.run().await;
        page.error = visited.err().map(|error| format!("{error:#}"));
        page.ended = self.recorder.now();
        self.recorder.lock().sessions[session].pages.push(page.clone());
        page
    }
}

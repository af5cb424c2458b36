//! An open-loop mix of requests: they arrive at random times, whether or not earlier ones have been answered.

use super::{Site, User, with_users};
use crate::{
    figures::{at, tell},
    scenario::Figure,
};
use anyhow::anyhow;
use rand::RngExt;
use std::{
    thread::{scope, sleep},
    time::{Duration, Instant},
};

/// How many users at home take turns.
const RESIDENTS: usize = 100;

/// The users' logins replicate in this time. The fault begins as long after the first request.
const SETTLE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    HomeView,
    Login,
    Logout,
    ExpiredCookie,
    Traveller,
}

impl Kind {
    /// Of each 200 requests, 2 are logins, 1 is a logout, 4 have an expired cookie and 3 come from travellers.
    fn of(request: usize) -> Self {
        match request % 200 {
            0..2 => Self::Login,
            2 => Self::Logout,
            3..7 => Self::ExpiredCookie,
            7..10 => Self::Traveller,
            _ => Self::HomeView,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Mix<'a> {
    pub site: &'a Site,
    /// Where travellers log in.
    pub remote: &'a Site,
    /// The same application on another store. Its cookies are valid, but their sessions are unknown.
    pub other_store: &'a Site,
    pub rate: u32,
    pub seconds: u32,
}

/// Each request's time in ms from when it was due, or its error.
pub(super) struct Results(Vec<(Kind, anyhow::Result<f64>)>);

impl Mix<'_> {
    pub fn run(&self, fault: impl FnOnce() -> anyhow::Result<()> + Send) -> anyhow::Result<Results> {
        let due = || Duration::from_secs(self.seconds.into()).mul_f64(rand::rng().random());
        let mut schedule =
            Vec::from_iter((0..(self.rate * self.seconds) as usize).map(|request| (due(), Kind::of(request))));
        schedule.sort_by_key(|(due, _)| *due);
        // All others make one request each, so that no lease or rehoming saves them the WAN.
        let others = Vec::from_iter(schedule.iter().map(|(_, kind)| *kind).filter(|kind| *kind != Kind::HomeView));
        let mut others = with_users(others.len(), |number, user| self.prepare(others[number], user))?.into_iter();
        let mut residents = with_users(RESIDENTS, |_, user| self.prepare(Kind::HomeView, user))?.into_iter().cycle();
        let began = Instant::now() + SETTLE;
        scope(|scope| {
            let fault = scope.spawn(|| {
                sleep(2 * SETTLE);
                fault()
            });
            let requests = Vec::from_iter(schedule.into_iter().filter_map(|(due, kind)| {
                let user = if kind == Kind::HomeView { residents.next() } else { others.next() }?;
                sleep((began + due).saturating_duration_since(Instant::now()));
                let request = move || self.send(kind, user).map(|()| (began + due).elapsed().as_secs_f64() * 1e3);
                Some((kind, scope.spawn(request)))
            }));
            let results = requests
                .into_iter()
                .map(|(kind, request)| (kind, request.join().unwrap_or_else(|_| Err(anyhow!("a panic")))));
            fault.join().map_err(|_| anyhow!("the fault panicked"))?.map(|()| Results(results.collect()))
        })
    }

    fn prepare(&self, kind: Kind, mut user: User) -> anyhow::Result<User> {
        match kind {
            Kind::Login => {}
            // The views warm up the application and its connections.
            Kind::HomeView | Kind::Logout => {
                user.log_in(self.site).and_then(|()| (0..3).try_for_each(|_| user.view(self.site)))?
            }
            Kind::Traveller => user.log_in(self.remote)?,
            Kind::ExpiredCookie => user.log_in(self.other_store).map(|()| user.expect_no_session())?,
        }
        Ok(user)
    }

    fn send(&self, kind: Kind, mut user: User) -> anyhow::Result<()> {
        match kind {
            Kind::Login => user.log_in(self.site),
            Kind::Logout => user.log_out(self.site),
            Kind::HomeView | Kind::ExpiredCookie | Kind::Traveller => user.view(self.site),
        }
    }
}

impl Results {
    /// A line of the report. Only requests that `may_fail` may have.
    pub fn figures(&self, line: &str, may_fail: impl Fn(Kind) -> bool) -> [Figure; 6] {
        let took = |what: &str, wanted: Kind, part: f64| {
            let times =
                self.0.iter().filter(|(kind, _)| *kind == wanted).filter_map(|(_, result)| result.as_ref().ok());
            Figure::new(what, at(&mut Vec::from_iter(times.copied()), part), "ms")
        };
        let (mut failed, mut unexcused) = (0, 0);
        for (kind, error) in self.0.iter().filter_map(|(kind, result)| Some((*kind, result.as_ref().err()?))) {
            tell(&format!("  {kind:?}: {:.100}", format!("{error:#}").replace('\n', " ")));
            failed += 1;
            unexcused += u64::from(!may_fail(kind));
        }
        let figures = [
            took("page view at home p50", Kind::HomeView, 0.5),
            took("p99", Kind::HomeView, 0.99),
            took("login p50", Kind::Login, 0.5),
            took("logout p50", Kind::Logout, 0.5),
            Figure::count("failed", failed),
            Figure::never("failures that no fault excuses", unexcused),
        ];
        figures.map(|figure| figure.in_line(line))
    }
}

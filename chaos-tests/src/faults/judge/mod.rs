//! Counts the harm in a history and compares it with a contract. Pure.

mod harms;
mod ledger;
#[cfg(test)]
mod tests;
mod timeline;

use super::{
    apps::App,
    contract::{Check, Contract, Errors, FAILOVER_S_MAX, LOGIN_S_MAX, Readiness},
    history::{Action, Habit, History, Load, Page, Read, Session, Write},
    topology::REGIONS,
};
use harms::{Cause, Harm};
use serde::Serialize;
use std::collections::BTreeMap;

/// A save that was acknowledged so long before a fault has replicated.
const REPLICATED_AFTER_S: f64 = 1.0;

/// Whose harm it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Side {
    /// Users who are at home where the trouble is, or visit there.
    Trouble,
    Elsewhere,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Tally {
    pub pages: usize,
    /// All harm, whether the contract allows it or not.
    pub harms: BTreeMap<Check, usize>,
    pub slowest_s: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Violation {
    pub count: usize,
    pub example: String,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Judgement {
    pub trouble: Tally,
    pub elsewhere: Tally,
    pub failovers: usize,
    pub served_after_s: Option<f64>,
    pub unready_after_s: Option<f64>,
    pub load: Load,
    pub violations: BTreeMap<Check, BTreeMap<Side, Violation>>,
}

pub fn judge(history: &History, contract: &Contract) -> Judgement {
    let failovers = timeline::failovers(history);
    let rules = Rules { history, contract, last_failover: failovers.last().copied() };
    let mut judgement = Judgement {
        failovers: failovers.len(),
        served_after_s: timeline::served_after_s(history),
        unready_after_s: timeline::unready_after_s(history),
        load: history.load,
        ..Judgement::default()
    };
    history.sessions.iter().for_each(|session| judgement.add_session(session, &rules));
    judgement.check_cluster(history, contract);
    judgement
}

impl Judgement {
    fn add_session(&mut self, session: &Session, rules: &Rules<'_>) {
        let side = rules.side(session);
        // The first users log in all at once, which is not part of the drill.
        let is_in_drill = |page: &Page| page.ended >= rules.history.fault_began;
        for page in session.pages.iter().filter(|page| harms::is_users(page) && is_in_drill(page)) {
            let tally = self.tally(side);
            tally.pages += 1;
            tally.slowest_s = tally.slowest_s.max(page.seconds());
        }
        for harm in harms::find(session).iter().filter(|harm| harm.kind != Check::SlowPage || is_in_drill(harm.page)) {
            *self.tally(side).harms.entry(harm.kind).or_default() += 1;
            if !rules.allows(session, harm) {
                self.violate(harm.kind, side, describe(session, harm, rules.history.fault_began));
            }
        }
        let audits = session.pages.iter().filter(|page| page.action == Action::Audit && page.error.is_none()).count();
        if audits < 2 || session.pages.last().is_some_and(|page| page.error.is_some()) {
            self.violate(Check::Audit, side, format!("{} could not be read after the drill", session.key));
        }
    }

    fn check_cluster(&mut self, history: &History, contract: &Contract) {
        let late = |what: &str, took_s: Option<f64>, limit_s: f64| match took_s {
            Some(took_s) => (took_s > limit_s).then(|| format!("{what} after {took_s:.1} s; the limit is {limit_s} s")),
            None => Some(format!("not {what} while the fault lasted")),
        };
        let readiness = match contract.readiness {
            Readiness::Stays => history.probes.iter().find(|probe| !probe.region_is_up).map(|probe| {
                let (region, at_s) = (REGIONS[probe.host.region], probe.at - history.fault_began);
                format!("{region} had no node in rotation at {at_s:.1} s")
            }),
            Readiness::EndsWithin(limit_s) => late("unready", self.unready_after_s, limit_s),
            Readiness::Any => None,
        };
        let Load { offered, served, refused } = history.load;
        let is_queued = contract.normal_within_s.is_some() && refused == 0 && served < offered / 2;
        let has_failed_over = self.failovers > 0 && !contract.may_fail_over;
        let served_late = contract.served_within_s.and_then(|s| late("served elsewhere", self.served_after_s, s));
        let queued = is_queued.then(|| format!("of {offered} requests, {served} were served and none refused"));
        let findings = [
            (Check::Failover, has_failed_over.then(|| "a region failed over".to_owned())),
            (Check::FailoverTime, served_late),
            (Check::Readiness, readiness),
            (Check::Election, (history.elections > 0).then(|| format!("{} new Raft terms", history.elections))),
            (Check::Shedding, queued),
            (Check::Recovery, history.unrecovered.clone()),
        ];
        for (check, example) in findings.into_iter().filter_map(|(check, found)| Some((check, found?))) {
            self.violate(check, Side::Trouble, example);
        }
    }

    fn tally(&mut self, side: Side) -> &mut Tally {
        match side {
            Side::Trouble => &mut self.trouble,
            Side::Elsewhere => &mut self.elsewhere,
        }
    }

    fn violate(&mut self, check: Check, side: Side, example: String) {
        self.violations.entry(check).or_default().entry(side).or_insert(Violation { count: 0, example }).count += 1;
    }
}

struct Rules<'a> {
    history: &'a History,
    contract: &'a Contract,
    last_failover: Option<f64>,
}

impl Rules<'_> {
    fn side(&self, session: &Session) -> Side {
        let regions = REGIONS.len() - usize::from(self.history.has_witness);
        let visited = (session.home + usize::from(session.habit == Habit::Travels)) % regions;
        let is_troubled = [session.home, visited].iter().any(|region| self.history.troubled.contains(region));
        if is_troubled { Side::Trouble } else { Side::Elsewhere }
    }

    fn allows(&self, session: &Session, harm: &Harm<'_>) -> bool {
        let (history, page) = (self.history, harm.page);
        match harm.cause {
            Cause::Lost(_, write) => return harm.kind != Check::UndoneLogout && self.allows_loss(session, write),
            Cause::Impossible(_) => return false,
            Cause::Page => {}
        }
        // No store can answer through a node that is gone. How soon that node reports it is judged as readiness.
        let met_victim = history.victims.contains(&page.via) && page.began < history.fault_ended;
        if self.contract.is_safety_only || met_victim && page.ended >= history.fault_began {
            return true;
        }
        let is_over = self.contract.normal_within_s.is_some_and(|s| page.began > history.fault_ended + s);
        let is_exposed = self.side(session) == Side::Trouble && page.ended >= history.fault_began && !is_over;
        if harm.kind == Check::SlowPage {
            // Beside a witness, only the troubled region could confirm a logout, until it is fenced.
            let awaits_fence = history.has_witness && self.contract.may_fail_over && page.began < history.fault_ended;
            let deletes = page.action == Action::Logout || session.app.recreates_keys();
            // The contract limits the waits of users at home.
            return session.habit == Habit::Travels
                || page.action == Action::Login && page.seconds() <= LOGIN_S_MAX
                || deletes && awaits_fence && page.seconds() <= FAILOVER_S_MAX
                || is_exposed && page.seconds() <= self.contract.wait_s_max;
        }
        let is_saving = matches!(page.action, Action::Save(_));
        let may_fail = match self.contract.errors {
            Errors::None => false,
            Errors::Moves => {
                let moves_keys = session.app.recreates_keys() || matches!(session.app, App::Locked(..));
                session.habit == Habit::Travels && moves_keys && is_saving && page.read != Read::Failed
            }
            Errors::NewKeys => {
                page.action == Action::Login || session.app.recreates_keys() && is_saving && page.read != Read::Failed
            }
            Errors::Saves => page.action == Action::Login || is_saving && page.read != Read::Failed,
            Errors::InRegion => history.troubled.contains(&page.via.region),
            Errors::Any => true,
        };
        // The guarantees allow an error for a write from another region that a failover leaves with an unknown outcome.
        let is_in_doubt = session.habit == Habit::Travels
            && page.read != Read::Failed
            && self.last_failover.is_some_and(|at| page.began < at);
        let is_in_trouble = history.returned.is_none_or(|returned| page.began < returned);
        is_exposed && (may_fail || is_in_doubt) && is_in_trouble
    }

    /// Only a failover may lose a save, only one that had no time to replicate, and only for a user who used another region.
    fn allows_loss(&self, session: &Session, save: Write) -> bool {
        let has_left = session.pages.iter().any(|page| harms::is_users(page) && page.via.region != session.home);
        let is_exposed = self.contract.may_lose_unreplicated || session.habit == Habit::Travels;
        let is_unreplicated = save.ended > self.history.fault_began - REPLICATED_AFTER_S
            && self.last_failover.is_some_and(|at| save.ended < at + REPLICATED_AFTER_S);
        self.side(session) == Side::Trouble && has_left && is_exposed && is_unreplicated
    }
}

fn describe(session: &Session, harm: &Harm<'_>, origin: f64) -> String {
    let outline = |page: &Page| format!("{:?} via {} at {:.1} s", page.action, page.via, page.began - origin);
    let read = || {
        let others = harm.page.seen.as_ref().map(|seen| format!(" and {seen:?}")).unwrap_or_default();
        format!(" and read {:?}{others} ({})", harm.page.read, session.key)
    };
    let detail = match (&harm.cause, &harm.page.error) {
        (Cause::Lost(page, _), _) => format!("{} despite {}", read(), outline(page)),
        (Cause::Impossible(why), _) => format!("{}, but {why}", read()),
        (Cause::Page, Some(error)) => format!(": {error}"),
        (Cause::Page, None) => String::new(),
    };
    let user = format!("a user of {} who {:?}", REGIONS[session.home], session.habit).to_lowercase();
    format!("{user}, with {:?}: {} took {:.1} s{detail}", session.app, outline(harm.page), harm.page.seconds())
}

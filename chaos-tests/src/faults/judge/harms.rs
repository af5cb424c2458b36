//! Finds the harm in one session's pages, whatever the contract allows.

use super::ledger::{Finding, Ledger};
use crate::faults::{
    contract::{Check, SLOW_S},
    history::{Action, Outcome, Page, Read, Session, Write},
};

pub struct Harm<'a> {
    pub kind: Check,
    /// Where it showed.
    pub page: &'a Page,
    pub cause: Cause<'a>,
}

pub enum Cause<'a> {
    /// The page's error or duration.
    Page,
    /// An acknowledged write of an earlier page did not last.
    Lost(&'a Page, Write),
    /// The page read what no whole writes lead to. The text says why.
    Impossible(String),
}

pub fn is_users(page: &Page) -> bool {
    !matches!(page.action, Action::Replay | Action::Audit)
}

/// Each logout and each save counts once.
pub fn find(session: &Session) -> Vec<Harm<'_>> {
    let mut harms = find_in_session(session);
    let mut ledger = Ledger::default();
    for page in &session.pages {
        let mut report = |kind, cause| harms.push(Harm { kind, page, cause });
        match ledger.record(page) {
            Some(Finding::Lost(lost)) => {
                lost.iter().for_each(|entry| report(Check::LostSave, Cause::Lost(entry.page, entry.update.write)));
            }
            Some(Finding::Impossible(expected)) => {
                let why =
                    format!("its writes lead to {expected:?}, so one was torn, repeated or applied although refused");
                report(Check::LostSave, Cause::Impossible(why));
            }
            None => {}
        }
        if is_users(page) && page.error.is_some() {
            report(Check::FailedPage, Cause::Page);
        } else if is_users(page) && page.seconds() > SLOW_S {
            report(Check::SlowPage, Cause::Page);
        }
    }
    harms
}

fn find_in_session(session: &Session) -> Vec<Harm<'_>> {
    let mut harms = Vec::new();
    let mut saves = Vec::<(usize, Cause<'_>)>::new();
    let mut refused = Vec::<usize>::new();
    let (mut login, mut logout) = (None, None);
    let mut may_be_deleted = false;
    for page in &session.pages {
        let mut report = |kind, cause| harms.push(Harm { kind, page, cause });
        match &page.read {
            Read::Cart(cart) => {
                logout.take().into_iter().for_each(|logout| report(Check::UndoneLogout, logout));
                let lost = saves.extract_if(.., |(item, _)| !cart.contains(item));
                lost.for_each(|(_, save)| report(Check::LostSave, save));
                for item in refused.extract_if(.., |item| cart.contains(item)) {
                    report(Check::LostSave, Cause::Impossible(format!("the save of item {item} was refused")));
                }
            }
            Read::Missing if !may_be_deleted => {
                saves.drain(..).for_each(|(_, save)| report(Check::LostSave, save));
                login.take().into_iter().for_each(|login| report(Check::ForcedLogout, login));
            }
            Read::Failed if session.drops_cookie && matches!(page.action, Action::Save(_)) => {
                report(Check::ForcedLogout, Cause::Page);
            }
            Read::Missing | Read::Failed | Read::Skipped => {}
        }
        let Some(write) = page.write else { continue };
        let lost = || Cause::Lost(page, write);
        match (page.action.item(), write.outcome) {
            (Some(item), Outcome::Acknowledged) => {
                saves.push((item, lost()));
                if page.action == Action::Login {
                    login = Some(lost());
                }
            }
            (Some(item), Outcome::NotApplied) => refused.push(item),
            (None, Outcome::Acknowledged) => {
                (logout, may_be_deleted) = (Some(lost()), true);
                saves.clear();
            }
            (None, Outcome::Unknown) => may_be_deleted = true,
            (Some(_), Outcome::Unknown) | (None, Outcome::NotApplied) => {}
        }
    }
    harms
}

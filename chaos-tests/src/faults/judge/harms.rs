//! Finds the harm in one session's pages, whatever the contract allows.

use crate::faults::{
    contract::{Check, SLOW_S},
    history::{Action, Page, Read, Session},
};

pub struct Harm<'a> {
    pub kind: Check,
    /// Where it showed.
    pub page: &'a Page,
    /// The acknowledged write that did not last, if that is the cause.
    pub write: Option<&'a Page>,
}

pub fn is_users(page: &Page) -> bool {
    !matches!(page.action, Action::Replay | Action::Audit)
}

/// Each logout and each save counts once. A write without an acknowledgement may or may not have been applied.
pub fn find(session: &Session) -> Vec<Harm<'_>> {
    let (mut harms, mut saves) = (Vec::new(), Vec::<(usize, &Page)>::new());
    let (mut login, mut logout, mut may_be_deleted) = (None, None, false);
    for page in &session.pages {
        let mut report = |kind, write| harms.push(Harm { kind, page, write });
        match &page.read {
            Read::Cart(_) if logout.is_some() => report(Check::UndoneLogout, logout.take()),
            Read::Cart(cart) => {
                let lost = saves.extract_if(.., |(item, _)| !cart.contains(item));
                lost.for_each(|(_, save)| report(Check::LostSave, Some(save)));
            }
            Read::Missing if !may_be_deleted && login.is_some() => {
                saves.drain(..).for_each(|(_, save)| report(Check::LostSave, Some(save)));
                report(Check::ForcedLogout, login.take());
            }
            Read::Failed if session.drops_cookie && matches!(page.action, Action::Save(_)) => {
                report(Check::ForcedLogout, None);
            }
            Read::Missing | Read::Failed => {}
        }
        if is_users(page) && page.error.is_some() {
            report(Check::FailedPage, None);
        } else if is_users(page) && page.seconds() > SLOW_S {
            report(Check::SlowPage, None);
        }
        match page.action {
            Action::Login if page.wrote => {
                login = Some(page);
                saves.push((0, page));
            }
            Action::Save(item) if page.wrote => saves.push((item, page)),
            Action::Logout if page.wrote => {
                (logout, may_be_deleted) = (Some(page), true);
                saves.clear();
            }
            Action::Logout => may_be_deleted = page.read != Read::Failed,
            _ => {}
        }
    }
    harms
}

use super::*;
use crate::faults::{
    apps::App,
    history::{Change, Epoch, Outcome, Probe, Update},
    topology::Host,
};
use Action::{Audit, Login, Logout, Replay, Save};
use Check::{FailedPage, ForcedLogout, LostSave, SlowPage, UndoneLogout};

const NA: Host = Host { region: 0, node: 0 };
const EU: Host = Host { region: 1, node: 0 };

/// A fast page through `na`. An empty cart stands for a missing session.
fn page(began: f64, action: Action, cart: &[usize]) -> Page {
    let read = if cart.is_empty() { Read::Missing } else { Read::Cart(cart.to_vec()) };
    let write = Write { outcome: Outcome::Acknowledged, ended: began + 0.25 };
    let write = (!matches!(action, Audit | Replay)).then_some(write);
    Page { ended: began + 0.25, read, write, ..Page::begin(action, NA, began) }
}

fn failed(page: Page, outcome: Outcome) -> Page {
    Page { write: Some(Write { outcome, ended: page.ended }), error: Some("failed".to_owned()), ..page }
}

fn unacknowledged(page: Page) -> Page {
    failed(page, Outcome::Unknown)
}

/// A page that reads these values besides its session, and then sends these updates.
fn using(began: f64, seen: &[(&'static str, i64)], updates: &[(&[Change], Outcome)]) -> Page {
    let update = |(changes, outcome): &(&[Change], Outcome)| Update {
        changes: changes.to_vec(),
        write: Write { outcome: *outcome, ended: began + 0.25 },
    };
    let (seen, updates) = (Some(seen.iter().copied().collect()), updates.iter().map(update).collect());
    Page { write: None, seen, updates, ..page(began, Save(1), &[0]) }
}

fn unread(began: f64, action: Action) -> Page {
    Page { read: Read::Failed, write: None, ..unacknowledged(page(began, action, &[])) }
}

fn user(habit: Habit, pages: &[Page]) -> Session {
    let pages = [&[page(0.0, Login, &[])], pages].concat();
    Session { key: String::new(), home: 0, habit, app: App::Cart, drops_cookie: false, pages }
}

fn epoch(at: f64, epoch: u64, is_serving: bool) -> Epoch {
    Epoch { at, region: 0, epoch, is_serving }
}

/// `na` is in trouble from 10 s to 30 s, fails over at 13 s, and is back at 35 s.
fn outage(sessions: Vec<Session>) -> History {
    let (troubled, epochs) = (vec![0], vec![epoch(0.0, 1, true), epoch(13.0, 2, false)]);
    History {
        troubled,
        epochs,
        sessions,
        fault_began: 10.0,
        fault_ended: 30.0,
        returned: Some(35.0),
        ..History::default()
    }
}

fn found(pages: &[Page]) -> Vec<Check> {
    harms::find(&user(Habit::Stays, pages)).iter().map(|harm| harm.kind).collect()
}

fn violated(history: &History, contract: Contract) -> Vec<Check> {
    judge(history, &contract).violations.into_keys().collect()
}

fn forbidden(session: Session, contract: Contract) -> Vec<Check> {
    violated(&outage(vec![session]), contract).into_iter().filter(|check| Check::HARMS.contains(check)).collect()
}

#[test]
fn a_lost_save_counts_once_even_if_it_comes_back() {
    let save = page(1.0, Save(1), &[0]);
    assert_eq!(found(&[save.clone(), page(2.0, Audit, &[0, 1])]), []);
    assert_eq!(found(&[save.clone(), page(2.0, Save(2), &[0]), page(3.0, Audit, &[0, 2])]), [LostSave]);
    assert_eq!(found(&[save.clone(), page(2.0, Audit, &[0]), page(3.0, Audit, &[0, 1])]), [LostSave]);
    assert_eq!(found(&[save, page(2.0, Audit, &[]), page(3.0, Audit, &[])]), [LostSave, LostSave, ForcedLogout]);
}

#[test]
fn an_unacknowledged_write_may_have_either_outcome() {
    for (action, cart) in [(Save(1), &[0][..]), (Save(1), &[0, 1]), (Logout, &[0]), (Logout, &[])] {
        assert_eq!(found(&[unacknowledged(page(1.0, action, &[0])), page(2.0, Audit, cart)]), [FailedPage]);
    }
    assert_eq!(found(&[unread(1.0, Logout), page(2.0, Audit, &[])]), [LostSave, ForcedLogout, FailedPage]);
}

#[test]
fn a_refused_write_must_change_nothing() {
    let refused = |action, cart| [failed(page(1.0, action, &[0]), Outcome::NotApplied), page(2.0, Audit, cart)];
    assert_eq!(found(&refused(Save(1), &[0])), [FailedPage]);
    assert_eq!(found(&refused(Logout, &[0])), [FailedPage]);
    assert_eq!(found(&refused(Logout, &[])), [LostSave, ForcedLogout, FailedPage]);
    assert_eq!(forbidden(user(Habit::Travels, &refused(Save(1), &[0, 1])), Contract::SAFETY), [LostSave]);
}

const COUNT: &[Change] = &[Change::Add("count", 1)];

#[test]
fn a_request_counts_once_or_perhaps_later_or_never_as_its_reply_says() {
    use Outcome::{Acknowledged, NotApplied, Unknown};
    let faults = |outcome, counts: [i64; 2]| {
        let [first, second] = counts.map(|count| using(2.0, &[("count", count)], &[]));
        found(&[using(1.0, &[], &[(COUNT, Acknowledged), (COUNT, outcome)]), first, second]).len()
    };
    assert_eq!([[2, 2], [1, 1], [3, 3], [1, 2]].map(|counts| faults(Acknowledged, counts)), [0, 1, 1, 1]);
    assert_eq!([[1, 1], [1, 2], [2, 2], [2, 3]].map(|counts| faults(Unknown, counts)), [0, 0, 0, 1]);
    assert_eq!([[1, 1], [2, 2]].map(|counts| faults(NotApplied, counts)), [0, 1]);
}

#[test]
fn a_failover_may_lose_a_whole_transfer_but_never_half_of_one() {
    let transfer: &[Change] = &[Change::Add("credit", -1), Change::Add("reserved", 1)];
    let judged = |at, outcome, seen| {
        let updates = [(&[Change::Delete("reserved")][..], Outcome::Acknowledged), (transfer, outcome)];
        let pages = [
            using(1.0, &[], &[(transfer, Outcome::Acknowledged)]),
            using(at, &[("credit", -1), ("reserved", 1)], &updates),
            Page { via: EU, ..using(25.0, seen, &[]) },
        ];
        forbidden(user(Habit::Follows, &pages), Contract::REGION_LOSS)
    };
    assert_eq!(judged(5.0, Outcome::Acknowledged, &[("credit", -2), ("reserved", 1)]), []);
    assert_eq!(judged(11.0, Outcome::Acknowledged, &[("credit", -1)]), []);
    assert_eq!(judged(5.0, Outcome::Acknowledged, &[("credit", -1)]), [LostSave]);
    for outcome in [Outcome::Acknowledged, Outcome::Unknown, Outcome::NotApplied] {
        assert_eq!(judged(11.0, outcome, &[("credit", -2)]), [LostSave]);
    }
}

#[test]
fn an_invalidated_entry_must_not_return() {
    let acknowledged = Outcome::Acknowledged;
    let after = |seen| {
        let refill = [(&[Change::Delete("cache")][..], acknowledged), (&[Change::Set("cache", 2)], Outcome::Unknown)];
        let fill = using(1.0, &[], &[(&[Change::Set("cache", 1)], acknowledged)]);
        found(&[fill, using(2.0, &[("cache", 1)], &refill), using(3.0, seen, &[])])
    };
    assert_eq!([after(&[]), after(&[("cache", 2)]), after(&[("cache", 1)])], [vec![], vec![], vec![LostSave]]);
}

#[test]
fn a_failover_is_no_excuse_for_a_refused_refill() {
    let fill = using(5.0, &[], &[(&[Change::Set("cache", 1)], Outcome::Acknowledged)]);
    let error = Some("a session with this id was destroyed".to_owned());
    let pages = [fill, Page { error, ..using(12.0, &[("cache", 1)], &[]) }];
    let session = Session { app: App::Cache, ..user(Habit::Stays, &pages) };
    assert_eq!(forbidden(session, Contract::WAIT_OR_FAIL_OVER), [FailedPage]);
}

#[test]
fn an_overload_may_refuse_saves_but_no_read_or_logout() {
    let refused = |action| user(Habit::Stays, &[failed(page(12.0, action, &[0]), Outcome::NotApplied)]);
    assert_eq!(forbidden(refused(Save(1)), Contract::OVERLOAD), [FailedPage]);
    assert_eq!(forbidden(Session { app: App::Cache, ..refused(Save(1)) }, Contract::OVERLOAD), []);
    assert_eq!(forbidden(refused(Save(1)), Contract::OVERLOAD_BY_SAVES), []);
    assert_eq!(forbidden(refused(Logout), Contract::OVERLOAD_BY_SAVES), [FailedPage]);
    let django = Session { drops_cookie: true, ..user(Habit::Stays, &[unread(12.0, Save(1))]) };
    assert_eq!(forbidden(django, Contract::OVERLOAD_BY_SAVES), [ForcedLogout, FailedPage]);
}

#[test]
fn no_contract_allows_an_undone_logout() {
    let pages = [Page { via: EU, ..page(11.0, Logout, &[0]) }, page(15.0, Replay, &[0]), page(40.0, Audit, &[])];
    assert_eq!(forbidden(user(Habit::Follows, &pages), Contract::SAFETY), [UndoneLogout]);
    assert_eq!(found(&[page(1.0, Logout, &[0]), unread(2.0, Replay), page(3.0, Audit, &[])]), []);
}

#[test]
fn a_failed_read_logs_out_where_the_framework_drops_the_cookie() {
    let session = user(Habit::Stays, &[unread(12.0, Save(1))]);
    assert_eq!(forbidden(session.clone(), Contract::WAIT), [FailedPage]);
    assert_eq!(forbidden(Session { drops_cookie: true, ..session }, Contract::WAIT), [ForcedLogout, FailedPage]);
}

#[test]
fn only_users_who_left_may_lose_saves_and_only_unreplicated_ones() {
    let loses = |at, via| user(Habit::Follows, &[page(at, Save(1), &[0]), Page { via, ..page(25.0, Save(2), &[0]) }]);
    assert_eq!(forbidden(loses(11.0, EU), Contract::REGION_LOSS), []);
    assert_eq!(forbidden(loses(11.0, EU), Contract::WAIT_OR_FAIL_OVER), [LostSave]);
    for session in [loses(11.0, NA), loses(5.0, EU), loses(20.0, EU), Session { home: 2, ..loses(11.0, EU) }] {
        assert_eq!(forbidden(session, Contract::SAFETY), [LostSave]);
    }
    let without_failover = History { epochs: Vec::new(), ..outage(vec![loses(11.0, EU)]) };
    assert!(violated(&without_failover, Contract::SAFETY).contains(&LostSave));
}

#[test]
fn pages_may_fail_only_in_the_lost_region_and_until_it_is_back() {
    let fails = |at, via| user(Habit::Follows, &[Page { via, ..unread(at, Save(1)) }]);
    assert_eq!(forbidden(fails(12.0, NA), Contract::REGION_LOSS), []);
    for session in [fails(12.0, EU), fails(5.0, NA), fails(36.0, NA)] {
        assert_eq!(forbidden(session, Contract::REGION_LOSS), [FailedPage]);
    }
    let judgement = judge(&outage(vec![fails(12.0, NA), Session { home: 1, ..fails(12.0, EU) }]), &Contract::SAFETY);
    assert_eq!([judgement.trouble.harms[&FailedPage], judgement.elsewhere.harms[&FailedPage]], [1, 1]);
}

#[test]
fn only_a_travellers_write_may_be_left_in_doubt_by_a_failover() {
    let write = |at| unacknowledged(page(at, Save(1), &[0]));
    assert_eq!(forbidden(user(Habit::Travels, &[write(10.0)]), Contract::WAIT_OR_FAIL_OVER), []);
    for (habit, page) in
        [(Habit::Stays, write(10.0)), (Habit::Travels, write(14.0)), (Habit::Travels, unread(10.0, Save(1)))]
    {
        assert_eq!(forbidden(user(habit, &[page]), Contract::WAIT_OR_FAIL_OVER), [FailedPage]);
    }
}

#[test]
fn waits_are_limited_by_place_action_and_time() {
    let waits = |home, action, at, seconds: f64| Session {
        home,
        ..user(Habit::Stays, &[Page { ended: at + seconds, ..page(at, action, &[0]) }])
    };
    assert_eq!(forbidden(waits(0, Save(1), 12.0, 2.9), Contract::NODE_LOSS), []);
    assert_eq!(forbidden(waits(0, Save(1), 12.0, 3.1), Contract::NODE_LOSS), [SlowPage]);
    assert_eq!(forbidden(waits(1, Save(1), 12.0, 2.9), Contract::WAIT), [SlowPage]);
    assert_eq!(forbidden(waits(1, Login, 12.0, 2.9), Contract::WAIT), []);
    assert_eq!(forbidden(waits(0, Save(1), 34.0, 2.0), Contract::OVERLOAD), []);
    assert_eq!(forbidden(waits(0, Save(1), 36.0, 2.0), Contract::OVERLOAD), [SlowPage]);
}

#[test]
fn failbacks_and_stale_reports_are_not_failovers() {
    let seen = [(1, true), (2, false), (1, true), (2, false), (3, false), (3, true), (3, false), (5, true)];
    let epochs = seen.iter().enumerate().map(|(at, seen)| epoch(at as f64, seen.0, seen.1)).collect();
    assert_eq!(timeline::failovers(&History { epochs, ..History::default() }), [1.0, 7.0]);
}

#[test]
fn a_region_is_served_again_when_the_last_delayed_page_has_loaded() {
    let served = |pages: &[Page]| timeline::served_after_s(&outage(vec![user(Habit::Leaves, pages)]));
    let save = |began, ended| Page { ended, ..page(began, Save(1), &[0]) };
    assert_eq!(served(&[save(10.0, 15.0), save(11.0, 15.5), save(16.0, 16.25)]), Some(5.5));
    assert_eq!(served(&[save(10.0, 15.0), unread(17.0, Save(1)), save(18.0, 18.25)]), Some(8.25));
    assert_eq!(served(&[save(10.0, 15.0), unread(17.0, Save(1))]), None);
    assert_eq!(served(&[save(25.0, 31.0), save(31.0, 31.25)]), None);
}

#[test]
fn readiness_must_end_in_a_long_outage_and_last_through_a_short_one() {
    let ready_until = |end: u32| {
        let probe = |at: u32| Probe { at: at.into(), host: NA, is_ready: at <= end, region_is_up: at <= end };
        History { probes: (0..40).map(probe).collect(), ..outage(Vec::new()) }
    };
    assert_eq!(violated(&ready_until(18), Contract::LONG_OUTAGE), []);
    assert_eq!(violated(&ready_until(40), Contract::WAIT_OR_FAIL_OVER), []);
    for (end, contract) in [(21, Contract::LONG_OUTAGE), (40, Contract::LONG_OUTAGE), (18, Contract::WAIT_OR_FAIL_OVER)]
    {
        assert_eq!(violated(&ready_until(end), contract), [Check::Readiness]);
    }
}

#[test]
fn the_cluster_is_judged_besides_its_users() {
    let load = Load { offered: 100, served: 20, refused: 0 };
    let unaudited = outage(vec![user(Habit::Stays, &[page(40.0, Audit, &[0]), unread(41.0, Audit)])]);
    let history = History { load, elections: 1, unrecovered: Some(String::new()), ..unaudited };
    let all = [Check::Failover, Check::Election, Check::Shedding, Check::Recovery, Check::Audit];
    assert_eq!(violated(&history, Contract::OVERLOAD), all);
}

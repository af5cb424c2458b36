//! Checks the rule of `late_saves` on every interleaving of one waiting save with a history of its key.
//!
//! The primary and the node's replica are real state machines, and the replica lags by any number of writes. The node may also learn of
//! a delete from its reply, and forgets old deletes. The save arrives, names its session at any later time, and is applied after that.

use sojourn_core::{
    Command, Condition, Effect, Expiry, Key, NamespaceId, Op, Outcome, Refusal, RegionId, State,
    late_saves::{Basis, Known, RecentDeletes},
};

const HISTORY_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Write {
    Save,
    Delete,
    /// A delete that the save's node sends, and whose reply it gets at once.
    DeleteThroughNode,
    /// A delete of another key, which takes room in the node's memory.
    DeleteOther,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Logged(Write),
    Replicated,
    Arrives,
    Named,
}

/// The rule, or a simpler one that has to fail.
#[derive(Clone, Copy, PartialEq)]
enum Rule {
    Real,
    /// Names what the replica shows when the node gets round to the save.
    Forgetful,
    /// Ignores the replies to the node's own deletes.
    Deaf,
}

fn key(id: &str) -> Key {
    Key::new(NamespaceId(0), id.as_bytes()).expect("a key")
}

fn save(id: &str) -> Command {
    let (expiry, condition) = (Expiry::After { ms: 3_600_000 }, Condition::Always);
    Command::internal(key(id), Op::Set { value: [].into(), expiry, condition, get: false, owner: None })
}

fn apply(state: &mut State, now: u64, command: Command) -> (Outcome, Vec<Effect>) {
    let mut effects = Vec::new();
    (state.apply(now, command, &mut effects), effects)
}

/// Plays events, and returns what is wrong with the outcome of the save. All stamps are equal if `tick_ms` is 0.
fn play(rule: Rule, events: &[Event], capacity: usize, tick_ms: u64) -> Option<&'static str> {
    let [mut primary, mut replica] = [(); 2].map(|()| State::new(RegionId(0), 1));
    for state in [&mut primary, &mut replica] {
        ["s", "other"].into_iter().for_each(|id| drop(apply(state, 1_000, save(id))));
    }
    let (session, mut deletes) = (key("s"), RecentDeletes::new(capacity));
    let is_live = |state: &State| state.record(&session).is_some_and(|record| record.is_live(1_000));
    let (mut log, mut replicated, mut based_on, mut now) = (Vec::new(), 0, Vec::new(), 1_000);
    // The log positions of the deletes that have ended a session, and how many of those the node knew when the save arrived.
    let (mut ends, mut told, mut arrival) = (Vec::new(), 0, None);
    // A node that knows of a delete only from its reply has no version of it, and cannot name a later session.
    let mut is_ahead_of_replica = false;
    for (order, event) in events.iter().enumerate() {
        now += tick_ms;
        match *event {
            Event::Logged(write) => {
                let command = match write {
                    Write::Save => save("s"),
                    Write::Delete | Write::DeleteThroughNode => Command::internal(key("s"), Op::Destroy),
                    Write::DeleteOther => Command::internal(key("other"), Op::Destroy),
                };
                let (was_live, is_current) = (is_live(&primary), replica.record(&session) == primary.record(&session));
                apply(&mut primary, now, command.clone());
                ends.extend((was_live && !is_live(&primary)).then_some(log.len()));
                log.push((now, command));
                let shown = replica.record(&session).and_then(|record| Basis::of(&session, &record));
                if let Some(shown) = shown.filter(|_| write == Write::DeleteThroughNode) {
                    told = if is_current { log.len() } else { told };
                    if rule != Rule::Deaf {
                        deletes.note(shown, order);
                    }
                }
            }
            Event::Replicated => {
                let (stamp, command) = log[replicated].clone();
                let deleted = apply(&mut replica, stamp, command).1.into_iter().filter_map(|effect| effect.deleted);
                deleted.for_each(|deleted| deletes.note(deleted, order));
                replicated += 1;
            }
            Event::Arrives => {
                let known = ends.iter().filter(|position| **position < replicated.max(told)).count();
                let is_seen = is_live(&replica) && ends.iter().all(|position| *position < replicated);
                arrival = Some((order, now, known, is_live(&primary).then_some((ends.len(), is_seen))));
            }
            Event::Named => {
                let (arrived, stamp, ..) = arrival?;
                let arrived = if rule == Rule::Forgetful { order } else { arrived };
                based_on.extend(match deletes.known_at(arrived, &session, replica.record(&session).as_deref()) {
                    Known::Session(basis) | Known::Outdated(basis) => Some(basis),
                    Known::NoSession => {
                        is_ahead_of_replica = true;
                        None
                    }
                    Known::Nothing => Some(Basis::since(&session, stamp + 1)),
                });
            }
        }
    }
    let (_, _, known, meant) = arrival?;
    let is_deleted = !is_live(&primary);
    let is_refused =
        apply(&mut primary, now + tick_ms, Command { based_on, ..save("s") }).0 == Outcome::Refused(Refusal::Destroyed);
    // A node that has forgotten goes by its clock, and cannot tell that a session was replaced.
    let has_forgotten = ends.len() + usize::from(events.contains(&Event::Logged(Write::DeleteOther))) > capacity;
    let is_undone = meant.is_some_and(|(ended_before, is_seen)| {
        ended_before < ends.len() && (is_deleted || is_seen && !has_forgotten) && (is_seen || !is_ahead_of_replica)
    });
    match is_refused {
        true if known == ends.len() && !has_forgotten => Some("a save that follows every delete is refused"),
        true if ends.is_empty() => Some("a save is refused without a delete"),
        false if is_undone => Some("a logout is undone"),
        _ => None,
    }
}

/// Calls `visit` with every order of events in which the save has been named.
fn explore(events: &mut Vec<Event>, visit: &mut impl FnMut(&[Event])) {
    let count = |test: fn(&Event) -> bool| events.iter().filter(|event| test(event)).count();
    let (logged, replicated) = (count(|it| matches!(it, Event::Logged(_))), count(|it| *it == Event::Replicated));
    let mut next = Vec::new();
    if logged < HISTORY_MAX {
        next.extend([Write::Save, Write::Delete, Write::DeleteThroughNode, Write::DeleteOther].map(Event::Logged));
    }
    if events.contains(&Event::Named) {
        visit(events);
    } else {
        next.extend((replicated < logged).then_some(Event::Replicated));
        next.push(if events.contains(&Event::Arrives) { Event::Named } else { Event::Arrives });
    }
    for event in next {
        events.push(event);
        explore(events, visit);
        events.pop();
    }
}

/// The first fault, with its events, and how many orders were played.
fn check(rule: Rule, capacity: usize, tick_ms: u64) -> (Option<String>, usize) {
    let (mut fault, mut orders) = (None, 0);
    explore(&mut Vec::new(), &mut |events| {
        if fault.is_none() {
            orders += 1;
            fault = play(rule, events, capacity, tick_ms).map(|fault| format!("{fault}: {events:?}"));
        }
    });
    (fault, orders)
}

#[test]
fn no_logout_is_undone_and_no_later_save_is_refused() {
    for (capacity, tick_ms) in [(HISTORY_MAX, 0), (HISTORY_MAX, 5), (1, 5)] {
        let (fault, orders) = check(Rule::Real, capacity, tick_ms);
        assert_eq!(fault, None);
        assert!(orders > 100_000, "{orders}");
    }
}

#[test]
fn simpler_rules_fail() {
    let fault = |rule| check(rule, HISTORY_MAX, 5).0.unwrap_or_default();
    assert!(fault(Rule::Forgetful).starts_with("a logout is undone"));
    assert!(fault(Rule::Deaf).starts_with("a save that follows every delete is refused"));
}

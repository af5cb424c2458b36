//! Touches are seen by reads, logged before writes, respected by expiry, and taken into account by the next leader.

use super::*;
use sojourn_core::{
    Answer, Condition, Expiry, Outcome, Projection, Query, RegionId, Version,
    command::ExpireCondition,
    policy::{Policy, touch_interval_ms},
};

const T: Stamp = 1_700_000_000_000;
const HOUR_MS: u64 = 3_600_000;
const MINUTE_MS: u64 = 60_000;

/// A shard with one session that has a timeout of one hour and was written at `T`.
struct Led {
    touches: Touches,
    state: RwLock<State>,
}

fn key() -> Key {
    Key::new(NamespaceId(0), b"s").expect("an id")
}

fn command(op: Op) -> Command {
    Command::internal(key(), op)
}

fn set() -> Op {
    let expiry = Expiry::After { ms: HOUR_MS };
    Op::Set { value: b"v"[..].into(), expiry, condition: Condition::Always, get: false, owner: None }
}

fn expire_in_an_hour() -> Command {
    command(Op::SetExpiry { expiry: Expiry::After { ms: HOUR_MS }, condition: ExpireCondition::Always })
}

impl Led {
    fn new() -> Self {
        let touches = Touches::new(Arc::new(|_, idle_timeout_ms, _| touch_interval_ms(None, idle_timeout_ms)));
        let led = Self { touches, state: RwLock::new(State::new(RegionId(0), 1)) };
        led.touches.lead(1, T - MINUTE_MS);
        led.apply(T, &command(set()));
        led
    }

    fn apply(&self, stamp: Stamp, command: &Command) -> Outcome {
        self.state.write().apply(stamp, command.clone(), &mut Vec::new())
    }

    fn touch(&self, now: Stamp) -> Option<Vec<Outcome>> {
        self.touches.answer(now, &self.state, &[expire_in_an_hour()]).into_iter().collect()
    }

    /// Proposes and applies a write like the proposer. Returns how many commands were logged before it, and its
    /// outcome.
    fn write(&self, stamp: Stamp, command: &Command) -> (usize, Outcome) {
        let (ahead, ticket) = self.touches.begin_write(stamp, &self.state, [&command.key].into_iter());
        ahead.iter().for_each(|command| drop(self.apply(stamp, command)));
        let outcome = self.apply(stamp, command);
        self.touches.finish_write(ticket);
        (ahead.len(), outcome)
    }

    fn deadline(&self, now: Stamp) -> Option<Stamp> {
        let known = self.touches.known();
        let query = Query::Get { key: key(), projection: Projection::Summary };
        let state = self.state.read();
        match state.query(now, &|key, record| known.deadline(now, &state, key, record), &query).0 {
            Answer::Record(view) => view.map(|view| view.idle_deadline),
            other => panic!("{other:?}"),
        }
    }

    /// The next leader has the same log but none of the touches.
    fn change_leader(&self, term: u64, since: Stamp) {
        self.touches.lead(term, since);
        let mut state = self.state.write();
        *state = State::restore(state.meta(), state.records(None).map(|(key, record)| (key, (*record).clone())));
    }

    fn unlogged(&self) -> Vec<Key> {
        self.state.read().touched_page(0, |_, _| 0).0
    }

    fn version(&self) -> Version {
        self.state.read().record(&key()).expect("a record").version
    }
}

#[test]
fn a_touch_is_answered_without_the_log_and_reads_see_it() {
    let led = Led::new();
    let version = led.version();
    assert_eq!(led.touch(T + 30_000), Some(vec![Outcome::Count(1)]));
    assert_eq!(led.deadline(T + 30_000), Some(T + HOUR_MS + 30_000));
    assert_eq!(led.deadline(T + HOUR_MS + 29_999), Some(T + HOUR_MS + 30_000));
    assert_eq!(led.deadline(T + HOUR_MS + 30_000), None);
    assert_eq!(led.version(), version);
    assert_eq!(led.touch(T + MINUTE_MS + 1), None, "time to log one");
}

#[test]
fn writes_begin_with_what_was_touched() {
    let led = Led::new();
    led.touch(T + 30_000).expect("answered");
    let append = command(Op::Append { value: b"!"[..].into() });
    assert_eq!(led.write(T + HOUR_MS + 10_000, &append), (1, Outcome::Count(2)));
    assert_eq!(led.deadline(T + HOUR_MS + 10_000), Some(T + HOUR_MS + 30_000), "an append keeps the deadline");
    assert_eq!(led.write(T + HOUR_MS + 10_001, &append), (0, Outcome::Count(3)), "it is logged by now");
    assert!(led.unlogged().is_empty());
}

#[test]
fn a_session_that_a_write_is_on_its_way_to_is_touched_behind_it() {
    let led = Led::new();
    let others = (0..100_u8).map(|id| Key::new(key().namespace(), &[id]).expect("a key"));
    let keys = Vec::from_iter([key()].into_iter().chain(others));
    let (_, ticket) = led.touches.begin_write(T + 1, &led.state, keys.iter());
    assert_eq!(led.touch(T + 2), None);
    led.touches.finish_write(ticket);
    assert!(led.touch(T + 3).is_some());
}

#[test]
fn a_destroyed_session_is_not_touched_and_a_newer_body_forgets_the_touch() {
    let led = Led::new();
    led.touch(T + 30_000).expect("answered");
    led.apply(T + 40_000, &command(set()));
    assert_eq!(led.deadline(T + 40_000), Some(T + 40_000 + HOUR_MS), "what the write says");

    assert!(led.unlogged().is_empty());
    led.apply(T + 40_001, &command(Op::Destroy));
    assert_eq!(led.touch(T + 40_002), None, "left to the log, which says that it is gone");
}

#[test]
fn the_next_leader_ends_nobody_early() {
    let led = Led::new();
    led.touch(T + 30_000).expect("answered");
    led.change_leader(2, T + HOUR_MS / 2);
    assert!(led.unlogged().is_empty());
    let due = T + HOUR_MS;
    assert_eq!(led.deadline(due - 1), Some(due), "what is logged, while it has not passed");
    assert_eq!(led.deadline(due), Some(due + MINUTE_MS));
    assert_eq!(led.deadline(due + MINUTE_MS), None, "an interval and no longer");
    let append = command(Op::Append { value: b"!"[..].into() });
    assert_eq!(led.write(due + 5, &append), (1, Outcome::Count(2)), "a write finds it alive");
    assert_eq!(led.deadline(due + 5), Some(due + MINUTE_MS));
    assert_eq!(led.deadline(due + MINUTE_MS), None, "grace is given once");
}

#[test]
fn a_write_that_keeps_the_lifetime_starts_from_what_an_earlier_leader_may_have_confirmed() {
    let led = Led::new();
    assert!(led.touch(T + 30_000).is_some(), "the user is told T + 1 h 30 s");
    let since = T + HOUR_MS / 2;
    led.change_leader(2, since);
    let append = command(Op::Append { value: b"!"[..].into() });
    assert_eq!(led.write(since + 2_000, &append), (1, Outcome::Count(2)));
    assert_eq!(led.write(since + 2_001, &append), (0, Outcome::Count(3)), "it is logged by now");
    assert_eq!(led.deadline(T + HOUR_MS + 1), Some(T + HOUR_MS + MINUTE_MS));
    assert_eq!(led.deadline(T + HOUR_MS + MINUTE_MS), None, "an interval and no longer");
}

#[test]
fn sessions_that_come_from_another_leader_do_not_end_early() {
    let elsewhere = Slot::new(key().slot().number() ^ 1).expect("a slot");
    for (from, comes) in [
        (Inherited::Slot(key().slot()), true),
        (Inherited::Home(RegionId(0)), true),
        (Inherited::Slot(elsewhere), false),
        (Inherited::Home(RegionId(1)), false),
    ] {
        let led = Led::new();
        led.touches.inherit(T + MINUTE_MS, from);
        let deadline = comes.then_some(T + HOUR_MS + MINUTE_MS);
        assert_eq!(led.deadline(T + HOUR_MS + 1), deadline, "{from:?}");
    }
}

#[test]
fn a_session_that_has_moved_to_another_region_is_not_touched_here() {
    let led = Led::new();
    led.apply(T + 1, &command(Op::Release { to: RegionId(1), leaves_area: false }));
    assert_eq!(led.touch(T + 30_000), None);
}

#[test]
fn a_policy_that_logs_more_often_than_before_is_caught_up_with() {
    let interval_ms = Arc::new(std::sync::atomic::AtomicU64::new(u64::MAX));
    let read = interval_ms.clone();
    let touches = Touches::new(Arc::new(move |_, _, _| read.load(std::sync::atomic::Ordering::Relaxed)));
    let led = Led { touches, ..Led::new() };
    led.touches.lead(1, T - MINUTE_MS);
    assert!(led.touch(T + HOUR_MS - 1).is_some(), "never logged");
    assert_eq!(led.touches.tend(&led.state).0, []);
    interval_ms.store(MINUTE_MS, std::sync::atomic::Ordering::Relaxed);
    led.touches.tend(&led.state);
    assert_eq!(led.touches.tend(&led.state).0, [key()], "until it is logged");
}

#[test]
fn a_shorter_interval_does_not_undo_what_a_lost_leader_has_confirmed() {
    let mut policy = Policy::default();
    policy.note_former_touch_interval(Some(10 * MINUTE_MS), T + 5 * MINUTE_MS);
    policy.touch_interval_ms = Some(0);
    policy.note_former_touch_interval(None, T + 10 * MINUTE_MS);
    let touches =
        Touches::new(Arc::new(move |_, timeout_ms, since| policy.longest_touch_interval_ms(timeout_ms, since)));
    let led = Led { touches, ..Led::new() };
    led.change_leader(2, T + HOUR_MS / 2);
    assert_eq!(led.touch(T + HOUR_MS / 2), None, "new touches are logged");
    let grace_minutes = [1, 7, 12].map(|minute| {
        let written = T + minute * MINUTE_MS;
        led.apply(written, &command(set()));
        led.deadline(written + HOUR_MS).map(|deadline| (deadline - written - HOUR_MS) / MINUTE_MS)
    });
    assert_eq!(grace_minutes, [Some(10), Some(1), None]);
}

#[test]
fn a_touch_of_an_earlier_term_does_not_hide_those_of_the_leaders_since() {
    let led = Led::new();
    led.touch(T + 10_000).expect("answered");
    led.touches.lead(3, T + HOUR_MS / 2);
    led.write(T + HOUR_MS / 2 + 1, &command(Op::Append { value: b"!"[..].into() }));
    assert_eq!(led.deadline(T + HOUR_MS), Some(T + HOUR_MS + MINUTE_MS));
}

#[test]
fn a_touch_outlasts_eviction_and_an_earlier_logged_deadline() {
    let led = Led::new();
    led.touch(T + 30_000).expect("answered");
    led.apply(T + 30_001, &command(Op::Extend { version: led.version(), deadline: T + HOUR_MS + 5_000 }));
    {
        let mut state = led.state.write();
        state.take_unsaved();
        state.saved();
        assert!(state.evict_fields(1, 10) > 0);
    }
    assert_eq!(led.deadline(T + HOUR_MS), Some(T + HOUR_MS + 30_000));
}

#[test]
fn any_number_of_touches_stays_out_of_the_log_beside_one_that_cannot() {
    let led = Led::new();
    let keys = (0..70_000_u32).map(|number| Key::new(NamespaceId(0), &number.to_be_bytes()).expect("an id"));
    keys.clone().skip(1).for_each(|key| drop(led.apply(T, &Command::internal(key, set()))));
    let touches = Vec::from_iter(keys.map(|key| Command { key, ..expire_in_an_hour() }));
    let answers = led.touches.answer(T + 1_000, &led.state, &touches);
    assert_eq!((&answers[0], answers.iter().flatten().count()), (&None, 69_999));
    assert_eq!(led.touches.tend(&led.state).0, []);
}

#[test]
fn a_touch_does_not_overtake_a_logged_command_of_its_batch() {
    let led = Led::new();
    let shorten = command(Op::SetExpiry { expiry: Expiry::After { ms: 5 }, condition: ExpireCondition::Always });
    assert_eq!(led.touches.answer(T + 1, &led.state, &[shorten, expire_in_an_hour()]), [None, None]);
}

//! Time goes on with the clock, never back, and a majority says which clock is right.

use super::*;

const T: u64 = 1_700_000_000_000;
const HOUR_MS: u64 = 3_600_000;

#[test]
fn a_busy_log_stays_with_the_clock() {
    let mut clock = LogClock::start(0);
    let mut last = 0;
    // Ten entries a millisecond for a minute.
    for entry in 0..600_000 {
        let passed_ms = entry / 10;
        let stamp = clock.read(last, T + passed_ms, passed_ms);
        assert_eq!(stamp, T + passed_ms, "entry {entry}");
        last = stamp;
    }
}

#[test]
fn stamps_never_go_back() {
    let mut clock = LogClock::start(5);
    assert_eq!(clock.read(0, T, 5), T);
    assert_eq!(clock.read(T, T - HOUR_MS, 6), T, "the wall clock was set back");
    assert_eq!(clock.read(T + 9, T, 7), T + 9, "an earlier leader's entry is later");
    assert_eq!(clock.read(T + 9, T + 20, 8), T + 20);
}

#[test]
fn a_log_that_is_ahead_goes_on_at_half_speed_until_the_clock_has_caught_up() {
    let mut clock = LogClock::start(0);
    let mut last = T + HOUR_MS;
    for passed_ms in (0..HOUR_MS * 2).step_by(7) {
        let stamp = clock.read(last, T + passed_ms, passed_ms);
        assert_eq!(stamp, T + HOUR_MS + passed_ms / 2);
        // Not every reading is logged.
        last = if passed_ms % 3 == 0 { stamp } else { last };
    }
    assert_eq!(clock.read(last, T + 2 * HOUR_MS + 10, 2 * HOUR_MS + 10), T + 2 * HOUR_MS + 10);
}

fn fresh(wall_ms: u64) -> Reading {
    Reading { wall_ms, time_ms: wall_ms, is_steady: false }
}

fn running(wall_ms: u64, time_ms: u64) -> Reading {
    Reading { wall_ms, time_ms, is_steady: true }
}

#[test]
fn the_clock_that_differs_from_most_is_wrong() {
    for wrong in [T - 2 * HOUR_MS, T + 2 * HOUR_MS] {
        let nodes = [fresh(T), fresh(T + 900), fresh(wrong)];
        for own in nodes {
            let region = region_clocks(own, nodes.into_iter().filter(|other| *other != own), 0);
            assert_eq!(is_off(own.ahead_ms(&region)), own.wall_ms == wrong);
            assert!((T..=T + 900).contains(&region.time_ms));
        }
    }
}

#[test]
fn of_two_clocks_the_earlier_one_is_a_guess_and_one_alone_is_right() {
    let (early, late) = (fresh(T), fresh(T + HOUR_MS));
    for (own, other) in [(early, late), (late, early)] {
        assert_eq!(region_clocks(own, [other], T - HOUR_MS), early);
    }
    assert_eq!(region_clocks(late, [], 0), running(T + HOUR_MS, T + HOUR_MS));
    assert_eq!(late.ahead_ms(&region_clocks(late, [late, late], 0)), 0, "there is nothing to compare with");
}

#[test]
fn of_two_clocks_the_one_behind_the_log_is_wrong() {
    let (behind, right) = (fresh(T - 2 * HOUR_MS), fresh(T));
    for (own, other) in [(behind, right), (right, behind)] {
        assert_eq!(region_clocks(own, [other], T - 60_000), running(T, T));
    }
    let ahead = fresh(T + 2 * HOUR_MS);
    assert_eq!(region_clocks(right, [ahead], T + 1_500), right, "the last leader's clock was a little ahead");
    assert_eq!(region_clocks(right, [ahead], T + 9 * HOUR_MS), right, "the log is ahead of both");
}

#[test]
fn of_two_clocks_the_one_counts_that_fits_the_time_so_far() {
    for wrong in [T - HOUR_MS, T + HOUR_MS] {
        assert_eq!(region_clocks(fresh(wrong), [running(T, T)], 0), running(T, T));
        assert_eq!(region_clocks(fresh(T), [running(wrong, T)], 0), running(T, T), "it was found wrong before");
    }
}

#[test]
fn a_time_that_a_wrong_clock_had_set_does_not_jump_ahead_when_most_agree_on_another() {
    // The first two nodes of three have taken the earlier time. Now there is a majority against it.
    let (early, follows, late) = (running(T, T), running(T + HOUR_MS, T), fresh(T + HOUR_MS));
    assert_eq!(region_clocks(late, [early, follows], 0), running(T + HOUR_MS, T));
    assert_eq!(region_clocks(late, [early, late], 0), running(T + HOUR_MS, T), "only the wrong one has run on");
    let ahead = running(T + HOUR_MS, T + HOUR_MS);
    assert_eq!(region_clocks(fresh(T), [fresh(T), ahead], 0), running(T, T), "going back ends no session");
}

#[test]
fn who_starts_goes_by_the_time_of_those_that_run() {
    // All machines were set an hour ahead; one node has followed by a minute, two have been restarted.
    let (now, runs) = (T + HOUR_MS, running(T + HOUR_MS, T + 60_000));
    let region = region_clocks(fresh(now), [fresh(now), runs], 0);
    assert_eq!((region.time_ms, is_off(fresh(now).ahead_ms(&region))), (T + 60_000, false));
}

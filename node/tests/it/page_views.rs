//! What a page view costs in three regions, in bytes and round trips.

use redis::{Connection, Pipeline, cmd, pipe};
use sojourn_test_kit::{
    cluster::{Cluster, Region},
    until,
};
use std::time::{Duration, Instant};

const SESSIONS: u64 = 2_000;

/// To both other regions together.
const WAN_BYTES_MAX: f64 = 200.0;

/// With one node per region. Three nodes log three times as much.
const LOG_BYTES_MAX: f64 = 2_500.0 / 3.0;

/// Text that is hard to compress.
fn noise(seed: u64, words: u64) -> String {
    (1..=words).map(|word| format!("{:016x}", sojourn_core::digest::bytes(&(seed << 8 | word).to_le_bytes()))).collect()
}

fn connect(region: &Region) -> Connection {
    let client = redis::Client::open(format!("redis://{}", region.first().resp));
    client.and_then(|client| client.get_connection()).expect("connected")
}

/// Sends `write` for each session after reading it, if it exists. Returns the WAN and log bytes per session, and how often a request
/// waited for another region.
fn cost(world: &Cluster, round: u64, write: fn(&mut Pipeline, String, String) -> &mut Pipeline) -> [f64; 3] {
    let (all, home) = (world.regions(), &world.regions()[..1]);
    let total = |regions: &[Region], name| -> f64 {
        regions.iter().map(|it| it.first().metric_sum(name).expect("metrics")).sum()
    };
    let bytes = || [total(home, "sojourn_abroad_sent_bytes_total"), total(all, "sojourn_log_written_bytes_total")];
    let waits = || total(home, "sojourn_region_waits_total");
    let (mut client, before, waits_before) = (connect(&home[0]), bytes(), waits());
    for first in (0..SESSIONS).step_by(100) {
        let mut views = pipe();
        for number in first..first + 100 {
            let key = format!("{{s}}:{}", noise(number, 2));
            if round > 0 {
                views.get(&key);
            }
            write(&mut views, key, noise(SESSIONS + number, 63));
        }
        views.exec(&mut client).expect("served");
    }
    let waited = waits() - waits_before;
    // It follows the sessions in their stream.
    cmd("SET").arg((format!("{{s}}:round-{round}"), 1)).exec(&mut client).expect("written");
    for mut replica in all.iter().map(connect) {
        until("all is replicated", || {
            cmd("DBSIZE").query::<u64>(&mut replica).is_ok_and(|keys| keys > SESSIONS + round)
        });
    }
    let after = bytes();
    [(after[0] - before[0]) / SESSIONS as f64, (after[1] - before[1]) / SESSIONS as f64, waited]
}

#[test]
fn a_page_view_at_home_sends_no_value_and_waits_for_no_other_region() {
    let world = crate::spec("na,eu,apac", 1).dev();
    world.set_default(&[("touch_interval", "always")]);
    let login = cost(&world, 0, |views, key, value| views.set_ex(key, value, 3_600));
    let touch = cost(&world, 1, |views, key, _| views.expire(key, 3_600));
    let resave = cost(&world, 2, |views, key, value| views.set_ex(key, value, 3_600));
    eprintln!("WAN bytes, log bytes and waits: login {login:.0?}, touch {touch:.0?}, identical save {resave:.0?}");
    assert!(login[0] > 1_000.0);
    // The home region logs the command of a save, with its value.
    for ([wan, log, waits], value_bytes) in [(touch, 0.0), (resave, 1_008.0)] {
        assert!(wan < WAN_BYTES_MAX && log < LOG_BYTES_MAX + value_bytes && waits == 0.0);
    }
    assert_touches_share_entries(&world);
}

/// Another region logs a steady flow of touches every 100 ms, and with each of its four ticks a second. A slow machine logs less often.
fn assert_touches_share_entries(world: &Cluster) {
    /// For its other Raft groups.
    const OTHER_ENTRIES_MAX: f64 = 15.0;
    let entries = || world.regions()[1].first().metric_sum("sojourn_log_entries_total").expect("metrics");
    let (began, before, mut client) = (Instant::now(), entries(), connect(&world.regions()[0]));
    while began.elapsed() < Duration::from_secs(4) {
        assert_eq!(cmd("EXPIRE").arg((format!("{{s}}:{}", noise(0, 2)), 3_600)).query(&mut client), Ok(1));
    }
    let (logged, took) = (entries() - before, began.elapsed());
    assert!(logged <= 14.0 * took.as_secs_f64() + OTHER_ENTRIES_MAX, "{logged} entries in {took:?}");
}

//! Remembers what took long, for `SLOWLOG` and `LATENCY`.

use super::{
    command_table::{Spec, flag},
    commands,
    server::Server,
    session::Session,
};
use parking_lot::Mutex;
use sojourn_core::{Key, Stamp};
use sojourn_gateway::slow_operations::Operation;
use sojourn_storage::env::millis;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// The most slow commands to keep.
pub const SLOW_MAX: usize = 128;

/// The most spikes of one event to keep, as Redis does.
const SPIKES_MAX: usize = 160;

/// The slow commands of an endpoint, and the spikes of its latency.
pub struct SlowLog {
    /// How long a command takes that is slow, in µs; none is if this is negative (`slowlog-log-slower-than`).
    pub slow_after_us: AtomicI64,
    /// How long a command takes that is a spike, in ms; none is if this is 0 (`latency-monitor-threshold`).
    pub spike_after_ms: AtomicU64,
    commands: Mutex<Commands>,
    spikes: Mutex<BTreeMap<&'static str, Spikes>>,
}

#[derive(Default)]
struct Commands {
    latest: VecDeque<Slow>,
    next_id: u64,
}

/// A slow command. Its session id is hashed.
#[derive(Clone, Debug)]
pub struct Slow {
    /// Its number, counted from 0.
    pub id: u64,
    /// When it finished, in ms since the Unix epoch.
    pub at_ms: Stamp,
    /// How long it took, including the time in the region.
    pub took: Duration,
    /// The command's name, the hash of its session id, and the number of its other arguments.
    pub words: Vec<String>,
    /// The client's address.
    pub peer: String,
    /// The client's name, from `CLIENT SETNAME`.
    pub name: String,
}

/// The spikes of one event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Spikes {
    /// The worst one of each second that had any, oldest first: the second since the Unix epoch, and the time in ms.
    pub latest: VecDeque<(u64, u64)>,
    /// The worst one of all, in ms.
    pub worst_ms: u64,
}

impl Default for SlowLog {
    fn default() -> Self {
        Self {
            // As Redis does.
            slow_after_us: AtomicI64::new(10_000),
            // Redis has to be told first, as this would slow it down.
            spike_after_ms: AtomicU64::new(100),
            commands: Mutex::default(),
            spikes: Mutex::default(),
        }
    }
}

impl SlowLog {
    fn is_slow(&self, took: Duration) -> bool {
        u64::try_from(self.slow_after_us.load(Relaxed)).is_ok_and(|after| took >= Duration::from_micros(after))
    }

    fn is_spike(&self, took: Duration) -> bool {
        let after = self.spike_after_ms.load(Relaxed);
        after > 0 && took >= Duration::from_millis(after)
    }

    /// Adds a slow command, and drops the oldest one if there are too many.
    fn add(&self, mut slow: Slow) {
        let mut commands = self.commands.lock();
        slow.id = commands.next_id;
        commands.next_id += 1;
        commands.latest.push_front(slow);
        commands.latest.truncate(SLOW_MAX);
    }

    fn add_spike(&self, event: &'static str, at_ms: Stamp, took: Duration) {
        let (second, took_ms) = (at_ms / 1_000, millis(took));
        let mut spikes = self.spikes.lock();
        let Spikes { latest, worst_ms } = spikes.entry(event).or_default();
        *worst_ms = took_ms.max(*worst_ms);
        match latest.back_mut() {
            Some((last, ms)) if *last == second => *ms = took_ms.max(*ms),
            Some(_) | None => latest.push_back((second, took_ms)),
        }
        if latest.len() > SPIKES_MAX {
            latest.pop_front();
        }
    }

    /// The latest slow commands, the newest first.
    pub fn latest(&self, count_max: usize) -> Vec<Slow> {
        self.commands.lock().latest.iter().take(count_max).cloned().collect()
    }

    /// How many slow commands are kept.
    pub fn count(&self) -> usize {
        self.commands.lock().latest.len()
    }

    /// Removes all slow commands.
    pub fn clear(&self) {
        self.commands.lock().latest.clear();
    }

    /// The spikes of all events.
    pub fn spikes(&self) -> BTreeMap<&'static str, Spikes> {
        self.spikes.lock().clone()
    }

    /// Removes the spikes of the events that `is_meant` names. Returns how many events had any.
    pub fn forget_spikes(&self, is_meant: impl Fn(&str) -> bool) -> usize {
        let mut spikes = self.spikes.lock();
        let before = spikes.len();
        spikes.retain(|event, _| !is_meant(event));
        before - spikes.len()
    }
}

/// Notes how long a command of `words` words took, if that was long. Its session id is hashed, because ids are credentials.
pub fn note(server: &Server, session: &Session, spec: &Spec, words: usize, key: Option<&Key>, took: Duration) {
    if let Some(slow) = &server.options.slow {
        slow.end(took, || operation(session, spec.name, key));
    }
    let log = &server.stats.slow;
    let (is_slow, is_spike) = (log.is_slow(took), log.is_spike(took));
    if !is_slow && !is_spike {
        return;
    }
    let at_ms = server.backend.now_ms();
    if is_spike {
        log.add_spike(if spec.has(flag::FAST) { "fast-command" } else { "command" }, at_ms, took);
    }
    if is_slow {
        let mut shown: Vec<String> = spec.name.split('|').map(str::to_owned).collect();
        shown.extend(key.map(|key| server.hashed_id(key.id())));
        let left = words.saturating_sub(shown.len());
        if left > 0 {
            shown.push(format!("... ({left} more arguments)"));
        }
        let name = session.client.details.lock().name.clone();
        let peer = session.client.peer.to_string();
        log.add(Slow { id: 0, at_ms, took, words: shown, peer, name });
    }
}

/// Notes that a client has hung up while its last command took this long already. `SLOWLOG` does not show that.
pub fn note_given_up(server: &Server, session: &Session, took: Duration) {
    if let Some(slow) = &server.options.slow {
        let command = commands::name(usize::from(session.client.command.load(Relaxed)));
        slow.end(took, || operation(session, command.unwrap_or("unknown"), None));
    }
}

fn operation(session: &Session, command: &str, key: Option<&Key>) -> Operation {
    Operation {
        protocol: "redis",
        name: command.replace('|', " ").to_uppercase(),
        namespace: session.namespace.as_ref().map(|namespace| namespace.id),
        key: key.cloned(),
        client: Some(session.client.peer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_has_one_spike_and_the_latest_ones_are_kept() {
        let log = SlowLog::default();
        for (at_ms, took_ms) in [(1_000, 200), (1_900, 300), (2_000, 150)] {
            log.add_spike("command", at_ms, Duration::from_millis(took_ms));
        }
        let known = Spikes { latest: [(1, 300), (2, 150)].into(), worst_ms: 300 };
        assert_eq!(log.spikes(), BTreeMap::from([("command", known)]));
        for second in 0..500 {
            log.add_spike("fast-command", second * 1_000, Duration::from_millis(100));
        }
        assert_eq!(log.spikes()["fast-command"].latest.len(), SPIKES_MAX);
        assert_eq!(log.forget_spikes(|event| event == "command"), 1);
        assert_eq!(log.forget_spikes(|_| true), 1);
    }

    #[test]
    fn the_limits_can_be_turned_off() {
        let (log, minute) = (SlowLog::default(), Duration::from_secs(60));
        assert!(log.is_slow(minute) && log.is_spike(minute) && !log.is_slow(Duration::from_millis(9)));
        log.slow_after_us.store(-1, Relaxed);
        log.spike_after_ms.store(0, Relaxed);
        assert!(!log.is_slow(minute) && !log.is_spike(minute));
        log.slow_after_us.store(0, Relaxed);
        assert!(log.is_slow(Duration::ZERO));
    }
}

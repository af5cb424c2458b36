//! Compares this node's clock with those of the region's other nodes.
//!
//! Sessions end by the time of their shard's leader. If that leader's clock were two hours ahead, everybody who was idle
//! for that long would be logged out. So a node leads nothing before it has compared its clock with another node's, and
//! nothing as long as it differs from most of them: it hands over what it leads, and is left out wherever leaders are
//! chosen.
//!
//! Such a node goes by the time of the others. So what it answers to clients is right. And it does no harm if it has to
//! lead after all, because the others lack entries that only it has.
//!
//! Where two nodes differ and nothing says which is right, they lead nothing for a few seconds, in which a third one may
//! answer. Then they go by the earlier clock: see [`region_clocks`].
//!
//! If all nodes are wrong together, or if there is only one, nothing shows it. What an earlier leader has logged does not
//! say much either: a region may have been off for days. Only a log that is ahead of the clocks is a sign, and
//! [`sojourn_core::clock::LogClock`] says what happens then.

use super::Host;
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    rpc::{RpcError, UNKNOWN_CALL, local},
};
use futures::future::join_all;
use parking_lot::Mutex;
use sojourn_consensus::{
    peers::CallError,
    raft::{Machine, RunningGroup},
};
use sojourn_core::{
    Bug, NodeId, Stamp,
    clock::{CLOCKS_APART_MS_MAX, Reading, is_off, region_clocks},
};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::env::{Clock, SlewedClock, millis};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// How often a node compares its clock.
const COMPARE_EVERY: Duration = Duration::from_secs(1);

/// How soon it tries again while no other node has ever answered.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// How long another node may take to answer. Half of this is the most by which a comparison can be wrong.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(250);

/// After so long without a leader, a replica may become one although its node's clock is wrong. Elections take a second or
/// two if any other replica can win them.
const LEADERLESS_MAX: Duration = Duration::from_secs(5);

/// How long a node that has just started waits for more clocks or logs before it goes by a guess.
const GUESS_AFTER: Duration = Duration::from_secs(5);

/// From which format on a node with a wrong clock says that its time is steady. Earlier builds would believe its clock.
const STEADY_WHEN_OFF_SINCE: u8 = 8;

/// A comparison that is older than this is not recent. Unless the machine stood still, there always is a recent one.
const RECENT: Duration = Duration::from_millis(1_500);

/// How often the same is logged.
const SAY_EVERY: Duration = Duration::from_secs(60);

/// This node's clocks, and what it knows about those of the others.
pub(crate) struct Clocks {
    machine: Arc<dyn Clock>,
    /// The time by which this node stamps entries and answers clients.
    time: Arc<SlewedClock>,
    written: WrittenFormat,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    has_tried: bool,
    /// When a comparison first came to no more than a guess, on the boot clock.
    guessed: Option<Duration>,
    /// How far this node's clock is ahead of the region's.
    ahead_ms: Option<i64>,
    /// When that was found out, on the boot clock.
    compared: Duration,
    /// The nodes whose clocks are wrong, and by how much.
    wrong: BTreeMap<NodeId, u64>,
    /// When the last warnings were logged, on the boot clock.
    said: Option<Duration>,
    said_of_log: Option<Duration>,
}

impl Clocks {
    /// The clocks of a node that has not compared them yet.
    pub fn new(machine: Arc<dyn Clock>, time: Arc<SlewedClock>, written: WrittenFormat) -> Self {
        Self { machine, time, written, known: Mutex::default() }
    }

    /// What they show now.
    pub fn read(&self) -> Reading {
        let (wall_ms, time_ms) = (self.machine.wall_ms(), self.time.read_ms(&*self.machine));
        let may_say = |ahead_ms| !is_off(ahead_ms) || self.written.now() >= STEADY_WHEN_OFF_SINCE;
        Reading { wall_ms, time_ms, is_steady: self.ahead_ms().is_some_and(may_say) }
    }

    /// How far this node's clock is ahead of the region's, in ms; negative if it is behind, `None` before the first
    /// comparison.
    pub fn ahead_ms(&self) -> Option<i64> {
        self.known.lock().ahead_ms
    }

    /// Whether this node's clock was compared a moment ago. After a machine has stood still, its clock may be wrong in a way that
    /// nobody knows yet.
    pub fn were_compared(&self) -> bool {
        let known = self.known.lock();
        known.ahead_ms.is_some() && self.machine.boot().saturating_sub(known.compared) <= RECENT
    }

    /// By how much the clock of a node is wrong, in ms; `None` if it is right or not known.
    pub fn apart_ms(&self, node: NodeId) -> Option<u64> {
        self.known.lock().wrong.get(&node).copied()
    }

    /// A planted bug: see [`Bug::TimeJumpsAhead`].
    fn jump_to_most(&self, others: &BTreeMap<NodeId, Reading>) {
        let anew = |reading: &Reading| Reading { is_steady: false, ..*reading };
        self.time.set_ms(&*self.machine, region_clocks(anew(&self.read()), others.values().map(anew), 0).wall_ms);
    }

    /// Takes in what the clocks of the other nodes show now. `logged` is the latest stamp in this node's logs.
    fn compare(&self, this: NodeId, others: &BTreeMap<NodeId, Reading>, logged: Stamp) {
        let (own, now) = (self.read(), self.machine.boot());
        let region = region_clocks(own, others.values().copied(), logged);
        if !region.is_steady && now < *self.known.lock().guessed.get_or_insert(now) + GUESS_AFTER {
            return;
        }
        let ahead_ms = own.ahead_ms(&region);
        if is_off(ahead_ms) || own.time_ms.abs_diff(region.time_ms) > CLOCKS_APART_MS_MAX {
            self.time.set_ms(&*self.machine, region.time_ms);
        }
        self.time.follow_wall(!is_off(ahead_ms));
        let all = others.iter().map(|(node, reading)| (*node, reading.ahead_ms(&region))).chain([(this, ahead_ms)]);
        let wrong = all.filter(|(_, ahead_ms)| is_off(*ahead_ms));
        let mut known = self.known.lock();
        known.wrong = wrong.map(|(node, ahead_ms)| (node, ahead_ms.unsigned_abs())).collect();
        (known.ahead_ms, known.compared) = (Some(ahead_ms), now);
        if !is_off(ahead_ms) {
            if known.said.take().is_some() {
                tracing::info!("clock skew resolved; this node is eligible for leadership again");
            }
        } else if begin_saying(&mut known.said, now) {
            let (seconds, side) = (ahead_ms.unsigned_abs() / 1_000, if ahead_ms > 0 { "ahead of" } else { "behind" });
            tracing::error!(
                "clock skew: this machine's clock is {seconds} s {side} the clocks of the region's other nodes, so \
                 this node will not lead any group; correct the clock, for example with `chronyc makestep` or \
                 `timedatectl set-ntp true` (no restart needed)"
            );
        }
    }
}

/// Notes that something is said now, unless it was a short while ago. Returns whether it is.
fn begin_saying(said: &mut Option<Duration>, now: Duration) -> bool {
    let is_due = said.is_none_or(|said| now.saturating_sub(said) >= SAY_EVERY);
    if is_due {
        *said = Some(now);
    }
    is_due
}

/// Compares the clocks, and lets this node lead or not.
pub(crate) struct ClockCheck {
    pub host: Arc<Host>,
}

impl Controller for ClockCheck {
    const NAME: &'static str = "clock_check";

    fn schedule(&self) -> Schedule {
        Schedule::every(COMPARE_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        self.compare_clocks().await;
        Ok(if self.host.clocks.ahead_ms().is_some() { Next::Scheduled } else { Next::Within(TRY_AGAIN_AFTER) })
    }
}

/// What another node says about its clocks.
enum ClockAnswer {
    /// What they show, and when they did, on this node's boot clock.
    Read(NodeId, Reading, Duration),
    /// It does not know the question.
    Unknown,
    /// Nothing, or too late.
    None,
}

impl ClockCheck {
    async fn compare_clocks(&self) {
        let (figures, this) = (self.host.system.figures(), self.host.options.node);
        // Every member has a replica of the system group. The group's log says who they are, also before anything of it
        // is applied: that takes a leader.
        let mut known = &figures.voters | &figures.learners;
        if known.is_empty() {
            known = self.host.options.founders.iter().map(|member| member.id).collect();
        }
        if self.host.env.planted_bugs.has(Bug::WrongClockLeads) {
            known = BTreeSet::from([this]);
        }
        let is_alone = known.remove(&this) && known.is_empty();
        let answers: Vec<_> = join_all(known.into_iter().map(|node| self.ask_clocks(node))).await;
        let now = self.host.env.clock.boot();
        let passed_ms = |at: Duration| millis(now.saturating_sub(at));
        let others: BTreeMap<NodeId, Reading> = answers
            .iter()
            .filter_map(|answer| match answer {
                ClockAnswer::Read(node, reading, at) => Some((*node, reading.after(passed_ms(*at)))),
                ClockAnswer::Unknown | ClockAnswer::None => None,
            })
            .collect();
        // Nodes of the first release do not compare clocks, and may give their leads to this one during an upgrade.
        let is_first = answers.iter().any(|answer| matches!(answer, ClockAnswer::Unknown));
        // If nobody answers, what was found out before still holds: this node's time goes on by the boot clock.
        if is_alone || is_first || !others.is_empty() {
            let logged = self.host.shards.all().iter().map(|(_, shard)| shard.group.machine().last_stamp()).max();
            self.host.clocks.compare(this, &others, logged.unwrap_or(0));
            if self.host.env.planted_bugs.has(Bug::TimeJumpsAhead) {
                self.host.clocks.jump_to_most(&others);
            }
        }
        self.host.clocks.known.lock().has_tried = true;
        self.host.let_lead(&self.host.system);
        self.host.shards.all().iter().for_each(|(_, shard)| self.host.let_lead(&shard.group));
        self.look_at_logs();
    }

    async fn ask_clocks(&self, node: NodeId) -> ClockAnswer {
        let asked = self.host.env.clock.boot();
        let answer = self.host.peers.call(local::CLOCKS, node, &(), ANSWER_TIMEOUT).await;
        let answered = self.host.env.clock.boot();
        // Timeouts stand still in suspend.
        match answer {
            Ok(reading) if answered.saturating_sub(asked) <= ANSWER_TIMEOUT => {
                ClockAnswer::Read(node, reading, (asked + answered) / 2)
            }
            Err(RpcError::Call(CallError::Refused(reason))) if reason.ends_with(UNKNOWN_CALL) => ClockAnswer::Unknown,
            Ok(_) | Err(_) => ClockAnswer::None,
        }
    }

    /// Says if the time of a shard that this node leads is ahead of the clocks.
    fn look_at_logs(&self) {
        let now = self.host.now_ms();
        let led = self.host.shards.led().into_iter();
        let ahead = led.map(|(id, shard)| (shard.group.machine().last_stamp().saturating_sub(now), id)).max();
        let Some((ahead_ms, shard)) = ahead.filter(|(ahead_ms, _)| *ahead_ms > CLOCKS_APART_MS_MAX) else { return };
        if begin_saying(&mut self.host.clocks.known.lock().said_of_log, self.host.env.clock.boot()) {
            tracing::warn!(
                shard = shard.0,
                ahead_s = ahead_ms / 1_000,
                "a shard's log time is ahead of the system clocks, because an earlier leader's clock was wrong or \
                 ran ahead under load; log time advances at half speed until the clocks catch up, and its sessions \
                 report longer TTLs until then"
            );
        }
    }
}

impl Host {
    /// Lets the replica of a group become leader, or not, by what is known about this node's clock and files.
    pub(crate) fn let_lead<M: Machine>(&self, group: &RunningGroup<M>) {
        let is_corrupt = self.env.corruption.reason().is_some();
        let may_lead = match self.clocks.ahead_ms() {
            Some(ahead_ms) => !(is_off(ahead_ms) || is_corrupt) || group.since_any_leader() > LEADERLESS_MAX,
            // A replica that needs the votes of others wins none while nobody answers.
            None => self.clocks.known.lock().has_tried && group.figures().voters == BTreeSet::from([self.options.node]),
        };
        group.let_lead(may_lead);
    }
}

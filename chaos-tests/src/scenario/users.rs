//! The users of scenarios, and the checks of what they saw. The kit's checker judges each of their replies.

use super::Figure;
use crate::{figures::at, load::took_ms};
use sojourn_test_kit::{
    client::{admin::ASK_TIMEOUT, resp::Client},
    cluster::{Cluster, Node},
    history::Operation::{Delete, Read, Save, Touch, Update},
    workload::{Counts, Failure, Options, Step, User, VISITS_A_SESSION, Workload, visit},
};
use std::{
    net::SocketAddr,
    ops::Range,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::{scope, sleep},
    time::{Duration, Instant},
};

/// A roaming user returns to one of so many earlier sessions.
const REMEMBERED: usize = 64;

/// The mean pause between two requests of a roaming user, and between two saves in a race.
const PAUSE: Duration = Duration::from_millis(25);

/// How long a raced session lives at most: from younger than its replicas to older.
const RACED_AGE_MAX: Duration = Duration::from_millis(400);

/// Who visits.
#[derive(Clone, Copy, Debug)]
pub struct Users {
    /// Their number in each region.
    pub per_region: usize,
    /// What they do.
    pub behaviour: Behaviour,
    /// How they do it.
    pub options: Options,
    /// How many saves each has to make after each step.
    pub saves_per_step: u64,
}

/// What a user repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behaviour {
    /// Views pages in the user's own region, and logs out after 40.
    Visit,
    /// Logs in, saves and logs out, and reads an earlier session, each through any region.
    Roam,
    /// Logs out while saves and touches of the session arrive through other nodes, and then sends more of them.
    Race,
}

/// What must never happen to users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Checks {
    /// An undone logout.
    Logouts,
    /// Also a lost save or a forced logout.
    Data,
    /// Also a request that fails again at the next node.
    #[default]
    Availability,
}

impl Users {
    /// Users who [`Behaviour::Visit`], and have a whole session after each step.
    pub fn visitors(per_region: usize, options: Options) -> Self {
        Self { per_region, behaviour: Behaviour::Visit, options, saves_per_step: VISITS_A_SESSION }
    }

    pub(super) fn start(&self, cluster: &Cluster) -> anyhow::Result<Vec<Workload>> {
        let (regions, behaviour) = (cluster.regions(), self.behaviour);
        // In this order, a user who gives up on a node tries another region next.
        let all = (0..regions[0].nodes().len()).flat_map(|at| regions.iter().map(move |region| &region.nodes()[at]));
        let all: Vec<&Node> = all.collect();
        let start = |at: usize| {
            let nodes = if behaviour == Behaviour::Visit { regions[at].nodes().iter().collect() } else { all.clone() };
            let numbers = at * self.per_region..(at + 1) * self.per_region;
            let addresses = cluster.resp_addresses().concat();
            Workload::run(numbers.map(|number| User::new(number, nodes.clone(), self.options)), move |user| {
                match behaviour {
                    Behaviour::Visit => visit(user),
                    Behaviour::Roam => roam(user),
                    Behaviour::Race => race(user, &addresses),
                }
            })
        };
        (0..regions.len()).map(start).collect()
    }
}

fn roam(user: &mut User) -> Step {
    let session = user.add_session(format!("sess:{}-{}", user.number, user.sessions.len()));
    for operation in [Save(1), Update(2), Delete] {
        user.roam();
        user.complete(session, operation).map_err(Failure::Fatal)?;
        sleep(PAUSE.mul_f64(rand::random_range(0.0..2.0)));
    }
    user.roam();
    user.send(rand::random_range(session.saturating_sub(REMEMBERED)..=session), Read)
}

fn race(user: &mut User, nodes: &[SocketAddr]) -> Step {
    let key = format!("sess:{}-{}", user.number, user.sessions.len());
    let (session, has_ended) = (user.add_session(key.clone()), AtomicBool::new(false));
    user.complete(session, Save(1)).map_err(Failure::Fatal)?;
    // Neither command may create a session. The history has only what follows the logout, which shows whether one did.
    let rival = |command: String| {
        let mut client = Client::connect(nodes[rand::random_range(0..nodes.len())], ASK_TIMEOUT)?;
        while !has_ended.load(Relaxed) {
            let _refused = client.say(&command);
            sleep(PAUSE);
        }
        anyhow::Ok(())
    };
    let save = format!("SET {key} {} XX EX 3600", user.value(&key, 1));
    let ended = scope(|scope| {
        scope.spawn(|| rival(save));
        scope.spawn(|| rival(format!("EXPIRE {key} 3000")));
        sleep(RACED_AGE_MAX.mul_f64(rand::random()));
        user.roam();
        let ended = user.complete(session, Delete).and_then(|()| user.complete(session, Read));
        has_ended.store(true, Relaxed);
        ended
    });
    ended.map_err(Failure::Fatal)?;
    [Update(2), Touch].into_iter().try_for_each(|late| {
        user.roam();
        user.send(session, late)
    })
}

/// The length of a step, and the latencies of the saves that began in it, with all attempts.
pub(super) fn latencies(users: &[Workload], step: Range<Instant>) -> [Figure; 3] {
    let mut took_ms = took_ms(&Vec::from_iter(users.iter().flat_map(Workload::take_done)), step.clone());
    let [p50, p99] = [0.5, 0.99].map(|part| at(&mut took_ms, part));
    [
        Figure::new("took", (step.end - step.start).as_secs_f64(), "s"),
        Figure::new("p50", p50, "ms"),
        Figure::new("p99", p99, "ms"),
    ]
}

impl Checks {
    pub(super) fn judge(self, counts: Counts) -> Vec<Figure> {
        let Counts { visits, failures, failures_in_a_row, lost, revived, logged_out, longest_ms, .. } = counts;
        let harm =
            |what, times, from| if self >= from { Figure::never(what, times) } else { Figure::count(what, times) };
        vec![
            Figure::new("longest wait", longest_ms as f64, "ms"),
            Figure::count("saves", visits),
            Figure::count("failed once", failures.saturating_sub(failures_in_a_row)),
            harm("failed again", failures_in_a_row, Self::Availability),
            harm("forced logouts", logged_out, Self::Data),
            harm("lost saves", lost, Self::Data),
            harm("undone logouts", revived, Self::Logouts),
        ]
    }
}

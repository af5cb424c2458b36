//! The workload while a region is lost. Its users only write, since reads may be stale until the region is reconciled.

use crate::world::loads::until_known;
use sojourn_test_kit::{
    cluster::{Cluster, Region},
    history::{History, Operation},
    in_parallel,
    workload::{Options, Step, User, Workload},
};
use std::time::Duration;

/// Sessions of each home that are written through each region. Half of their users quit before the loss.
const SESSIONS_PER_PAIR: usize = 4;

/// Sessions of the lost region that are logged out through each region, one after the other.
const LOGOUTS_PER_REGION: usize = 32;

/// The pauses between two writes of a session, two logouts and two logins.
const WRITE_PAUSE: Duration = Duration::from_millis(20);
const LOGOUT_PAUSE: Duration = Duration::from_millis(50);
const LOGIN_PAUSE: Duration = Duration::from_millis(100);

/// The position of the region that created a session. Ids have the form `load:home:...`.
pub(super) fn home(session: &History) -> Option<usize> {
    session.id.split(':').nth(1)?.parse().ok()
}

pub(super) struct Load {
    /// Writers in the regions that survive.
    surviving: Workload,
    /// Writers of the lost region's own sessions, in that region.
    own: Workload,
    /// Writers who stop before the loss, so that nothing overwrites their last writes.
    quitting: Workload,
    /// The lost region's other writers, logouts and logins.
    others: [Workload; 3],
}

impl Load {
    /// Creates the sessions, each in its home and with `name` before its id, then begins.
    pub fn begin(world: &Cluster, lost: usize, name: String) -> anyhow::Result<Self> {
        let regions = world.regions();
        let user = |number, via: usize, pause| {
            let options = Options { pause, lifetime: Duration::from_secs(86_400), ..Options::default() };
            User::new(number, regions[via].nodes(), options)
        };
        let mut groups: [Vec<User>; 5] = Default::default();
        let [surviving, own, quitting, forwarded, leaving] = &mut groups;
        for via in 0..regions.len() {
            for (home, number) in (0..regions.len()).flat_map(|home| (0..SESSIONS_PER_PAIR).map(move |at| (home, at))) {
                let mut writer = user(number, via, WRITE_PAUSE);
                writer.add_session(format!("{name}:{home}:{via}:{number}"));
                match (number % 2 == 1, via == lost, home == lost) {
                    (true, ..) => quitting.push(writer),
                    (false, false, _) => surviving.push(writer),
                    (false, true, true) => own.push(writer),
                    (false, true, false) => forwarded.push(writer),
                }
            }
            let mut leaver = user(via, via, LOGOUT_PAUSE);
            for number in 0..LOGOUTS_PER_REGION {
                leaver.add_session(format!("{name}:{lost}:end:{via}:{number}"));
            }
            leaving.push(leaver);
        }
        create_sessions(regions, groups.iter_mut().flatten().collect())?;

        let [surviving, own, quitting, forwarded, leaving] = groups;
        let write = |users: Vec<User>| Workload::run(users, |user| user.save(0));
        let logins = Workload::run((0..regions.len()).map(|via| user(via, via, LOGIN_PAUSE)), move |user| {
            let session = user.add_session(format!("{name}:{}:new:{}", user.number, user.sessions.len()));
            user.save(session)
        })?;
        let others = [write(forwarded)?, Workload::run(leaving, log_out_next)?, logins];
        Ok(Self { surviving: write(surviving)?, own: write(own)?, quitting: write(quitting)?, others })
    }

    /// Says that the region is about to be lost.
    pub fn lose(&self) {
        self.quitting.halt();
    }

    /// Waits until every writer in the surviving regions has written once more.
    pub fn wait_written(&self) -> anyhow::Result<()> {
        Workload::all_save(&[&self.surviving], 1)
    }

    /// Waits until the region that is about to be lost has acknowledged writes that were sent after this call.
    pub fn wait_unheard(&self) -> anyhow::Result<()> {
        // The first one may be in flight already.
        Workload::all_save(&[&self.own], 2)
    }

    /// Stops all users, and returns the histories of their sessions.
    pub fn end(self) -> anyhow::Result<Vec<History>> {
        let all = Vec::from_iter([self.surviving, self.own, self.quitting].into_iter().chain(self.others));
        all.iter().for_each(Workload::halt);
        let users = all.into_iter().map(|mut workload| workload.finish()).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(users.into_iter().flatten().flat_map(|user| user.sessions).collect())
    }
}

/// Saves the next session once more, and logs it out.
fn log_out_next(user: &mut User) -> Step {
    let Some(session) = user.sessions.iter().position(|session| !session.is_logged_out()) else { return Ok(()) };
    if user.sessions[session].writes().count() == 1 {
        user.send(session, Operation::Update(2))?;
    }
    user.send(session, Operation::Delete)
}

/// Also waits for replication: a write in a region that lacks the session would create another one, with another home.
fn create_sessions(regions: &[Region], users: Vec<&mut User>) -> anyhow::Result<()> {
    let before: Vec<u64> = in_parallel(regions, |region| {
        Ok(redis::from_redis_value(region.first().connect()?.until_answered(&[b"DBSIZE"])?)?)
    })?;
    let created = in_parallel(users, |user| {
        let home = &regions[home(&user.sessions[0]).expect("ids name their home")];
        let mut at_home = User::new(user.number, home.nodes(), user.options);
        at_home.sessions = std::mem::take(&mut user.sessions);
        (0..at_home.sessions.len()).try_for_each(|session| at_home.complete(session, Operation::Save(1)))?;
        user.sessions = at_home.sessions;
        Ok(user.sessions.len() as u64)
    })?;
    let created: u64 = created.iter().sum();
    regions.iter().zip(before).try_for_each(|(region, before)| until_known(region, before + created))
}

//! People who log in and out through all regions while one of them stands still for longer than its lease, and goes on.
//!
//! Their clients give up after a while and send the same again through another region. So a login may lie in a socket, or
//! anywhere on its way through the region, when the session that it made elsewhere has been destroyed for long: it must not be
//! done any more when the region goes on. Writes wait for another region: no destroy may be lost with the one that stands still.

use super::{
    Kind,
    operator::{self, Operator},
};
use crate::world::{Plan, Row, loads::until_known};
use anyhow::{Context, bail};
use sojourn_test_kit::{
    client::resp::{Reply, text},
    cluster::Cluster,
    history::Operation,
    workload::{Counts, Failure, Options, Step, User, Workload},
};
use std::{collections::BTreeSet, thread::sleep, time::Duration};

/// People who log in and out.
const PEOPLE: usize = 64;

/// How long their clients wait for an answer before they ask another region.
const PATIENCE: Duration = Duration::from_secs(1);

/// Between two things that one of them does, on average.
const PAUSE: Duration = Duration::from_millis(25);

/// Sessions that each of them looks for again.
const REMEMBERED: usize = 64;

/// How long the others act, and how long the region has gone on, before the next thing happens.
const ON_THEIR_OWN: Duration = Duration::from_secs(2);

/// Sessions that are looked at in the end: more than there ever are.
const SCANNED: &[u8] = b"1000000";

pub(in crate::world) fn frozen(plan: &Plan) -> anyhow::Result<Vec<Row>> {
    let world = plan.start(Vec::new())?;
    operator::prepare(&world, Kind::Geo)?;
    let regions = world.regions();
    // In this order, the next node is always in another region.
    let nodes =
        || (0..regions[0].nodes().len()).flat_map(move |at| regions.iter().map(move |region| &region.nodes()[at]));
    let options = Options { pause: PAUSE, timeout: PATIENCE, fails_fast: false, ..Options::default() };
    let mut workload = Workload::run((0..PEOPLE).map(|number| User::new(number, nodes(), options)), log_in_and_out)?;
    let happened = (0..plan.losses).try_for_each(|round| freeze(plan, &world, round));
    let users = happened.and(workload.finish()).with_context(|| world.tails())?;
    let sessions = Vec::from_iter(users.iter().flat_map(|user| &user.sessions));
    let (Counts { failures, revived, logged_out, .. }, left) = (workload.take_counts(), left(&world)?);
    let mut note = format!(
        "{} times a region was frozen until others acted; {failures} requests failed; {logged_out} saves found no session; \
         {revived} reads found one after its end, {} were there at last",
        plan.losses,
        left.len()
    );
    let example = sessions.iter().find(|session| left.contains(&session.id)).map(ToString::to_string);
    if let Some(example) = example.or_else(|| workload.errors().into_iter().find(|error| error.starts_with("Revived")))
    {
        note = format!("{note}; {}", example.replace('\n', ";"));
    }
    let what = format!("destroyed sessions that came back with a region that was frozen, of {}", sessions.len());
    Ok(vec![Row::never(what, revived + left.len() as u64).note(note)])
}

/// Holds all nodes of a region until others act for it, lets them go on, and gives it its sessions back.
fn freeze(plan: &Plan, world: &Cluster, round: usize) -> anyhow::Result<()> {
    let regions = world.regions();
    let held = &regions[round % regions.len()];
    let operator = Operator::at(&regions[(round + 1) % regions.len()], held);
    operator.until_serving()?;
    sleep(plan.warm_up);
    (0..held.nodes().len()).try_for_each(|position| held.hold(position))?;
    // By leases, however hasty the plan is: nobody may say that a region is down which is not.
    operator.until_acted_for()?;
    sleep(ON_THEIR_OWN);
    (0..held.nodes().len()).try_for_each(|position| held.release(position))?;
    operator.until_settled()?;
    sleep(ON_THEIR_OWN);
    operator.fail_back()
}

/// Logs in, saves and logs out, each through a random node. Then reads one of the sessions that have ended.
fn log_in_and_out(user: &mut User) -> Step {
    let session = user.add_session(format!("frozen:{}:{}", user.number, user.sessions.len()));
    for operation in [Operation::Save(1), Operation::Update(2), Operation::Delete] {
        user.roam();
        user.complete(session, operation).map_err(Failure::Fatal)?;
        sleep(PAUSE.mul_f64(rand::random_range(0.0..2.0)));
    }
    user.roam();
    user.send(rand::random_range(session.saturating_sub(REMEMBERED)..=session), Operation::Read)
}

/// Sessions that any region has although all were destroyed, once all have heard of everything.
fn left(world: &Cluster) -> anyhow::Result<BTreeSet<String>> {
    let mut left = BTreeSet::new();
    for region in world.regions() {
        // If they do not go, they are told.
        let _settled = until_known(region, 0);
        let mut client = region.first().connect()?;
        let Reply::Array(page) = client.until_answered(&[b"SCAN", b"0", b"COUNT", SCANNED])? else {
            bail!("SCAN has no page")
        };
        let Some(Reply::Array(ids)) = page.into_iter().nth(1) else { bail!("a page of SCAN has no ids") };
        left.extend(ids.iter().filter_map(text));
    }
    Ok(left)
}

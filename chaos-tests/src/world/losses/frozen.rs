//! People who log in and out through all regions while one of them stands still for longer than its lease, and goes on.
//!
//! Their clients give up after a while and send the same again through another region. So a login may lie in a socket, or
//! anywhere on its way through the region, when the session that it made elsewhere has been destroyed for long: it must not be
//! done any more when the region goes on. Writes wait for another region: no destroy may be lost with the one that stands still.

use super::{
    Kind,
    operator::{self, Operator},
    told::now_ms,
};
use crate::{
    load::runtime,
    world::{Plan, Row, asker::Asker, loads::until_known},
};
use anyhow::{Context, anyhow, bail};
use futures::future::try_join_all;
use rand::{Rng, SeedableRng, rngs::SmallRng, seq::IteratorRandom};
use sojourn_test_kit::{
    client::resp::{REFUSED_MAX, Reply, said, text},
    cluster::Cluster,
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering},
    thread::{scope, sleep},
    time::{Duration, Instant},
};

/// People who log in and out.
const PEOPLE: u64 = 64;

/// How long their clients wait for an answer before they ask another region.
const PATIENCE: Duration = Duration::from_secs(1);

/// Between two things that one of them does, at most.
const PAUSE_MAX_MS: u64 = 50;

/// Sessions that each of them looks for again.
const REMEMBERED: usize = 64;

/// How long the others act, and how long the region has gone on, before the next thing happens.
const ON_THEIR_OWN: Duration = Duration::from_secs(2);

/// Sessions that are looked at in the end: more than there ever are.
const SCANNED: &[u8] = b"1000000";

/// What they did.
#[derive(Clone, Debug, Default)]
struct Visits {
    sent_again: u64,
    /// What was asked of each session, and answered, in the end its destroy.
    stories: BTreeMap<String, Vec<String>>,
    /// Sessions that were found after their destroy.
    seen_again: BTreeSet<String>,
}

pub(in crate::world) fn frozen(plan: &Plan) -> anyhow::Result<Vec<Row>> {
    let world = plan.start(Vec::new())?;
    operator::prepare(&world, Kind::Geo)?;
    let stop = AtomicBool::new(false);
    let visits = scope(|scope| {
        let visiting = scope.spawn(|| visit_all(&world, &stop));
        let happened = (0..plan.losses).try_for_each(|round| freeze(plan, &world, round));
        stop.store(true, Ordering::Relaxed);
        let visits = visiting.join().map_err(|_| anyhow!("the people panicked"))?;
        happened.and(visits)
    });
    let Visits { sent_again, stories, mut seen_again } = visits.with_context(|| world.tails())?;
    let (seen, left) = (seen_again.len(), left(&world)?);
    seen_again.extend(left.iter().cloned());
    let mut note = format!(
        "{} times a region stood still until others acted; {sent_again} requests were sent again; {seen} sessions were seen \
         after their end, {} were there at last",
        plan.losses,
        left.len()
    );
    if let Some(story) = seen_again.first().and_then(|id| stories.get(id)) {
        note = format!("{note}, such as this one: {}", story.join("; "));
    }
    let what = format!("destroyed sessions that came back with a region that stood still, of {}", stories.len());
    Ok(vec![Row::never(what, seen_again.len() as u64).note(note)])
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

fn visit_all(world: &Cluster, stop: &AtomicBool) -> anyhow::Result<Visits> {
    let runtime = runtime()?;
    let regions = world.resp_addresses();
    let visits = RefCell::default();
    let person = |number| Person {
        regions: &regions,
        number,
        random: SmallRng::seed_from_u64(number),
        visits: &visits,
        gone: VecDeque::new(),
    };
    runtime.block_on(try_join_all((0..PEOPLE).map(|number| person(number).visit(stop))))?;
    Ok(visits.into_inner())
}

/// One who logs in, does something and logs out, each through whatever node is asked.
struct Person<'a> {
    regions: &'a [Vec<SocketAddr>],
    number: u64,
    random: SmallRng,
    visits: &'a RefCell<Visits>,
    /// What was destroyed last.
    gone: VecDeque<String>,
}

impl Person<'_> {
    async fn visit(mut self, stop: &AtomicBool) -> anyhow::Result<()> {
        for login in 0_u64.. {
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let id = format!("frozen:{}:{login}", self.number);
            self.until_answered(&[b"SET", id.as_bytes(), b"in", b"EX", b"86400"]).await?;
            self.until_answered(&[b"SET", id.as_bytes(), b"on", b"XX", b"EX", b"86400"]).await?;
            self.until_answered(&[b"DEL", id.as_bytes()]).await?;
            self.gone.push_back(id);
            self.look_back().await;
        }
        Ok(())
    }

    /// Looks for a session that is gone, through any region; one that cannot tell is not asked again.
    async fn look_back(&mut self) {
        if self.gone.len() > REMEMBERED {
            self.gone.pop_front();
        }
        let Some(id) = self.gone.iter().choose(&mut self.random).cloned() else { return };
        let region = self.any_region();
        if let Ok(Reply::BulkString(_)) = self.ask(region, &[b"GET", id.as_bytes()]).await {
            self.visits.borrow_mut().seen_again.insert(id);
        }
    }

    /// Asks one region after the other until one does it.
    async fn until_answered(&mut self, arguments: &[&[u8]]) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut region = self.any_region();
        while let Err(refusal) = self.ask(region, arguments).await {
            if began.elapsed() > REFUSED_MAX {
                bail!("`{}` is refused: {refusal}", String::from_utf8_lossy(&arguments.join(&b' ')));
            }
            self.visits.borrow_mut().sent_again += 1;
            self.pause().await;
            region = (region + 1) % self.regions.len();
        }
        self.pause().await;
        Ok(())
    }

    /// Asks some node of a region about the session that the arguments name, and notes what came of it.
    async fn ask(&mut self, region: usize, arguments: &[&[u8]]) -> Result<Reply, String> {
        let nodes = &self.regions[region];
        let mut asker = Asker::patient_for(nodes[self.random.random_range(0..nodes.len())], PATIENCE);
        let sent_ms = now_ms();
        let answer = match asker.ask(arguments).await {
            Ok(Reply::ServerError(refusal)) => Err(said(&refusal)),
            answer => answer.map_err(|error| error.to_string()),
        };
        let text = |part: &[u8]| String::from_utf8_lossy(part).into_owned();
        let (asked, took_ms) = (text(&arguments.join(&b' ')), now_ms().saturating_sub(sent_ms));
        let line =
            format!("at {sent_ms} region {region} was asked for `{asked}` and said {answer:?} after {took_ms} ms");
        self.visits.borrow_mut().stories.entry(text(arguments[1])).or_default().push(line);
        answer
    }

    async fn pause(&mut self) {
        tokio::time::sleep(Duration::from_millis(self.random.random_range(0..PAUSE_MAX_MS))).await;
    }

    fn any_region(&mut self) -> usize {
        self.random.random_range(0..self.regions.len())
    }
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

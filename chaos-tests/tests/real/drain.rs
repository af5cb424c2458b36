//! A region of three is drained while its sessions are read and written in all of them: each visitor goes from region to region
//! with a token, and finds what was written last, wherever the session is by then. A node that gives them away is killed.

use crate::{
    app::{PROGRESS_TIMEOUT, Traffic, while_visited},
    counts::visits,
};
use anyhow::{Context, ensure};
use sojourn_admin::api::{DrainRegion, Draining, List, Page, RegionName, RegionStatus, Session as Shown, Which};
use sojourn_client::{Client, Error, NewSession, Put, Session, SessionId};
use sojourn_core::Slot;
use sojourn_test_kit::{
    client::{
        admin,
        resp::{self, Reply, said},
        transient::{is_unavailable, retry},
    },
    cluster::{self, Cluster, Node, Region, Spec},
    history::{Event, History, Operation, Outcome, now_ms},
    in_parallel, until_done, wait_until,
};
use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

/// The region that is drained, by its position.
const NA: usize = 0;

/// Sessions that are visited meanwhile, that nobody asks for, and that end on the way.
const VISITED: usize = 18;
const IDLE: usize = 400;
const DOOMED: usize = 60;

/// How long all of it may take on a busy machine.
const DRAINED_MAX: Duration = Duration::from_secs(180);

/// How long a visitor looks at an answer, at most.
const READING_TIME: Duration = Duration::from_millis(20);

#[test]
#[ignore = "nine nodes under load: run by .ci/full"]
fn a_region_is_drained_while_its_sessions_are_used_everywhere() -> anyhow::Result<()> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let mut world = Cluster::start(&Spec::default().in_three_regions(Duration::from_millis(10)))?;
    drained(&mut world).with_context(|| world.tails())
}

fn drained(world: &mut Cluster) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let connect = |region: &Region| {
        // On the loopback any region can seem the nearest, and would become the home of what the client creates.
        let builder = Client::builder(region.grpc_addresses()).only_given_regions();
        runtime.block_on(builder.deadline(PROGRESS_TIMEOUT).connect())
    };
    let clients: Vec<Client> = world.regions().iter().map(connect).collect::<Result<_, _>>()?;
    let ids: Vec<SessionId> = (0..VISITED).map(|_| runtime.block_on(create(&clients[NA]))).collect::<Result<_, _>>()?;
    // Not the one that is killed: what it asked for may be asked again for minutes, as far as anybody knows.
    world.all(cluster::na(1), IDLE, "SET idle:{} {} EX 86400", "+OK");
    world.all(cluster::na(1), DOOMED, "SET doomed:{} v EX 86400", "+OK");
    let all = (VISITED + IDLE + DOOMED) as u64;
    wait_until("all regions to know all", DRAINED_MAX, || homes(world).is_ok_and(|counts| counts == [all; 3]))
        .with_context(|| format!("of {all} sessions, they know {:?}", homes(world)))?;
    // Shards that look for a leader say nothing.
    until_done("what a drain would do", DRAINED_MAX, || foreseen(world, all))?;

    let acknowledged = [const { AtomicU64::new(0) }; VISITED];
    let visitor = |at: usize, stop: &AtomicBool| runtime.block_on(visit(&clients, &ids[at], &acknowledged[at], stop));
    let mut histories = while_visited(&acknowledged, visitor, |traffic| drain_under_visits(world, traffic))?;
    for (id, history) in ids.iter().zip(&mut histories) {
        // A region may answer with a state of a second ago to somebody who has not seen a later one.
        let seen: Vec<_> = clients.iter().filter_map(|client| client.token(id)).collect();
        for client in &clients {
            seen.iter().for_each(|seen| client.resume(id, *seen));
            runtime.block_on(read(client, id, history))?;
        }
    }
    what_was_idle_or_ended_is_so(world)?;
    nothing_idle_is_left_in_it(world)
}

/// A session to be visited. It shares its slot with no idle one, which could only leave together with it.
async fn create(client: &Client) -> Result<SessionId, Error> {
    loop {
        let id = client.create(NewSession::new().field("visits", "1")).await?.id;
        if (0..IDLE).all(|number| Slot::of(format!("idle:{number}").as_bytes()) != Slot::of(id.expose())) {
            return Ok(id);
        }
        client.destroy(&id).await?;
    }
}

/// Reads and writes a session in one region after the other until told to stop. The token goes along.
async fn visit(clients: &[Client], id: &SessionId, told: &AtomicU64, stop: &AtomicBool) -> anyhow::Result<History> {
    let mut history = History::new(String::from_utf8_lossy(id.expose()));
    record(&mut history, Operation::Save(1), Outcome::Done, now_ms())?;
    let mut seen = clients[NA].token(id).context("whoever created it has a token")?;
    for client in clients.iter().cycle().skip(1) {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        client.resume(id, seen);
        let session = read(client, id, &mut history).await?;
        let (next, sent_ms) = (history.version() + 1, now_ms());
        match client.put(id, Put::new().field("visits", next.to_string()).if_version(session.version)).await {
            Ok(_) => {
                record(&mut history, Operation::Update(next), Outcome::Done, sent_ms)?;
                told.fetch_add(1, Ordering::Relaxed);
            }
            // It has got another home since it was read, and with that another version.
            Err(Error::Conflict { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        seen = client.token(id).context("whoever wrote it has a token")?;
        tokio::time::sleep(READING_TIME.mul_f64(rand::random())).await;
    }
    Ok(history)
}

async fn read(client: &Client, id: &SessionId, history: &mut History) -> anyhow::Result<Session> {
    let (sent_ms, session) = (now_ms(), client.get(id).await?);
    let outcome = session.as_ref().map(visits).map_or(Outcome::Missing, Outcome::Found);
    record(history, Operation::Read, outcome, sent_ms)?;
    session.context("the session is missing")
}

fn record(history: &mut History, operation: Operation, outcome: Outcome, sent_ms: u64) -> anyhow::Result<()> {
    let verdict = history.record(Event { operation, outcome, sent_ms, ended_ms: now_ms() });
    verdict.map_err(|violation| anyhow::anyhow!("{violation:?}; {history}"))
}

/// Drains the region, and waits until no home is left in it and every session was visited since.
fn drain_under_visits(world: &mut Cluster, traffic: &Traffic<'_>) -> anyhow::Result<()> {
    traffic.goes_on(1)?;
    let drain = DrainRegion { region: "na".to_owned(), draining: true };
    retry(DRAINED_MAX, &[], || post(&world.regions()[1], "/v1/regions/drain", &drain))?;
    // Whoever leads its shards next goes on.
    world.regions_mut()[NA].kill(0)?;
    // Through every region, at home or not, before and after the session has moved.
    let mut asked = world.regions().iter().cycle();
    for number in 0..DOOMED {
        let node = &asked.next().context("a world has regions")?.nodes()[1];
        let reply = world.served_at(node.resp.port() - world.base_port, &format!("DEL doomed:{number}"));
        // A retry finds the session deleted.
        ensure!(reply == ":1" || reply == ":0", "DEL doomed:{number}: {reply}");
    }
    // A session that is written without pause leaves when no answer of it may be asked for again, which is a matter of luck.
    wait_until("what is idle to leave", DRAINED_MAX, || {
        traffic.has_failed() || idle_of_na(world).is_ok_and(|left| left.is_empty())
    })
    .with_context(|| format!("{:?} of what is idle is left", idle_of_na(world)))?;
    traffic.goes_on(1)
}

/// Which sessions that nobody asks for are still at home in `na`, as any region knows.
fn idle_of_na(world: &Cluster) -> anyhow::Result<Vec<String>> {
    let which = Which { pattern: Some("idle:*".to_owned()), ..Which::default() };
    let list = List { which, limit: Some(1_000), from: None, show_ids: true, listed_as: None };
    let mut left = Vec::new();
    for region in world.regions() {
        let page: Page = serde_json::from_str(&post(region, "/v1/sessions/list", &list)?)?;
        ensure!(page.sessions.len() == IDLE, "{} lists {} of {IDLE}", region.name(), page.sessions.len());
        left.extend(page.sessions.into_iter().filter(|Shown { home, .. }| home == "na").map(|Shown { id, .. }| id));
    }
    Ok(left)
}

/// How many sessions each region knows to be at home in `na`.
fn homes(world: &Cluster) -> anyhow::Result<Vec<u64>> {
    world.regions().iter().map(|region| na(region)?.homes.context("not all shards say")).collect()
}

fn na(asked: &Region) -> anyhow::Result<RegionStatus> {
    admin::region(asked.nodes()[1].http, "na")
}

fn post(asked: &Region, path: &str, body: &impl serde::Serialize) -> anyhow::Result<String> {
    admin::post(asked.nodes()[1].http, path, body)
}

/// What would become of them is said, and nothing happens.
fn foreseen(world: &Cluster, all: u64) -> anyhow::Result<()> {
    let said = post(&world.regions()[2], "/v1/regions/drain/plan", &RegionName { region: "na".to_owned() })?;
    let draining: Draining = serde_json::from_str(&said)?;
    ensure!(draining.stays.is_empty() && draining.sessions() == all, "{draining:?} of {all}");
    ensure!(draining.goes.iter().all(|goes| goes.region != "na"), "{draining:?}");
    let status = na(&world.regions()[1])?;
    ensure!(!status.draining && status.homes == Some(all), "{status:?}");
    Ok(())
}

fn what_was_idle_or_ended_is_so(world: &Cluster) -> anyhow::Result<()> {
    for region in world.regions() {
        check_all(&region.nodes()[2], IDLE, |client, number| {
            let read = client.get(&format!("idle:{number}"))?;
            ensure!(read == Some(number.to_string()), "idle:{number} reads {read:?}");
            Ok(())
        })?;
        world.all(region.nodes()[2].resp.port() - world.base_port, DOOMED, "GET doomed:{}", "$-1");
    }
    until_done("its state", DRAINED_MAX, || {
        let status = na(&world.regions()[1])?;
        let drain = status.drain.as_ref().context("not all shards say")?;
        ensure!(status.draining && drain.stays.is_empty() && drain.sessions() <= VISITED as u64, "{status:?}");
        Ok(())
    })
}

/// With all its nodes gone, what was idle is read and written elsewhere at once: nobody has to act for it.
fn nothing_idle_is_left_in_it(world: &mut Cluster) -> anyhow::Result<()> {
    // The first one is down already.
    for position in 1..world.regions()[NA].nodes().len() {
        world.regions_mut()[NA].kill(position)?;
    }
    // Others may look for a leader, but nobody may need the one that is gone.
    let of_na = format!("region {NA} ");
    for region in &world.regions()[1..] {
        check_all(region.first(), IDLE, |client, number| {
            let id = format!("idle:{number}");
            let mut written = Ok(Reply::Nil);
            wait_until("whoever leads the session", DRAINED_MAX, || {
                written = client.call(&[b"SET", id.as_bytes(), b"after", b"XX", b"EX", b"86400"]);
                !matches!(&written, Ok(Reply::ServerError(error)) if is_unavailable(error.code()) && !said(error).contains(&of_na))
            })?;
            let written = written?;
            ensure!(written == Reply::Okay, "{id} in {}: {written:?}", region.name());
            Ok(())
        })?;
    }
    Ok(())
}

/// Checks `count` sessions over several connections, since most requests wait for another region.
fn check_all(
    node: &Node,
    count: usize,
    check: impl Fn(&mut resp::Client, usize) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    const CONNECTIONS: usize = 16;
    let share = |first: usize| {
        let mut client = node.connect()?;
        (first..count).step_by(CONNECTIONS).try_for_each(|number| check(&mut client, number))
    };
    in_parallel(0..CONNECTIONS, share).map(drop)
}

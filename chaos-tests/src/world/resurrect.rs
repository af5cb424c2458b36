//! Whether destroyed sessions come back: each is destroyed through some region while others save and touch it, and ways between
//! regions are cut and healed all the time.
//!
//! A save (`SET ... XX`) and a touch (`EXPIRE`) never create. So none that is sent after the destroy was acknowledged may
//! succeed, the region that destroyed may not find the session any more, and once all is healed nobody may.

use super::{
    Plan, Row,
    asker::{Asker, get_all},
    loads::until_known,
};
use crate::load::runtime;
use anyhow::anyhow;
use futures::{
    future::join_all,
    stream::{self, StreamExt, TryStreamExt},
};
use rand::{Rng, SeedableRng, rngs::SmallRng};
use sojourn_test_kit::{client::resp::Reply, cluster::Cluster};
use std::{
    cell::{Cell, RefCell},
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// Sessions that are raced for at the same time.
const AT_ONCE: usize = 96;

/// How many save and touch each session.
const SAVERS: usize = 2;

/// How long a session lives before it is destroyed, at most: from younger than its copies to older.
const AGE_MAX_MS: u64 = 400;

/// Between two saves.
const PAUSE: Duration = Duration::from_millis(10);

/// How many saves each saver sends after the destroy was acknowledged.
const LATE_SAVES: usize = 3;

/// What became of all sessions.
#[derive(Clone, Copy, Debug, Default)]
struct Raced {
    destroyed: u64,
    saves: u64,
    unanswered: u64,
    /// Saves that were sent after the destroy was acknowledged and succeeded.
    late_saves: u64,
    /// Sessions that the region that destroyed them still found.
    found_at_once: u64,
}

pub(super) fn run(plan: &Plan, world: &Cluster) -> anyhow::Result<Vec<Row>> {
    let (stop, began) = (AtomicBool::new(false), Instant::now());
    let (raced, cuts) = thread::scope(|scope| {
        let cutting = scope.spawn(|| cut_and_heal(world, &stop));
        let raced = race_all(plan, world);
        stop.store(true, Ordering::Relaxed);
        let cuts = cutting.join().map_err(|_| anyhow!("the thread that cuts panicked"))??;
        Ok::<_, anyhow::Error>((raced?, cuts))
    })?;
    let seconds = began.elapsed().as_secs_f64();
    world.heal();
    let found_in_the_end = audit(plan, world)?;
    let Raced { destroyed, saves, unanswered, late_saves, found_at_once } = raced;
    let note = format!(
        "{saves} saves and touches succeeded before, {unanswered} were not answered; {cuts} cuts in {seconds:.0} s; \
         {late_saves} succeeded after a destroy, {found_at_once} sessions were found at once after, {found_in_the_end} in the end"
    );
    let back = late_saves + found_at_once + found_in_the_end;
    Ok(vec![Row::never(format!("destroyed sessions that came back, of {destroyed}"), back).note(note)])
}

/// Cuts ways at random until told to stop; how many.
fn cut_and_heal(world: &Cluster, stop: &AtomicBool) -> anyhow::Result<u64> {
    let (mut random, mut cuts) = (SmallRng::seed_from_u64(7), 0);
    let regions = world.regions().len();
    while !stop.load(Ordering::Relaxed) {
        let from = random.random_range(0..regions);
        let to = (from + random.random_range(1..regions)) % regions;
        world.cut(from, to, random.random())?;
        cuts += 1;
        // One in eight is so long that connections break and streams begin anew.
        let long = random.random_range(0..8) == 0;
        thread::sleep(Duration::from_millis(if long { 4_000 } else { random.random_range(50..800) }));
        world.heal();
        thread::sleep(Duration::from_millis(random.random_range(50..500)));
    }
    Ok(cuts)
}

fn race_all(plan: &Plan, world: &Cluster) -> anyhow::Result<Raced> {
    let runtime = runtime()?;
    let addresses = world.resp_addresses();
    let raced = RefCell::default();
    let races = stream::iter(0..plan.destroys).map(|number| race(&addresses, number, &raced));
    runtime.block_on(races.buffer_unordered(AT_ONCE).try_collect::<()>())?;
    Ok(raced.into_inner())
}

fn id(number: u64) -> String {
    format!("sess:{number}")
}

/// One session from its creation until some time after its end.
async fn race(addresses: &[Vec<SocketAddr>], number: u64, raced: &RefCell<Raced>) -> anyhow::Result<()> {
    let mut random = SmallRng::seed_from_u64(number);
    let mut at = || {
        let region = &addresses[random.random_range(0..addresses.len())];
        region[random.random_range(0..region.len())]
    };
    let id = id(number);
    let (mut creator, mut destroyer) = (Asker::new(at()), Asker::new(at()));
    let savers: Vec<Asker> = (0..SAVERS).map(|_| Asker::new(at())).collect();
    creator.until_answered(&[b"SET", id.as_bytes(), b"first", b"EX", b"3600"]).await?;
    let destroyed = Cell::new(false);
    let age = Duration::from_millis(random.random_range(0..AGE_MAX_MS));
    let ending = async {
        sleep(age).await;
        let ended = destroyer.until_answered(&[b"DEL", id.as_bytes()]).await;
        // Savers stop in any case.
        destroyed.set(true);
        ended?;
        // One that is asked for at home may not be answered while a way is cut.
        let found = destroyer.ask(&[b"GET", id.as_bytes()]).await;
        let mut raced = raced.borrow_mut();
        raced.destroyed += 1;
        raced.found_at_once += u64::from(matches!(found, Ok(Reply::BulkString(_))));
        anyhow::Ok(())
    };
    let saving = join_all(savers.into_iter().map(|saver| save(saver, &id, &destroyed, raced)));
    tokio::join!(ending, saving).0
}

/// Saves and touches in turn until some time after the end.
async fn save(mut saver: Asker, id: &str, destroyed: &Cell<bool>, raced: &RefCell<Raced>) {
    let mut late = 0;
    for turn in 0_u64.. {
        let was_destroyed = destroyed.get();
        late += usize::from(was_destroyed);
        if late > LATE_SAVES {
            break;
        }
        let value = turn.to_string();
        let asked: &[&[u8]] = if turn % 2 == 0 {
            &[b"SET", id.as_bytes(), value.as_bytes(), b"XX", b"EX", b"3600"]
        } else {
            &[b"EXPIRE", id.as_bytes(), b"3000"]
        };
        match saver.ask(asked).await {
            Ok(Reply::Okay | Reply::Int(1)) if was_destroyed => raced.borrow_mut().late_saves += 1,
            Ok(Reply::Okay | Reply::Int(1)) => raced.borrow_mut().saves += 1,
            Ok(Reply::ServerError(_)) | Err(_) => raced.borrow_mut().unanswered += 1,
            Ok(_missing) => {}
        }
        sleep(PAUSE).await;
    }
}

/// How many sessions are found in any region once all have heard of everything.
fn audit(plan: &Plan, world: &Cluster) -> anyhow::Result<u64> {
    let runtime = runtime()?;
    let (ids, mut found) = ((0..plan.destroys).map(id).collect::<Vec<_>>(), 0);
    for region in world.regions() {
        // If it does not let all sessions go, what is left is found below.
        let _settled = until_known(region, 0);
        found += runtime.block_on(get_all(region.first().resp, &ids, AT_ONCE))?.iter().flatten().count() as u64;
    }
    Ok(found)
}

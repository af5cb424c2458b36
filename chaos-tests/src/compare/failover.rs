//! How long no write is acknowledged after the leader's process was killed with SIGKILL.
//!
//! The survivors are asked to write at once and again until one of them has; a try that is not answered soon is given up, as
//! a patient client would, since it may have gone to the dead leader.

use super::Plan;
use crate::{
    figures::median,
    load::{Connection, Operation, Session, Target, etcd_leads, key_of, runtime},
    peers::{Running, Servers, Store},
};
use anyhow::Context;
use futures::future::{join_all, select_ok, try_join_all};
use rustix::process::Signal;
use serde::Serialize;
use sojourn_test_kit::{Child, until_done};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

/// The first try that takes longer than this is begun anew; each later one may take twice as long as that before it.
const TRY_TIMEOUT: Duration = Duration::from_millis(100);

/// Between a refused try and the next.
const PAUSE: Duration = Duration::from_millis(5);

/// No store is waited for longer.
const GAP_MAX: Duration = Duration::from_secs(120);

/// Keys that are tried to find one for each shard.
const KEYS_TRIED: u64 = 32;

const VALUE: &[u8] = b"after the leader";

/// How long one store's writes stood still.
#[derive(Clone, Debug, Serialize)]
pub struct Failover {
    /// Which store.
    pub store: &'static str,
    /// The middle of all.
    pub median_s: f64,
    /// The longest.
    pub max_s: f64,
    /// All.
    pub gaps_s: Vec<f64>,
}

pub(super) fn run(plan: &Plan) -> anyhow::Result<Vec<Failover>> {
    let with_leader = |store: &&Store| matches!(store, Store::Sojourn | Store::Etcd);
    plan.stores.iter().filter(with_leader).map(|store| measure(*store, plan)).collect()
}

fn measure(store: Store, plan: &Plan) -> anyhow::Result<Failover> {
    let mut running = store.start(&plan.place, false)?;
    let mut gaps_s = Vec::new();
    for _ in 0..plan.kills {
        let victim = victim(&running)?;
        let gap = runtime()?.block_on(gap(&running, &victim)).with_context(|| running.tails())?;
        gaps_s.push(gap.as_secs_f64());
        running.restart(victim.position)?;
    }
    let (median_s, max_s) = (median(gaps_s.clone()), gaps_s.iter().copied().fold(0.0, f64::max));
    Ok(Failover { store: store.name(), median_s, max_s, gaps_s })
}

/// Whom to kill, and a session of each shard that it leads.
struct Victim {
    position: usize,
    sessions: Vec<u64>,
}

fn victim(running: &Running) -> anyhow::Result<Victim> {
    match &running.servers {
        Servers::Region(region) => {
            let mut led: BTreeMap<usize, BTreeMap<i64, u64>> = BTreeMap::new();
            for session in 0..KEYS_TRIED {
                let lead = region.lead(std::str::from_utf8(&key_of(session))?)?;
                led.entry(lead.node).or_default().insert(lead.first_slot, session);
            }
            // The one that leads most: its loss is felt most.
            let (position, shards) = led.into_iter().max_by_key(|(_, shards)| shards.len()).context("nobody leads")?;
            Ok(Victim { position, sessions: shards.into_values().collect() })
        }
        Servers::Processes(_) => {
            let runtime = runtime()?;
            let position = until_done("a member that leads", GAP_MAX, || {
                let roles = runtime.block_on(join_all(running.target.addresses.iter().copied().map(etcd_leads)));
                roles.iter().position(|role| matches!(role, Ok(Some(true)))).context("no member leads")
            })?;
            Ok(Victim { position, sessions: vec![0] })
        }
    }
}

async fn gap(running: &Running, victim: &Victim) -> anyhow::Result<Duration> {
    let survivors = running.target.addresses.iter().enumerate().filter(|(position, _)| *position != victim.position);
    let survivors: Vec<Target> = survivors.map(|(_, address)| running.target.only(*address)).collect();
    let mut writers = Vec::new();
    for session in &victim.sessions {
        let mut own = Vec::new();
        for survivor in &survivors {
            let (mut connection, session) = (Connection::open(survivor, 0).await?, [(key_of(*session), VALUE)]);
            let first = connection.until_done(Operation::Update, &session);
            timeout(GAP_MAX, first).await.context("no write before the leader is killed")??;
            own.push(Box::pin(write_at_last(survivor, session, connection)));
        }
        writers.push(select_ok(own));
    }
    let child: &Child = running.processes()[victim.position];
    let killed = Instant::now();
    child.signal(Signal::KILL)?;
    timeout(GAP_MAX, try_join_all(writers)).await.context("no write for too long")??;
    Ok(killed.elapsed())
}

/// Writes one session again and again, first over a connection that is open.
async fn write_at_last(target: &Target, session: [Session<'_>; 1], open: Connection) -> anyhow::Result<()> {
    let (mut opened, mut patience) = (Ok(open), TRY_TIMEOUT);
    loop {
        // One try for each connection: what is left of an unfinished exchange would be read as the next answer.
        if let Ok(mut connection) = opened {
            match timeout(patience, connection.perform(Operation::Update, &session)).await {
                Ok(Ok(0)) => return Ok(()),
                Ok(_refused) => {}
                Err(_) => patience *= 2,
            }
        }
        sleep(PAUSE).await;
        opened = Connection::open(target, 0).await;
    }
}

//! How long no write is acknowledged after the leader's process was killed with SIGKILL.
//!
//! The survivors are asked to write at once and again until one of them has; a try that is not answered soon is given up, as
//! a patient client would, since it may have gone to the dead leader.

use super::Plan;
use crate::{
    figures::median,
    load::{Connection, EtcdRole, KEY_BYTES, Operation, Target, etcd_role, key_of, runtime},
    peers::{Running, Servers, Store},
};
use anyhow::{Context, bail};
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

pub(super) fn run(plan: &Plan, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Vec<Failover>> {
    let with_leader = |store: &&Store| matches!(store, Store::Sojourn | Store::Etcd);
    plan.stores.iter().filter(with_leader).map(|store| measure(*store, plan, tell)).collect()
}

fn measure(store: Store, plan: &Plan, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Failover> {
    let mut running = store.start(&plan.place, false)?;
    let mut gaps_s = Vec::new();
    for _ in 0..plan.kills {
        let victim = victim(&running)?;
        let gap = runtime()?.block_on(gap(&running, &victim)).with_context(|| running.tails())?;
        gaps_s.push(gap.as_secs_f64());
        running.restart(victim.position)?;
    }
    let (store, median_s, max_s) = (store.name(), median(gaps_s.clone()), gaps_s.iter().copied().fold(0.0, f64::max));
    tell(&format!(
        "{store}: no write for {median_s:.3} s after the leader was killed (median of {}, longest {max_s:.3} s)",
        plan.kills
    ));
    Ok(Failover { store, median_s, max_s, gaps_s })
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
                let roles = runtime.block_on(join_all(running.target.addresses.iter().copied().map(etcd_role)));
                roles.iter().position(|role| matches!(role, Ok(Some(EtcdRole::Leader)))).context("no member leads")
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
            let (mut connection, key) = (Connection::open(survivor, 0).await?, key_of(*session));
            let first = connection.until_done(Operation::Update, &key, VALUE);
            timeout(GAP_MAX, first).await.context("no write before the leader is killed")??;
            own.push(Writer { target: survivor.clone(), key, connection: Some(connection) });
        }
        writers.push(own);
    }
    let child: &Child = running.processes()[victim.position];
    let killed = Instant::now();
    child.signal(Signal::KILL)?;
    let first_of = |writers: Vec<Writer>| select_ok(writers.into_iter().map(|writer| Box::pin(writer.write_at_last())));
    let all = try_join_all(writers.into_iter().map(first_of));
    timeout(GAP_MAX, all).await.context("no write for too long")??;
    Ok(killed.elapsed())
}

/// Writes one session again and again.
struct Writer {
    target: Target,
    key: [u8; KEY_BYTES],
    connection: Option<Connection>,
}

impl Writer {
    async fn write(&mut self) -> anyhow::Result<()> {
        let Some(connection) = &mut self.connection else { bail!("not connected") };
        connection.perform(Operation::Update, &self.key, VALUE).await
    }

    async fn write_at_last(mut self) -> anyhow::Result<()> {
        let mut patience = TRY_TIMEOUT;
        loop {
            if self.connection.is_none() {
                self.connection = Connection::open(&self.target, 0).await.ok();
            }
            match timeout(patience, self.write()).await {
                Ok(Ok(())) => return Ok(()),
                // What is left of an unfinished exchange would be read as the next answer.
                Ok(Err(_)) => self.connection = None,
                Err(_) => (self.connection, patience) = (None, patience * 2),
            }
            sleep(PAUSE).await;
        }
    }
}

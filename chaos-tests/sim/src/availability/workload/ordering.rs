//! What applications build from several commands. Values are judged in `strong`, unless a failover may have lost writes.

use super::{create, next, number};
use crate::availability::{
    Run,
    connection::Connection,
    finding::Symptom,
    request::{
        Home,
        Operation::{Create, Login, Move, SharedRead, SharedWrite},
    },
    scenario::REGIONS,
};
use futures::future::join_all;
use sojourn_core::policy::Consistency;
use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering::Relaxed},
};

fn report_if_promised(run: &Run, symptom: Symptom<'_>, details: String) {
    if run.scenario.consistency == Consistency::Strong && !run.scenario.may_have_lost_writes(run.now()) {
        run.report(symptom, details);
    }
}

/// One region writes two keys in a transaction. A reader gets one of them there, and then the other in another region.
pub async fn transactions(run: Arc<Run>) {
    let region = run.random(0..REGIONS.len());
    let ([writer, near, far], home) =
        ([0, 0, 1].map(|steps| Connection::new(&run, next(region, steps))), Home::In(region));
    join_all(["{pair}a", "{pair}b"].map(|key| create(&run, region, key))).await;
    let writing = async {
        while run.pause(500..1_500).await {
            let [a, b] = ["a", "b"].map(|key| format!("SET {{pair}}{key} {}", run.now().as_millis()));
            join_all(["MULTI", &a, &b, "EXEC"].map(|command| writer.send(SharedWrite, home, command))).await;
        }
    };
    let reading = async {
        while run.pause(20..300).await {
            let a = near.send(SharedRead, home, "GET {pair}a").await.map(number);
            let b = far.send(SharedRead, home, "GET {pair}b").await.map(number);
            if b.is_some() && b < a {
                report_if_promised(&run, Symptom::TornTransaction, format!("a is {a:?}, then b is {b:?}"));
            }
        }
    };
    futures::join!(writing, reading);
}

/// Pipelines `RENAME a b` and `SET a`, where the keys belong to the two other regions and `b` is new.
pub async fn pipelined_renames(run: Arc<Run>) {
    while run.pause(0..2_000).await {
        let (region, tag) = (run.random(0..REGIONS.len()), run.now().as_millis());
        let [a, b] = ["a", "b"].map(|key| format!("{{{tag}}}{key}"));
        let [client, other] = [0, 2].map(|steps| Connection::new(&run, next(region, steps)));
        if !create(&run, next(region, 1), &a).await
            || other.send(Login, Home::In(next(region, 2)), &format!("SET {b} 1")).await.is_none()
        {
            continue;
        }
        run.pause(0..150).await;
        let pipeline = [format!("RENAME {a} {b}"), format!("SET {a} 2"), format!("MGET {a} {b}")];
        let replies = join_all(pipeline.map(|command| client.send(Move, Home::Anywhere, &command))).await;
        if let [Some(_), Some(_), Some(values)] = &replies[..]
            && *values != ["2", "0"]
        {
            report_if_promised(&run, Symptom::ReorderedPipeline, format!("{a} and {b} are {values:?}"));
        }
    }
}

/// Writes another region's key under a local lock, and releases that without waiting. The next holder reads the key.
pub async fn unlocks(run: Arc<Run>) {
    let region = run.random(0..REGIONS.len());
    let (here, there) = (Home::In(region), Home::In(next(region, 1)));
    let (first, second) = (Connection::multiplexed(&run, region), Connection::new(&run, region));
    create(&run, next(region, 1), "guarded").await;
    while run.pause(500..2_000).await {
        let turn = run.now().as_millis() as i64;
        let lock = format!("SET guard:{turn} 1 NX EX 60");
        if first.send(Create, here, &lock).await.is_none() {
            continue;
        }
        first.send(SharedRead, there, "GET guarded").await;
        let written = first.send(SharedWrite, there, &format!("SET guarded {turn}"));
        run.pause(0..30).await;
        let released = first.send(SharedWrite, here, &format!("DEL guard:{turn}"));
        run.pause(20..100).await;
        let is_next = second.send(Create, here, &lock).await.is_some_and(|reply| reply == ["OK"]);
        let read = second.send(SharedRead, there, "GET guarded").await.map(number);
        if written.await.is_some() && is_next && read.is_some_and(|read| read != turn) {
            report_if_promised(&run, Symptom::UnlockBeforeWrite, format!("read {read:?} after {turn} was written"));
        }
        released.await;
    }
}

/// Increments a counter in the region with the fault, and reads it there and elsewhere.
pub async fn monotonic_reads(run: Arc<Run>) {
    let (run, region, highest) = (&run, run.scenario.victim.region, &AtomicI64::new(0));
    create(run, region, "counter").await;
    let clients = [(0, SharedWrite, "INCR counter"), (0, SharedRead, "GET counter"), (1, SharedRead, "GET counter")];
    join_all(clients.map(|(steps, operation, command)| async move {
        let connection = Connection::new(run, next(region, steps));
        while run.pause(500..2_000).await {
            let before = highest.load(Relaxed);
            let Some(count) = connection.send(operation, Home::In(region), command).await.map(number) else { continue };
            if count < before {
                report_if_promised(run, Symptom::NonMonotonicRead, format!("{command} gave {count} after {before}"));
            }
            highest.fetch_max(count, Relaxed);
        }
    }))
    .await;
}

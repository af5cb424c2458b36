//! Ends sessions in every way that a Redis client has, and looks for them when the run is over.

use super::{create, next};
use crate::availability::{
    Run,
    connection::Connection,
    finding::Symptom,
    request::{Home, Operation},
    scenario::seconds,
};
use futures::future::join_all;
use sojourn_core::policy::Consistency;
use std::{sync::Arc, time::Duration};

/// Commands are separated by semicolons, and `$` is the session's key.
const METHODS: [&str; 11] = [
    "DEL $",
    "UNLINK $",
    "GETDEL $",
    "MULTI;DEL $;EXEC",
    "EVAL return(redis.call('unlink',KEYS[1])) 1 $",
    "EXPIRE $ 0",
    "EXPIRE $ 1",
    "PEXPIREAT $ 1",
    "EXPIRE $ 30;DEL $",
    "HDEL $ user",
    "RENAME $ $:old",
];

/// Uses each method twice, from shortly before the fault until its first seconds are over.
pub async fn at_home(run: Arc<Run>, region: usize) {
    let methods = METHODS.into_iter().chain(METHODS).enumerate();
    join_all(methods.map(|(number, method)| log_out(&run, region, format!("{{logout:{region}:{number}}}"), method)))
        .await;
}

async fn log_out(run: &Arc<Run>, region: usize, key: String, method: &'static str) -> Option<()> {
    let (connection, home) = (Connection::new(run, region), Home::In(region));
    let login = match method.split(' ').next() {
        Some("HDEL") => "HSET $ user 7;EXPIRE $ 3600",
        Some("RENAME") => "SET $ 7 EX 3600;SET $:old 0 EX 3600",
        _ => "SET $ 7 EX 3600",
    };
    for command in login.split(';') {
        connection.send(Operation::Create, home, &command.replace('$', &key)).await?;
    }
    run.until(run.scenario.fault_at - seconds(2) + Duration::from_millis(run.random(0..10_000) as u64)).await;
    for command in method.split(';') {
        connection.send(Operation::Logout, home, &command.replace('$', &key)).await?;
    }
    verify(run, region, &key, method).await
}

/// Users log in here, and log out in the next region a second later.
pub async fn elsewhere(run: Arc<Run>, home: usize) {
    let run = &run;
    join_all((0..4).map(|number| async move {
        let (connection, key) = (Connection::new(run, next(home, 1)), format!("roaming:{home}:{number}"));
        run.until(run.scenario.fault_at - seconds(4) + Duration::from_millis(run.random(0..10_000) as u64)).await;
        create(run, home, &key).await.then_some(())?;
        let deleted = connection.send(Operation::Logout, Home::In(home), &format!("DEL {key}")).await?;
        verify(run, home, &key, if deleted == ["0"] { "DEL that found nothing" } else { "DEL in another region" }).await
    }))
    .await;
}

async fn verify(run: &Arc<Run>, home: usize, key: &str, method: &'static str) -> Option<()> {
    let (scenario, connection) = (&run.scenario, Connection::new(run, run.scenario.healthy_region()));
    run.until(scenario.end()).await;
    // Its tombstone may have been collected, which makes this a lookup.
    let exists = connection.send(Operation::SharedRead, Home::Anywhere, &format!("EXISTS {key}")).await? != ["0"];
    let is_lost = home == scenario.victim.region && scenario.may_have_lost_writes(run.now());
    if exists && !(is_lost && scenario.consistency == Consistency::Bounded) {
        run.report(Symptom::UndoneLogout, format!("{key}, ended by {method}"));
    }
    run.ledger.count("logouts verified");
    Some(())
}

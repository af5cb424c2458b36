//! Page views of users at home and of travellers, and logins.

use super::{create, next, number};
use crate::{
    asking,
    availability::{
        Run,
        connection::{Connection, Failure, check},
        finding::Symptom,
        request::{Home, Operation, Request},
        scenario::{Node, seconds},
    },
};
use futures::future::join_all;
use sojourn_core::RegionId;
use std::{sync::Arc, time::Duration};

/// An application sends what its users have asked within one turn of its event loop in one write.
const TURN_MS: u64 = 250;

/// Three users at home, a traveller from each other region and new visitors share one connection.
pub async fn shared_connection(run: Arc<Run>, region: usize) {
    let connection = Connection::multiplexed(&run, region);
    let homes = [0, 0, 0, 1, 2].map(|steps| next(region, steps)).into_iter().enumerate();
    let users = homes.map(|(number, home)| user(&run, &connection, home, format!("shared:{region}:{number}")));
    futures::join!(join_all(users), visitors(&run, &connection, region, "shared"));
}

/// The same kinds of users with a connection each, as from a pool, and a traveller who only reads.
pub async fn own_connections(run: Arc<Run>, region: usize) {
    let [at_home, traveller, visitor] = [(); 3].map(|()| Connection::new(&run, region));
    futures::join!(
        user(&run, &at_home, region, format!("own:{region}:home")),
        user(&run, &traveller, next(region, 1), format!("own:{region}:traveller")),
        visitors(&run, &visitor, region, "own"),
        reader(&run, region, next(region, 2)),
    );
}

async fn next_turn(run: &Run, pause_ms_max: usize) -> bool {
    let goes_on = run.pause(1..pause_ms_max).await;
    run.until(Duration::from_millis((run.now().as_millis() as u64).next_multiple_of(TURN_MS))).await;
    goes_on
}

/// Reads, extends and saves one session, and must always find its last save.
async fn user(run: &Arc<Run>, connection: &Connection, home: usize, key: String) {
    create(run, home, &key).await;
    let (mut saves, mut acknowledged, mut in_doubt, mut refused) = (0, 0, Vec::new(), Vec::new());
    while next_turn(run, 1_000).await {
        match run.random(0..4) {
            0 => {
                saves += 1;
                match connection.attempt(Operation::Write, Home::In(home), &format!("SET {key} {saves} EX 3600")).await
                {
                    Ok(_) => acknowledged = saves,
                    Err(Failure::InDoubt) => in_doubt.push(saves),
                    Err(Failure::Refused(_) | Failure::NotSent) => refused.push(saves),
                }
            }
            1 => drop(connection.send(Operation::Write, Home::In(home), &format!("EXPIRE {key} 3600")).await),
            _ => {
                let read = connection.send(Operation::Read, Home::In(home), &format!("GET {key}")).await.map(number);
                let homes = [home, if run.scenario.is_rehoming { connection.region } else { home }];
                let may_be_older =
                    homes.contains(&run.scenario.victim.region) && run.scenario.may_have_lost_writes(run.now());
                let is_right = |read| read == acknowledged || in_doubt.contains(&read) || may_be_older && read >= 0;
                if read.is_some_and(|read| refused.contains(&read)) {
                    run.report(Symptom::WrongData, format!("{key} is {read:?}, although that save was refused"));
                } else if !read.is_none_or(is_right) {
                    run.report(Symptom::LostWrite, format!("{key} is {read:?} after save {acknowledged}"));
                }
            }
        }
    }
}

async fn reader(run: &Arc<Run>, region: usize, home: usize) {
    let (connection, key) = (Connection::new(run, region), format!("own:{region}:reader"));
    create(run, home, &key).await;
    let mut last_read = None;
    while run.pause(200..450).await {
        let sent = run.now();
        let is_repeated = last_read.is_some_and(|at| sent < at + seconds(1));
        let operation = if is_repeated { Operation::RepeatedRead } else { Operation::Read };
        last_read = connection.send(operation, Home::In(home), &format!("GET {key}")).await.map(|_| sent);
    }
}

/// Arrive with an expired cookie, or log in with a plain `SET` or with `NX`.
async fn visitors(run: &Run, connection: &Connection, region: usize, prefix: &str) {
    while next_turn(run, 2_000).await {
        let key = format!("{prefix}:{region}:visitor:{}", run.now().as_millis());
        let (operation, command) = match run.random(0..3) {
            0 => (Operation::Lookup, format!("GET {key}")),
            1 => (Operation::Login, format!("SET {key} 0 EX 3600")),
            _ => (Operation::Create, format!("SET {key} 0 NX EX 3600")),
        };
        connection.send(operation, Home::In(region), &command).await;
    }
}

/// An operator moves idle sessions between the two healthy regions.
pub async fn moves(run: Arc<Run>) {
    let node = Node { region: run.scenario.healthy_region(), machine: 0 };
    let to = RegionId(next(node.region, 1) as u16);
    while run.pause(500..3_000).await {
        let id = format!("moved:{}", run.now().as_millis());
        let is_created = create(&run, node.region, &id).await;
        let (Some(running), Some(key), true) = (run.cluster.running(node), asking::key(&id), is_created) else {
            continue;
        };
        let request = Request::new(Operation::Move, Home::In(node.region), node, run.now());
        let Ok(moved) = running.move_session(key, to).await else {
            return;
        };
        let result = moved.map(|_| Vec::new()).map_err(|error| error.to_string());
        check(&run, request, &format!("session move {id}"), &result);
    }
}

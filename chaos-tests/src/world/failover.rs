//! How soon a lost region's sessions are writable elsewhere: all its nodes are killed, and each session is saved through another region.

use super::{Plan, loads::until_followed};
use crate::{
    load::{Target, fill, key_of},
    scenario::{Fault, Figure, Figures, recover},
};
use anyhow::ensure;
use sojourn_test_kit::{client::resp::Reply, cluster::Cluster, in_parallel};
use std::time::{Duration, Instant};

/// How long it may take with the default lease.
const SECONDS_WANTED_MAX: f64 = 5.0;

/// Enough for some in each of the region's shards.
const SESSIONS: u64 = 32;

/// How long a replica may lack a write: it stops answering once it is a second old.
const STALE_MAX: Duration = Duration::from_secs(2);

pub(super) fn run(plan: &Plan, cluster: &mut Cluster) -> Figures {
    let mut longest_s = Some(0.0);
    for round in 0..plan.losses as u64 {
        let took_s = lose(cluster, round)?;
        longest_s = longest_s.zip(took_s).map(|(longest_s, took_s)| took_s.max(longest_s));
        recover(cluster)?;
    }
    let figure = Figure::new("a region is lost until all its sessions are writable elsewhere", longest_s, "s");
    Ok(vec![figure.wanted(SECONDS_WANTED_MAX).note(format!("the longest of {}", plan.losses))])
}

/// The seconds until all sessions were saved, unless one was refused for good.
fn lose(cluster: &mut Cluster, round: u64) -> anyhow::Result<Option<f64>> {
    let sessions = round * SESSIONS..(round + 1) * SESSIONS;
    fill(&Target::of(&cluster.regions()[0]), sessions.clone(), 100, 1)?;
    until_followed(cluster, sessions.end)?;
    let (killed, id) = (Instant::now(), |number| key_of(number).escape_ascii().to_string());
    Fault::Kill.inject(cluster, 0)?;
    let survivors = &cluster.regions()[1..];
    let replies = in_parallel(sessions.clone().zip(survivors[0].nodes().iter().cycle()), |(number, node)| {
        node.connect()?.until_answered(&[b"SET", &key_of(number), b"after", b"EX", b"86400"])
    })?;
    let (took, saved) = (killed.elapsed(), Instant::now());
    if replies.iter().any(|reply| *reply != Reply::Okay) {
        return Ok(None);
    }
    // Whichever region is the primary now, both must show the saves.
    in_parallel(sessions.zip(survivors.iter().cycle()), |(number, region)| {
        let mut client = region.first().connect()?;
        loop {
            // However long the reply takes, it may be as old as the request.
            let (age, found) = (saved.elapsed(), client.get(&id(number))?);
            if found.as_deref() == Some("after") {
                return Ok(());
            }
            ensure!(age < STALE_MAX, "{} was saved {age:.1?} ago, and reads {found:?}", id(number));
        }
    })?;
    Ok(Some(took.as_secs_f64()))
}

//! What an application has of a near cache: how fast it answers, and how soon it forgets a user who is logged out through another
//! region.

use super::{
    Plan,
    revoke::{AT_ONCE, client_of},
};
use crate::{
    figures::at,
    scenario::{Figure, Figures},
};
use anyhow::{Context, bail, ensure};
use futures::{
    future::try_join,
    stream::{self, StreamExt, TryStreamExt},
};
use sojourn_client::{Client, NewSession, SessionId};
use sojourn_test_kit::cluster::Cluster;
use std::time::{Duration, Instant};
use tokio::{
    task::yield_now,
    time::{sleep, timeout},
};

const BYTES_MAX: usize = 64 << 20;
const AGE_MAX: Duration = Duration::from_secs(30);

/// Reads whose time is taken together, and how often that is done.
const READS: u32 = 500;
const ROUNDS: usize = 100;

/// A million reads a second on one core.
const READ_NS_WANTED: f64 = 1e3;

/// How often a session is looked for, and how long at most.
const LOOK_EVERY: Duration = Duration::from_millis(1);
const LOOK_MAX: Duration = Duration::from_secs(120);

pub(super) async fn measure(plan: &Plan, world: &Cluster) -> Figures {
    let [here, there, ..] = world.regions() else { bail!("a world has several regions") };
    let here = client_of(here).near_cache(BYTES_MAX, AGE_MAX).connect().await?;
    let there = client_of(there).connect().await?;
    let read_ns = read_ns(&here, &there).await?;
    let users = stream::iter(0..plan.revocations).map(|number| gone_after_ms(&here, &there, number));
    let mut gone_ms: Vec<f64> = users.buffer_unordered(AT_ONCE).try_collect().await?;
    let gone_ms = at(&mut gone_ms, 0.99).context("nobody was logged out")?;
    // A way there and back, and 50 ms.
    let wanted_ms = 2e3 * plan.delay.as_secs_f64() + 50.0;
    Ok(vec![
        Figure::new("a read from the near cache p50", read_ns, "ns").wanted(READ_NS_WANTED),
        Figure::new("a revoked user is gone from a near cache in another region p99", gone_ms, "ms")
            .wanted(wanted_ms)
            .note("counted from when the revocation is asked for"),
    ])
}

/// What one of many reads takes that follow each other on one core.
async fn read_ns(here: &Client, there: &Client) -> anyhow::Result<f64> {
    let id = there.create(NewSession::new().field("views", "1")).await?.id;
    until(here, &id, true).await?;
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let began = Instant::now();
        for _ in 0..READS {
            ensure!(here.get(&id).await?.is_some(), "a session is gone that nobody ended");
        }
        rounds.push(began.elapsed().as_secs_f64() * 1e9 / f64::from(READS));
        // So that the cache hears from its nodes.
        yield_now().await;
    }
    at(&mut rounds, 0.5).context("nothing was read")
}

/// How long a user's session is still seen here once there somebody asks for the user's revocation.
async fn gone_after_ms(here: &Client, there: &Client, number: usize) -> anyhow::Result<f64> {
    let user = format!("near-{number}");
    let id = there.create(NewSession::new().user(&user).field("views", "1")).await?.id;
    until(here, &id, true).await?;
    let asked = Instant::now();
    let revoked = async { there.revoke(&user).await.map_err(anyhow::Error::from) };
    let (_, gone) = try_join(revoked, until(here, &id, false)).await?;
    Ok((gone - asked).as_secs_f64() * 1e3)
}

/// Looks for a session until it is there, or until it is not. Returns when that read began: a cache miss may take a WAN round trip,
/// during which nothing stale is served.
async fn until(client: &Client, id: &SessionId, is_there: bool) -> anyhow::Result<Instant> {
    let look = async {
        loop {
            let began = Instant::now();
            if client.get(id).await?.is_some() == is_there {
                return anyhow::Ok(began);
            }
            sleep(LOOK_EVERY).await;
        }
    };
    timeout(LOOK_MAX, look).await.context("a session did not come or go in time")?
}

//! How long it takes to log a user out everywhere, with all regions up, and whether the user is out then.

use super::{Plan, near};
use crate::{
    figures::at,
    load::runtime,
    scenario::{Figure, Figures},
};
use anyhow::{Context, ensure};
use futures::stream::{self, StreamExt, TryStreamExt};
use sojourn_client::{Builder, Client, NewSession};
use sojourn_test_kit::cluster::{Cluster, Region};
use std::time::{Duration, Instant};

/// Users that are logged out at the same time.
pub(super) const AT_ONCE: usize = 8;

/// How long a call may take on a machine that stands still at times, and how long all regions may take to log a user out.
const DEADLINE: Duration = Duration::from_secs(120);
const EVERYWHERE_MAX: Duration = Duration::from_secs(60);

pub(super) fn run(plan: &Plan, world: &Cluster) -> Figures {
    let runtime = runtime()?;
    let (mut took_ms, left): (Vec<f64>, Vec<u64>) = runtime.block_on(revoke_all(plan, world))?.into_iter().unzip();
    let near = runtime.block_on(near::measure(plan, world))?;
    let note = format!("{} users with a session in each region, through each region in turn", plan.revocations);
    // A way there and back, and 200 ms.
    let wanted_ms = 2e3 * plan.delay.as_secs_f64() + 200.0;
    let mut part = |part| at(&mut took_ms, part).context("nobody was logged out");
    let mut rows = vec![
        Figure::new("a user is revoked in all regions p50", part(0.5)?, "ms"),
        Figure::new("a user is revoked in all regions p99", part(0.99)?, "ms").wanted(wanted_ms).note(note),
        Figure::never("sessions of revoked users that were found after", left.iter().sum()),
    ];
    rows.extend(near);
    Ok(rows)
}

/// A client that stays in a region.
pub(super) fn client_of(region: &Region) -> Builder {
    Client::builder(region.grpc_addresses()).deadline(DEADLINE).only_given_regions()
}

/// For each user how long it took, and how many sessions were found after.
async fn revoke_all(plan: &Plan, world: &Cluster) -> anyhow::Result<Vec<(f64, u64)>> {
    let mut clients = Vec::new();
    for region in world.regions() {
        clients.push(client_of(region).connect().await?);
    }
    let clients = &clients;
    let users = stream::iter(0..plan.revocations).map(|number| revoke(clients, number));
    users.buffer_unordered(AT_ONCE).try_collect().await
}

async fn revoke(clients: &[Client], number: usize) -> anyhow::Result<(f64, u64)> {
    let user = format!("user-{number}");
    let mut sessions = Vec::new();
    for client in clients {
        sessions.push(client.create(NewSession::new().user(&user).field("views", "1")).await?.id);
    }
    let asked = Instant::now();
    let revoked = clients[number % clients.len()].revoke_everywhere(&user, EVERYWHERE_MAX).await?;
    let took_ms = asked.elapsed().as_secs_f64() * 1e3;
    ensure!(revoked.pending.is_empty(), "regions that are up do not log {user} out: {revoked:?}");
    let mut left = 0;
    for client in clients {
        for session in &sessions {
            left += u64::from(client.get(session).await?.is_some());
        }
    }
    Ok((took_ms, left))
}

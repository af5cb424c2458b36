//! How long a node that holds many sessions takes from its start until it answers, after it was killed with SIGKILL.

use super::{Plan, rates::FILLING_CONNECTIONS};
use crate::load::{Target, fill, key_of};
use anyhow::ensure;
use serde::Serialize;
use sojourn_test_kit::{client::resp::Reply, cluster::Region};
use std::time::Instant;

const VALUE_BYTES: usize = 512;

/// The node that is restarted.
pub(super) const NODE: usize = 0;

/// One restart.
#[derive(Clone, Debug, Serialize)]
pub struct Restart {
    /// How many sessions the node held.
    pub sessions: u64,
    /// From its start until it is ready and has answered a read.
    pub seconds: f64,
}

pub(super) fn measure(region: &mut Region, plan: &Plan) -> anyhow::Result<Restart> {
    let sessions = plan.sessions_held;
    fill(&Target::of(region), 0..sessions, VALUE_BYTES, FILLING_CONNECTIONS)?;
    Ok(Restart { sessions, seconds: time(region, sessions / 2)? })
}

/// Kills and starts a node. Returns the seconds from its start until it has answered a read of a `live` session.
pub(super) fn time(region: &mut Region, live: u64) -> anyhow::Result<f64> {
    region.kill(NODE)?;
    let started = Instant::now();
    region.start_node(NODE)?;
    region.wait_ready()?;
    let read = region.nodes()[NODE].connect()?.until_answered(&[b"GET", &key_of(live)])?;
    ensure!(matches!(read, Reply::BulkString(_)), "a session is gone after the restart: {read:?}");
    Ok(started.elapsed().as_secs_f64())
}

//! Replaces a node's corrupt files with its peers' data.
//!
//! A node that finds corruption restarts its process with a [`RebuildRequest`], so that nothing uses the old files any more. Before it
//! opens them, it asks its peers whether they can do without them. If so, it deletes them and starts empty; if not, it tries to start
//! with what it has.

mod note;
mod request;

pub use note::RebuildNote;
pub use request::RebuildRequest;

use crate::config::NodeConfig;
use anyhow::Context;
use futures::{StreamExt, stream::FuturesUnordered};
use sojourn_admin::Endpoint;
use sojourn_cluster::membership::{
    identity::{DataDirectory, Expected, IdentityError, NodeIdentity},
    rebuild::{NotRebuilt, ask_for_marks},
};
use sojourn_consensus::{peers::Enquiry, raft::RebuildMark};
use sojourn_core::region::Member;
use sojourn_storage::{
    engine::{Engine, FjallEngine},
    env::Env,
    log::{Log, LogOptions},
};
use std::{fs, io, path::Path, time::Duration};
use tokio::time::{Instant, sleep};

/// How long a node asks its peers before it tries its own files again, and the pause between two rounds.
const ASK_FOR: Duration = Duration::from_secs(10);
const ASK_PAUSE: Duration = Duration::from_millis(250);

/// What to do about a node that cannot be rebuilt.
pub const ADVICE: &str = "the node's data is corrupt and cannot be rebuilt from peers. If other nodes have all its replicas, \
                          remove it with `sojourn cluster remove-node NODE --force` and start it with an empty data directory \
                          and `--join`; otherwise restore a backup into a new cluster";

/// Repairs the identity file, and checks that a node with an identity has a log. Opening the log would create an empty one.
///
/// # Errors
/// The log is missing, or the disk fails.
pub async fn check_directory(env: &Env, config: &NodeConfig, directory: &DataDirectory) -> anyhow::Result<()> {
    let has_log = Log::exists(env, &config.data_dir.join("log")).context("cannot read the log's directory")?;
    directory.mirror_identity(has_log).await?;
    if let Some(identity) = directory.read(&Expected::default())?.filter(|_| !has_log) {
        let error = IdentityError::NoLog { directory: config.data_dir.clone(), node: identity.node };
        env.corruption.raise(&error);
        return Err(error.into());
    }
    Ok(())
}

/// Empties the node's log and engine, if its peers agree. Returns why not otherwise.
///
/// # Errors
/// The disk fails.
pub async fn rebuild(
    env: &Env,
    config: &NodeConfig,
    (directory, enquiry, endpoint): (&DataDirectory, &dyn Enquiry, &Endpoint),
    request: &RebuildRequest,
) -> anyhow::Result<Result<(), NotRebuilt>> {
    let identity = directory.read(&Expected::default())?.context("the data directory has no identity file")?;
    let began = Instant::now();
    let (marks, members) = loop {
        match ask_peers(enquiry, &request.peers, &identity).await {
            Ok(granted) => break granted,
            Err(NotRebuilt::Later(reason)) if began.elapsed() < ASK_FOR => {
                endpoint.set_waiting_for(format!("its data is corrupt; waiting to rebuild it from peers: {reason}"));
                sleep(ASK_PAUSE).await;
            }
            Err(obstacle) => {
                tracing::warn!(reason = %obstacle, "cannot rebuild this node from its peers; trying its own files");
                return Ok(Err(obstacle));
            }
        }
    };
    tracing::warn!(reason = request.reason, "deleting this node's data to rebuild it from its peers");
    // With an empty log, a founder would bootstrap its groups again.
    directory.write(&NodeIdentity { founder: false, ..identity }).await?;
    directory.mirror_identity(false).await?;
    let data_dir = &config.data_dir;
    let replaced =
        replace_files(env, data_dir, &marks, RebuildNote::new(env.clock.wall_ms(), &request.reason, &members));
    replaced.await.with_context(|| format!("cannot replace the corrupt files in {}", data_dir.display()))?;
    Ok(Ok(()))
}

/// The first success, or else the most telling failure.
async fn ask_peers(
    enquiry: &dyn Enquiry,
    peers: &[String],
    identity: &NodeIdentity,
) -> Result<(Vec<RebuildMark>, Vec<Member>), NotRebuilt> {
    let mut answers = FuturesUnordered::from_iter(peers.iter().map(|peer| ask_for_marks(enquiry, peer, identity)));
    let mut failure = NotRebuilt::Refused("no other node is known".to_owned());
    while let Some(answer) = answers.next().await {
        match answer {
            Err(later @ NotRebuilt::Later(_)) => failure = later,
            decided => return decided,
        }
    }
    Err(failure)
}

/// The log goes first and comes last: after a crash in between, the missing log starts another rebuild.
async fn replace_files(env: &Env, data_dir: &Path, marks: &[RebuildMark], note: RebuildNote) -> anyhow::Result<()> {
    let [log, old_log, engine] = ["log", "log-corrupt", "engine"].map(|name| data_dir.join(name));
    unless_missing(fs::remove_dir_all(&old_log))?;
    unless_missing(fs::rename(&log, &old_log))?;
    env.disk.sync_directory(data_dir)?;
    for directory in [&old_log, &engine, &data_dir.join("snapshots")] {
        unless_missing(fs::remove_dir_all(directory))?;
    }
    let engine = FjallEngine::open(&engine, env.corruption.clone())?;
    for mark in marks {
        mark.store(&engine).await?;
    }
    engine.close();
    note.write(data_dir)?;
    env.disk.sync_directory(data_dir)?;
    Log::open(env, LogOptions::new(log), std::sync::Arc::new(drop)).await?.close().await;
    Ok(())
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

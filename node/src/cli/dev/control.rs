//! The protocol between `sojourn dev` subcommands and the running world: one line of JSON in each direction, over a
//! Unix socket in the world's directory.

use super::{directory::control_socket, wan};
use crate::cli::output::{self, Format};
use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use std::{
    io::{BufRead, BufReader, ErrorKind, Write},
    os::unix::net::UnixStream,
    path::Path,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt},
    net::UnixListener,
    sync::{mpsc, oneshot},
};

/// What a running world is asked.
#[derive(Clone, Debug, Subcommand, Serialize, Deserialize)]
pub enum Request {
    /// Show each node's process state, address and number of starts
    Status {
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Kill a node with SIGKILL; it stays down until you start it
    Kill(Nodes),
    /// Pause a node with SIGSTOP
    Stop(Nodes),
    /// Resume a paused node with SIGCONT
    Cont(Nodes),
    /// Simulate clock skew on a node; without --ahead or --behind, reset its clock
    Clock {
        #[command(flatten)]
        nodes: Nodes,
        /// Set the clock ahead by this much, such as 2h
        #[arg(long, value_name = "DURATION", value_parser = wan::duration)]
        ahead: Option<u64>,
        /// Set the clock back by this much
        #[arg(long, value_name = "DURATION", value_parser = wan::duration, conflicts_with = "ahead")]
        behind: Option<u64>,
    },
    /// Start a node that is down, or resume a paused one, and wait until it is ready
    Start(Nodes),
    /// Inspect the simulated network between regions; inject latency, bandwidth limits and partitions
    #[command(subcommand)]
    Wan(wan::Ask),
}

#[derive(Clone, Debug, Args, Serialize, Deserialize)]
pub struct Nodes {
    /// A node, such as na-2, or a region or zone (na-b) to select all its nodes
    pub node: String,
}

/// The text to print, or why something was refused and what to do. A request for several nodes gets one for each.
pub type Reply = Result<String, String>;

/// A request, with the channel for its reply.
pub type Asked = (Request, oneshot::Sender<Vec<Reply>>);

/// The longest request in bytes.
const REQUEST_BYTES_MAX: u64 = 4_096;

/// Accepts requests until the receiver is dropped.
///
/// # Errors
/// The socket cannot be created.
pub fn listen(data_dir: &Path) -> anyhow::Result<mpsc::Receiver<Asked>> {
    let path = control_socket(data_dir);
    // The lock on the directory ensures that no other world uses it, so an existing socket is left over from an
    // earlier run.
    let _none = std::fs::remove_file(&path);
    let listener = UnixListener::bind(&path)
        .with_context(|| format!("cannot listen on {}; a shorter --data-dir may help", path.display()))?;
    let (sender, receiver) = mpsc::channel(16);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(converse(stream, sender.clone()));
        }
    });
    Ok(receiver)
}

async fn converse(stream: tokio::net::UnixStream, asked: mpsc::Sender<Asked>) {
    let (reading, mut writing) = stream.into_split();
    let mut line = String::new();
    let mut reading = tokio::io::BufReader::new(reading.take(REQUEST_BYTES_MAX));
    if reading.read_line(&mut line).await.is_err() {
        return;
    }
    let reply = match serde_json::from_str(&line) {
        Ok(request) => ask_world(request, &asked).await,
        Err(error) => {
            vec![Err(format!("cannot parse the request, which may come from another version of sojourn: {error}"))]
        }
    };
    if let Ok(mut bytes) = serde_json::to_vec(&reply) {
        bytes.push(b'\n');
        // The client may have disconnected.
        let _gone = writing.write_all(&bytes).await;
    }
}

async fn ask_world(request: Request, asked: &mpsc::Sender<Asked>) -> Vec<Reply> {
    let (sender, reply) = oneshot::channel();
    // Then the sender is dropped.
    let _ending = asked.send((request, sender)).await;
    reply.await.unwrap_or_else(|_| vec![Err("the cluster is shutting down".to_owned())])
}

/// Sends a request to the world that runs in `data_dir`, and prints what it answers.
///
/// # Errors
/// No world runs there, or it refuses the request.
pub fn ask(data_dir: &Path, request: &Request) -> anyhow::Result<()> {
    let stream = match UnixStream::connect(control_socket(data_dir)) {
        Ok(stream) => stream,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => bail!(
            "no development cluster is running in {}: start one with `sojourn dev`, or select another with --data-dir",
            data_dir.display()
        ),
        Err(error) => return Err(error).context("cannot connect to the development cluster"),
    };
    let mut bytes = serde_json::to_vec(request)?;
    bytes.push(b'\n');
    (&stream).write_all(&bytes)?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    let replies: Vec<Reply> = serde_json::from_str(&line)
        .context("cannot parse the reply of the development cluster, which may run another version of sojourn")?;
    replies.iter().flatten().try_for_each(|text| output::print(&format!("{}\n", text.trim_end_matches('\n'))))?;
    let refused: Vec<String> = replies.into_iter().filter_map(Result::err).collect();
    ensure!(refused.is_empty(), refused.join("\n"));
    Ok(())
}

//! Runs one node of the world as a child process.

use super::plan::{Plan, PlannedNode};
use crate::config::flag_name;
use anyhow::Context;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs, io,
    path::Path,
    process::{ExitStatus, Stdio},
};
use tokio::{
    net::UnixDatagram,
    process::{Child, Command},
    sync::mpsc,
};

/// Starts the node, which ends when this process does. Its output goes to its log file.
///
/// # Errors
/// The binary cannot be started or the log file not written.
pub fn start(plan: &Plan, node: &PlannedNode) -> anyhow::Result<Child> {
    let path = plan.log_file(node);
    let log = fs::OpenOptions::new().create(true).append(true).open(&path);
    let log = log.with_context(|| format!("cannot write {}", path.display()))?;
    let program = std::env::current_exe().context("cannot find the path of this executable")?;
    Command::new(program)
        .args(["serve", "--parent", &std::process::id().to_string(), "--clock"])
        .arg(plan.clock_file(node))
        .args(plan.settings(node).into_iter().flat_map(|(key, value)| [format!("--{}", flag_name(&key)), value]))
        .envs(plan.environment())
        .env("NOTIFY_SOCKET", plan.notify_socket(node))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        // In a process group of its own, so that Ctrl-C in the terminal reaches only `sojourn dev`, which then stops
        // the nodes in order.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start {}", node.name))
}

/// Sends a signal to a child process that has not been reaped yet, so that its pid cannot belong to another process.
pub fn signal(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        // It may have ended just now. That is noticed when it is reaped.
        let _ended = kill_process(pid, signal);
    }
}

/// Sends `index` to `ready` whenever the node reports that it is ready, which it does as systemd services do.
///
/// # Errors
/// The socket cannot be created.
pub fn listen_for_ready(path: &Path, index: usize, ready: mpsc::Sender<usize>) -> anyhow::Result<()> {
    let _none = fs::remove_file(path);
    let socket = UnixDatagram::bind(path)
        .with_context(|| format!("cannot listen on {}; a shorter --data-dir may help", path.display()))?;
    tokio::spawn(async move {
        let mut message = [0; 256];
        while let Ok(length) = socket.recv(&mut message).await {
            let is_ready = message[..length].split(|byte| *byte == b'\n').any(|line| line == b"READY=1");
            if is_ready && ready.send(index).await.is_err() {
                return;
            }
        }
    });
    Ok(())
}

/// Sets the clock of a node wrong by as many ms, or right. The node notices.
///
/// # Errors
/// The file that it reads cannot be written or removed.
pub fn set_clock(path: &Path, ahead_ms: i64) -> io::Result<()> {
    if ahead_ms != 0 {
        return fs::write(path, ahead_ms.to_string());
    }
    fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Describes how a process ended.
pub fn ending(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(0), _) => "exited normally".to_owned(),
        (Some(code), _) => format!("failed with exit code {code}"),
        (None, Some(9)) => "was killed".to_owned(),
        (None, Some(signal)) => format!("was terminated by signal {signal}"),
        (None, None) => "exited".to_owned(),
    }
}

/// The last lines of a node's log file.
pub fn last_words(log_file: &Path, lines_max: usize) -> String {
    let text = fs::read(log_file).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let from = lines.len().saturating_sub(lines_max);
    lines[from..].iter().map(|line| format!("    {line}\n")).collect()
}

//! Inline Redis commands, with replies as text. Ports are relative to the cluster's base port.

use super::transient::{PAUSE, is_retryable, is_unavailable};
use crate::{PATIENCE, cluster::Cluster, until_found, until_seen};
use sojourn_cluster::backend::REQUEST_TIMEOUT;
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

/// For how long a node may refuse for now, on a busy machine.
const REFUSED_MAX: Duration = Duration::from_secs(60);

impl Cluster {
    /// Sends requests to the port that is so far from the first, as a Redis client would; the lines that come from then on.
    pub fn send(&self, port: u16, requests: &str) -> impl Iterator<Item = String> + use<> {
        let mut stream = TcpStream::connect(self.at(port)).expect("connected");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        stream.write_all(requests.as_bytes()).expect("written");
        BufReader::new(stream).lines().map(|line| line.expect("answered"))
    }

    /// The same for one inline command; the first line of the answer, or its value.
    pub fn redis_at(&self, port: u16, line: &str) -> String {
        next_answer(&mut self.send(port, &format!("{line}\r\n")))
    }

    /// What a node answers once it does not refuse for now, as it may while a leader or another region is looked for.
    pub fn answer_at(&self, port: u16, line: &str) -> String {
        let began = Instant::now();
        loop {
            let asked = Instant::now();
            let answer = self.redis_at(port, line);
            if !is_unavailable(&answer) {
                return answer;
            }
            let has_looked = !answer.contains("has no leader") || asked.elapsed() >= REQUEST_TIMEOUT;
            assert!(has_looked, "{line} is refused after {:?}: {answer}", asked.elapsed());
            assert!(began.elapsed() < REFUSED_MAX, "{line} is refused for too long: {answer}");
            std::thread::sleep(PAUSE);
        }
    }

    /// Has a node do something that answers `right` at the first time and `again` at others. What it has refused for now may have
    /// been done, as has what other regions were too slow to confirm.
    pub fn change_at(&self, port: u16, line: &str, right: &str, again: &str) {
        let first = self.redis_at(port, line);
        if is_retryable(&first) {
            let later = self.served_at(port, line);
            assert!([right, again].contains(&later.as_str()), "{line}: {first}, then {later}");
        } else {
            assert_eq!(first, right, "{line}");
        }
    }

    /// The first reply to an idempotent command that is not a retryable error. It waits as long as a failover may take.
    #[track_caller]
    pub fn served_at(&self, port: u16, line: &str) -> String {
        until_found(line, || self.redis_at(port, line), |reply| !is_retryable(reply))
    }

    /// Pipelines a command for each of `count` keys, with `{}` replaced by the key's number. Commands that get a retryable
    /// error are repeated. Every other reply must be the line `expected`.
    #[track_caller]
    pub fn all(&self, port: u16, count: usize, command: &str, expected: &str) {
        let mut pending = Vec::from_iter((0..count).map(|number| command.replace("{}", &number.to_string())));
        until_seen(command, || {
            let (mut replies, mut result) = (self.send(port, &(pending.join("\r\n") + "\r\n")), Ok(()));
            pending.retain(|command| {
                let reply = replies.next().expect("a reply");
                if reply == expected {
                    return false;
                }
                assert!(is_retryable(&reply), "{command} at port {port}: expected {expected}, got {reply}");
                result = Err(reply);
                true
            });
            result
        });
    }

    /// Waits until a region holds so many sessions.
    pub fn wait_for_count(&self, port: u16, count: usize) {
        let expected = format!(":{count}");
        until_found("the sessions are replicated", || self.served_at(port, "DBSIZE"), |size| *size == expected);
    }
}

/// The first line of the next answer, or its value.
pub(crate) fn next_answer(lines: &mut impl Iterator<Item = String>) -> String {
    let first = lines.next().expect("answered");
    if first.starts_with('$') && first != "$-1" { lines.next().expect("a value") } else { first }
}

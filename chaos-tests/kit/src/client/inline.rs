//! Inline Redis commands, with replies as text. Ports are relative to the cluster's base port.

use crate::{PATIENCE, cluster::Cluster, until_found};
use sojourn_cluster::region::backend::REQUEST_TIMEOUT;
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

/// For how long a node may refuse for now, on a busy machine.
const REFUSED_MAX: Duration = Duration::from_secs(60);

/// What a node answers Redis clients that may ask again.
const FOR_NOW: [&str; 3] = ["-CLUSTERDOWN", "-TRYAGAIN", "-LOADING"];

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
        let mut lines = self.send(port, &format!("{line}\r\n"));
        let first = lines.next().expect("answered");
        match first.strip_prefix('$').filter(|length| *length != "-1") {
            Some(_length) => lines.next().expect("a value"),
            None => first,
        }
    }

    /// What a node answers once it does not refuse for now, as it may while a leader or another region is looked for.
    pub fn answer_at(&self, port: u16, line: &str) -> String {
        let began = Instant::now();
        loop {
            let asked = Instant::now();
            let answer = self.redis_at(port, line);
            if !is_for_now(&answer) {
                return answer;
            }
            let has_looked = !answer.contains("has no leader") || asked.elapsed() >= REQUEST_TIMEOUT;
            assert!(has_looked, "{line} is refused after {:?}: {answer}", asked.elapsed());
            assert!(began.elapsed() < REFUSED_MAX, "{line} is refused for too long: {answer}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Has a node do something that answers `right` at the first time and `again` at others. What it has refused for now may have
    /// been done, as has what other regions were too slow to confirm.
    pub fn change_at(&self, port: u16, line: &str, right: &str, again: &str) {
        let first = self.redis_at(port, line);
        if is_for_now(&first) || first.starts_with("-NOREPLICAS") {
            let later = self.answer_at(port, line);
            assert!([right, again].contains(&later.as_str()), "{line}: {first}, then {later}");
        } else {
            assert_eq!(first, right, "{line}");
        }
    }

    /// Sends one command for each of `count` sessions in one pipeline, with `{}` replaced by the session's number. Returns
    /// how many were answered with `answer`, which has one line.
    pub fn each(&self, port: u16, count: usize, command: &str, answer: &str) -> usize {
        let requests: String = (0..count).map(|number| command.replace("{}", &number.to_string()) + "\r\n").collect();
        self.send(port, &requests).take(count).filter(|line| line == answer).count()
    }

    /// The same, until all are answered so.
    pub fn all(&self, port: u16, count: usize, command: &str, answer: &str) {
        until_found(command, || self.each(port, count, command, answer), |answered| *answered == count);
    }

    /// Waits until a region holds so many sessions.
    pub fn wait_for_count(&self, port: u16, count: usize) {
        until_found(
            "the sessions are replicated",
            || self.redis_at(port, "DBSIZE"),
            |size| *size == format!(":{count}"),
        );
    }
}

fn is_for_now(answer: &str) -> bool {
    FOR_NOW.iter().any(|code| answer.starts_with(code))
}

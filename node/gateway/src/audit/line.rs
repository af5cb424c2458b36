//! What the audit log says: JSON objects, one a line, that people read with `less` and `jq`.

use super::date::rfc3339;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

/// The action of somebody who wants to be let in.
pub const LOGIN: &str = "login";

/// What an entry concerns that a client has caused: the port, such as `redis`.
pub const PORT: &str = "port";

/// The longest text that a line holds, in characters. Callers choose most of them.
const TEXT_CHARS_MAX: usize = 500;

/// What an action concerns, by kind: `namespace`, `session`, `node` and so on. Sessions and their users are hashes.
pub type Target = BTreeMap<String, String>;

/// Who does something.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Who {
    /// The name, or [`Who::LOCAL`].
    pub name: String,
    /// What that name may do; empty if nobody was let in.
    pub role: String,
    /// Where the request comes from; unspecified if from nowhere.
    pub address: IpAddr,
}

impl Who {
    /// Stands for somebody on the node's machine who has not said a name.
    pub const LOCAL: &str = "local";

    /// Somebody without a role or an address.
    fn nowhere(name: &str) -> Self {
        Self { name: name.to_owned(), role: String::new(), address: Ipv4Addr::UNSPECIFIED.into() }
    }
}

/// How something ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// It is about to be carried out. A later line says how it ended, unless the node or the caller broke off.
    Begun,
    /// It was done.
    Done,
    /// It was not allowed, or not possible as things stand.
    Refused,
    /// It went wrong, and may have been done in part.
    Failed,
}

/// Something to be recorded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// Who does it.
    pub who: Who,
    /// A short stable name such as `session.revoke`.
    pub action: &'static str,
    /// What it concerns.
    pub target: Target,
    /// How it ended.
    pub outcome: Outcome,
    /// Why it did not end well; otherwise empty.
    pub reason: String,
}

impl Entry {
    /// Somebody was not let in at a `port` such as `redis`.
    ///
    /// `name` is for names that exist. Others are often passwords in the wrong field, so they are not recorded.
    pub fn refused_login(port: &str, name: Option<&str>, address: IpAddr, reason: &str) -> Self {
        Self {
            who: Who { name: name.unwrap_or("unknown").to_owned(), role: String::new(), address },
            action: LOGIN,
            target: Target::from([(PORT.to_owned(), port.to_owned())]),
            outcome: Outcome::Refused,
            reason: reason.to_owned(),
        }
    }

    /// What clients did who have no line each.
    pub(super) fn of_others(action: &'static str, outcome: Outcome) -> Self {
        let reason = "there were too many callers for a line each".to_owned();
        Self { who: Who::nowhere("others"), action, target: Target::new(), outcome, reason }
    }

    /// The same with texts as short as a line holds them. Many entries wait for their line, and callers choose most texts.
    pub(super) fn shortened(self) -> Self {
        let Self { who: Who { name, role, address }, action, target, outcome, reason } = self;
        let who = Who { name: cut(&name), role: cut(&role), address };
        let target = target.into_iter().map(|(kind, name)| (kind, cut(&name))).collect();
        Self { who, action, target, outcome, reason: cut(&reason) }
    }

    /// The same once it has ended: done, or refused for a reason.
    #[must_use]
    pub fn ended(self, refusal: Option<&str>) -> Self {
        match refusal {
            None => Self { outcome: Outcome::Done, ..self },
            Some(reason) => Self { outcome: Outcome::Refused, reason: reason.to_owned(), ..self },
        }
    }

    /// Whether a client has caused it, as may happen any number of times.
    pub(super) fn is_of_client(&self) -> bool {
        self.target.contains_key(PORT)
    }

    /// Something that the log says of itself.
    pub(super) fn own(action: &'static str, target: Target) -> Self {
        Self { who: Who::nowhere("node"), action, target, outcome: Outcome::Done, reason: String::new() }
    }
}

/// An entry with what is known only when it is written.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    pub entry: Entry,
    /// How often it happened.
    pub count: u64,
    /// The number of the line that said that it began.
    pub begun: Option<u64>,
}

impl Draft {
    pub fn once(entry: Entry) -> Self {
        Self { entry, count: 1, begun: None }
    }
}

/// An audit log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "AuditLine"))]
pub struct Line {
    /// When it was written, as text.
    pub time: String,
    /// When it was written.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schemas::UnixMs"))]
    pub at: u64,
    /// Sequence number, from 1 without gaps on each node.
    pub seq: u64,
    /// The node that wrote it.
    pub node: String,
    /// User name; `local` for a caller without a login, `node` for the node itself.
    pub who: String,
    /// The caller's role; empty if authentication failed.
    pub role: String,
    /// Client address.
    pub from: String,
    /// Stable action name, such as `session.revoke`.
    pub action: String,
    /// What was affected, by kind. Sessions and their users appear as keyed hashes.
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, String>"))]
    pub target: Target,
    /// `begun` is normally followed by a line with the result. `failed` may have been applied in part.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schemas::AuditLineOutcome"))]
    pub outcome: Outcome,
    /// Why it was refused or failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Occurrences in the preceding 10 s, if more than one.
    #[serde(default = "once", skip_serializing_if = "is_once")]
    pub count: u64,
    /// `seq` of the matching `begun` line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "u64"))]
    pub begun: Option<u64>,
    /// SHA-256 of the previous line, including its line feed.
    pub before: String,
}

fn once() -> u64 {
    1
}

#[allow(clippy::trivially_copy_pass_by_ref)]
fn is_once(count: &u64) -> bool {
    *count == 1
}

impl Line {
    /// The line that follows `before`.
    pub(super) fn new(draft: &Draft, node: &str, before: &Link, at: u64) -> Self {
        let Draft { entry, count, begun } = draft;
        let Entry { who: Who { name, role, address }, action, target, outcome, reason } = entry.clone().shortened();
        Self {
            time: rfc3339(at),
            at,
            seq: before.number + 1,
            node: node.to_owned(),
            who: name,
            role,
            from: if address.is_unspecified() { String::new() } else { address.to_canonical().to_string() },
            action: action.to_owned(),
            target,
            outcome,
            reason,
            count: *count,
            begun: *begun,
            before: before.hash.clone(),
        }
    }
}

fn cut(text: &str) -> String {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

/// A line as the next one refers to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// Its number.
    pub number: u64,
    /// Its SHA-256 in hexadecimal, as `sha256sum` shows it.
    pub hash: String,
}

impl Link {
    /// What the first line refers to.
    pub(super) fn start() -> Self {
        Self { number: 0, hash: "0".repeat(64) }
    }

    /// Of a line with its line feed.
    pub(super) fn of(number: u64, text: &[u8]) -> Self {
        let hash = Sha256::digest(text);
        Self { number, hash: hex::encode(hash) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_waits_for_its_line_is_as_short_as_the_line() {
        let (long, caller) = ("é".repeat(100_000), IpAddr::from([10, 0, 0, 1]));
        let entry = Entry::refused_login("redis", Some(&long), caller, &long);
        let entry = Entry { target: Target::from([("clients".to_owned(), long)]), ..entry }.shortened();
        let texts = [&entry.who.name, &entry.reason, &entry.target["clients"]];
        assert!(texts.iter().all(|text| text.chars().count() == TEXT_CHARS_MAX + 1 && text.ends_with('…')));
        assert_eq!(entry.clone().shortened(), entry);
        let line = Line::new(&Draft::once(entry.clone()), "na-1", &Link::start(), 0);
        assert_eq!((line.who, line.target), (entry.who.name, entry.target));
    }
}

//! Sends a user's operations to a node, and classifies the replies.

use super::User;
use crate::{
    client::{
        admin,
        resp::{Client, Reply, said, text},
        transient::{is_retryable, is_transient},
    },
    history::{Operation, Outcome},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};
use std::hash::{DefaultHasher, Hash, Hasher};

/// How a session ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogoutWay {
    /// By `DEL`.
    Del,
    /// By `DEL` in a transaction.
    Transaction,
    /// By its id, over HTTP.
    Operator,
    /// With all sessions of the user, over HTTP.
    Revocation,
}

impl LogoutWay {
    /// All ways.
    pub const ALL: &'static [Self] = &[Self::Del, Self::Transaction, Self::Operator, Self::Revocation];

    /// Those that need no settings, and that the first release has.
    pub const PLAIN: &'static [Self] = &[Self::Del, Self::Transaction, Self::Operator];
}

/// The version in a value that the workload wrote.
pub fn version_of(value: &str) -> Option<u64> {
    serde_json::from_str::<Value>(value).ok()?["views"].as_u64()
}

impl User {
    /// A session as express-session stores it.
    pub fn value(&self, id: &str, version: u64) -> String {
        let mut value =
            format!(r#"{{"cookie":{{"originalMaxAge":3600000}},"user":"u-{}","views":{version}"#, self.number);
        if self.options.has_payloads {
            let mut seed = DefaultHasher::new();
            (id, version).hash(&mut seed);
            let mut random = StdRng::seed_from_u64(seed.finish());
            // The engine stores values of 1 KiB and more in files of their own.
            let words = if random.random_ratio(2, 5) { 50 } else { 1 };
            let payload = String::from_iter((0..words).map(|_| format!("{:x}", random.random::<u128>())));
            value += &format!(r#","payload":"{payload}""#);
        }
        value + "}"
    }

    /// The outcome of a read that returned `value`.
    pub(super) fn found(&self, id: &str, value: Option<String>) -> Outcome {
        let Some(value) = value else { return Outcome::Missing };
        let is_intact = |version: &u64| match self.options.has_payloads {
            true => value == self.value(id, *version),
            // The old store of a migration may reformat the JSON.
            false => value.contains(&format!(r#""u-{}""#, self.number)),
        };
        match version_of(&value).filter(is_intact) {
            Some(version) => Outcome::Found(version),
            None => Outcome::Invalid(value),
        }
    }

    pub(super) fn exchange(&self, client: &mut Client, session: usize, operation: Operation) -> Outcome {
        let (id, lifetime) = (self.sessions[session].id.as_str(), self.options.lifetime.as_secs().to_string());
        let mut call = |words: &[&str]| match client.call(&Vec::from_iter(words.iter().map(|word| word.as_bytes()))) {
            Ok(reply) => self.unless_error(reply),
            Err(error) => Err(Outcome::Unknown(error.to_string())),
        };
        let reply = match operation {
            Operation::Read => call(&["GET", id]),
            Operation::Save(version) => call(&["SET", id, &self.value(id, version), "EX", &lifetime]),
            Operation::Update(version) => call(&["SET", id, &self.value(id, version), "XX", "EX", &lifetime]),
            Operation::Touch => call(&["EXPIRE", id, &lifetime]),
            Operation::Delete => match self.options.logouts[(session + 1) % self.options.logouts.len()] {
                LogoutWay::Del => call(&["DEL", id]),
                LogoutWay::Transaction => {
                    match call(&["MULTI"]).and_then(|_| call(&["DEL", id])).and_then(|_| call(&["EXEC"])) {
                        Ok(Reply::Array(mut replies)) if replies.len() == 1 => self.unless_error(replies.remove(0)),
                        other => other,
                    }
                }
                LogoutWay::Operator => return self.post("/v1/sessions/destroy", &json!({ "id": id })),
                LogoutWay::Revocation => {
                    return self.post("/v1/sessions/revoke", &json!({ "user": format!("u-{}", self.number) }));
                }
            },
        };
        match (operation, reply) {
            (_, Err(failure)) => failure,
            (_, Ok(Reply::Nil)) | (Operation::Touch, Ok(Reply::Int(0))) => Outcome::Missing,
            (Operation::Read, Ok(value @ Reply::BulkString(_))) => self.found(id, text(&value)),
            // A retried `DEL` counts 0. Later reads show whether it took effect.
            (Operation::Delete, Ok(Reply::Int(0 | 1)))
            | (Operation::Touch, Ok(Reply::Int(1)))
            | (Operation::Save(_) | Operation::Update(_), Ok(Reply::Okay)) => Outcome::Done,
            (_, Ok(other)) => Outcome::Invalid(format!("{other:?}")),
        }
    }

    fn unless_error(&self, reply: Reply) -> Result<Reply, Outcome> {
        match reply {
            Reply::ServerError(error) => {
                let error = said(&error);
                let may_be_applied = self.options.wording.may_be_applied(&error);
                Err(self.failure(error, is_retryable, may_be_applied))
            }
            reply => Ok(reply),
        }
    }

    fn post(&self, path: &str, body: &Value) -> Outcome {
        match admin::request("POST", path, &body.to_string()).send(self.node().http) {
            Ok(response) if response.status == 200 => Outcome::Done,
            Ok(response) => {
                // The admin API answers 503 for a request that it could not finish, and may have begun.
                let may_be_applied = response.status == 503 && !response.body.contains("(not applied)");
                let error = format!("{path} is answered with {}: {}", response.status, response.body);
                self.failure(error, is_transient, may_be_applied)
            }
            Err(error) => Outcome::Unknown(format!("{path}: {error}")),
        }
    }

    fn failure(&self, error: String, may_retry: fn(&str) -> bool, may_be_applied: bool) -> Outcome {
        if may_retry(&error) {
            if may_be_applied { Outcome::Unknown(error) } else { Outcome::Refused(error) }
        } else {
            Outcome::Invalid(error)
        }
    }
}

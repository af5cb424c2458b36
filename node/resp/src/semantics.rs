//! Words a failed command's error so that client libraries do the right thing with it.
//!
//! go-redis, Redisson and most cluster clients repeat a command after `-CLUSTERDOWN`, `-TRYAGAIN`, `-LOADING` or `-NOREPLICAS`, because
//! Redis has not applied it then. Predis finds `CLUSTERDOWN` anywhere in the text. phpredis returns `false` for `-ERR`, as it does for
//! a missing key, and the application then replaces the session with an empty one.

use crate::{
    args::Args,
    command_plan::Plan,
    command_table::{SCRIPTING, Spec, flag},
    error::{Error, Kind},
};
use sojourn_core::Op;

/// The SHA-1 of the compare-and-set script of the Node package up to 0.6.0. It recognises its own earlier attempts, and does not know
/// `-INDOUBT`.
const NODE_PACKAGE_SCRIPT: &str = "f5e050db1d8b328b62961eed57c3a7e7ac95ce9a";

const OUTCOME_UNKNOWN: &str = " (outcome unknown)";

/// What a command's error depends on, besides its cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Semantics {
    effect: Effect,
    /// Whether other parts may be applied although one fails.
    has_parts: bool,
    /// Whether a client could take an error for an empty result.
    is_lookup: bool,
}

/// Least harmful to repeat first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    #[default]
    None,
    /// A repetition leaves the same data. The count in its reply may be lower.
    Idempotent,
    Unrepeatable,
}

impl Semantics {
    /// Those of a planned command.
    pub fn of(spec: &Spec, args: Args<'_>, plan: &Plan) -> Self {
        let effect = match plan {
            Plan::Done | Plan::Reads(..) | Plan::Exec => Effect::None,
            _ if spec.has(flag::READONLY) => Effect::None,
            _ if spec.group.name == SCRIPTING.name => effect_of_script(plan),
            _ if !spec.has(flag::WRITE) => Effect::None,
            _ if is_idempotent(spec, args) => Effect::Idempotent,
            _ => Effect::Unrepeatable,
        };
        let is_lookup = match plan {
            Plan::Script(script) => script.is_lookup(),
            // Clients recognise an old server by this command's `-ERR`.
            _ if spec.name == "sojourn.sessions" => false,
            _ => spec.has(flag::READONLY) || matches!(spec.name, "getex" | "getdel" | "getset" | "select"),
        };
        let has_parts = matches!(spec.name, "flushdb" | "flushall" | "sojourn.revoke" | "sojourn.logout");
        Self { effect, has_parts, is_lookup }
    }

    /// Those of `EXEC`. After `WATCH`, a repetition would decide again from its own result.
    pub fn of_transaction(steps: impl Iterator<Item = Self>, is_watched: bool) -> Self {
        let effect = match steps.map(|step| step.effect).max().unwrap_or_default() {
            Effect::Idempotent if is_watched => Effect::Unrepeatable,
            effect => effect,
        };
        Self { effect, ..Self::default() }
    }

    /// Those of one among several steps. Cluster clients repeat the whole transaction if they would repeat a step.
    #[must_use]
    pub fn within(self, transaction: Self) -> Self {
        match transaction.effect {
            Effect::Unrepeatable => Self { effect: Effect::Unrepeatable, has_parts: true, ..self },
            Effect::None | Effect::Idempotent => self,
        }
    }

    /// The error as the client gets it.
    pub fn word(self, error: Error) -> Error {
        let error = if self.has_parts { error.of_part() } else { error };
        let (kind, code) = (error.kind(), error.code());
        if kind == Kind::Refused {
            return error;
        }
        let message = error.0.strip_prefix(code).unwrap_or(&error.0);
        let cause = message.trim_end_matches(OUTCOME_UNKNOWN).trim_end_matches(" (not applied)");
        let code = if self.is_lookup && code == "ERR" { "READFAILED" } else { code };
        match (kind, self.effect) {
            (Kind::InDoubt, Effect::Unrepeatable) => {
                let cause =
                    cause.split("; try again").next().and_then(|it| it.split("; retry").next()).unwrap_or(cause);
                // A migration's old store may have said that.
                let cause = cause.replace("CLUSTERDOWN", "cluster down");
                format!("INDOUBT{cause}; check whether it was applied before you repeat it{OUTCOME_UNKNOWN}").into()
            }
            (Kind::InDoubt, Effect::Idempotent) if !cause.contains("durable in its own region") => {
                format!("{code}{cause}{OUTCOME_UNKNOWN}").into()
            }
            _ => format!("{code}{message}").into(),
        }
    }
}

/// A command that is not listed is never repeated by a client library.
fn is_idempotent(spec: &Spec, args: Args<'_>) -> bool {
    let has = |option, from| (from..args.len()).any(|at| args.is(at, option));
    match spec.name {
        // A repeated `NX` would report its own lock as another's. An empty value is the Node package's placeholder, and no lock.
        "set" => !has("get", 3) && (!has("nx", 3) || args.at(2).is_empty()),
        "zadd" => !has("incr", 2),
        "setex" | "psetex" | "mset" | "getex" | "del" | "unlink" | "flushdb" | "flushall" => true,
        "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" => true,
        "hset" | "hmset" | "hdel" | "sadd" | "srem" | "zrem" | "zremrangebyscore" | "zremrangebylex" => true,
        name => name.starts_with("sojourn."),
    }
}

fn effect_of_script(plan: &Plan) -> Effect {
    let is_idempotent = match plan {
        Plan::Script(script) => script.sha() == NODE_PACKAGE_SCRIPT,
        Plan::Writes(commands, _) => {
            commands.iter().all(|command| matches!(command.op, Op::CompareDelete { .. } | Op::CompareExpire { .. }))
        }
        _ => false,
    };
    if is_idempotent { Effect::Idempotent } else { Effect::Unrepeatable }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_cluster::backend::Unavailable;
    use sojourn_core::Refusal;

    const READ: Semantics = Semantics { effect: Effect::None, has_parts: false, is_lookup: true };
    const SET: Semantics = Semantics { effect: Effect::Idempotent, has_parts: false, is_lookup: false };
    const INCR: Semantics = Semantics { effect: Effect::Unrepeatable, ..SET };

    fn in_doubt() -> Vec<Error> {
        let (name, retry_after_ms) = (|| "eu".to_owned(), 500);
        let causes = [
            Unavailable::NoLeader { shard: 0, retry_after_ms },
            Unavailable::HomeAway { region: 1, name: name(), retry_after_ms },
            Unavailable::NotActing { region: 1, name: name(), retry_after_ms },
            Unavailable::NotCopied { reached: 0, retry_after_ms },
            Unavailable::OldStore { reason: "the old store replied CLUSTERDOWN".to_owned(), retry_after_ms },
            Unavailable::Undecided("no quorum".to_owned()),
        ];
        causes.into_iter().map(Error::from).chain([Refusal::AnswerForgotten.into()]).collect()
    }

    fn not_applied() -> [Error; 4] {
        let in_use = Unavailable::InUse { name: "eu".to_owned(), retry_after_ms: 500 };
        [Unavailable::DiskFull, Unavailable::Loading, Unavailable::POSTPONED, in_use].map(Error::from)
    }

    #[test]
    fn only_a_write_that_is_safe_to_repeat_keeps_a_code_that_clients_retry() {
        for error in in_doubt() {
            let (unsafe_write, safe_write) = (INCR.word(error.clone()), SET.word(error.clone()));
            assert_eq!((unsafe_write.code(), safe_write.code()), ("INDOUBT", error.code()));
            assert!(unsafe_write.0.ends_with(OUTCOME_UNKNOWN), "{unsafe_write:?}");
            assert!(
                !unsafe_write.0.contains("try again") && !unsafe_write.0.contains("CLUSTERDOWN"),
                "{unsafe_write:?}"
            );
            assert!(safe_write.0.ends_with(OUTCOME_UNKNOWN) || safe_write.code() == "NOREPLICAS", "{safe_write:?}");
            assert_eq!(INCR.word(error.clone().of_read()).0, error.0, "a script that failed before it wrote");
        }
    }

    #[test]
    fn a_refusal_keeps_its_code_unless_other_steps_were_applied() {
        let transaction = Semantics::of_transaction([READ, INCR].into_iter(), false);
        for error in not_applied() {
            assert_eq!(INCR.word(error.clone()).0, error.0);
            assert_eq!(READ.within(transaction).word(error.clone()).code(), "INDOUBT");
            assert_eq!(SET.within(SET).word(error.clone()).0, error.0);
        }
        assert_eq!(INCR.within(transaction).word(Refusal::WrongKind.into()).code(), "WRONGTYPE");
        assert_eq!(Semantics::of_transaction([SET].into_iter(), true), INCR);
    }

    #[test]
    fn no_failed_read_looks_like_a_miss() {
        let lasting = [Unavailable::Refused("no such encryption key".to_owned()).into(), crate::error::REPLY_TOO_LONG];
        for error in in_doubt().into_iter().chain(not_applied()).chain(lasting) {
            let worded = READ.word(error);
            assert!(worded.code() != "ERR" && !worded.0.contains(OUTCOME_UNKNOWN), "{worded:?}");
        }
    }
}

//! Runs the scripts that [`known`](crate::scripting::known) recognises as the operations that they are.

use super::expire::{self, Unit};
use crate::{
    call::Call,
    command_plan::{self, Plan, Planned, Tell, replying, tell_count, tell_ok_or_null, unexpected},
    drafting::{TOO_BUSY, until_written},
    error::{Error, NOT_INTEGER, SYNTAX},
    namespace_policy,
    scripting::known::Script,
    writer::Writer,
};
use sojourn_cluster::drafting::Attempt;
use sojourn_core::{Condition, Expiry, Key, Kind, Op, Outcome, Projection};

/// The position of `ARGV[1]` in a request with one key.
const FIRST: usize = 4;

/// Whether the operation does what the script would do with these arguments. Where it takes several steps, a transaction runs the
/// script instead, and so does the region that has the key.
pub fn fits(call: &Call<'_>, script: Script) -> bool {
    let takes_steps = matches!(script, Script::CompareExtend | Script::AcquireOrExtend | Script::IncrementPresent);
    let is_remote = || call.key(3).is_ok_and(|key| call.server.backend.hint(&key).is_some_and(|hint| !hint.is_local));
    let is_possible = !(takes_steps && (call.session.runs_steps || is_remote()));
    is_possible && call.args.is(2, "1") && call.args.len() >= FIRST + script.arguments()
}

/// Plans the operation of a script whose arguments [fit](fits).
///
/// # Errors
/// Those of the command that the script consists of.
pub fn run(call: &mut Call<'_>, script: Script) -> Planned {
    let value = call.args.at(FIRST);
    match script {
        Script::CompareDelete => write(call, Op::CompareDelete { value: value.into() }, tell_count),
        Script::CompareExpireMs => compare_expire(call, Unit::MILLISECONDS),
        Script::CompareExpireSeconds => compare_expire(call, Unit::SECONDS),
        Script::CompareExtend => extend(call),
        Script::AcquireMs => {
            let expiry = expire::positive(call, FIRST + 1, Unit::MILLISECONDS)?;
            write(call, acquire(call, expiry)?, tell_count)
        }
        Script::AddSeconds => {
            let expiry = expire::positive(call, FIRST + 1, Unit::SECONDS)?;
            write(call, acquire(call, expiry)?, tell_ok_or_null)
        }
        Script::AcquireOrExtend => acquire_or_extend(call),
        Script::Increment => write(call, Op::Increment { by: call.integer(FIRST)? }, tell_count),
        Script::IncrementPresent => increment_present(call),
    }
}

fn write(call: &Call<'_>, op: Op, tell: Tell) -> Planned {
    Ok(Plan::writes(vec![call.command(call.key(3)?, op)?], tell))
}

fn acquire(call: &Call<'_>, expiry: Expiry) -> Result<Op, Error> {
    let (value, owner) =
        namespace_policy::string_value(call.server, call.namespace()?, call.args.at(3), call.args.at(FIRST))?;
    Ok(Op::Set { value, expiry, condition: Condition::IfAbsent, get: false, owner })
}

fn compare_expire(call: &mut Call<'_>, unit: Unit) -> Planned {
    let value = call.args.at(FIRST).into();
    // Like Redis, this destroys the key if the new deadline is in the past.
    let expiry = unit.expiry(call.integer(FIRST + 1)?, call.server.backend.now_ms()).ok_or(NOT_INTEGER)?;
    write(call, Op::CompareExpire { value, expiry }, tell_count)
}

/// Reads the remaining time first. The write that sets the new deadline checks again that the key still has the
/// value.
fn extend(call: &mut Call<'_>) -> Planned {
    let (writer, key) = (Writer::new(call)?, call.key(3)?);
    let value: Box<[u8]> = call.args.at(FIRST).into();
    let more = u64::try_from(call.integer(FIRST + 1)?).map_err(|_| NOT_INTEGER)?;
    let replaces = call.args.get(FIRST + 2).is_some_and(|word| word != b"0");
    Ok(Plan::task(async move {
        let view = command_plan::of_kind(Kind::String, writer.read(&key, Projection::Whole).await?)?;
        let view = view.filter(|view| view.fields.get(b"") == Some(&value));
        let deadline = view.as_deref().and_then(expire::deadline);
        let extended = match deadline {
            // The key does not have the value, or has no deadline, so there is nothing to extend.
            None => Outcome::Count(0),
            Some(deadline) => {
                let left = deadline.saturating_sub(writer.server.backend.now_ms());
                let ms = if replaces { more } else { left.saturating_add(more) };
                let expiry = if ms > 0 { Expiry::After { ms } } else { Expiry::At { ms: 0 } };
                writer.write(&key, Op::CompareExpire { value, expiry }).await?
            }
        };
        let Outcome::Count(count) = extended else { return unexpected() };
        replying(move |reply| reply.integer(count))
    }))
}

fn acquire_or_extend(call: &mut Call<'_>) -> Planned {
    let (writer, key) = (Writer::new(call)?, call.key(3)?);
    let expiry = expire::positive(call, FIRST + 1, Unit::MILLISECONDS)?;
    let value: Box<[u8]> = call.args.at(FIRST).into();
    let acquire = if call.args.at(FIRST + 2) == b"yes" { Some(acquire(call, expiry)?) } else { None };
    Ok(Plan::task(async move {
        let acquired = match acquire {
            Some(op) => writer.write(&key, op).await? == Outcome::Done,
            None => false,
        };
        let held = acquired || writer.write(&key, Op::CompareExpire { value, expiry }).await? == Outcome::Count(1);
        replying(move |reply| if held { reply.ok() } else { reply.null() })
    }))
}

fn increment_present(call: &mut Call<'_>) -> Planned {
    let (writer, key) = (Writer::new(call)?, call.key(3)?);
    let by = call.integer(FIRST)?;
    Ok(Plan::task(async move {
        let sum = until_written(&writer.server, Some(&key), TOO_BUSY, || increment(&writer, &key, by)).await?;
        replying(move |reply| match sum {
            Some(sum) => reply.integer(sum),
            None => reply.null(),
        })
    }))
}

async fn increment(writer: &Writer, key: &Key, by: i64) -> Result<Attempt<Option<i64>>, Error> {
    let Some(view) = writer.read(key, Projection::Summary).await? else { return Ok(Attempt::Done(None)) };
    match writer.write_over(key, view.version, Op::Increment { by }).await? {
        None => Ok(Attempt::InVain),
        Some(Outcome::Count(sum)) => Ok(Attempt::Done(Some(sum))),
        Some(Outcome::Refused(refusal)) => Err(refusal.into()),
        Some(_) => Err(SYNTAX),
    }
}

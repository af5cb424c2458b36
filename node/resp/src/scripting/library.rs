//! The functions of the table `redis`, apart from those that need a running script, and how errors pass through Lua.
//!
//! The error of a command is raised as a [`ReplyError`], any other problem as Lua's own libraries do: as a text that
//! begins with the line of the script.

use super::known;
use crate::{
    commands as table,
    error::Error,
    reply::{Protocol, double_text},
};
use mlua::{Lua, MultiValue, Result, Table, Value};
use std::cell::Cell;

/// The error of a command that a script has called, with its code.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
struct ReplyError(String);

/// [`table::REDIS_VERSION`] as a number with a byte for each of its parts.
const VERSION_NUMBER: u32 = 0x0007_0400;

/// The library, with room for `call`, `pcall`, `log` and `setresp`.
pub fn redis(lua: &Lua) -> Result<Table> {
    let redis = lua.create_table()?;
    redis.raw_set("REDIS_VERSION", table::REDIS_VERSION)?;
    redis.raw_set("REDIS_VERSION_NUM", VERSION_NUMBER)?;
    for (number, name) in ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"].into_iter().enumerate() {
        redis.raw_set(name, number)?;
    }
    for (name, number) in [("REPL_NONE", 0), ("REPL_AOF", 1), ("REPL_SLAVE", 2), ("REPL_REPLICA", 2), ("REPL_ALL", 3)] {
        redis.raw_set(name, number)?;
    }
    redis.raw_set("sha1hex", lua.create_function(|_, words: MultiValue| sha1hex(&words))?)?;
    redis.raw_set("error_reply", lua.create_function(|lua, text: Value| error_reply(lua, &text))?)?;
    redis.raw_set("status_reply", lua.create_function(|lua, text: Value| status_reply(lua, text))?)?;
    redis.raw_set("acl_check_cmd", lua.create_function(|_, words: MultiValue| may_call(&words))?)?;
    // Effects are always what is replicated, and there is no debugger.
    redis.raw_set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    redis.raw_set("set_repl", lua.create_function(|_, _: MultiValue| Ok(()))?)?;
    redis.raw_set("breakpoint", lua.create_function(|_, ()| Ok(false))?)?;
    redis.raw_set("debug", lua.create_function(|_, _: MultiValue| Ok(()))?)?;
    Ok(redis)
}

fn sha1hex(words: &MultiValue) -> Result<String> {
    match words.iter().map(word).collect::<Option<Vec<_>>>().as_deref() {
        Some([text]) => Ok(known::sha(text)),
        _ => Err(reply_error(Error::new("ERR wrong number of arguments"))),
    }
}

fn error_reply(lua: &Lua, text: &Value) -> Result<Table> {
    let Some(text) = word(text) else { return wrong_text(lua) };
    let text = String::from_utf8_lossy(&text);
    let text = text.strip_prefix('-').unwrap_or(&text);
    // A text without a blank is no code with a message.
    error_table(lua, &if text.contains(' ') { text.to_owned() } else { format!("ERR {text}") })
}

fn status_reply(lua: &Lua, text: Value) -> Result<Table> {
    if word(&text).is_none() {
        return wrong_text(lua);
    }
    lua.create_table_from([("ok", text)])
}

fn wrong_text(lua: &Lua) -> Result<Table> {
    error_table(lua, "ERR wrong number or type of arguments")
}

/// `redis.log`. What a script says may be made of sessions, so it is left out if these stay in their area.
pub fn log(words: &MultiValue, stays: bool) -> Result<()> {
    let mut words = words.iter();
    let (Some(level), true) = (words.next(), words.len() > 0) else {
        return Err(reply_error(Error::new("ERR redis.log() requires two arguments or more.")));
    };
    match level.as_integer() {
        None => Err(reply_error(Error::new("ERR First argument must be a number (log level)."))),
        Some(0..=3) if stays => Ok(()),
        Some(0..=3) => {
            let text: Vec<Vec<u8>> = words.filter_map(word).collect();
            tracing::debug!(text = %String::from_utf8_lossy(&text.join(&b' ')), "script log message");
            Ok(())
        }
        Some(_) => Err(reply_error(Error::new("ERR Invalid log level."))),
    }
}

fn may_call(words: &MultiValue) -> Result<bool> {
    let name = words.iter().next().and_then(word).unwrap_or_default();
    let unknown = || reply_error(Error::new("ERR Invalid command passed to redis.acl_check_cmd()"));
    table::find(&name).map(|_| true).ok_or_else(unknown)
}

/// `redis.setresp`: which protocol the replies to a script's commands are converted from.
pub fn set_protocol(protocol: &Cell<Protocol>, version: &MultiValue) -> Result<()> {
    protocol.set(match version.iter().map(Value::as_integer).collect::<Vec<_>>()[..] {
        [Some(2)] => Protocol::Resp2,
        [Some(3)] => Protocol::Resp3,
        [_] => return Err(reply_error(Error::new("ERR RESP version must be 2 or 3."))),
        _ => return Err(reply_error(Error::new("ERR redis.setresp() requires one argument."))),
    });
    Ok(())
}

/// The words of a command that a script calls.
pub fn words(words: &MultiValue) -> Result<Vec<Vec<u8>>> {
    if words.is_empty() {
        return Err(reply_error(Error::new("ERR Please specify at least one argument for this redis lib call")));
    }
    let wrong = || reply_error(Error::new("ERR Lua redis lib command arguments must be strings or integers"));
    words.iter().map(word).collect::<Option<_>>().ok_or_else(wrong)
}

/// A string, or a number as Redis writes it.
fn word(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Integer(number) => Some(number.to_string().into_bytes()),
        Value::Number(number) => Some(double_text(*number).into_bytes()),
        _ => None,
    }
}

/// Raises the error of a command.
pub fn reply_error(error: Error) -> mlua::Error {
    mlua::Error::external(ReplyError(error.0.into_owned()))
}

/// Raises a problem with the arguments of a library's function.
pub fn problem(lua: &Lua, text: &str) -> mlua::Error {
    let place =
        lua.inspect_stack(1, |caller| Some(format!("{}:{}: ", caller.source().short_src?, caller.current_line()?)));
    mlua::Error::RuntimeError(format!("{}{text}", place.flatten().unwrap_or_default()))
}

/// Raises that an argument of a library's function is missing or of another kind. Its first argument is number 0.
pub fn bad_argument(lua: &Lua, words: &MultiValue, at: usize, function: &str, expected: &str) -> mlua::Error {
    let found = match words.get(at) {
        Some(Value::Integer(_)) => "number",
        Some(other) => other.type_name(),
        None => "no value",
    };
    problem(lua, &format!("bad argument #{} to '{function}' ({expected} expected, got {found})", at + 1))
}

/// An error as `redis.pcall` returns it.
pub fn error_table(lua: &Lua, text: &str) -> Result<Table> {
    lua.create_table_from([("err", text)])
}

/// Whether a library's function has found no memory. What else raises this error asks nobody what to make of it.
pub fn is_out_of_memory(problem: &Value) -> bool {
    matches!(problem, Value::Error(error) if matches!(innermost(error), mlua::Error::MemoryError(_)))
}

/// An error without the functions that have passed it on.
fn innermost(error: &mlua::Error) -> &mlua::Error {
    if let mlua::Error::CallbackError { cause, .. } = error { innermost(cause) } else { error }
}

/// What went wrong, and whether that is the error of a command.
fn cause(error: &mlua::Error) -> (String, bool) {
    match innermost(error) {
        mlua::Error::RuntimeError(text) => (text.clone(), false),
        other => match other.downcast_ref::<ReplyError>() {
            Some(ReplyError(text)) => (text.clone(), true),
            None => (other.to_string(), false),
        },
    }
}

/// The text of an error for a client.
pub fn text_of(error: &mlua::Error) -> String {
    match cause(error) {
        (text, true) => text,
        (text, false) => format!("ERR {text}"),
    }
}

/// The same for anything that a script may raise.
pub fn final_text(problem: &Value) -> String {
    match problem {
        Value::Error(error) => text_of(error),
        Value::Table(table) => match table.raw_get("err") {
            Ok(Value::String(text)) => text.to_string_lossy(),
            _ => "ERR unknown error".to_owned(),
        },
        other => format!("ERR {}", String::from_utf8_lossy(word(other).as_deref().unwrap_or(b"unknown error"))),
    }
}

/// What `pcall` returns for a problem: the text, also if it came as a table.
pub fn caught(lua: &Lua, problem: &Value) -> Result<Value> {
    match problem {
        Value::Error(error) => lua.create_string(cause(error).0).map(Value::String),
        Value::Table(table) => match table.raw_get("err")? {
            text @ Value::String(_) => Ok(text),
            _ => Ok(problem.clone()),
        },
        other => Ok(other.clone()),
    }
}

/// What handlers of `xpcall` get for a problem: a table if a command has failed.
pub fn explained(lua: &Lua, problem: &Value) -> Result<Value> {
    let Value::Error(error) = problem else { return Ok(problem.clone()) };
    match cause(error) {
        (text, true) => error_table(lua, &text).map(Value::Table),
        (text, false) => lua.create_string(text).map(Value::String),
    }
}

/// The line that runs in the innermost function of a chunk.
pub fn line_of(lua: &Lua, chunk: &str) -> Option<usize> {
    let line_at = |level| {
        lua.inspect_stack(level, |frame| {
            frame.current_line().filter(|_| frame.source().short_src.as_deref() == Some(chunk))
        })
    };
    (1..).map_while(line_at).flatten().next()
}

/// A number in an argument, which may come as text.
pub fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        Value::String(text) => std::str::from_utf8(&text.as_bytes()).ok()?.trim().parse().ok(),
        _ => None,
    }
}

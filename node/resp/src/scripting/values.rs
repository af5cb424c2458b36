//! Converts replies to Lua values and results of scripts to replies, by the rules of Redis.

use crate::{
    error::{self, Error},
    reply::{Protocol, REPLY_BYTES_MAX, Reply},
};
use mlua::{Lua, Result, Table, Value};
use std::str::FromStr;

/// How deeply a result may be nested.
const DEPTH_MAX: usize = 128;

/// The value for one encoded reply.
pub fn from_reply(lua: &Lua, encoded: &[u8]) -> Result<Value> {
    Replies { lua, rest: encoded }.value()
}

/// Encoded replies, one behind the other. They are ours, so they are whole.
struct Replies<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
}

impl<'a> Replies<'a> {
    fn value(&mut self) -> Result<Value> {
        let (lua, (kind, line)) = (self.lua, self.line());
        let named = |name: &str, value: Value| lua.create_table_from([(name, value)]).map(Value::Table);
        match kind {
            b'+' => named("ok", self.text(line)?),
            b'-' => named("err", self.text(line)?),
            b':' => Ok(Value::Integer(number(line))),
            b',' => named("double", Value::Number(number(line))),
            b'$' | b'*' if line == b"-1" => Ok(Value::Boolean(false)),
            b'$' => {
                let bytes = self.take(number(line));
                self.text(bytes)
            }
            b'=' => {
                let (format, text) = self.take(number(line)).split_at_checked(4).unwrap_or_default();
                let parts =
                    [("format", self.text(format.strip_suffix(b":").unwrap_or(format))?), ("string", self.text(text)?)];
                named("verbatim_string", Value::Table(lua.create_table_from(parts)?))
            }
            b'*' => {
                let items = lua.create_table()?;
                for at in 1..=number::<u64>(line) {
                    items.raw_set(at, self.value()?)?;
                }
                Ok(Value::Table(items))
            }
            b'%' | b'~' => {
                let (contents, is_map) = (lua.create_table()?, kind == b'%');
                for _ in 0..number::<u64>(line) {
                    let key = self.value()?;
                    contents.raw_set(key, if is_map { self.value()? } else { Value::Boolean(true) })?;
                }
                named(if is_map { "map" } else { "set" }, Value::Table(contents))
            }
            _null => Ok(Value::Nil),
        }
    }

    fn text(&self, bytes: &[u8]) -> Result<Value> {
        self.lua.create_string(bytes).map(Value::String)
    }

    /// The kind of the next reply, and what else its first line says.
    fn line(&mut self) -> (u8, &'a [u8]) {
        let length = self.rest.iter().position(|byte| *byte == b'\r').unwrap_or(self.rest.len());
        match self.take(length).split_first() {
            Some((kind, line)) => (*kind, line),
            None => (b'_', &[]),
        }
    }

    /// The next `length` bytes; the line break behind them is skipped.
    fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at_checked(length).unwrap_or_default();
        self.rest = rest.get(2..).unwrap_or_default();
        taken
    }
}

fn number<T: FromStr + Default>(line: &[u8]) -> T {
    std::str::from_utf8(line).ok().and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// The reply for the result of a script.
///
/// # Errors
/// The result is nested too deeply or too large.
pub fn to_reply(result: &Value, client: Protocol, script: Protocol) -> std::result::Result<Reply, Error> {
    let mut results = Results { reply: Reply::new(client), script };
    results.write(result, 0)?;
    Ok(results.reply)
}

struct Results {
    reply: Reply,
    /// The protocol that the script has chosen for itself.
    script: Protocol,
}

impl Results {
    fn write(&mut self, value: &Value, depth: usize) -> std::result::Result<(), Error> {
        if depth > DEPTH_MAX {
            return Err(Error::new("ERR reached lua stack limit"));
        }
        match value {
            Value::String(text) => self.reply.bulk(&text.as_bytes()),
            Value::Integer(number) => self.reply.integer(*number),
            Value::Number(number) => self.reply.integer(whole(*number)),
            Value::Boolean(value) if self.script == Protocol::Resp3 => self.reply.boolean(*value),
            Value::Boolean(true) => self.reply.integer(1),
            Value::Table(table) => self.write_table(table, depth + 1)?,
            _nothing => self.reply.null(),
        }
        if self.reply.len() > REPLY_BYTES_MAX { Err(error::REPLY_TOO_LONG) } else { Ok(()) }
    }

    fn write_table(&mut self, table: &Table, depth: usize) -> std::result::Result<(), Error> {
        let field = |name: &str| table.raw_get::<Value>(name).unwrap_or(Value::Nil);
        if let Value::String(text) = field("err") {
            self.reply.error(&text.to_string_lossy());
        } else if let Value::String(text) = field("ok") {
            self.reply.simple(&text.to_string_lossy().replace(['\r', '\n'], " "));
        } else if let Some(double) =
            field("double").as_number().or(field("double").as_integer().map(|whole| whole as f64))
        {
            self.reply.double(double);
        } else if let Value::Table(map) = field("map") {
            let pairs = pairs(&map);
            self.reply.map(pairs.len());
            for (key, value) in &pairs {
                self.write(key, depth)?;
                self.write(value, depth)?;
            }
        } else if let Value::Table(set) = field("set") {
            let members = pairs(&set);
            self.reply.set(members.len());
            for (member, _) in &members {
                self.write(member, depth)?;
            }
        } else if let Value::String(digits) = field("big_number") {
            self.reply.big_number(&digits.to_string_lossy());
        } else if let Value::Table(verbatim) = field("verbatim_string") {
            let part = |name: &str| verbatim.raw_get::<mlua::LuaString>(name).map(|text| text.as_bytes().to_vec());
            match (part("format"), part("string")) {
                (Ok(format), Ok(text)) => self.reply.verbatim_of(&format, &text),
                _ => self.reply.array(0),
            }
        } else {
            // An array ends at its first nil.
            let item = |at: usize| table.raw_get::<Value>(at).ok().filter(|item| !item.is_nil());
            let items: Vec<Value> = (1..).map_while(item).collect();
            self.reply.array(items.len());
            for item in &items {
                self.write(item, depth)?;
            }
        }
        Ok(())
    }
}

fn pairs(table: &Table) -> Vec<(Value, Value)> {
    table.pairs().filter_map(Result::ok).collect()
}

/// A number without its fraction. What no integer holds becomes the lowest one, as in Redis.
fn whole(number: f64) -> i64 {
    const BOUND: f64 = 9_223_372_036_854_775_808.0;
    if (-BOUND..BOUND).contains(&number) { number as i64 } else { i64::MIN }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn there_and_back(encoded: &str, protocol: Protocol) -> String {
        let lua = Lua::new();
        let value = from_reply(&lua, encoded.as_bytes()).unwrap();
        let reply = to_reply(&value, protocol, protocol).unwrap();
        String::from_utf8(reply.as_bytes().to_vec()).unwrap()
    }

    #[test]
    fn replies_survive_a_script() {
        for encoded in ["+OK\r\n", "-ERR no\r\n", ":-7\r\n", "$4\r\na\r\nb\r\n", "*3\r\n:1\r\n*1\r\n$0\r\n\r\n+a\r\n"] {
            assert_eq!(there_and_back(encoded, Protocol::Resp2), encoded);
        }
        for encoded in [",1.5\r\n", "%1\r\n$1\r\na\r\n:1\r\n", "~1\r\n$1\r\na\r\n", "=5\r\ntxt:a\r\n", "_\r\n"] {
            assert_eq!(there_and_back(encoded, Protocol::Resp3), encoded);
        }
        assert_eq!(there_and_back("*2\r\n$-1\r\n:1\r\n", Protocol::Resp2), "*2\r\n$-1\r\n:1\r\n");
    }

    #[test]
    fn numbers_lose_their_fractions() {
        for (number, integer) in
            [(3.99, 3), (-3.99, -3), (1e300, i64::MIN), (f64::NAN, i64::MIN), (1e18, 10_i64.pow(18))]
        {
            assert_eq!(whole(number), integer);
        }
    }
}

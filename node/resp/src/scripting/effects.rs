//! Tells from a script's text what it may do, before it runs.

use crate::{batch::Class, command_table::flag, commands};

/// The commands by which scripts release locks or signal others.
const RELEASING: [&str; 15] = [
    "del", "unlink", "getdel", "rename", "renamenx", "hdel", "srem", "zrem", "lrem", "lpop", "rpop", "spop", "zpopmin",
    "zpopmax", "publish",
];

/// The class of a script by the commands that it calls. If it uses `redis` in any but the usual ways, it may do anything.
pub fn class_of(lua: &[u8]) -> Class {
    let text = String::from_utf8_lossy(lua).to_ascii_lowercase();
    let mut class = Class::Read;
    for (at, _) in
        text.match_indices("call").filter(|(at, _)| text[..*at].trim_end_matches('p').ends_with(['.', '\'', '"']))
    {
        match first_argument(&text[at + "call".len()..]).and_then(|name| commands::find(name.as_bytes())) {
            Some(spec) if RELEASING.contains(&spec.name) => return Class::Release,
            Some(spec) if spec.name.contains("expire") && ends_with_zero(&text[at..]) => return Class::Release,
            Some(spec) if spec.has(flag::WRITE) => class = Class::Script,
            Some(_) => {}
            None => return Class::Release,
        }
    }
    class
}

/// Whether the last argument of a call is a number that is not positive.
fn ends_with_zero(call: &str) -> bool {
    let last = call.split(')').next().and_then(|arguments| arguments.rsplit(',').next()).unwrap_or_default();
    last.trim().trim_matches(['\'', '"']).parse::<i64>().is_ok_and(|number| number <= 0)
}

/// The first argument of a call, if it is a string literal and nothing more.
fn first_argument(call: &str) -> Option<&str> {
    let (name, rest) =
        call.trim_start().strip_prefix('(')?.trim_start().strip_prefix(['\'', '"'])?.split_once(['\'', '"'])?;
    rest.trim_start().starts_with([',', ')']).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_classified_by_what_they_call() {
        for (lua, class) in [
            ("-- called often\nreturn redis.call('get', KEYS[1])", Class::Read),
            ("local n = redis.call ( \"INCR\", KEYS[1]) redis.pcall('pexpire', KEYS[1], 9) return n", Class::Script),
            ("if redis.call('get', KEYS[1]) then redis.pcall('DEL', KEYS[1]) end", Class::Release),
            ("return redis.call('pexpire', KEYS[1], 0)", Class::Release),
            ("return redis.call(ARGV[1], KEYS[1])", Class::Release),
            ("return redis.call('get' .. 'del', KEYS[1])", Class::Release),
            ("local run = redis.call return run('get', KEYS[1])", Class::Release),
            ("return redis['call']('get', KEYS[1])", Class::Release),
        ] {
            assert_eq!(class_of(lua.as_bytes()), class, "{lua}");
        }
    }
}

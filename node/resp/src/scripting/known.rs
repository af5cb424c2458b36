//! Recognises the Lua scripts that session clients send with most requests, so that they cost no more than a command.
//!
//! The locks and conditional increments of the usual clients come down to a handful of scripts, which differ only in
//! whitespace, quotes and capitals. They are compared after removing these differences.
//! Sources: the Redis documentation of distributed locks, redis-py `lock.py`, node-redlock 5, redlock-rb, Laravel
//! `RedisStore` and `LuaScripts`, phpredis `redis_session.c`, django-redis.

use sha1::{Digest, Sha1};
use std::{collections::HashMap, sync::LazyLock};

/// What a known script does with its only key. `ARGV[1]` is the value to compare or to set, or the increment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Script {
    /// Destroys the key if it has the value. Replies 1 or 0.
    CompareDelete,
    /// Sets the deadline to `ARGV[2]` ms from now if the key has the value. Replies 1 or 0.
    CompareExpireMs,
    /// The same with `ARGV[2]` in seconds.
    CompareExpireSeconds,
    /// If the key has the value, extends its remaining time by `ARGV[2]` ms, or sets it to that if `ARGV[3]` is given
    /// and not `0`. Replies 1 or 0.
    CompareExtend,
    /// Sets the value for `ARGV[2]` ms if the key does not exist. Replies 1 or 0.
    AcquireMs,
    /// Sets the value for `ARGV[2]` seconds if the key does not exist. Replies `OK` or nil.
    AddSeconds,
    /// Sets the value for `ARGV[2]` ms if the key has it already, or if the key does not exist and `ARGV[3]` is
    /// `yes`. Replies `OK` or nil.
    AcquireOrExtend,
    /// Adds `ARGV[1]` to the key's integer if the key exists. Replies nil otherwise.
    IncrementPresent,
    /// Adds `ARGV[1]` to the integer.
    Increment,
}

impl Script {
    /// How many arguments the script needs after the key.
    pub fn arguments(self) -> usize {
        match self {
            Self::CompareDelete | Self::IncrementPresent | Self::Increment => 1,
            Self::CompareExpireMs
            | Self::CompareExpireSeconds
            | Self::CompareExtend
            | Self::AcquireMs
            | Self::AddSeconds => 2,
            Self::AcquireOrExtend => 3,
        }
    }
}

/// The texts of each script.
const KNOWN: [(Script, &[&str]); 9] = [
    (Script::CompareDelete, COMPARE_DELETE),
    (Script::CompareExpireMs, COMPARE_EXPIRE_MS),
    (Script::CompareExpireSeconds, COMPARE_EXPIRE_SECONDS),
    (Script::CompareExtend, COMPARE_EXTEND),
    (Script::AcquireMs, ACQUIRE_MS),
    (Script::AddSeconds, &["return redis.call('exists',KEYS[1])<1 and redis.call('setex',KEYS[1],ARGV[2],ARGV[1])"]),
    (Script::AcquireOrExtend, ACQUIRE_OR_EXTEND),
    (Script::IncrementPresent, INCREMENT_PRESENT),
    (Script::Increment, &["return redis.call('INCRBY', KEYS[1], ARGV[1])"]),
];

const COMPARE_DELETE: &[&str] = &[
    // This text has the SHA-1 b70c2384248f88e6b75b9f89241a180f856ad852, so it must stay byte for byte.
    "if redis.call(\"get\",KEYS[1]) == ARGV[1] then return redis.call(\"del\",KEYS[1]) else return 0 end",
    "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('del',KEYS[1]) end return 0",
    "if redis.call('get',KEYS[1]) == ARGV[1] then redis.call('del',KEYS[1]) return 1 else return 0 end",
    "if redis.call('get',KEYS[1]) == ARGV[1] then redis.call('del',KEYS[1]) return 1 end return 0",
    "if ARGV[1] == redis.call('get',KEYS[1]) then return redis.call('del',KEYS[1]) else return 0 end",
    "if ARGV[1] == redis.call('get',KEYS[1]) then return redis.call('del',KEYS[1]) end return 0",
    "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('unlink',KEYS[1]) else return 0 end",
    "local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end \
     redis.call('del', KEYS[1]) return 1",
    "local count = 0 for i, key in ipairs(KEYS) do if redis.call('get', key) == ARGV[1] then redis.pcall('del', key) \
     count = count + 1 end end return count",
];

const COMPARE_EXPIRE_MS: &[&str] = &[
    "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('pexpire',KEYS[1],ARGV[2]) else return 0 end",
    "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('pexpire',KEYS[1],ARGV[2]) end return 0",
    "if ARGV[1] == redis.call('get',KEYS[1]) then return redis.call('pexpire',KEYS[1],ARGV[2]) else return 0 end",
    "local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end \
     redis.call('pexpire', KEYS[1], ARGV[2]) return 1",
    "for i, key in ipairs(KEYS) do if redis.call('get', key) ~= ARGV[1] then return 0 end end \
     for i, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'PX', ARGV[2]) end return #KEYS",
];

const COMPARE_EXPIRE_SECONDS: &[&str] = &[
    "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('expire',KEYS[1],ARGV[2]) else return 0 end",
    "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('expire',KEYS[1],ARGV[2]) end return 0",
    "if ARGV[1] == redis.call('get',KEYS[1]) then return redis.call('expire',KEYS[1],ARGV[2]) else return 0 end",
];

const COMPARE_EXTEND: &[&str] = &[
    "local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end \
     local expiration = redis.call('pttl', KEYS[1]) if not expiration then expiration = 0 end \
     if expiration < 0 then return 0 end local newttl = ARGV[2] if ARGV[3] == '0' then newttl = ARGV[2] + expiration end \
     redis.call('pexpire', KEYS[1], newttl) return 1",
    "local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end \
     local expiration = redis.call('pttl', KEYS[1]) if not expiration then expiration = 0 end \
     if expiration < 0 then return 0 end redis.call('pexpire', KEYS[1], expiration + ARGV[2]) return 1",
];

const ACQUIRE_MS: &[&str] = &[
    "for i, key in ipairs(KEYS) do if redis.call('exists', key) == 1 then return 0 end end \
     for i, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'PX', ARGV[2]) end return #KEYS",
    "if redis.call('setnx', KEYS[1], ARGV[1]) == 1 then redis.call('pexpire', KEYS[1], ARGV[2]) return 1 else return 0 end",
    "if redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return 1 else return 0 end",
];

const ACQUIRE_OR_EXTEND: &[&str] =
    &["if (redis.call('exists', KEYS[1]) == 0 and ARGV[3] == 'yes') or redis.call('get', KEYS[1]) == ARGV[1] then \
     return redis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2]) end"];

const INCREMENT_PRESENT: &[&str] = &[
    "local exists = redis.call('EXISTS', KEYS[1]) if (exists == 1) then return redis.call('INCRBY', KEYS[1], ARGV[1]) \
     else return false end",
    "if redis.call('exists', KEYS[1]) == 1 then return redis.call('incrby', KEYS[1], ARGV[1]) else return false end",
];

fn all() -> impl Iterator<Item = (Script, &'static str)> {
    KNOWN.into_iter().flat_map(|(script, texts)| texts.iter().map(move |text| (script, *text)))
}

static BY_TEXT: LazyLock<HashMap<Vec<u8>, Script>> =
    LazyLock::new(|| all().map(|(script, text)| (normal(text.as_bytes()), script)).collect());

static BY_SHA: LazyLock<HashMap<String, &str>> =
    LazyLock::new(|| all().map(|(_, text)| (sha(text.as_bytes()), text)).collect());

/// Recognises a script by its text.
pub fn of_text(text: &[u8]) -> Option<Script> {
    BY_TEXT.get(&normal(text)).copied()
}

/// The text with this SHA-1, if it is one in the table.
pub fn text(sha: &str) -> Option<&'static str> {
    BY_SHA.get(sha).copied()
}

/// The SHA-1 of a text in hexadecimal, as in `EVALSHA`.
pub fn sha(text: &[u8]) -> String {
    hex::encode(Sha1::digest(text))
}

/// Normalises a script: removes comments, whitespace and semicolons, unifies quotes, turns strings into lower case,
/// and replaces `pcall` by `call`.
fn normal(text: &[u8]) -> Vec<u8> {
    let mut normal = Vec::with_capacity(text.len());
    let mut rest = text;
    while let [byte, ..] = rest {
        let taken = match byte {
            b'-' if rest.starts_with(b"--") => comment_length(rest),
            b'"' | b'\'' => {
                let length = rest[1..].iter().position(|other| other == byte).unwrap_or(rest.len() - 1);
                normal.push(b'"');
                normal.extend(rest[1..=length].to_ascii_lowercase());
                normal.extend_from_slice(b"\" ");
                length + 2
            }
            b';' => 1,
            blank if blank.is_ascii_whitespace() => 1,
            word if is_word(*word) => {
                let length = rest.iter().take_while(|byte| is_word(**byte)).count();
                let word = &rest[..length];
                normal.extend_from_slice(if word == b"pcall" { b"call" } else { word });
                normal.push(b' ');
                length
            }
            symbol => {
                normal.extend_from_slice(&[*symbol, b' ']);
                1
            }
        };
        rest = rest.get(taken..).unwrap_or_default();
    }
    normal
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

fn comment_length(text: &[u8]) -> usize {
    let end: &[u8] = if text.starts_with(b"--[[") { b"]]" } else { b"\n" };
    text.windows(end.len()).position(|window| window == end).map_or(text.len(), |at| at + end.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_sha_that_clients_send_is_known() {
        let text = text("b70c2384248f88e6b75b9f89241a180f856ad852").unwrap();
        assert_eq!(of_text(text.as_bytes()), Some(Script::CompareDelete));
    }

    #[test]
    fn every_known_text_is_itself() {
        for (script, text) in all() {
            assert_eq!(of_text(text.as_bytes()), Some(script));
        }
        assert_eq!(BY_TEXT.len(), all().count(), "two texts are the same but for what does not matter");
    }

    #[test]
    fn spelling_does_not_matter() {
        let text = "\n-- unlock; it's ours\nif redis.call('GET', KEYS[1]) == ARGV[1] then\n\treturn redis.call(\"DEL\",KEYS[1]);\n\
                    else --[[ not\nours ]] return 0\nend\n";
        assert_eq!(of_text(text.as_bytes()), Some(Script::CompareDelete));
    }

    #[test]
    fn meaning_does() {
        for text in [
            "",
            "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('del',KEYS[2]) else return 0 end",
            "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('del',KEYS[1]) else return 1 end",
            "return redis.call('INCRBY', KEYS[1], ARGV[1]) + 1",
        ] {
            assert_eq!(of_text(text.as_bytes()), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(text in proptest::collection::vec(prop_oneof![
            Just(b'"'), Just(b'\''), Just(b'-'), Just(b'['), Just(b']'), any::<u8>()], 0..60)) {
            normal(&text);
        }
    }
}

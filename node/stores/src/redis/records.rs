//! Reads and writes keys with their lifetimes, in the ways that a server of its version understands.

use super::connect::Server;
use crate::StoredSession;
use futures::future::try_join_all;
use redis::{Cmd, FromRedisValue, Pipeline, RedisResult, Value, from_redis_value};
use sojourn_core::{
    Fields, Kind, Stamp,
    state::{decode_score, encode_score, list_of},
};

/// The most elements in one command: another Sojourn takes no more.
const ELEMENTS_AT_ONCE: usize = 1_000;

/// What a key holds.
pub(super) enum Stored {
    /// There is none.
    Nothing,
    /// Contents of the kind that was asked for, and their end.
    Contents(Fields, Option<Stamp>),
    /// Something of another kind.
    OtherKind,
}

/// Reads keys that should be of one kind: in one go, or from all nodes of a cluster at once.
pub(super) async fn read<K: AsRef<[u8]>>(server: &Server, keys: &[K], kind: Kind) -> RedisResult<Vec<Stored>> {
    let at_once = if server.is_cluster() { 1 } else { keys.len().max(1) };
    let parts = try_join_all(keys.chunks(at_once).map(|keys| read_part(server.clone(), keys, kind))).await?;
    Ok(parts.into_iter().flatten().collect())
}

async fn read_part<K: AsRef<[u8]>>(mut server: Server, keys: &[K], kind: Kind) -> RedisResult<Vec<Stored>> {
    let (contents, arguments): (&str, &[&str]) = match kind {
        Kind::String => ("GET", &[]),
        Kind::Hash => ("HGETALL", &[]),
        Kind::List => ("LRANGE", &["0", "-1"]),
        Kind::Set => ("SMEMBERS", &[]),
        Kind::SortedSet => ("ZRANGE", &["0", "-1", "WITHSCORES"]),
    };
    // Before Redis 7 there are only the remaining times, which count from the server's clock.
    let tells_ends = server.version >= (7, 0);
    let lifetime = if tells_ends { "PEXPIRETIME" } else { "PTTL" };
    let mut pipeline = Pipeline::with_capacity(2 * keys.len() + 1);
    for key in keys {
        pipeline.cmd(contents).arg(key.as_ref()).arg(arguments).cmd(lifetime).arg(key.as_ref());
    }
    if !tells_ends {
        pipeline.cmd("TIME");
    }
    let mut answers: Vec<Value> = pipeline.ignore_errors().query_async(&mut server.connection).await?;
    let now_ms = if tells_ends { 0 } else { milliseconds(answers.pop().unwrap_or_default())? };
    let mut answers = answers.into_iter();
    let mut next = || answers.next().unwrap_or_default();
    keys.iter().map(|_| stored(kind, next(), next(), now_ms)).collect()
}

/// The answer to `TIME`: seconds and microseconds.
fn milliseconds(time: Value) -> RedisResult<Stamp> {
    let (seconds, microseconds): (Stamp, Stamp) = from_redis_value(time.extract_error()?)?;
    Ok(seconds * 1_000 + microseconds / 1_000)
}

/// A lifetime of −1 is endless; −2 says that there is no key.
fn stored(kind: Kind, contents: Value, lifetime: Value, now_ms: Stamp) -> RedisResult<Stored> {
    // Not every user may read lists and sets, and some that speak the protocol have none. Sessions move all the same.
    let is_rare = !matches!(kind, Kind::String | Kind::Hash);
    let is_other = |code: &str| code == "WRONGTYPE" || is_rare && ["ERR", "NOPERM"].contains(&code);
    if matches!(&contents, Value::ServerError(error) if is_other(error.code())) {
        return Ok(Stored::OtherKind);
    }
    let contents = contents.extract_error()?;
    let fields = match kind {
        Kind::Hash => {
            let pairs: Vec<(Vec<u8>, Vec<u8>)> = from_redis_value(contents)?;
            Fields::from_pairs(pairs.into_iter().map(|(name, value)| (name.into(), value.into())))
        }
        Kind::List => {
            let elements: Vec<Vec<u8>> = from_redis_value(contents)?;
            list_of(elements.iter().map(Vec::as_slice))
        }
        Kind::Set => {
            let members: Vec<Vec<u8>> = from_redis_value(contents)?;
            Fields::from_pairs(members.into_iter().map(|member| (member.into(), Box::default())))
        }
        Kind::SortedSet => {
            let members: Vec<(Vec<u8>, f64)> = from_redis_value(contents)?;
            Fields::from_pairs(members.into_iter().map(|(member, score)| (member.into(), encode_score(score))))
        }
        Kind::String => {
            Option::<Vec<u8>>::from_redis_value(contents)?.map_or_else(Fields::new, |value| Fields::value(value.into()))
        }
    };
    let lifetime: i64 = from_redis_value(lifetime.extract_error()?)?;
    Ok(match Stamp::try_from(lifetime) {
        _ if fields.is_empty() || lifetime == -2 => Stored::Nothing,
        Ok(lifetime) => Stored::Contents(fields, Some(now_ms + lifetime)),
        Err(_) => Stored::Contents(fields, None),
    })
}

/// Replaces a key by a string.
pub(super) async fn write_string(
    mut server: Server,
    key: &[u8],
    value: &[u8],
    deadline: Option<Stamp>,
) -> RedisResult<()> {
    let mut set = redis::cmd("SET");
    set.arg(key).arg(value);
    match deadline {
        Some(deadline) if server.version >= (6, 2) => set.arg("PXAT").arg(deadline.max(1)),
        Some(_) => return write_together(server, key, &[set], deadline).await,
        None => &mut set,
    };
    server.ask(&set).await
}

/// Replaces a key by a hash, a list or a set, of which nobody sees a part.
pub(super) async fn write_members(server: Server, key: &[u8], session: &StoredSession) -> RedisResult<()> {
    let members: Vec<(&[u8], &[u8])> = session.fields.iter().collect();
    let mut commands = vec![redis::cmd("DEL").arg(key).take()];
    for part in members.chunks(ELEMENTS_AT_ONCE) {
        let (names, values): (Vec<&[u8]>, Vec<&[u8]>) = part.iter().copied().unzip();
        commands.push(match session.kind {
            Kind::String | Kind::Hash => redis::cmd("HSET").arg(key).arg(part).take(),
            Kind::List => redis::cmd("RPUSH").arg(key).arg(values).take(),
            Kind::Set => redis::cmd("SADD").arg(key).arg(names).take(),
            Kind::SortedSet => {
                let scored: Vec<_> = values.into_iter().map(decode_score).zip(names).collect();
                redis::cmd("ZADD").arg(key).arg(scored).take()
            }
        });
    }
    write_together(server, key, &commands, session.deadline).await
}

async fn write_together(mut server: Server, key: &[u8], commands: &[Cmd], deadline: Option<Stamp>) -> RedisResult<()> {
    let mut transaction = redis::pipe();
    transaction.atomic();
    for command in commands {
        transaction.add_command(command.clone());
    }
    if let Some(deadline) = deadline {
        transaction.cmd("PEXPIREAT").arg(key).arg(deadline);
    }
    transaction.exec_async(&mut server.connection).await
}

/// Moves the end of a key; whether there is one.
pub(super) async fn touch(mut server: Server, key: &[u8], deadline: Option<Stamp>) -> RedisResult<bool> {
    if let Some(deadline) = deadline {
        return server.ask(redis::cmd("PEXPIREAT").arg(key).arg(deadline)).await;
    }
    // PERSIST does not tell a key without an end from none.
    let mut persist = redis::pipe();
    persist.cmd("PERSIST").arg(key).ignore().cmd("EXISTS").arg(key);
    let (exists,) = persist.query_async(&mut server.connection).await?;
    Ok(exists)
}

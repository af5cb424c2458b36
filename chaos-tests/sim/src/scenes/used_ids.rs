//! Sessions are destroyed whose ids may be used only once, because Sojourn minted them or because their namespace says so. Then clients
//! of Redis write to these ids in every way that there is.

use super::{Player, once, redis::Redis};
use crate::asking::nameless;
use rand::{RngExt, seq::IndexedRandom};
use redis::Value as Reply;
use sojourn_cluster::backend::Backend;
use sojourn_core::{
    Command, Expiry, Fields, Key, Kind, NamespaceId, Op, Outcome, Slot, ids::SLOTS, minted_ids::Minted,
    region::DEFAULT_NAMESPACE,
};

/// How many ids are used up in a run.
const IDS: u64 = 24;

/// Ways that are tried with each of them.
const WAYS: usize = 4;

/// What `redlock` and others send to take a lock.
const LOCK: &str = "if redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return 1 else return 0 end";

/// What others send to take a lock or to keep it.
const LOCK_OR_EXTEND: &str = "if (redis.call('exists', KEYS[1]) == 0 and ARGV[3] == 'yes') or redis.call('get', KEYS[1]) \
                              == ARGV[1] then return redis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2]) end";

/// Every way to create a session. `ID` is the id that was used up, `NEAR` another one in its slot and `FAR` one somewhere else; `LOCK`
/// and `KEEP` are scripts. Commands are separated by semicolons.
const ALL_WAYS: [&str; 24] = [
    "SET ID v",
    "SET ID v EX 60",
    "SETNX ID v",
    "GETSET ID v",
    "APPEND ID v",
    "INCR ID",
    "HSET ID f v",
    "SADD ID m",
    "ZADD ID 1 m",
    "MSET ID v",
    "MSETNX ID v",
    "MSETNX NEAR v ID v",
    "MULTI; SET ID v; EXPIRE ID 60; EXEC",
    "MULTI; SET NEAR v; SET ID v; EXEC",
    "MULTI; HSET ID f v; EXPIRE ID 60; EXEC",
    "SET NEAR v; RENAME NEAR ID",
    "SET NEAR v; RENAMENX NEAR ID",
    "SET NEAR v; COPY NEAR ID",
    "SET NEAR v; COPY NEAR ID REPLACE",
    "SET FAR v; RENAME FAR ID",
    "SET FAR v; COPY FAR ID",
    "SET FAR v; COPY FAR ID REPLACE",
    "EVAL LOCK 1 ID v 60000",
    "EVAL KEEP 1 ID v 60000 yes",
];

pub async fn play(mut player: Player) {
    let Some(once) = once::found(&mut player).await else { return };
    for number in 0..IDS {
        if !player.pause(120).await {
            return;
        }
        let used = if number % 2 == 0 { minted(&mut player).await } else { refused(&mut player, once, number).await };
        let Some((key, mut redis)) = used else { continue };
        if redis.say(&[b"DEL", key.id()]).await != Some(Reply::Int(1)) {
            continue;
        }
        player.world.ledger.gone(key.clone());
        for _way in 0..WAYS {
            let way = ALL_WAYS.choose(&mut player.rng).copied().unwrap_or_default();
            player.world.ledger.note(format_args!("{way} with {key:?}"));
            for command in way.split("; ") {
                let words = words(command, &key, number);
                let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                if redis.say(&words).await.is_none() {
                    break;
                }
            }
        }
        let _answer = player.read(&key).await;
        player.world.ledger.count("ids used up");
    }
}

/// The words of a command with the names filled in.
fn words(command: &str, key: &Key, number: u64) -> Vec<Vec<u8>> {
    let word = |word: &str| match word {
        "ID" => key.id().to_vec(),
        // The whole id is what decides about its slot.
        "NEAR" => [b"{", key.id(), b"}near"].concat(),
        "FAR" => format!("far {number}").into_bytes(),
        "LOCK" => LOCK.into(),
        "KEEP" => LOCK_OR_EXTEND.into(),
        other => other.into(),
    };
    command.split(' ').map(word).collect()
}

/// A session with a minted id, created as applications create them.
async fn minted(player: &mut Player) -> Option<(Key, Redis)> {
    let number = player.any();
    let running = player.world.running(number)?;
    let region = running.node.store.region();
    let policy = &region.namespaces.get(&DEFAULT_NAMESPACE)?.policy;
    let minted = Minted { region: region.region, absolute_deadline: running.node.store.now_ms() + policy.absolute_ms };
    let slot = Slot::new(player.rng.random_range(0..SLOTS))?;
    let id = region.mint_key.mint(DEFAULT_NAMESPACE, minted, player.rng.random(), slot);
    let key = Key::new(DEFAULT_NAMESPACE, &id).ok()?;
    let absolute_deadline = Some(minted.absolute_deadline);
    let fields = Fields::value(Box::from(&b"v"[..]));
    let op = Op::Create { kind: Kind::String, fields, expiry: Expiry::Default, absolute_deadline, owner: None };
    let command = Command { rules: policy.rules(true), ..nameless(&key, op) };
    match player.write_at(number, command).await? {
        Outcome::Written { .. } => Some((key, Redis::connect(&running))),
        _refused => None,
    }
}

/// A session in the namespace that refuses ids whose sessions were destroyed.
async fn refused(player: &mut Player, once: NamespaceId, number: u64) -> Option<(Key, Redis)> {
    let key = Key::new(once, format!("once {number}").as_bytes()).ok()?;
    let mut redis = once::connect(player).await?;
    let is_set = redis.say(&[b"SET", key.id(), b"v"]).await? == Reply::Okay;
    is_set.then_some((key, redis))
}

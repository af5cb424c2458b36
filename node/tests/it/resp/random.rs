//! Random commands, pipelined and in transactions, to Sojourn's nodes in turn and to a real Redis.
//!
//! A failure prints its seed; `SOJOURN_SEED` runs that one again.

use super::same::Compared;
use crate::wire::{Client, parts, request, shown, words};
use sojourn_test_kit::{
    cluster::in_process::{NODES, Region},
    servers::Server,
};
use std::time::{Duration, Instant};

/// Commands as in `commands.txt`: `K` stands for one of a few keys, `F` for a field or a member, `V` for a value, `N` for
/// an integer, `D` for a number with a fraction.
const TEMPLATES: &[&str] = &[
    "SET K V",
    "SET K V NX",
    "SET K V XX GET",
    "SET K V EX 100",
    "SET K N KEEPTTL",
    "SETNX K V",
    "GETSET K V",
    "GET K",
    "GETDEL K",
    "GETEX K EX 500",
    "GETEX K PERSIST",
    "APPEND K V",
    "STRLEN K",
    "GETRANGE K N N",
    "SETRANGE K 3 V",
    "INCR K",
    "DECRBY K N",
    "MGET K K K",
    "MSET K V K V",
    "DEL K",
    "DEL K K",
    "UNLINK K",
    "EXISTS K K K",
    "TYPE K",
    "RENAME K K",
    "RENAMENX K K",
    "COPY K K REPLACE",
    "EXPIRE K 200",
    "EXPIRE K 400 NX",
    "PEXPIRE K 250000 XX",
    "PERSIST K",
    "EXPIRE K -1",
    "? TTL K",
    "? PTTL K",
    "HSET K F V",
    "HSET K F V F V",
    "HSETNX K F V",
    "HGET K F",
    "HMGET K F F F",
    "~2 HGETALL K",
    "~ HKEYS K",
    "~ HVALS K",
    "HLEN K",
    "HEXISTS K F",
    "HSTRLEN K F",
    "HDEL K F F",
    "HINCRBY K F N",
    "SADD K F V",
    "SREM K F F",
    "~ SMEMBERS K",
    "SISMEMBER K F",
    "SMISMEMBER K F F V",
    "SCARD K",
    "~ SPOP K 100",
    "SMOVE {t}1 {t}2 F",
    "~ SINTER {t}1 {t}2",
    "~ SUNION {t}1 {t}2 {t}3",
    "SINTERCARD 2 {t}2 {t}3",
    "SUNIONSTORE {t}3 {t}1 {t}2",
    "SDIFFSTORE {t}1 {t}2 {t}3",
    "ZADD K N F N F",
    "ZADD K NX D F",
    "ZADD K XX CH N F D F",
    "ZADD K GT N F",
    "ZADD K LT CH D F",
    "ZADD K INCR D F",
    "ZINCRBY K N F",
    "ZSCORE K F",
    "ZMSCORE K F F",
    "ZCARD K",
    "ZCOUNT K N N",
    "ZRANK K F",
    "ZREVRANK K F",
    "ZRANGE K N N WITHSCORES",
    "ZRANGE K N N REV",
    "ZRANGE K N N BYSCORE LIMIT 1 2",
    "ZREVRANGEBYSCORE K N N",
    "ZREM K F F",
    "ZREMRANGEBYSCORE K N N",
    "ZREMRANGEBYRANK K N N",
    "ZPOPMIN K",
    "ZPOPMAX K 2",
    "ZMPOP 2 {t}1 {t}2 MAX COUNT 2",
    "RPUSH K F V F",
    "LPUSH K V F",
    "LPUSHX K F",
    "RPUSHX K V F",
    "LPOP K",
    "RPOP K 2",
    "LRANGE K 0 -1",
    "LRANGE K N N",
    "LLEN K",
    "LINDEX K N",
    "LSET K N V",
    "LREM K N F",
    "LTRIM K N N",
    "LINSERT K AFTER F V",
    "LPOS K F COUNT 0",
    "RPOPLPUSH {t}1 {t}2",
    "LMOVE {t}2 {t}2 LEFT RIGHT",
    "LMPOP 2 {t}2 {t}1 RIGHT",
];

const KEYS: [&str; 7] = ["a", "b", "{t}1", "{t}2", "{t}3", "c", "key-with-a-longer-name"];
const FIELDS: [&str; 5] = ["f", "g", "h", "10", "\"\""];
const VALUES: [&str; 9] = ["text", "1", "-7", "1.5", "\"\"", "\"\\x00\\xff\\r\\n\"", "1000000007", "@30", "2.25"];
const INTEGERS: [&str; 8] = ["0", "1", "-1", "2", "-3", "100", "-100", "1000000007"];
const FRACTIONS: [&str; 5] = ["0.5", "-2.25", "1.75", "3", "1e3"];

/// How many writes are sent, and the commands in each.
type Chunks = (usize, usize);

const LONG_CHUNKS: Chunks = (60, 50);
pub const SHORT_CHUNKS: Chunks = (250, 3);

/// SplitMix64 (Steele, Lea, Flood 2014).
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    fn pick<'a>(&mut self, from: &[&'a str]) -> &'a str {
        from[usize::try_from(self.below(from.len() as u64)).expect("small")]
    }

    fn command(&mut self) -> (Compared, String) {
        let (compared, template) = Compared::of_line(self.pick(TEMPLATES));
        let words = template.split(' ').map(|word| match word {
            "K" => self.pick(&KEYS),
            "F" => self.pick(&FIELDS),
            "V" => self.pick(&VALUES),
            "N" => self.pick(&INTEGERS),
            "D" => self.pick(&FRACTIONS),
            other => other,
        });
        let words: Vec<&str> = words.collect();
        (compared, words.join(" "))
    }
}

fn bytes_of(command: &str) -> Vec<u8> {
    let words = words(command);
    request(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())
}

#[tokio::test(flavor = "multi_thread")]
async fn random_commands_are_answered_as_redis_does() {
    let Some(redis) = crate::redis_server() else { return };
    let region = Region::start().await;
    compare(Client::connect_all(&region, NODES).await, &redis, LONG_CHUNKS).await;
    region.stop().await;
}

/// Sends the same random commands to these nodes in turn and to Redis, and compares all replies.
pub async fn compare(mut nodes: Vec<Client>, redis: &Server, (chunks, length): Chunks) {
    let given = std::env::var("SOJOURN_SEED").ok().and_then(|seed| seed.parse().ok());
    // The same commands every time, unless somebody asks for others.
    let seed = given.unwrap_or(5989);
    let mut redis = Client::connect(redis.address).await;
    for client in [&mut nodes[0], &mut redis] {
        client.expect("FLUSHALL", "+OK").await;
    }
    // Every region has to know of each key: plain `SET`s of a new one are not ordered between regions.
    for key in KEYS {
        nodes[0].expect(&format!("SET {key} known"), "+OK").await;
        nodes[0].expect(&format!("DEL {key}"), ":1").await;
    }
    let (mut random, mut late) = (Random(seed), Duration::ZERO);
    for chunk in 0..chunks {
        let node = &mut nodes[chunk % NODES];
        let commands: Vec<_> = (0..length).map(|_| random.command()).collect();
        let in_multi = random.below(4) == 0;
        let mut bytes: Vec<u8> = commands.iter().flat_map(|(_, command)| bytes_of(command)).collect();
        if in_multi {
            bytes = [bytes_of("MULTI"), bytes, bytes_of("EXEC")].concat();
        }
        let asked = Instant::now();
        node.send_raw(&bytes).await;
        redis.send_raw(&bytes).await;
        let (ours, theirs) = if in_multi {
            let (ours, theirs) = (after_queued(node, length).await, after_queued(&mut redis, length).await);
            assert!(ours.starts_with(b"*"), "SOJOURN_SEED={seed}, chunk {chunk}: {}", shown(&ours));
            let owned = |reply: &[u8]| parts(reply).into_iter().map(<[u8]>::to_vec).collect::<Vec<_>>();
            (owned(&ours), owned(&theirs))
        } else {
            (node.replies(length).await, redis.replies(length).await)
        };
        late = late.max(asked.elapsed());
        for (at, (compared, command)) in commands.iter().enumerate() {
            assert!(
                compared.holds((&ours[at], &theirs[at]), command.as_bytes(), late),
                "SOJOURN_SEED={seed}, chunk {chunk}, multi {in_multi}: {command}\n   ours: {}\n  redis: {}",
                shown(&ours[at]),
                shown(&theirs[at])
            );
        }
    }
}

async fn after_queued(client: &mut Client, length: usize) -> Vec<u8> {
    client.replies(1 + length).await;
    client.reply().await
}

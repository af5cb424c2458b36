//! Lua scripts, held beside those of Redis: small ones line by line, and those that frameworks send.

use crate::{
    resp::same::{Both, Compared, compare, region_like_redis, run_table},
    wire::{Client, bulk, request, shown},
};
use futures::future::join_all;
use sojourn_cluster::backend::REQUEST_TIMEOUT;
use sojourn_test_kit::cluster::in_process::{NODES, Region};
use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Instant,
};

/// Counts requests within a window and tells when it ends, as rate limiters do.
const FIXED_WINDOW: &str = r"
local window, cost = tonumber(ARGV[1]), tonumber(ARGV[2])
redis.call('set', KEYS[1], 0, 'PX', window, 'NX')
local used = redis.call('incrby', KEYS[1], cost)
local left = redis.call('pttl', KEYS[1])
if left < 0 then
  redis.call('pexpire', KEYS[1], window)
  left = window
end
return {used, left > 0 and left <= window and 1 or 0}";

/// Keeps the times of requests in a sorted set.
const SLIDING_WINDOW: &str = r"
local now, window, limit = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
redis.call('zremrangebyscore', KEYS[1], '-inf', now - window)
local count = redis.call('zcard', KEYS[1])
if count >= limit then
  local oldest = redis.call('zrange', KEYS[1], 0, 0, 'WITHSCORES')
  return {0, count, tonumber(oldest[2]) + window - now}
end
redis.call('zadd', KEYS[1], now, ARGV[4])
redis.call('pexpire', KEYS[1], window)
return {1, count + 1, 0}";

/// Keeps tokens and the time of the last refill in a hash.
const TOKEN_BUCKET: &str = r"
local rate, size, now = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local bucket = redis.call('hmget', KEYS[1], 'tokens', 'time')
local tokens = tonumber(bucket[1]) or size
local passed = math.max(0, now - (tonumber(bucket[2]) or now))
tokens = math.min(size, tokens + passed * rate)
local allowed = tokens >= 1
if allowed then tokens = tokens - 1 end
redis.call('hset', KEYS[1], 'tokens', tokens, 'time', now)
redis.call('expire', KEYS[1], math.ceil(size / rate) * 2)
return {allowed, tostring(tokens)}";

/// Sessions of ASP.NET Core before .NET 9: written with both of their expiries, and prolonged when they are read.
const WRITE_SESSION: &str = r"
redis.call('HSET', KEYS[1], 'absexp', ARGV[1], 'sldexp', ARGV[2], 'data', ARGV[4])
if ARGV[3] ~= '-1' then
  redis.call('EXPIRE', KEYS[1], ARGV[3])
end
return 1";
const READ_SESSION: &str = r"
local found = redis.call('HMGET', KEYS[1], 'absexp', 'sldexp', 'data')
if found[2] and found[2] ~= '-1' then
  redis.call('EXPIRE', KEYS[1], found[2])
end
return found";

/// A lock on several resources at once: all of them or none.
const LOCK_ALL: &str = r"
for _, key in ipairs(KEYS) do
  if redis.call('exists', key) == 1 then return 0 end
end
for _, key in ipairs(KEYS) do
  redis.call('set', key, ARGV[1], 'PX', ARGV[2])
end
return #KEYS";
const UNLOCK_ALL: &str = r"
local count = 0
for _, key in ipairs(KEYS) do
  if redis.call('get', key) == ARGV[1] then
    count = count + redis.call('del', key)
  end
end
return count";

/// A lock that its owner may take several times, and whose release is published.
const ENTER: &str = r"
if redis.call('exists', KEYS[1]) == 0 or redis.call('hexists', KEYS[1], ARGV[2]) == 1 then
  redis.call('hincrby', KEYS[1], ARGV[2], 1)
  redis.call('pexpire', KEYS[1], ARGV[1])
  return nil
end
return redis.call('pttl', KEYS[1]) > 0 and 1 or 0";
const LEAVE: &str = r"
if redis.call('hexists', KEYS[1], ARGV[2]) == 0 then return nil end
if redis.call('hincrby', KEYS[1], ARGV[2], -1) > 0 then return 0 end
redis.call('del', KEYS[1])
redis.call('publish', KEYS[2], 'free')
return 1";

/// Takes a job that is due from a schedule.
const TAKE_DUE: &str = r"
local due = redis.call('zrangebyscore', KEYS[1], '-inf', ARGV[1], 'LIMIT', 0, 1)
if due[1] and redis.call('zrem', KEYS[1], due[1]) == 1 then
  return due[1]
end
return false";

/// Adds a job under a number of its own. The name of its key is known only to the script.
const ADD_JOB: &str = r"
local id = redis.call('incr', KEYS[1] .. ':id')
local job = KEYS[1] .. ':' .. id
redis.call('hmset', job, 'name', ARGV[1], 'data', cjson.encode({at = tonumber(ARGV[2])}), 'tries', 0)
redis.call('zadd', KEYS[1] .. ':waiting', ARGV[2], id)
return {id, redis.call('zcard', KEYS[1] .. ':waiting'), cjson.decode(redis.call('hget', job, 'data')).at}";

/// A queue of jobs, of which those that somebody works on are kept aside.
const QUEUE_JOB: &str = r"
redis.call('rpush', KEYS[1], ARGV[1])
redis.call('rpush', KEYS[2], 1)
return redis.call('llen', KEYS[1])";
const TAKE_JOB: &str = r"
local job = redis.call('lpop', KEYS[1])
if not job then return {job, #redis.call('lrange', KEYS[2], 0, -1)} end
redis.call('lpop', KEYS[2])
local taken = cjson.encode({tries = cjson.decode(job).tries + 1})
redis.call('zadd', KEYS[3], ARGV[1], taken)
return {job, taken}";

/// Scripts of frameworks with calls one after the other: keys, then arguments.
const CALLS: [(&str, &[&str], &[&str]); 35] = [
    (FIXED_WINDOW, &["limit:1"], &["60000", "1"]),
    (FIXED_WINDOW, &["limit:1"], &["60000", "5"]),
    (FIXED_WINDOW, &["limit:2"], &["60000", "1"]),
    (SLIDING_WINDOW, &["sliding"], &["1000", "500", "2", "a"]),
    (SLIDING_WINDOW, &["sliding"], &["1100", "500", "2", "b"]),
    (SLIDING_WINDOW, &["sliding"], &["1200", "500", "2", "c"]),
    (SLIDING_WINDOW, &["sliding"], &["1600", "500", "2", "d"]),
    (TOKEN_BUCKET, &["bucket"], &["0.5", "2", "100"]),
    (TOKEN_BUCKET, &["bucket"], &["0.5", "2", "100"]),
    (TOKEN_BUCKET, &["bucket"], &["0.5", "2", "101"]),
    (TOKEN_BUCKET, &["bucket"], &["0.5", "2", "102"]),
    (READ_SESSION, &["session"], &[]),
    (WRITE_SESSION, &["session"], &["-1", "1200", "1200", "contents"]),
    (READ_SESSION, &["session"], &[]),
    (WRITE_SESSION, &["session"], &["-1", "-1", "-1", "other"]),
    (READ_SESSION, &["session"], &[]),
    (LOCK_ALL, &["{r}1", "{r}2"], &["me", "30000"]),
    (LOCK_ALL, &["{r}2", "{r}3"], &["you", "30000"]),
    (UNLOCK_ALL, &["{r}1", "{r}2"], &["you"]),
    (UNLOCK_ALL, &["{r}1", "{r}2"], &["me"]),
    (ENTER, &["door"], &["30000", "me"]),
    (ENTER, &["door"], &["30000", "me"]),
    (ENTER, &["door"], &["30000", "you"]),
    (LEAVE, &["door", "news:{door}"], &["30000", "you"]),
    (LEAVE, &["door", "news:{door}"], &["30000", "me"]),
    (LEAVE, &["door", "news:{door}"], &["30000", "me"]),
    (ADD_JOB, &["{queue}"], &["mail", "5"]),
    (ADD_JOB, &["{queue}"], &["print", "3"]),
    (TAKE_DUE, &["{queue}:waiting"], &["4"]),
    (TAKE_DUE, &["{queue}:waiting"], &["4"]),
    (TAKE_DUE, &["{queue}:waiting"], &["9"]),
    (TAKE_DUE, &["{queue}:waiting"], &["9"]),
    (QUEUE_JOB, &["{jobs}", "{jobs}:notes"], &[r#"{"tries":0}"#]),
    (TAKE_JOB, &["{jobs}", "{jobs}:notes", "{jobs}:taken"], &["100"]),
    (TAKE_JOB, &["{jobs}", "{jobs}:notes", "{jobs}:taken"], &["100"]),
];

fn eval<'a>(script: &'a str, count: &'a str, keys: &[&'a str], arguments: &[&'a str]) -> Vec<&'a [u8]> {
    let words = ["EVAL", script, count].into_iter().chain(keys.iter().copied()).chain(arguments.iter().copied());
    words.map(str::as_bytes).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_do_what_they_do_in_redis() {
    let Some(redis) = crate::redis_server() else { return };
    let region = region_like_redis().await;
    compare(&region, 0, &redis, compare_scripts).await;
    region.stop().await;
}

async fn compare_scripts(both: &mut Both) {
    for (at, (script, keys, arguments)) in CALLS.into_iter().enumerate() {
        let count = keys.len().to_string();
        both.ask_words(Compared::Exactly, &eval(script, &count, keys, arguments), &format!("call {at}:{script}")).await;
    }
    for line in [
        "~2 HGETALL bucket",
        "? TTL bucket",
        "~2 HGETALL session",
        "? TTL session",
        "HGET {queue}:2 name",
        "EXISTS door",
    ] {
        let (compared, command) = Compared::of_line(line);
        both.ask(compared, command, "afterwards").await;
    }
    for protocol in ["2", "3"] {
        both.ask(Compared::Exactly, "FLUSHALL", "before the table").await;
        run_table(both, protocol, include_str!("resp/scripts.txt")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_are_atomic_and_bounded() {
    let region = Region::start().await;
    scripts_of_all_nodes_lose_no_update(&region).await;
    scripts_of_all_nodes_take_turns(&region).await;
    a_script_sees_sessions_of_one_moment(&region).await;
    scripts_are_part_of_their_transaction(&region).await;
    transactions_run_in_order_if_scripts_use_several_shards(&region).await;
    pipelined_scripts_keep_their_order(&region).await;
    scripts_end_in_time_and_without_a_trace(&region).await;
    keys_of_several_shards_are_refused_whole(&region).await;
    messages_are_sent_once_the_script_has_ended(&region).await;
    region.stop().await;
}

/// How often something is tried that a machine may spoil by standing still.
const TRIES: usize = 10;

/// What scripts are told that got no processor. Those that compute for too long have run for one second.
pub const PAUSED: &str = "-ERR the script ran longer than 5s";

/// Asks until there is an answer, and tells in how many tries it is in doubt whether the scripts were carried out: then nobody has led for
/// as long as nodes look for a leader. They certainly were not if the machine has paused for all the time that they have, or if other
/// clients changed their keys all the time.
async fn until_run(mut ask: impl AsyncFnMut() -> String) -> (String, usize) {
    let (mut tries, mut in_doubt) = (1, 0);
    loop {
        let asked = Instant::now();
        let reply = ask().await;
        let has_waited = asked.elapsed() >= REQUEST_TIMEOUT;
        let is_in_doubt = has_waited && reply.contains("(outcome unknown)");
        let is_undone = has_waited && ["-CLUSTERDOWN", "-TRYAGAIN", PAUSED].iter().any(|it| reply.contains(it));
        if !(is_in_doubt || is_undone) || tries == TRIES {
            return (reply, in_doubt);
        }
        tries += 1;
        in_doubt += usize::from(is_in_doubt);
    }
}

/// As [`until_run`], for one script.
async fn run(client: &mut Client, script: &[&[u8]]) -> (String, usize) {
    until_run(async || {
        client.send(script).await;
        shown(&client.reply().await)
    })
    .await
}

/// Checks that a number was counted up as often as that was acknowledged, and beside that at most as often as it is in doubt.
async fn check_count(region: &Region, key: &str, acknowledged: usize, in_doubt: usize) {
    let reply = Client::connect(region.resp(1)).await.call(&[b"GET", key.as_bytes()]).await;
    let count: usize = shown(bulk(&reply)).parse().expect("a number");
    let possible = acknowledged..=acknowledged + in_doubt;
    assert!(possible.contains(&count), "{key} is {count} after {acknowledged}, and {in_doubt} in doubt");
}

/// Adds one to a number in a way that loses updates unless it is atomic.
const ADD_ONE: &str = "redis.call('set', KEYS[1], (redis.call('get', KEYS[1]) or 0) + 1)";

/// The same for a number that exists, as caches do it. It is known, and runs without Lua.
const ADD_TO_PRESENT: &str = r"
if redis.call('exists', KEYS[1]) == 1 then
  return redis.call('incrby', KEYS[1], ARGV[1])
else
  return false
end";

async fn scripts_of_all_nodes_lose_no_update(region: &Region) {
    const EACH: usize = 25;
    let add = async |node: usize| {
        let (mut client, mut in_doubt) = (Client::connect(region.resp(node)).await, 0);
        for _ in 0..EACH {
            let (reply, adding) = run(&mut client, &eval(ADD_ONE, "1", &["total"], &[])).await;
            assert_eq!(reply, "$-1");
            let (sum, adding_more) = run(&mut client, &eval(ADD_TO_PRESENT, "1", &["total"], &["1"])).await;
            assert!(sum.starts_with(':'), "{sum}");
            in_doubt += adding + adding_more;
        }
        in_doubt
    };
    let in_doubt: usize = join_all([0, 1, 2, 0].map(add)).await.into_iter().sum();
    check_count(region, "total", EACH * 4 * 2, in_doubt).await;
}

/// Clients at all nodes add to one number without a pause. None is left behind, whichever node leads its shard.
async fn scripts_of_all_nodes_take_turns(region: &Region) {
    let key = "turns";
    const CLIENTS: usize = 3 * NODES;
    const EACH: usize = 20;
    let clients = Client::connect_all(region, CLIENTS).await;
    let added: [AtomicUsize; CLIENTS] = std::array::from_fn(|_| AtomicUsize::new(0));
    let added = &added;
    let add = |(at, mut client): (usize, Client)| async move {
        let mut in_doubt = 0;
        while added.iter().any(|added| added.load(Relaxed) < EACH) {
            let (reply, adding) = run(&mut client, &eval(ADD_ONE, "1", &[key], &[])).await;
            assert_eq!(reply, "$-1", "{added:?}");
            added[at].fetch_add(1, Relaxed);
            in_doubt += adding;
        }
        in_doubt
    };
    let in_doubt: usize = join_all(clients.into_iter().enumerate().map(add)).await.into_iter().sum();
    check_count(region, key, added.iter().map(|added| added.load(Relaxed)).sum(), in_doubt).await;
    assert!(added.iter().all(|added| added.load(Relaxed) < EACH * 4), "{added:?}");
}

/// Money moves between two accounts while scripts that only read count it.
async fn a_script_sees_sessions_of_one_moment(region: &Region) {
    const MOVE: &str = "redis.call('decrby', KEYS[1], ARGV[1]) redis.call('incrby', KEYS[2], ARGV[1])";
    const COUNT: &str = "return redis.call('get', KEYS[1]) + redis.call('get', KEYS[2])";
    const ACCOUNTS: [&str; 2] = ["{bank}1", "{bank}2"];
    let mut client = Client::connect(region.resp(0)).await;
    client.expect("MSET {bank}1 500 {bank}2 500", "+OK").await;
    let moves = async {
        for amount in 0..60 {
            let (reply, _) = run(&mut client, &eval(MOVE, "2", &ACCOUNTS, &[&amount.to_string()])).await;
            assert_eq!(reply, "$-1");
        }
    };
    let count = async |node: usize| {
        let mut client = Client::connect(region.resp(node)).await;
        for _ in 0..60 {
            assert_eq!(run(&mut client, &eval(COUNT, "2", &ACCOUNTS, &[])).await.0, ":1000");
        }
    };
    tokio::join!(moves, count(1), count(2));
}

/// Transactions at all nodes add one to two numbers, which are always the same for a script.
async fn scripts_are_part_of_their_transaction(region: &Region) {
    const EACH: usize = 15;
    const ARE_SAME: &str = "return redis.call('get', KEYS[1]) == redis.call('get', KEYS[2])";
    let add = async |node: usize| {
        let (mut client, mut in_doubt) = (Client::connect(region.resp(node)).await, 0);
        for _ in 0..EACH {
            let (reply, adding) = until_run(async || {
                client.queue(&["INCR {pair}1"]).await;
                client.call(&eval(ADD_ONE, "1", &["{pair}2"], &[])).await;
                client.call(&eval(ARE_SAME, "2", &["{pair}1", "{pair}2"], &[])).await;
                client.ask("EXEC").await
            })
            .await;
            assert!(reply.starts_with("*3") && reply.ends_with(r"\r\n$-1\r\n:1"), "{reply}");
            in_doubt += adding;
        }
        in_doubt
    };
    let in_doubt: usize = join_all([0, 1, 2].map(add)).await.into_iter().sum();
    let mut client = Client::connect(region.resp(0)).await;
    client.queue(&["SET {pair}1 lost"]).await;
    client.call(&eval("while true do end", "0", &[], &[])).await;
    client.expect_start("EXEC", "-ERR the script ran longer than").await;
    check_count(region, "{pair}1", EACH * 3, in_doubt).await;
}

/// Only the scripts know their keys.
async fn transactions_run_in_order_if_scripts_use_several_shards(region: &Region) {
    const KEYS: [&str; 4] = ["apart:1", "apart:2", "apart:3", "apart:4"];
    let mut client = Client::connect(region.resp(1)).await;
    for (watches, answer, count) in [(true, "-CROSSSLOT", ":0"), (false, r"*4\r\n+OK\r\n+OK\r\n+OK\r\n+OK", ":4")] {
        let (reply, _) = until_run(async || {
            if watches {
                client.expect("WATCH {pair}1", "+OK").await;
            }
            client.expect("MULTI", "+OK").await;
            for key in KEYS {
                client.call(&eval("return redis.call('set', ARGV[1], 1)", "0", &[], &[key])).await;
            }
            client.ask("EXEC").await
        })
        .await;
        assert!(reply.starts_with(answer), "{reply}");
        client.expect(&format!("EXISTS {}", KEYS.join(" ")), count).await;
    }
}

/// Scripts on different keys run beside each other; each still sees what came before it.
async fn pipelined_scripts_keep_their_order(region: &Region) {
    const APPEND: &str = "return redis.call('append', KEYS[1], ARGV[1])";
    const ROUNDS: usize = 5;
    let mut client = Client::connect(region.resp(2)).await;
    let keys: Vec<String> = (0..20).map(|line| format!("line:{line}")).collect();
    let mut bytes = Vec::new();
    for _ in 0..ROUNDS {
        for key in &keys {
            bytes.extend(request(&[b"APPEND", key.as_bytes(), b"a"]));
            bytes.extend(request(&eval(APPEND, "1", &[key], &["bc"])));
            bytes.extend(request(&[b"STRLEN", key.as_bytes()]));
        }
    }
    client.send_raw(&bytes).await;
    let replies: Vec<String> = client.replies(ROUNDS * keys.len() * 3).await.iter().map(|reply| shown(reply)).collect();
    let mut replies = replies.into_iter();
    for round in 0..ROUNDS {
        for key in &keys {
            for length in [1, 3, 3] {
                assert_eq!(replies.next(), Some(format!(":{}", round * 3 + length)), "{key} in round {round}");
            }
        }
    }
}

async fn scripts_end_in_time_and_without_a_trace(region: &Region) {
    let mut client = Client::connect(region.resp(0)).await;
    for (script, why) in [
        ("redis.call('set', KEYS[1], 1) while true do end", "ran longer than"),
        ("redis.call('set', KEYS[1], 1) while true do pcall(function() while true do end end) end", "ran longer than"),
        (
            "redis.call('set', KEYS[1], 1) local all = {} while true do all[#all + 1] = string.rep('x', 1e7) .. #all end",
            "nothing was written",
        ),
        ("redis.call('set', KEYS[1], 1) return string.rep('x', 1e9)", "nothing was written"),
        (
            "local large = string.rep('x', 1e6) for _ = 1, 70 do redis.call('set', KEYS[1], large) end",
            "nothing was written",
        ),
        (
            "local large = string.rep('x', 1e6) while true do redis.call('publish', 'news', large) end",
            "writes exceed the transaction size limit",
        ),
    ] {
        let mut reply = String::new();
        for _try in 0..TRIES {
            reply = shown(&client.call(&eval(script, "1", &["unwritten"], &[])).await);
            // On a slow machine, a script's time may be over before it does what it must not.
            if reply.contains(why) || !reply.contains("ran longer than") {
                break;
            }
        }
        assert!(reply.starts_with("-ERR") && reply.contains(why), "{script}: {reply}");
        client.expect("EXISTS unwritten", ":0").await;
    }
    let (mut endless, mut reply) = (Client::connect(region.resp(0)).await, String::new());
    for _try in 0..TRIES {
        endless.send(&eval("while true do end", "0", &[], &[])).await;
        let kill = async { while client.ask("SCRIPT KILL").await != "never" {} };
        reply = tokio::select! {
            reply = endless.reply() => shown(&reply),
            () = kill => return,
        };
        // Nor may anybody have had time to end it.
        if !reply.contains("ran longer than") {
            break;
        }
    }
    assert!(reply.starts_with("-ERR Script killed by user"), "{reply}");
}

async fn keys_of_several_shards_are_refused_whole(region: &Region) {
    const SET_ALL: &str = "for _, key in ipairs(KEYS) do redis.pcall('set', key, 1) end return 1";
    let keys: Vec<String> = (0..30).map(|number| format!("spread:{number}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let mut client = Client::connect(region.resp(1)).await;
    let reply = shown(&client.call(&eval(SET_ALL, "30", &keys, &[])).await);
    assert!(reply.starts_with("-CROSSSLOT"), "{reply}");
    client.expect(&format!("EXISTS {}", keys.join(" ")), ":0").await;
    // Without keys, those that it uses count.
    let undeclared = "EVAL \"redis.call('set', 'undeclared', 1) return redis.call('get', 'undeclared')\" 0";
    client.expect(undeclared, "$1\\r\\n1").await;
    client.expect("EVAL \"return #redis.call('keys', 'undeclared')\" 0", ":1").await;
}

async fn messages_are_sent_once_the_script_has_ended(region: &Region) {
    let mut listener = Client::connect(region.resp(1)).await;
    listener.ask("SUBSCRIBE news").await;
    let mut client = Client::connect(region.resp(0)).await;
    client.ask("EVAL \"redis.call('publish', 'news', 'never') while true do end\" 0").await;
    client.expect("EVAL \"return redis.call('publish', 'news', ARGV[1])\" 0 now", ":0").await;
    assert_eq!(shown(&listener.reply().await), "*3\\r\\n$7\\r\\nmessage\\r\\n$4\\r\\nnews\\r\\n$3\\r\\nnow");
}

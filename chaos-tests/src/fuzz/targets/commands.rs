//! Redis commands with all their arguments: numbers, ranges, options, patterns, scripts.
//!
//! An input is what a client types, and goes through a real connection to a shard that has nothing before. So it is repeated exactly.

use super::{Corpus, Target, one_shard::OneShard};
use sojourn_resp::{RespOptions, Server};
use std::{io, net::SocketAddr, sync::Arc};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, duplex},
    runtime,
};

pub const TARGETS: &[Target] =
    &[Target::new("command", "Redis commands with all their arguments", lines, run).taking(16 << 20)];

/// How much may be on its way in each direction.
const BUFFER_BYTES: usize = 64 << 10;

const LINES: &[&str] = &[
    "set k 1 ex 10 nx get\nget k\nstrlen k\n",
    "set k v px 1000 keepttl\nset k v exat 1900000000 xx\ngetex k pxat 1900000000000\n",
    "setex k 10 v\npsetex k 10 v\nsetnx k v\ngetset k w\ngetdel k\n",
    "mset a 1 b 2\nmsetnx c 3\nmget a b c\nexists a b\ndel a b\nunlink c\n",
    "append k abc\ngetrange k 0 -1\nsubstr k -2 1\nsetrange k 5 x\n",
    "incr n\ndecr n\nincrby n 5\ndecrby n -5\nincrbyfloat n 1.5e2\n",
    "expire k 10 nx\nset k v\npexpire k 10000 gt\nexpireat k 1900000000 lt\npexpireat k 1900000000000 xx\nttl k\npttl k\n",
    "set k v\nexpiretime k\npexpiretime k\npersist k\ntouch k\ntype k\nobject encoding k\nobject idletime k\nmemory usage k samples 5\n",
    "hset h a 1 b 2\nhget h a\nhmget h a c\nhgetall h\nhstrlen h a\nhexists h b\nhlen h\nhkeys h\nhvals h\n",
    "hmset h a 1\nhsetnx h b 2\nhincrby h a 3\nhincrbyfloat h a .5\nhdel h a\nhscan h 0 match * count 10 novalues\n",
    "sadd s a b c\nsrem s a\nsmembers s\nsismember s b\nsmismember s a b\nscard s\nspop s 1\nsrandmember s -5\nsscan s 0\n",
    "sadd {s}a a b c\nsadd {s}b b d\nsmove {s}a {s}b c\nsinter {s}a {s}b\nsintercard 2 {s}a {s}b limit 1\nsunion {s}a {s}b\nsdiff {s}a {s}b\n",
    "sadd {s}a a b c\nsadd {s}b b d\nsinterstore {s}c {s}a {s}b\nsunionstore {s}a {s}a {s}b\nsdiffstore {s}c {s}b {s}a\n",
    "hset h a 1 b 2\nhrandfield h -3 withvalues\nzadd z 0 a 0 b\nzrandmember z 5 withscores\n",
    "zadd z nx ch 1 a 2.5 b\nzadd z gt incr 1 a\nzincrby z -inf b\nzscore z a\nzmscore z a b\nzcard z\nzrank z a withscore\nzrevrank z b\n",
    "zadd z 1 a 2 b\nzrange z 0 -1 rev withscores\nzrange z (1 +inf byscore limit 0 5\nzrange z [a (c bylex\n",
    "zadd z 1 a 2 b\nzrevrange z 0 1\nzrangebyscore z -inf (2 withscores limit 0 -1\nzrevrangebyscore z 2 1\nzrangebylex z - + limit 0 1\n",
    "zadd z 1 a 2 b\nzcount z 1 2\nzremrangebyscore z (1 2\nzremrangebyrank z 0 -1\nzpopmin z 2\nzpopmax z\nzrem z a\nzscan z 0 count 5\n",
    "zadd z 0 a 0 b 0 c\nzrevrangebylex z + [b limit 0 5\nzlexcount z - (c\nzremrangebylex z [a [b\nzmpop 1 z max count 2\n",
    "rpush l a b c a\nlpush l d\nlpushx l e\nrpushx l f\nlrange l 0 -1\nllen l\nlindex l -1\nlpos l a rank -1 count 0 maxlen 9\n",
    "rpush l a b c a\nlset l 1 x\nlinsert l before c y\nlrem l -1 a\nltrim l 0 2\nlpop l\nrpop l 2\n",
    "rpush l a b\nlmove l m left right\nrpoplpush l l\nblpop l 0\nblmpop 0 1 l left\nbzpopmin z 0\nlmpop 2 m l right count 2\n",
    "set a 1\nrename a b\nrenamenx b c\ncopy c d db 0 replace\ncopy c d db 1\nrandomkey\ndbsize\nkeys *\nscan 0 match [a-d]* count 100 type string\n",
    "set {a}1 v\ndump {a}1\nrestore {a}2 0 \"\\x00\\xc0\\x01\\x09\\x00\\x00\\x00\\x00\\x00\\x00\\x00\\x00\\x00\" replace absttl idletime 5\n",
    "multi\nset k v\nget k\nexec\nmulti\ndiscard\nwatch k\nunwatch\n",
    "subscribe a b\npsubscribe a* [b]\npublish a hi\nunsubscribe a\npunsubscribe\n",
    "pubsub channels a*\npubsub numsub a b\npubsub numpat\npublish a hi\n",
    "eval \"if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end\" 1 k v\n",
    "evalsha b70c2384248f88e6b75b9f89241a180f856ad852 1 k v\nscript exists a\nscript load \"return 1\"\nscript flush\n",
    "hello 3 auth default passwd setname me\nclient list id 1 2\nhgetall h\n",
    "auth locked passwd\nset k v\nselect 0\n",
    "select 1\nset k '{\"user\":\"u7\",\"roles\":[\"admin\"],\"password\":\"x\"}'\nget k\n",
    "client setname me\nclient getname\nclient setinfo lib-name x\nclient id\nclient info\nclient reply skip\nping\nclient no-evict on\n",
    "client kill id 5 skipme yes\nclient kill 127.0.0.1:5\nclient list type normal\nreset\nquit\n",
    "config get max* *log*\nconfig set notify-keyspace-events KEA\nconfig resetstat\ninfo server clients\n",
    "cluster slots\ncluster shards\ncluster nodes\ncluster keyslot k\ncluster countkeysinslot 7\ncluster info\n",
    "command count\ncommand info get set\ncommand docs get\ncommand list filterby pattern g*\ncommand getkeys mset a 1 b 2\n",
    "slowlog get 5\nslowlog len\nlatency histogram get\nwait 0 10\nrole\ntime\necho hi\nping hi\nacl whoami\nfunction list\n",
    "sentinel masters\nsentinel get-master-addr-by-name na\nreadonly\nreadwrite\nasking\nmonitor\n",
    "set k v\nflushdb async\nflushall sync\ndebug sleep 0\n",
];

const WORDS: &[&str] = &[
    "EX",
    "PX",
    "EXAT",
    "NX",
    "XX",
    "GT",
    "LT",
    "CH",
    "INCR",
    "GET",
    "KEEPTTL",
    "MATCH",
    "COUNT",
    "LIMIT",
    "BYSCORE",
    "BYLEX",
    "REV",
    "RANK",
    "BEFORE",
    "AFTER",
    "LEFT",
    "RIGHT",
    "WITHSCORES",
    "(",
    "[",
    "+",
    "-",
    "+inf",
    "-inf",
    "nan",
    "1e308",
    "\"\"",
    "\\x00",
    "{",
    "}",
    "*",
    " ",
    "\n",
    "k",
    "h",
    "s",
    "z",
    "l",
    "9223372036854775807",
    "-9223372036854775808",
];

fn lines() -> Corpus {
    Corpus::of_texts(LINES, WORDS)
}

/// Whether the first command was not refused.
fn run(input: &[u8]) -> bool {
    // What a connection has started ends with its runtime. No time passes while it waits.
    let runtime = runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let replies = runtime.and_then(|runtime| runtime.block_on(talk(input)));
    replies.is_ok_and(|replies| !replies.is_empty() && !replies.starts_with(b"-"))
}

async fn talk(input: &[u8]) -> io::Result<Vec<u8>> {
    let loopback = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
    let server = Server::new(Arc::new(OneShard::default()), RespOptions::default(), loopback(7401));
    let (mut client, stream) = duplex(BUFFER_BYTES);
    let (_client, connection) = server.connect(stream, loopback(5), None);
    let (mut from_server, mut to_server) = tokio::io::split(&mut client);
    let ask = async {
        // The server may hang up first.
        let _sent = to_server.write_all(input).await;
        to_server.shutdown().await
    };
    let mut replies = Vec::new();
    let (read, asked, ()) = tokio::join!(from_server.read_to_end(&mut replies), ask, connection);
    asked.and(read).map(|_bytes| replies)
}

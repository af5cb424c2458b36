//! Requests as bytes: pipelines, inline commands, bad frames, sizes of ids, and clients that stop reading or sending.

use crate::wire::{Client, request, shown, words};
use sojourn_test_kit::cluster::in_process::Region;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn bytes_are_read_however_they_come() {
    let mut region = Region::start().await;
    pipelines_are_answered_in_order(&region).await;
    a_request_may_come_byte_by_byte(&region).await;
    inline_commands_end_with_either_line_break(&region).await;
    what_is_no_request_ends_only_its_connection(&region).await;
    ids_have_1_to_512_bytes(&region).await;
    newer_options_are_known(&region).await;
    an_argument_that_is_too_large_harms_no_neighbour(&region).await;
    a_collection_takes_thousands_at_once(&region).await;
    silent_replies_are_left_out(&region).await;
    a_client_that_sends_half_a_request_holds_nobody_up(&region).await;
    a_client_that_does_not_read_is_held_back(&region).await;
    a_client_may_send_a_long_pipeline_before_it_reads(&region).await;
    region.leave_alone(0).await;
    tokio::join!(
        what_cannot_be_done_is_given_up_with_its_client(&region),
        what_comes_while_an_answer_takes_long_is_answered_after_it(&region),
    );
}

async fn pipelines_are_answered_in_order(region: &Region) {
    let mut client = Client::connect(region.resp(0)).await;
    // Far more bytes than a connection reads at once.
    const COUNT: usize = 1000;
    let mut bytes = Vec::new();
    for number in 0..COUNT {
        let value = number.to_string();
        bytes.extend(request(&[b"SET", b"pipelined", value.as_bytes()]));
        bytes.extend(request(&[b"GET", b"pipelined"]));
        bytes.extend(request(&[b"PING", value.as_bytes()]));
    }
    client.send_raw(&bytes).await;
    for number in 0..COUNT {
        let value = number.to_string();
        let bulk = format!("${}\r\n{value}\r\n", value.len()).into_bytes();
        assert_eq!(client.reply().await, b"+OK\r\n");
        assert_eq!(client.reply().await, bulk, "a read sees the write before it");
        assert_eq!(client.reply().await, bulk);
    }
}

async fn a_request_may_come_byte_by_byte(region: &Region) {
    let mut client = Client::connect(region.resp(1)).await;
    for byte in request(&[b"SET", b"trickled", b"\r\n\r\n"]) {
        client.send_raw(&[byte]).await;
    }
    assert_eq!(client.reply().await, b"+OK\r\n");
    assert_eq!(client.call(&[b"GET", b"trickled"]).await, b"$4\r\n\r\n\r\n\r\n");
}

async fn inline_commands_end_with_either_line_break(region: &Region) {
    let mut client = Client::connect(region.resp(2)).await;
    client.send_raw(b"SET inline \"a b\\x41\"\nGET inline\r\n\r\n\n  PING  \n").await;
    for reply in [b"+OK\r\n".as_slice(), b"$4\r\na bA\r\n", b"+PONG\r\n"] {
        assert_eq!(client.reply().await, reply);
    }
}

async fn what_is_no_request_ends_only_its_connection(region: &Region) {
    let mut bystander = Client::connect(region.resp(0)).await;
    let long_line = [b'a'; 70_000];
    let cases: [(&[u8], &str); 9] = [
        (b"*abc\r\n", "-ERR Protocol error: invalid multibulk length"),
        (b"*2000000000\r\n", "-ERR Protocol error: invalid multibulk length"),
        (b"*1\r\n+PING\r\n", "-ERR Protocol error: expected \\'$\\', got \\'+\\'"),
        (b"*1\r\n$-5\r\n", "-ERR Protocol error: invalid bulk length"),
        (b"*1\r\n$9999999999\r\n", "-ERR Protocol error: invalid bulk length"),
        (b"*1\r\n$x\r\n", "-ERR Protocol error: invalid bulk length"),
        (b"SET \"unbalanced\n", "-ERR Protocol error: unbalanced quotes in request"),
        (&long_line, "-ERR Protocol error: too big inline request"),
        (b"PING\n*1\r\n$x\r\nPING\n", "+PONG"),
    ];
    for (bytes, reply) in cases {
        let mut client = Client::connect(region.resp(0)).await;
        client.send_raw(bytes).await;
        assert_eq!(shown(&client.reply().await), reply);
        if reply == "+PONG" {
            assert!(shown(&client.reply().await).starts_with("-ERR Protocol error"));
        }
        assert_eq!(client.try_reply().await, None, "the connection ends");
        bystander.expect("PING", "+PONG").await;
    }
}

async fn ids_have_1_to_512_bytes(region: &Region) {
    let mut client = Client::connect(region.resp(0)).await;
    let too_long = "-ERR a session id has at most 512 bytes, this one has 513";
    let empty = "-ERR a session id must not be empty";
    for (id, error) in [("\"\"", Some(empty)), ("@1", None), ("@512", None), ("@513", Some(too_long))] {
        for command in ["SET id v", "HSET id f v", "SADD id m", "ZADD id 1 m"] {
            let reply = client.ask(&command.replace("id", id)).await;
            assert_eq!(reply.starts_with('-').then_some(&*reply), error, "{command}");
            client.ask(&format!("DEL {id}")).await;
        }
    }
    let reply = client.ask("SET big @1048577").await;
    assert!(reply.contains("exceeds the namespace limit of 1048576"), "{reply}");
    client.expect("EXISTS big", ":0").await;
}

/// Redis has them since 7.2 or 7.4, and the one that others are compared with may be older.
async fn newer_options_are_known(region: &Region) {
    let mut client = Client::connect(region.resp(0)).await;
    client.expect("ZADD ranked 1 a 2.5 b", ":2").await;
    client.expect("ZRANK ranked b WITHSCORE", r"*2\r\n:1\r\n$3\r\n2.5").await;
    client.expect("ZREVRANK ranked b withscore", r"*2\r\n:0\r\n$3\r\n2.5").await;
    client.expect("ZRANK ranked nobody WITHSCORE", "*-1").await;
    client.expect("ZRANK ranked b WITHSCORES", "-ERR syntax error").await;
    client.expect("HSET valued a 1 b 2", ":2").await;
    client.expect("HSCAN valued 0 MATCH * NOVALUES COUNT 5", r"*2\r\n$1\r\n0\r\n*2\r\n$1\r\na\r\n$1\r\nb").await;
    client.expect("ZSCAN ranked 0 NOVALUES", "-ERR NOVALUES option can only be used in HSCAN").await;
}

/// Applications share one connection among all their users.
async fn an_argument_that_is_too_large_harms_no_neighbour(region: &Region) {
    const LARGE: usize = 3_000_000;
    let mut client = Client::connect(region.resp(0)).await;
    let large = vec![b'x'; LARGE];
    let neighbours =
        [request(&[b"SET", b"near", b"1"]), request(&[b"SET", b"huge", &large]), request(&[b"GET", b"near"])];
    client.send_raw(&neighbours.concat()).await;
    assert_eq!(client.reply().await, b"+OK\r\n");
    let refusal = shown(&client.reply().await);
    assert!(refusal.starts_with("-ERR argument too large: 3000000 bytes"), "{refusal}");
    assert!(refusal.ends_with("the limit of 1114112"), "{refusal}");
    assert_eq!(client.reply().await, b"$1\r\n1\r\n");
    client.expect("EXISTS huge", ":0").await;
    client.expect("MULTI", "+OK").await;
    client.expect_start(&format!("SET huge @{LARGE}"), "-ERR argument too large").await;
    client.expect_start("EXEC", "-EXECABORT").await;
}

/// Frameworks tag a cache and index sessions with as many members as there are.
async fn a_collection_takes_thousands_at_once(region: &Region) {
    let mut client = Client::connect(region.resp(2)).await;
    let numbers: Vec<Vec<u8>> = (0..4_000_u32).map(|number| number.to_string().into_bytes()).collect();
    for (command, reply) in [
        ("HSET many:hash", ":2000"),
        ("HDEL many:hash", ":2000"),
        ("SADD many:set", ":4000"),
        ("SREM many:set", ":4000"),
        ("ZADD many:sorted", ":2000"),
        ("ZREM many:sorted", ":2000"),
        ("RPUSH many:list", ":4000"),
    ] {
        let all = [words(command), numbers.clone()].concat();
        let all: Vec<&[u8]> = all.iter().map(Vec::as_slice).collect();
        assert_eq!(shown(&client.call(&all).await), reply, "{command}");
    }
    client.expect("HSET many:hash large @1000000", ":1").await;
    let again_and_again = format!("HMGET many:hash{}", " large".repeat(100));
    client.expect(&again_and_again, "-READFAILED the reply exceeds the client output buffer limit").await;
    client.expect("DEL many:hash many:list", ":2").await;
}

async fn silent_replies_are_left_out(region: &Region) {
    let mut client = Client::connect(region.resp(1)).await;
    client.send_raw(b"CLIENT REPLY OFF\nSET silent 1\nNOSUCH\nCLIENT REPLY ON\n").await;
    assert_eq!(client.reply().await, b"+OK\r\n");
    client.send_raw(b"CLIENT REPLY SKIP\nINCR silent\nGET silent\n").await;
    assert_eq!(client.reply().await, b"$1\r\n2\r\n");
    // What subscribers hear is no reply.
    client.send_raw(b"CLIENT REPLY OFF\nSUBSCRIBE news\nUNSUBSCRIBE news\nPING\nCLIENT REPLY ON\n").await;
    assert_eq!(client.reply().await, b"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n");
    assert_eq!(client.reply().await, b"*3\r\n$11\r\nunsubscribe\r\n$4\r\nnews\r\n:0\r\n");
    assert_eq!(client.reply().await, b"+OK\r\n");
}

async fn a_client_that_sends_half_a_request_holds_nobody_up(region: &Region) {
    let mut half = Client::connect(region.resp(0)).await;
    half.send_raw(b"*3\r\n$3\r\nSET\r\n$4\r\nhalf\r\n$5\r\nhel").await;
    let mut other = Client::connect(region.resp(0)).await;
    other.expect("PING", "+PONG").await;
    assert!(half.is_silent_for(Duration::from_millis(50)).await);
    half.send_raw(b"lo\r\n").await;
    assert_eq!(half.reply().await, b"+OK\r\n");
}

/// What it asks for is more than sockets buffer: the node stops running its requests, and answers all when it reads.
async fn a_client_that_does_not_read_is_held_back(region: &Region) {
    let mut slow = Client::connect(region.resp(0)).await;
    slow.expect("SET large @1000000", "+OK").await;
    const COUNT: usize = 100;
    let gets: Vec<u8> = (0..COUNT).flat_map(|_| request(&[b"GET", b"large"])).collect();
    slow.send_raw(&gets).await;
    let mut other = Client::connect(region.resp(0)).await;
    for _ in 0..20 {
        other.expect("PING", "+PONG").await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for _ in 0..COUNT {
        assert_eq!(slow.reply().await.len(), 1_000_000 + "$1000000\r\n\r\n".len());
    }
}

/// Neither side may wait for the other, though requests and replies are more than sockets buffer.
async fn a_client_may_send_a_long_pipeline_before_it_reads(region: &Region) {
    const COUNT: usize = 60;
    let mut client = Client::connect(region.resp(0)).await;
    let large = vec![b'x'; 500_000];
    client.send_raw(&request(&[b"ECHO", &large]).repeat(COUNT)).await;
    for _ in 0..COUNT {
        assert_eq!(client.reply().await.len(), large.len() + "$500000\r\n\r\n".len());
    }
}

/// Two ask for what takes a while to be refused, as nobody leads. One hangs up: its request is given up before the other's.
async fn what_cannot_be_done_is_given_up_with_its_client(region: &Region) {
    let mut clients = [Client::connect(region.resp(0)).await, Client::connect(region.resp(0)).await];
    for (client, name) in clients.iter_mut().zip(["leaves", "waits"]) {
        client.expect(&format!("CLIENT SETNAME {name}"), "+OK").await;
        client.send_raw(&request(&[b"SET", b"late", name.as_bytes()])).await;
    }
    let ([leaving, mut waiting], mut looking) = (clients, Client::connect(region.resp(0)).await);
    drop(leaving);
    let is_gone = async {
        while shown(&looking.call(&[b"CLIENT", b"LIST"]).await).contains("name=leaves") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let (is_first, refusal) = tokio::select! {
        () = is_gone => (true, waiting.reply().await),
        refusal = waiting.reply() => (false, refusal),
    };
    assert!(refusal.starts_with(b"-CLUSTERDOWN"), "{}", shown(&refusal));
    assert!(is_first, "the request of a client that had hung up was tried until its deadline");
}

/// The second request comes when the node has begun to look whether its client has hung up, a second after the first.
async fn what_comes_while_an_answer_takes_long_is_answered_after_it(region: &Region) {
    let mut client = Client::connect(region.resp(0)).await;
    client.send_raw(&request(&[b"SET", b"late", b"patient"])).await;
    assert!(client.is_silent_for(Duration::from_millis(1500)).await, "a write waits for a leader");
    client.send_raw(&request(&[b"PING"])).await;
    assert!(client.reply().await.starts_with(b"-CLUSTERDOWN"));
    assert_eq!(client.reply().await, b"+PONG\r\n");
}

//! A client that sees raw bytes, so that tests notice what a library would smooth over.

use sojourn_cluster::backend::REQUEST_TIMEOUT;
use sojourn_core::policy::Policy;
use sojourn_test_kit::cluster::in_process::{NODES, Region};
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// How long an answer may take on a busy machine.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);

/// What nodes say to requests that may be sent again when nothing answers them. That other clients keep changing a session is something
/// else: they have to take turns.
const FOR_NOW: [&[u8]; 4] = [b"-CLUSTERDOWN", b"-INDOUBT shard", b"-INDOUBT region", b"-TRYAGAIN the node has"];

/// The answer to a wrong login.
pub const WRONG_PASSWORD: &str = "-WRONGPASS invalid username-password pair or user is disabled.";

/// The answer to whoever names a database that is closed to them.
pub const NOT_OPENED: &str =
    "-NOPERM the password of this connection is not valid for the namespace with this database number";

/// A connection.
pub struct Client {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Client {
    /// Connects.
    pub async fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.expect("the endpoint takes connections");
        stream.set_nodelay(true).expect("a socket");
        Self { stream, received: Vec::new() }
    }

    /// So many connections, to the nodes of a region in turn.
    pub async fn connect_all(region: &Region, count: usize) -> Vec<Self> {
        let mut clients = Vec::new();
        for at in 0..count {
            clients.push(Self::connect(region.resp(at % NODES)).await);
        }
        clients
    }

    /// Creates a namespace, and connects to its database at a node.
    pub async fn in_new_namespace(region: &Region, node: usize, name: &str, policy: Policy) -> Self {
        let select = format!("SELECT {}", policy.database.expect("a number"));
        region.create_namespace(name, policy).await;
        let mut client = Self::connect(region.resp(node)).await;
        client.expect(&select, "+OK").await;
        client
    }

    /// Sends bytes as they are.
    pub async fn send_raw(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("the endpoint reads");
    }

    /// Sends one request.
    pub async fn send(&mut self, words: &[&[u8]]) {
        self.send_raw(&request(words)).await;
    }

    /// The bytes of the next reply, or `None` if the connection was closed.
    pub async fn try_reply(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(length) = length(&self.received) {
                let rest = self.received.split_off(length);
                return Some(std::mem::replace(&mut self.received, rest));
            }
            let read = tokio::time::timeout(ANSWER_TIMEOUT, self.stream.read_buf(&mut self.received));
            match read.await.expect("an answer in time") {
                Ok(0) | Err(_) => return None,
                Ok(_) => {}
            }
        }
    }

    /// The bytes of the next reply.
    pub async fn reply(&mut self) -> Vec<u8> {
        self.try_reply().await.expect("the connection stays open")
    }

    /// The bytes of so many replies.
    pub async fn replies(&mut self, count: usize) -> Vec<Vec<u8>> {
        let mut replies = Vec::new();
        for _ in 0..count {
            replies.push(self.reply().await);
        }
        replies
    }

    /// Whether nothing comes for `time`.
    pub async fn is_silent_for(&mut self, time: Duration) -> bool {
        self.received.is_empty() && tokio::time::timeout(time, self.stream.read_buf(&mut self.received)).await.is_err()
    }

    /// Sends one request and returns the bytes of its reply. If the node has tried in vain for as long as it does, because this machine
    /// stood still, the request is sent again; a node that refuses sooner is at fault. The reply may show that the first try was done.
    pub async fn call(&mut self, words: &[&[u8]]) -> Vec<u8> {
        let began = Instant::now();
        loop {
            let asked = Instant::now();
            self.send(words).await;
            let reply = self.reply().await;
            let has_tried = FOR_NOW.iter().any(|code| reply.starts_with(code)) && asked.elapsed() >= REQUEST_TIMEOUT;
            // A transaction is gone with its `EXEC`.
            if !has_tried || words[0] == b"EXEC" || began.elapsed() > ANSWER_TIMEOUT {
                return reply;
            }
            eprintln!("{} is sent again: {}", shown(words[0]), shown(&reply));
        }
    }

    /// Sends words with blanks between, see [`words`], and returns the reply as text.
    pub async fn ask(&mut self, line: &str) -> String {
        let words = words(line);
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        shown(&self.call(&words).await)
    }

    /// As [`Client::ask`], where one answer is right.
    pub async fn expect(&mut self, line: &str, reply: &str) {
        assert_eq!(self.ask(line).await, reply, "{line}");
    }

    /// The same where only its beginning is certain.
    pub async fn expect_start(&mut self, line: &str, start: &str) {
        let reply = self.ask(line).await;
        assert!(reply.starts_with(start), "{line}: {reply}");
    }

    /// Begins a transaction with these commands.
    pub async fn queue(&mut self, lines: &[&str]) {
        self.expect("MULTI", "+OK").await;
        for line in lines {
            self.expect(line, "+QUEUED").await;
        }
    }

    /// The same, and carries it out, where one answer is right.
    pub async fn transact(&mut self, lines: &[&str], reply: &str) {
        self.queue(lines).await;
        self.expect("EXEC", reply).await;
    }
}

/// A request as clients send it.
pub fn request(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// Bytes as text on one line.
pub fn shown(bytes: &[u8]) -> String {
    bytes.trim_ascii_end().escape_ascii().to_string()
}

/// The words of a line: blanks separate, quotes keep together, `\xff`, `\r` and `\n` stand for bytes, and `@n` for a
/// word of `n` letters.
pub fn words(line: &str) -> Vec<Vec<u8>> {
    let mut words = Vec::new();
    let mut rest = line.trim();
    while !rest.is_empty() {
        let (word, after) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').expect("a closing quote"),
            None => rest.split_once(' ').unwrap_or((rest, "")),
        };
        words.push(match word.strip_prefix('@').and_then(|count| count.parse().ok()) {
            Some(count) => vec![b'x'; count],
            None => unescaped(word),
        });
        rest = after.trim_start();
    }
    words
}

fn unescaped(word: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut letters = word.bytes();
    while let Some(letter) = letters.next() {
        let byte = match letter {
            b'\\' => match letters.next().expect("something after a backslash") {
                b'r' => b'\r',
                b'n' => b'\n',
                b'x' => {
                    let digits = [letters.next().expect("a digit"), letters.next().expect("a digit")];
                    u8::from_str_radix(std::str::from_utf8(&digits).expect("digits"), 16).expect("digits")
                }
                other => other,
            },
            plain => plain,
        };
        bytes.push(byte);
    }
    bytes
}

/// The length of the reply that `bytes` begin with, if it is there whole.
fn length(bytes: &[u8]) -> Option<usize> {
    let line = bytes.windows(2).position(|pair| pair == b"\r\n")? + 2;
    let number = || -> i64 { std::str::from_utf8(&bytes[1..line - 2]).expect("a number").parse().expect("a number") };
    let parts = match bytes[0] {
        b'+' | b'-' | b':' | b'_' | b',' | b'#' | b'(' => return Some(line),
        b'$' | b'=' | b'!' => {
            let end = usize::try_from(number()).map_or(line, |length| line + length + 2);
            return (bytes.len() >= end).then_some(end);
        }
        b'*' | b'~' | b'>' => number().max(0),
        b'%' => number() * 2,
        other => panic!("a reply begins with {:?}", char::from(other)),
    };
    let mut end = line;
    for _ in 0..parts {
        end += length(&bytes[end..])?;
    }
    Some(end)
}

/// The parts of an array, set or map; of a map two for each pair.
pub fn parts(reply: &[u8]) -> Vec<&[u8]> {
    let line = reply.windows(2).position(|pair| pair == b"\r\n").expect("a reply") + 2;
    assert!(b"*~%>".contains(&reply[0]), "no array: {}", shown(reply));
    let (mut at, mut parts) = (line, Vec::new());
    while at < reply.len() {
        let length = length(&reply[at..]).expect("a whole part");
        parts.push(&reply[at..at + length]);
        at += length;
    }
    parts
}

/// The bytes of a bulk string.
pub fn bulk(reply: &[u8]) -> &[u8] {
    assert_eq!(reply[0], b'$', "no bulk string: {}", shown(reply));
    let line = reply.windows(2).position(|pair| pair == b"\r\n").expect("a reply") + 2;
    reply.get(line..reply.len() - 2).unwrap_or_default()
}

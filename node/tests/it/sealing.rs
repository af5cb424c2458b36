//! What sessions of a namespace with `seal` hold is nowhere to be read: on no disk, in no backup, on no wire between nodes.
//!
//! Markers are written in every way that clients have, one of them plainly in another namespace. Where that one is found, the
//! others would be, too. They are random, so compression leaves them as they are, but for that of backups, which are unpacked.

use crate::wire;
use parking_lot::Mutex;
use sojourn_client::{Client, NewSession, Patch, SessionId};
use sojourn_cluster::{
    backend::{Backend, REQUEST_TIMEOUT},
    node::RegionNode,
    pipeline::encode::Keys,
};
use sojourn_core::{
    policy::{Envelope, Policy},
    region::{DEFAULT_NAMESPACE, DEFAULT_NAMESPACE_NAME, RegionCommand, RegionOutcome},
};
use sojourn_node::config::NodeConfig;
use sojourn_test_kit::{cluster::in_process::Region, eventually, said};
use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    process::Command,
    time::Instant,
};

#[tokio::test]
async fn sealed_sessions_are_nowhere_to_be_read() {
    let directory = tempfile::tempdir().expect("a directory");
    let (files, wiretap) = (directory.path().to_owned(), Wiretap::default());
    keys_new(&files.join("keys-1"), "first").await;
    for node in [2, 3] {
        fs::copy(files.join("keys-1"), files.join(format!("keys-{node}"))).expect("copied");
    }
    let seen: Mutex<Vec<NodeConfig>> = Mutex::default();
    let mut region = Region::start_with(|config| {
        let number = config.id.expect("its number").0;
        config.sealing_keys = Some(files.join(format!("keys-{number}")));
        for founder in &mut config.founders {
            founder.addresses.peers = wiretap.before(&founder.addresses.peers);
        }
        seen.lock().push(config.clone());
    })
    .await;
    let configs = seen.into_inner();

    // Whatever the marker is in, this is how the others would look there.
    let [secret, open] = [(); 2].map(|()| format!("m{:032x}", rand::random::<u128>()));
    region.create_namespace("open", Policy { database: Some(1), ..Policy::default() }).await;
    let envelope = Envelope::default().sealing(true).compressing(true);
    let sealed = Policy { envelope, database: Some(0), ..Policy::default() };
    let change = RegionCommand::SetNamespace { name: DEFAULT_NAMESPACE_NAME.to_owned(), policy: sealed };
    let changed = region.node(0).pipeline().change_region(change).await.expect("agreed");
    assert!(!matches!(changed, RegionOutcome::Refused(_)), "{changed:?}");
    eventually("all nodes encrypt", async || (0..3).all(|at| sealing_key(region.node(at)) == "first")).await;

    let mut resp = wire::Client::connect(region.resp(1)).await;
    write(&mut resp, &secret).await;
    let (id, grpc) = write_by_grpc(configs[2].listen.grpc, &secret).await;
    resp.expect("SELECT 1", "+OK").await;
    resp.expect(&format!("SET open {open}"), "+OK").await;

    rotate(&region, &files).await;
    read(&mut resp, &secret).await;
    let session = grpc.get(&id).await.expect("read").expect("it lives");
    assert_eq!(session.text("renamed"), Some(&*format!("{secret}-patched")));

    let backup = files.join("world.backup");
    let node = configs[0].listen.http.to_string();
    sojourn(&["backup", &backup.display().to_string(), "--node", &node]).await;
    // It saves its state when it stops.
    region.stop_node(2).await;
    let data = configs[0].data_dir.parent().expect("that of the region");
    assert!(!found_below(data, &open).await.is_empty());
    assert_eq!(found_below(data, &secret).await, "");
    assert!(wiretap.has_heard(&open) && !wiretap.has_heard(&secret));
    let backed_up = unpacked(&fs::read(&backup).expect("written"));
    assert!(backed_up.contains(&open) && !backed_up.contains(&secret));

    // Only those who need the key are refused.
    let other = fs::read_to_string(files.join("keys-1")).expect("a ring").replace("second", "other");
    region.node(0).codec.key_ring().replace(Keys::parse(&other).expect("a ring"));
    let mut resp = wire::Client::connect(region.resp(0)).await;
    let error = resp.ask("GET text").await;
    assert!(
        error.starts_with("-READFAILED") && error.contains("`second`") && error.contains("sealing.keys"),
        "{error}"
    );
    resp.expect("EXISTS text", ":1").await;
    resp.expect("SELECT 1", "+OK").await;
    assert_eq!(wire::bulk(&resp.call(&[b"GET", b"open"]).await), open.as_bytes());
    region.stop().await;
}

#[tokio::test]
async fn nothing_is_sealed_without_keys() {
    let node = crate::spec("na", 1).serve();
    let arguments = ["namespace", "set", "default", "--seal", "true", "--node", &node.first().http.to_string()];
    said(crate::sojourn().args(arguments)).reports(1, &["na-0", "sojourn keys new"]);
}

/// Writes markers in every way that Redis clients have.
async fn write(resp: &mut wire::Client, secret: &str) {
    let long = format!("{secret}-long {}", "and so on, ".repeat(200));
    let length = format!(":{}", format!("begin-{secret}-appended").len());
    for (line, reply) in [
        (format!("SET text {secret}-text EX 3600"), "+OK"),
        (format!("SET {{t}}old {secret}-renamed"), "+OK"),
        ("RENAME {t}old {t}new".to_owned(), "+OK"),
        ("COPY {t}new {t}copy".to_owned(), ":1"),
        ("SET appended begin-".to_owned(), "+OK"),
        (format!("APPEND appended {secret}-appended"), &*length),
        (format!("SETRANGE appended 0 BEGIN-{secret}"), &*length),
        (format!("HSET hash a {secret}-hash n 1"), ":2"),
        ("HINCRBY hash n 41".to_owned(), ":42"),
        ("RPUSH {t}list a b".to_owned(), ":2"),
        (format!("LINSERT {{t}}list AFTER b {secret}-list"), ":3"),
        (format!("EVAL \"return redis.call('SET', KEYS[1], ARGV[1])\" 1 script {secret}-script"), "+OK"),
    ] {
        resp.expect(&line, reply).await;
    }
    resp.queue(&[&format!("SET multi {secret}-multi"), "APPEND multi -more"]).await;
    resp.call(&[b"EXEC"]).await;
    assert_eq!(resp.call(&[b"SET", b"long", long.as_bytes()]).await, b"+OK\r\n");
    let moved = resp.call(&[b"LMOVE", b"{t}list", b"{t}moved", b"RIGHT", b"LEFT"]).await;
    assert_eq!(wire::bulk(&moved), format!("{secret}-list").as_bytes());
    // A lock is released only by its owner, who knows its value.
    resp.expect(&format!("SET lock {secret}-lock NX"), "+OK").await;
    let release = "if redis.call('get',KEYS[1]) == ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end";
    for (value, reply) in [("another".to_owned(), ":0"), (format!("{secret}-lock"), ":1")] {
        resp.expect(&format!("EVAL \"{release}\" 1 lock {value}"), reply).await;
    }
}

/// Reads them back.
async fn read(resp: &mut wire::Client, secret: &str) {
    resp.expect("SELECT 0", "+OK").await;
    for (id, value) in [
        ("text", format!("{secret}-text")),
        ("{t}new", format!("{secret}-renamed")),
        ("{t}copy", format!("{secret}-renamed")),
        ("appended", format!("BEGIN-{secret}-appended")),
        ("script", format!("{secret}-script")),
        ("multi", format!("{secret}-multi-more")),
    ] {
        let reply = resp.call(&[b"GET", id.as_bytes()]).await;
        assert_eq!(String::from_utf8_lossy(wire::bulk(&reply)), value, "{id}");
    }
    let reply = resp.call(&[b"GET", b"long"]).await;
    assert!(wire::bulk(&reply).starts_with(secret.as_bytes()) && wire::bulk(&reply).len() > 2_000);
    let reply = resp.call(&[b"HGET", b"hash", b"a"]).await;
    assert_eq!(wire::bulk(&reply), format!("{secret}-hash").as_bytes());
    let reply = resp.call(&[b"LPOP", b"{t}moved"]).await;
    assert_eq!(wire::bulk(&reply), format!("{secret}-list").as_bytes());
}

/// Creates, changes and renames a session by gRPC.
async fn write_by_grpc(address: SocketAddr, secret: &str) -> (SessionId, Client) {
    let client = Client::connect([address.to_string()]).await.expect("a client");
    let created =
        client.create(NewSession::new().field("created", format!("{secret}-created"))).await.expect("created");
    let patch = Patch::new().set("renamed", format!("{secret}-patched"));
    client.patch(&created.id, patch).await.expect("patched");
    let renamed = client.rename(&created.id).await.expect("renamed");
    (renamed.id, client)
}

/// Gives the nodes a second key, one after the other, while a client counts, and waits until nothing needs the first one.
async fn rotate(region: &Region, files: &Path) {
    let (is_over, address) = (Arc::new(AtomicBool::new(false)), region.resp(0));
    let stop = is_over.clone();
    let counting = tokio::spawn(async move {
        let (mut resp, mut count, mut unknown) = (wire::Client::connect(address).await, 0_u64, 0);
        while !stop.load(Relaxed) {
            let asked = Instant::now();
            resp.send(&[b"INCR", b"counter"]).await;
            let told = wire::shown(&resp.reply().await);
            if told.starts_with("-CLUSTERDOWN") && asked.elapsed() >= REQUEST_TIMEOUT {
                // Nobody has led for seconds. It may have been counted all the same.
                unknown += 1;
                continue;
            }
            let told: u64 = told.strip_prefix(':').and_then(|told| told.parse().ok()).expect(&told);
            assert!((count + 1..=count + 1 + unknown).contains(&told), "{told} after {count}, and {unknown} unknown");
            (count, unknown) = (told, 0);
        }
    });
    keys_new(&files.join("keys-1"), "second").await;
    let copy = |node: usize| fs::copy(files.join("keys-1"), files.join(format!("keys-{node}"))).expect("copied");
    copy(2);
    let has_both = |at: usize| region.node(at).codec.key_ring().keys().marks().len() == 2;
    eventually("two nodes have the second key", async || has_both(0) && has_both(1)).await;
    assert_eq!(sealing_key(region.node(0)), "first", "the third node could not read what the second key encrypts");
    copy(3);
    let needs = |at: usize, key: &str| region.node(at).reporter.node_status().sealing.sessions.contains_key(key);
    eventually("the second key encrypts", async || (0..3).all(|at| sealing_key(region.node(at)) == "second")).await;
    eventually("nothing needs the first key", async || {
        let is_done = (0..3).all(|at| region.node(at).reporter.node_status().sealing.is_done);
        is_done && (0..3).all(|at| !needs(at, "first")) && (0..3).any(|at| needs(at, "second"))
    })
    .await;
    is_over.store(true, Relaxed);
    counting.await.expect("every number came once");
    let text = fs::read_to_string(files.join("keys-1")).expect("a ring");
    let second = text.lines().next().expect("the new key");
    (0..3).for_each(|at| region.node(at).codec.key_ring().replace(Keys::parse(second).expect("a ring")));
}

fn sealing_key(node: &RegionNode) -> String {
    node.store.region().namespaces[&DEFAULT_NAMESPACE].policy.envelope.key.clone()
}

async fn keys_new(file: &Path, name: &str) {
    sojourn(&["keys", "new", &file.display().to_string(), "--name", name]).await;
}

async fn sojourn(arguments: &[&str]) {
    let said = Command::new(crate::program()).args(arguments).output().await.expect("it runs");
    assert!(said.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&said.stderr));
}

/// The files below a directory that have a text in them, one a line. `grep`, because logs are large and mostly empty.
async fn found_below(directory: &Path, text: &str) -> String {
    let found = Command::new("grep").args(["-rlaF", text]).arg(directory).output().await.expect("grep runs");
    String::from_utf8_lossy(&found.stdout).into_owned()
}

/// The blocks of a backup, unpacked.
fn unpacked(backup: &[u8]) -> String {
    const MAGIC_BYTES: usize = 8;
    const HEADER_BYTES: usize = 12;
    let (mut rest, mut text) = (&backup[MAGIC_BYTES..], String::new());
    while let Some((header, blocks)) = rest.split_at_checked(HEADER_BYTES) {
        let number = |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().expect("four bytes")) as usize;
        let (block, left) = blocks.split_at(number(0));
        text.push_str(&String::from_utf8(zstd::bulk::decompress(block, number(4)).expect("a block")).expect("JSON"));
        rest = left;
    }
    text
}

/// Stands between nodes, and keeps what they tell each other.
#[derive(Clone, Default)]
struct Wiretap {
    /// Where others reach the nodes at these addresses.
    relays: Arc<Mutex<BTreeMap<String, String>>>,
    /// What went one way over each connection.
    heard: Arc<Mutex<Vec<Arc<Mutex<Vec<u8>>>>>>,
}

impl Wiretap {
    /// The address of a relay to this one.
    fn before(&self, address: &str) -> String {
        let mut relays = self.relays.lock();
        let relay = relays.entry(address.to_owned()).or_insert_with(|| {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
            listener.set_nonblocking(true).expect("as tokio wants it");
            let relay = listener.local_addr().expect("an address").to_string();
            let listener = TcpListener::from_std(listener).expect("a listener");
            tokio::spawn(self.clone().relay(listener, address.to_owned()));
            relay
        });
        relay.clone()
    }

    async fn relay(self, listener: TcpListener, to: String) {
        while let Ok((caller, _)) = listener.accept().await {
            // If the node is down, its caller is told so by a closed connection.
            let Ok(called) = TcpStream::connect(&to).await else { continue };
            let ((from_caller, to_caller), (from_called, to_called)) = (caller.into_split(), called.into_split());
            tokio::spawn(pass(from_caller, to_called, self.listen()));
            tokio::spawn(pass(from_called, to_caller, self.listen()));
        }
    }

    fn listen(&self) -> Arc<Mutex<Vec<u8>>> {
        let heard = Arc::new(Mutex::new(Vec::new()));
        self.heard.lock().push(heard.clone());
        heard
    }

    fn has_heard(&self, text: &str) -> bool {
        let heard = self.heard.lock();
        heard.iter().any(|bytes| String::from_utf8_lossy(&bytes.lock()).contains(text))
    }
}

async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, heard: Arc<Mutex<Vec<u8>>>) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        heard.lock().extend_from_slice(&buffer[..length]);
        if to.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}

//! Why something took long, where a request went, and what became of a session.

use parking_lot::Mutex;
use serde_json::Value;
use sojourn_test_kit::{client::cli::entry, cluster::Cluster, until, until_found};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread,
};

/// A part of a trace, and the node that told of it.
#[derive(Clone, Debug)]
struct Part {
    node: Value,
    span: Value,
}

/// Takes traces as a collector of OpenTelemetry does.
struct Collector {
    address: String,
    parts: Arc<Mutex<Vec<Part>>>,
}

impl Collector {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = format!("http://{}", listener.local_addr().expect("an address"));
        let parts = Arc::<Mutex<Vec<Part>>>::default();
        let taken = parts.clone();
        thread::spawn(move || {
            for stream in listener.incoming() {
                // A node that is ended breaks off.
                if let Some(message) = message(stream.expect("a connection")) {
                    taken.lock().extend(parts_of(&message));
                }
            }
        });
        Self { address, parts }
    }
}

/// Answers a request, and returns its body.
fn message(mut stream: TcpStream) -> Option<Value> {
    let mut reader = BufReader::new(stream.try_clone().ok()?);
    let (mut head, mut length) = (String::new(), 0);
    while reader.read_line(&mut head).ok()? > "\r\n".len() {
        let last = head.lines().last()?.to_lowercase();
        length = last.strip_prefix("content-length:").map_or(length, |text| text.trim().parse().expect("a length"));
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").ok()?;
    assert!(head.starts_with("POST /v1/traces HTTP/1.1\r\n"), "{head}");
    Some(serde_json::from_slice(&body).expect("JSON"))
}

fn parts_of(message: &Value) -> Vec<Part> {
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let mut parts = Vec::new();
    for group in list(&message["resourceSpans"]) {
        let facts = list(&group["resource"]["attributes"]);
        let node = facts.iter().find(|fact| fact["key"] == "service.instance.id").expect("a node");
        let spans = list(&group["scopeSpans"]).into_iter().flat_map(|scope| list(&scope["spans"]));
        parts.extend(spans.map(|span| Part { node: node["value"]["stringValue"].clone(), span }));
    }
    parts
}

#[test]
fn what_takes_long_and_what_ends_is_explained() {
    let collector = Collector::start();
    let world = crate::spec("na", 3).set("tracing.otlp", &collector.address).set("tracing.share", "100%").dev();

    until("na-1 leads a shard", || world.run(&HAND_OVER).code == 0);
    until("all shards take writes", || write_to_all_shards(&world) == WRITES);
    a_trace_leads_from_the_gateway_to_the_replicas(&collector);
    until("a slow request says for whom it has waited", || a_slow_request_has_waited(&world));
    the_end_of_a_session_is_explained(&world);
}

const HAND_OVER: [&str; 4] = ["cluster", "transfer-leader", "0", "na-1"];

/// Enough for each shard to get some.
const WRITES: usize = 64;

/// Asks `na-0` for all of them at once. Returns how many succeed.
fn write_to_all_shards(world: &Cluster) -> usize {
    let commands: String = (0..WRITES).map(|number| format!("SET cart:{number} v EX 3600\r\n")).collect();
    world.send(1, &commands).take(WRITES).filter(|answer| answer == "+OK").count()
}

fn a_trace_leads_from_the_gateway_to_the_replicas(collector: &Collector) {
    until("a trace has all its parts", || {
        let parts = collector.parts.lock().clone();
        let belongs = |part: &Part, child: &Part| {
            part.span["traceId"] == child.span["traceId"] && part.span["spanId"] == child.span["parentSpanId"]
        };
        let parent = |child: &Part| parts.iter().find(|part| belongs(part, child));
        let is_whole = |append: &Part| {
            let write = parent(append)?;
            let call = parent(write)?;
            let command = parent(call)?;
            let names = [append, write, call, command].map(|part| part.span["name"].as_str().unwrap_or_default());
            let nodes = command.node == call.node && call.node != write.node && write.node != append.node;
            (names == ["append", "write", "node", "SET"] && nodes && command.span["parentSpanId"] == "").then_some(())
        };
        parts.iter().any(|part| is_whole(part).is_some())
    });
}

/// Whether one that found its leader frozen says so. On a busy machine another node may lead by then.
fn a_slow_request_has_waited(world: &Cluster) -> bool {
    until("na-1 leads a shard", || world.run(&HAND_OVER).code == 0);
    world.dev(&["stop", "na-1"]).done();
    // They succeed as soon as others lead its shards.
    write_to_all_shards(world);
    world.dev(&["cont", "na-1"]).done();
    let slow = world.json(&["slow", "--limit", "1000"]);
    let waited = |operation: &Value| {
        let mut waits = operation["waits"].as_array().expect("a list").iter();
        operation["node"] == "na-0" && waits.any(|wait| wait["node"] == "na-1" && wait["ms"].as_u64() >= Some(50))
    };
    let Some(found) = slow.as_array().expect("a list").iter().find(|operation| waited(operation)) else {
        return false;
    };
    assert_eq!((&found["protocol"], &found["operation"]), (&"redis".into(), &"SET".into()));
    assert!(found["session"].as_str().is_some_and(|session| session.starts_with('#')), "{found}");
    true
}

fn the_end_of_a_session_is_explained(world: &Cluster) {
    world.set_default(&[("fields", "json"), ("user_path", "user")]);
    for (id, user, seconds) in [("left", 7, 3_600), ("idle", 7, 1), ("revoked", 8, 3_600), ("lives", 9, 3_600)] {
        let line = format!(r#"SET sess:{id} '{{"user":"{user}"}}' EX {seconds}"#);
        assert_eq!(world.answer_at(1, &line), "+OK");
    }
    world.change_at(1, "DEL sess:left", ":1", ":0");
    world.done(&["session", "revoke", "8"]);

    let trace = |id: &str| world.json(&["session", "trace", &format!("sess:{id}")]);
    let says = |trace: &Value, text: &str| trace["answer"].as_str().expect("a sentence").contains(text);
    // Nodes that do not answer within a second are left out.
    let is_told = |left: &Value| left["regions"][0]["replicas"].as_array().map(Vec::len) == Some(3);
    let is_logout = |left: &Value| is_told(left) && says(left, "by a logout of user 7");
    until_found("all replicas tell of a logout", || trace("left"), is_logout);
    let is_logged = |revoked: &Value| !entry(&revoked["audit"], "action", "session.revoke").is_null();
    let is_revocation = |revoked: &Value| is_logged(revoked) && says(revoked, "all sessions of user 8 were revoked");
    until_found("the audit log tells of a revocation", || trace("revoked"), is_revocation);
    until("a session expires", || says(&trace("idle"), "idle timeout 1s"));
    let shown = world.done(&["session", "trace", "sess:lives"]);
    assert!(shown.out.starts_with("Active") && !shown.out.contains("sess:lives"), "{shown:?}");
    assert!(says(&trace("never"), "Unknown"));
}

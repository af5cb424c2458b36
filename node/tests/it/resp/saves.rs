//! Saves of one session that cross, through all nodes and with all commands that session libraries use.

use crate::wire::{Client, bulk, parts, shown};
use serde_json::{Value, json};
use sojourn_cluster::backend::{Backend, Read};
use sojourn_core::{
    Answer, Key, Projection, Query,
    policy::{ConcurrentSaves, FieldsFormat, Policy},
};
use sojourn_test_kit::cluster::in_process::Region;

const STORED: &[u8] = b"return redis.call('get', KEYS[1])";

/// A session as a request reads it.
fn session(reply: &[u8]) -> Value {
    serde_json::from_slice(bulk(reply)).expect("JSON")
}

/// Writes a whole session with a command, of which `@` is the value.
async fn save(client: &mut Client, command: &str, session: &Value) -> String {
    let value = session.to_string();
    let words: Vec<&[u8]> =
        command.split(' ').map(|word| if word == "@" { value.as_bytes() } else { word.as_bytes() }).collect();
    shown(&client.call(&words).await)
}

/// The text of a session, as it is stored.
async fn stored(client: &mut Client, id: &str) -> String {
    let reply = client.call(&[b"EVAL", STORED, b"1", id.as_bytes()]).await;
    String::from_utf8(bulk(&reply).to_vec()).expect("text")
}

pub async fn crossing_saves_keep_each_others_changes(region: &Region) {
    let policy = Policy {
        database: Some(10),
        fields: FieldsFormat::Json,
        user_path: "user".to_owned(),
        redact: vec!["password".to_owned()],
        concurrent_saves: ConcurrentSaves::Merge,
        ..Policy::default()
    };
    region.create_namespace("merged", policy).await;
    let mut clients = Client::connect_all(region, 3).await;
    for client in &mut clients {
        client.expect("SELECT 10", "+OK").await;
    }
    let [one, two, three] = &mut clients[..] else { panic!("three nodes") };

    // Four requests read the session before any of them saves it, some at another node.
    const FIRST: &str = r#"{"exact":1.50,"old":"\u00e9","theme":"light"}"#;
    assert_eq!(one.call(&[b"SET", b"s", FIRST.as_bytes()]).await, b"+OK\r\n");
    let mut login = session(&one.call(&[b"GET", b"s"]).await);
    let mut cart = session(parts(&two.call(&[b"MGET", b"s", b"none"]).await)[0]);
    let mut dark = session(&three.call(&[b"GETEX", b"s", b"EX", b"3600"]).await);
    let mut bright = session(&two.call(&[b"GET", b"s"]).await);
    (login["user"], login["password"]) = (json!("u7"), json!("p"));
    (cart["cart"], dark["theme"], bright["theme"]) = (json!([1, 2]), json!("dark"), json!("bright"));
    dark.as_object_mut().expect("an object").remove("old");
    assert_eq!(save(two, "SET s @ EX 3600", &login).await, "+OK");
    assert_eq!(save(three, "SETEX s 3600 @", &cart).await, "+OK");
    assert_eq!(save(one, "PSETEX s 3600000 @", &dark).await, "+OK");
    assert!(save(one, "SET s @ XX GET KEEPTTL", &bright).await.contains("dark"));
    // What nobody has changed is as it was written, though JSON libraries write it differently.
    assert_eq!(stored(two, "s").await, r#"{"exact":1.50,"theme":"bright","user":"u7","cart":[1,2]}"#);
    let namespace = region.node(0).store.topology().region.namespace("merged").expect("it exists");
    let query = Query::Get { key: Key::new(namespace, b"s").expect("a key"), projection: Projection::Summary };
    let Some(Answer::Record(Some(view))) = region.read(0, &[Read { shard: None, query }]).await.pop() else {
        panic!("no session")
    };
    assert_eq!(&*view.owner.expect("an owner").user, b"u7");

    // Requests that follow each other may change everything back, within one request as well.
    let mut next = session(&one.call(&[b"GET", b"s"]).await);
    next["theme"] = json!("light");
    assert_eq!(save(one, "SET s @", &next).await, "+OK");
    next["theme"] = json!("bright");
    next.as_object_mut().expect("an object").remove("cart");
    assert_eq!(save(one, "SET s @", &next).await, "+OK");
    assert_eq!(stored(one, "s").await, r#"{"exact":1.5,"theme":"bright","user":"u7"}"#);

    notes_count_for_one_session_and_are_never_stored(one, two).await;
}

async fn notes_count_for_one_session_and_are_never_stored(one: &mut Client, two: &mut Client) {
    one.expect(r#"SET s {\x22a\x22:1}"#, "+OK").await;
    let late = session(&one.call(&[b"GET", b"s"]).await);
    // Written elsewhere, or in another way, it is a value as any other.
    for command in ["SET copy @", "SETNX new @", "MSET s @"] {
        assert!(["+OK", ":1"].contains(&save(two, command, &late).await.as_str()), "{command}");
        let id = command.split(' ').nth(1).expect("an id");
        assert_eq!(stored(two, id).await, r#"{"a":1}"#, "{command}");
    }
    two.expect("MULTI", "+OK").await;
    assert_eq!(save(two, "SET s @", &late).await, "+QUEUED");
    two.expect("GET s", "+QUEUED").await;
    two.expect("EXEC", r#"*2\r\n+OK\r\n$7\r\n{\"a\":1}"#).await;
    // A logout that crosses a slow request holds, and so does what begins after it under the same id.
    two.expect("DEL s", ":1").await;
    assert_eq!(save(one, "SET s @ EX 60", &late).await, "$-1");
    one.expect("EXISTS s", ":0").await;
    two.expect("SET s {}", "+OK").await;
    assert_eq!(save(one, "SETEX s 60 @", &late).await, "$-1");
    assert_eq!(stored(one, "s").await, "{}");
}

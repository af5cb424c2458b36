//! A store that is blocked, as by a table lock: calls that time out must neither pile up there nor take effect later.

mod sql;

use crate::{get, store};
use futures::future::join_all;
use mongodb::bson::doc;
use sojourn_stores::{Found, SessionStore, StoredSession};
use sojourn_test_kit::{
    eventually, required, run,
    servers::{self, Server},
    until_ok,
};
use std::{fs, os::unix::fs::FileTypeExt, process::Command, sync::Arc, time::Duration};
use tokio::time::timeout;

const CONNECTIONS: usize = 3;
const VISITORS: usize = 8;

fn session() -> StoredSession {
    StoredSession::value(*br#"{"cookie":{}}"#, None)
}

/// A store with the default timeout and the session `kept`.
async fn open(settings: &[(&str, &str)]) -> Arc<dyn SessionStore> {
    let store = store(&[&[("timeout", "2s"), ("connections", &CONNECTIONS.to_string())], settings].concat()).await;
    until_ok(async || store.set(b"kept", &session()).await).await;
    store
}

/// Logs in and out at a blocked store, and checks how many statements the server is `running`. The first callers give up before
/// the timeout, so the next ones spend most of theirs in the queue.
async fn visit(store: &Arc<dyn SessionStore>, running: impl AsyncFn() -> usize) {
    let mut counts = Vec::new();
    for wait_ms in [400, 400, 60_000, 400] {
        let call = async |visitor: usize| match visitor % 2 {
            0 => store.set(format!("late{visitor}").as_bytes(), &session()).await,
            _ => store.destroy(&[(*b"kept").into()]).await,
        };
        let calls = (0..VISITORS).map(|visitor| timeout(Duration::from_millis(wait_ms), call(visitor)));
        for result in join_all(calls).await.into_iter().flatten() {
            assert!(result.as_ref().is_err_and(|error| error.is_passing()), "{result:?}");
        }
        counts.push(running().await);
    }
    assert!(counts.iter().all(|count| *count <= CONNECTIONS), "statements pile up: {counts:?}");
}

/// The same at a server that must also cancel them while it is still blocked.
async fn visit_until_cancelled(store: &Arc<dyn SessionStore>, running: impl AsyncFn() -> usize) {
    let is_seen = eventually("a statement is blocked", async || running().await > 0);
    tokio::join!(is_seen, visit(store, &running));
    eventually("the statements are cancelled", async || running().await == 0).await;
}

/// The first calls after the block succeed, and find none of the failed writes.
async fn assert_unchanged(store: &Arc<dyn SessionStore>) {
    store.set(b"next", &session()).await.expect("written");
    assert!(matches!(get(store, "kept").await, Found::Session(_)), "deleted after the timeout");
    assert_eq!(store.count().await, Ok(2), "written after the timeout");
}

#[tokio::test]
async fn mongodb_locked_for_a_backup() {
    let Some(_installed) = required(servers::MONGODB) else { return };
    let server = Server::start(servers::mongodb).expect("it starts");
    let url = format!("mongodb://{}/app?w=majority", server.address);
    let store = open(&[("url", &url)]).await;
    let admin = mongodb::Client::with_uri_str(&url).await.expect("a client").database("admin");
    admin.run_command(doc! {"fsync": 1, "lock": true}).await.expect("locked");
    let running = async || {
        let listed = admin.run_command(doc! {"currentOp": 1, "ns": {"$regex": "^app\\."}}).await.expect("listed");
        listed.get_array("inprog").expect("operations").len()
    };
    visit_until_cancelled(&store, running).await;
    admin.run_command(doc! {"fsyncUnlock": 1}).await.expect("unlocked");
    assert_unchanged(&store).await;
}

#[tokio::test]
async fn redis_with_writes_paused() {
    let Some(server) = crate::redis::server::Server::start(&[]) else { return };
    let store = open(&[("url", &format!("redis://127.0.0.1:{}", server.port))]).await;
    let admin = server.client().await;
    let client = async |arguments: &[&str]| -> String {
        redis::cmd("CLIENT").arg(arguments).query_async(&mut admin.clone()).await.expect("an answer")
    };
    client(&["PAUSE", "600000", "WRITE"]).await;
    let running = async || client(&["LIST"]).await.matches("flags=b").count();
    visit(&store, &running).await;
    assert_eq!(running().await, 1);
    // Only closing the shared connection cancels a command, and that takes a call that times out.
    store.server_id().await.expect_err("queued behind a write");
    eventually("the commands are cancelled", async || running().await == 0).await;
    client(&["UNPAUSE"]).await;
    assert_unchanged(&store).await;
}

/// Reading a named pipe blocks as reading from a hung network file system does.
#[test]
fn files_that_hang() {
    let directory = tempfile::tempdir().expect("a directory");
    let pipe = directory.path().join("hung.json");
    run(Command::new("mkfifo").arg(&pipe)).expect("a pipe");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(40).build();
    let runtime = runtime.expect("a runtime");
    let writer = fs::File::options().read(true).write(true).open(&pipe).expect("opened");
    runtime.block_on(async {
        let store = store(&[("url", &format!("file:{}", directory.path().display())), ("timeout", "300ms")]).await;
        for _round in 0..2 {
            let results = join_all((0..30).map(async |_| store.set(b"hung", &session()).await)).await;
            assert!(results.iter().all(Result::is_err));
        }
        let other = tokio::task::spawn_blocking(|| ());
        eventually("the node has a thread left", async || other.is_finished()).await;
    });
    drop(writer);
    runtime.shutdown_timeout(Duration::from_secs(5));
    assert!(fs::metadata(&pipe).expect("a file").file_type().is_fifo(), "written after the timeout");
}

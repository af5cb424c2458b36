//! The near cache answers with nothing that was changed or ended elsewhere, and with nothing once the nodes are silent.

use crate::region::{Region, SOON, connect_hasty, shared};
use futures::future::join;
use sojourn_client::{Call, Client, Error, NewSession, Patch, Session, SessionId};
use sojourn_core::policy::Policy;
use sojourn_test_kit::{eventually, retried};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

fn is_for_now(error: &Error) -> bool {
    matches!(error, Error::Unavailable { .. })
}

/// Reads, as often as that takes on a busy machine.
async fn get(client: &Client, id: &SessionId) -> Option<Session> {
    retried(SOON, is_for_now, async || client.get(id).await).await.expect("read")
}

/// Reads until the answer comes from the cache: then it has an age, which an answer of the session's home has not.
async fn until_kept(client: &Client, id: &SessionId) {
    eventually("it is kept in time", async || get(client, id).await.expect("it lives").age_ms > 0).await;
}

#[tokio::test]
async fn a_near_cache_forgets_what_changes_elsewhere() {
    let mut region = Region::start_sharded(2).await;
    let builder = region.builder("default").deadline(Duration::from_secs(5));
    let near = connect_hasty(builder.near_cache(1 << 20, 10 * SOON)).await;
    let other = region.builder("default").connect().await.expect("connected");
    let id = other.create(NewSession::new().field("a", "0").user("ada")).await.expect("created").id;
    for count in 1..20 {
        until_kept(&near, &id).await;
        let count = count.to_string();
        other.patch(&id, Patch::new().set("a", &count)).await.expect("patched");
        eventually("the change is told in time", async || {
            get(&near, &id).await.expect("it lives").text("a") == Some(count.as_str())
        })
        .await;
    }
    until_kept(&near, &id).await;
    retried(SOON, is_for_now, async || near.patch(&id, Patch::new().set("a", "own")).await).await.expect("patched");
    assert_eq!(get(&near, &id).await.expect("it lives").text("a"), Some("own"), "its own writes are seen at once");

    // A Redis client may put another session in its place.
    let place = SessionId::from("{r}:old");
    assert_eq!(region.redis(0, &["SET {r}:old old", "SET {r}:new new"]), ["+OK", "+OK"]);
    until_kept(&near, &place).await;
    region.redis(0, &["RENAME {r}:new {r}:old"]);
    eventually("the other session is told in time", async || {
        get(&near, &place).await.expect("it lives").text("") == Some("new")
    })
    .await;

    until_kept(&near, &id).await;
    other.revoke("ada").await.expect("revoked");
    eventually("the end is told in time", async || get(&near, &id).await.is_none()).await;

    let id = other.create(NewSession::new()).await.expect("created").id;
    until_kept(&near, &id).await;
    region.kill_all();
    eventually("silence ends the cache in time", async || near.get(&id).await.is_err()).await;
    let silent = near.get(&id).await;
    assert!(matches!(silent, Err(Error::Unavailable { .. })), "{silent:?}");
}

#[tokio::test]
async fn a_near_cache_keeps_what_its_application_changes_and_nobody_else() {
    let region = shared().await;
    region.create_namespace("own", Policy::default()).await;
    let asked = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&asked);
    let count_reads = move |call: &Call<'_>| {
        if call.name == "get" {
            counted.fetch_add(call.tries, Ordering::Relaxed);
        }
    };
    let near =
        region.builder("own").on_call(count_reads).near_cache(1 << 20, 10 * SOON).connect().await.expect("connected");
    let other = region.builder("own").connect().await.expect("connected");
    let id = near.create(NewSession::new().field("a", "0").field("b", "0")).await.expect("created").id;
    until_kept(&near, &id).await;
    let (began, mut kept, mut count) = (Instant::now(), 0, 0);
    while kept < 20 {
        assert!(began.elapsed() < SOON, "it is kept through most changes");
        count += 1;
        near.patch(&id, Patch::new().set("a", count.to_string())).await.expect("patched");
        let asked_before = asked.load(Ordering::Relaxed);
        assert_eq!(get(&near, &id).await.expect("it lives").text("a"), Some(&*count.to_string()));
        kept += u32::from(asked.load(Ordering::Relaxed) == asked_before);
    }

    // Of two changes at the same time, it soon has both.
    for count in 0..50 {
        let value = format!("both {count}");
        let [own, others] = ["a", "b"].map(|name| Patch::new().set(name, &value));
        let (own, others) = join(near.patch(&id, own), other.patch(&id, others)).await;
        own.and(others).expect("patched");
        let began = Instant::now();
        loop {
            let session = get(&near, &id).await.expect("it lives");
            if ["a", "b"].map(|name| session.text(name)) == [Some(&*value); 2] {
                break;
            }
            assert!(began.elapsed() < SOON, "the other change is told in time");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

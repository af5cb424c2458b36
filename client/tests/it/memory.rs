//! The store in memory answers as a region does.

use crate::region::{client, live};
use sojourn_client::{Client, Error, Event, Filter, MemoryStore, NewSession, Patch, Put, Seal, SessionId};
use std::{fmt::Debug, time::Duration};

/// What a client is told of calls of every kind, without ids, times and versions.
async fn told(client: &Client) -> Vec<String> {
    fn plain<T>(answer: Result<T, Error>) -> Result<(), String> {
        answer.map(drop).map_err(|error| error.to_string())
    }
    let mut lines = Vec::new();
    let mut note = |line: &dyn Debug| lines.push(format!("{line:?}"));
    let fields = async |id: &SessionId| {
        client.get(id).await.map(|session| session.map(|session| (session.fields, session.owner)))
    };
    let mut changes = client.watch();
    note(&changes.next().await);

    let first = client.create(NewSession::new().field("cart", "apples").field("a", "1")).await.expect("created");
    note(&plain(client.patch(&first.id, Patch::new().set("b", "2").remove("a").if_version(first.version)).await));
    note(&plain(client.put(&first.id, Put::new().if_version(first.version)).await));
    note(&plain(client.patch(&first.id, Patch::new().set("large", vec![0; 9 << 20])).await));
    note(&fields(&first.id).await);
    note(&client.get_fields(&first.id, ["b"]).await.map(|session| session.map(|session| session.fields)));
    for _ in 0..2 {
        let Ok(Event::Changed(change)) = changes.next().await else { panic!("no change") };
        note(&(change.kind, change.id == first.id));
    }

    let late = client.begin_login("ada").await.expect("begun");
    note(&client.revoke("ada").await.map(|revoked| (revoked.revocation_epoch, revoked.destroyed)));
    note(&plain(client.log_in(&first.id, Patch::new().owner(late.into())).await));
    let user = client.log_in(&first.id, Patch::new().set("c", "3").owner("ada".into())).await.expect("logged in");
    let renamed = client.rename(&user.id).await.expect("renamed");
    note(&[fields(&first.id).await, fields(&user.id).await, fields(&renamed.id).await]);
    note(&[
        plain(client.touch(&first.id).await),
        plain(client.touch(&renamed.id).await),
        plain(client.rename(&first.id).await),
    ]);

    let text = renamed.id.expose_text().expect("text");
    let forged = format!("{}{}{}", &text[..20], if &text[20..21] == "A" { "B" } else { "A" }, &text[21..]);
    for id in [&*forged, "", "{a}1", "{a}1", "{a}2", text] {
        note(&plain(client.get(&id.into()).await));
        note(&plain(client.create(NewSession::new().id(id.into()).user("bob")).await));
    }
    for to in ["{a}2", "{b}1", "{a}3"] {
        note(&plain(client.rename_to(&"{a}1".into(), &to.into()).await));
    }
    note(&client.list(Filter::all().user("bob")).page_size(1).collect().await.map(|all| all.len()));
    let found = client.list(Filter::all()).find(&renamed.id.to_string()).await;
    note(&found.map(|found| found.map(|found| found.id == renamed.id)));
    note(&client.count(Filter::all()).await);
    note(&client.revoke("ada").await.map(|revoked| (revoked.revocation_epoch, revoked.destroyed)));
    note(&[client.destroy(&"{a}3".into()).await, client.destroy(&renamed.id).await]);
    note(&(client.clear().await, client.count(Filter::all()).await));
    lines
}

#[tokio::test]
async fn every_call_is_answered_as_by_a_region() {
    let of_region = told(&client("as-in-memory").await).await;
    let of_memory = told(&Client::in_memory()).await;
    of_region.iter().zip(&of_memory).for_each(|(of_region, of_memory)| assert_eq!(of_memory, of_region));
    assert!(of_memory.iter().any(|line| line.contains(r#"move \"large\" ("#)), "{of_memory:#?}");
}

#[tokio::test]
async fn a_test_has_time_and_the_store_in_its_hands() {
    let (store, hour) = (MemoryStore::new(), Duration::from_secs(3_600));
    let client =
        Client::builder([""; 0]).seal(Seal::new([7; 32]).expect("long")).near_cache(1 << 20, hour).in_memory(&store);
    let id = client.create(NewSession::new().field("cart", "apples").idle_timeout(hour)).await.expect("created").id;
    assert_eq!(live(&client, &id).await.text("cart"), Some("apples"));
    assert_ne!(store.client().get(&id).await.expect("read").expect("it lives").text("cart"), Some("apples"));
    store.set_down(true);
    assert!(matches!(store.client().get(&id).await, Err(Error::Unavailable { .. })));
    store.set_down(false);
    store.skip(hour);
    assert_eq!(
        (client.get(&id).await, client.count(Filter::all()).await.map(|total| total.sessions)),
        (Ok(None), Ok(0))
    );
}

#[tokio::test]
async fn a_session_in_memory_is_at_home_in_whatever_region() {
    let client = sojourn_client::Client::in_memory();
    let id = client.create(NewSession::new()).await.expect("created").id;
    assert_eq!(client.move_out_of_area(&id, "eu").await, Ok(false));
    client.destroy(&id).await.expect("destroyed");
    assert_eq!(client.move_session(&id, "eu").await, Err(Error::Gone));
}

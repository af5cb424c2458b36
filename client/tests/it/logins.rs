//! A login is one call, and an application can keep its values from the nodes.

use crate::region::{client, live, shared};
use parking_lot::Mutex;
use sojourn_client::{Call, Error, NewSession, Patch, Seal};
use sojourn_core::policy::Policy;
use std::sync::Arc;

#[tokio::test]
async fn a_login_is_done_in_one_call_or_not_at_all() {
    let region = shared().await;
    region.create_namespace("logins", Policy::default()).await;
    let calls = Arc::new(Mutex::new(Vec::new()));
    let heard = Arc::clone(&calls);
    let observe = move |call: &Call<'_>| heard.lock().push((call.name, call.tries, call.error.is_some()));
    let client = region.builder("logins").on_call(observe).connect().await.expect("connected");
    let visitor = client.create(NewSession::new().field("cart", "apples").field("a", "1")).await.expect("created");
    let late = client.begin_login("ada").await.expect("begun");
    client.revoke("ada").await.expect("revoked");
    calls.lock().clear();

    let refused = client.log_in(&visitor.id, Patch::new().remove("cart").owner(late.into())).await;
    assert!(matches!(refused, Err(Error::Revoked { .. })), "{refused:?}");
    let visiting = client.get(&visitor.id).await.expect("read").expect("it lives under its id");
    assert_eq!((visiting.version, visiting.text("cart")), (visitor.version, Some("apples")));

    let login = client.begin_login("ada").await.expect("begun");
    let changes = Patch::new().set("theme", "dark").remove("a").if_version(visitor.version).owner(login.into());
    let user = client.log_in(&visitor.id, changes.clone()).await.expect("logged in");
    let made = calls.lock().clone();
    let names: Vec<&str> = made.iter().map(|(name, ..)| *name).collect();
    assert_eq!(names, ["rename", "get", "read_user", "rename"], "one call each");
    assert!(made[0].2 && made.iter().all(|(_, tries, _)| *tries > 0), "{made:?}");

    assert_eq!(client.get(&visitor.id).await, Ok(None));
    let session = live(&client, &user.id).await;
    let fields = ["cart", "theme", "a"].map(|name| session.text(name));
    assert_eq!((session.version, fields), (user.version, [Some("apples"), Some("dark"), None]));
    assert_eq!(session.owner.expect("an owner").user, "ada");
    assert_eq!(client.log_in(&visitor.id, changes.clone()).await, Err(Error::Gone));
    let conflict = client.log_in(&user.id, changes).await;
    assert!(matches!(conflict, Err(Error::Conflict { current }) if current.version == user.version));
}

#[tokio::test]
async fn nodes_see_nothing_of_sealed_values() {
    let plain = client("sealed").await;
    let seal = Seal::new([7; 32]).expect("a long secret");
    let sealed = shared().await.builder("sealed").seal(seal).connect().await.expect("connected");
    let id = sealed.create(NewSession::new().field("cart", "apples")).await.expect("created").id;
    sealed.patch(&id, Patch::new().set("theme", "dark")).await.expect("patched");
    let stored = live(&plain, &id).await;
    assert!(stored.fields.len() == 2 && stored.text("cart") != Some("apples"));

    let user = sealed.log_in(&id, Patch::new().set("user", "ada")).await.expect("logged in");
    let session = live(&sealed, &user.id).await;
    assert_eq!(["cart", "theme", "user"].map(|name| session.text(name)), ["apples", "dark", "ada"].map(Some));
    let stale = sealed.patch(&user.id, Patch::new().set("a", "b").if_version(stored.version)).await;
    let Err(Error::Conflict { current }) = stale else { panic!("no conflict: {stale:?}") };
    assert_eq!(current.text("cart"), Some("apples"));

    plain.patch(&user.id, Patch::new().set("cart", "put in by a node")).await.expect("patched");
    let altered = sealed.get(&user.id).await;
    assert!(matches!(&altered, Err(Error::Refused { text, .. }) if text.contains("cart")), "{altered:?}");
}

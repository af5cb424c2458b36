//! Stores against what the libraries of applications wrote, and against real servers where the machine has them.

mod blocked;
mod files;
mod mongo;
mod redis;
mod sql;

use serde_json::{Value, json};
use sojourn_stores::{Found, SessionStore, StoreError, StoreSettings, open};
use std::{fmt::Debug, path::PathBuf, sync::Arc, time::SystemTime};

/// Where the libraries' records are.
fn records(library: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/records").join(library)
}

/// How long a call may take on a busy machine.
const PATIENCE: (&str, &str) = ("timeout", "60s");

/// Opens a store by its settings. It is patient unless these say otherwise.
async fn store(settings: &[(&str, &str)]) -> Arc<dyn SessionStore> {
    let settings =
        [PATIENCE].iter().chain(settings).map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    open(&StoreSettings::new(settings).expect("known settings")).await.expect("a store")
}

/// The session that a store has under an id.
async fn get(store: &Arc<dyn SessionStore>, id: &str) -> Found {
    store.get(&[id.as_bytes().into()]).await.expect("an answer").remove(0)
}

/// All ids that a scan finds, in pages of `count`.
async fn scan(store: &Arc<dyn SessionStore>, count: usize) -> Vec<Box<[u8]>> {
    let (mut ids, mut from) = (Vec::new(), None);
    loop {
        let page = store.scan(from.as_deref(), count).await.expect("a page");
        ids.extend(page.ids);
        from = page.next;
        if from.is_none() {
            return ids;
        }
    }
}

/// A store has to say that something is not as it needs it, in these words among others.
#[track_caller]
fn assert_layout<T: Debug>(answer: Result<T, StoreError>, words: &str) {
    assert!(matches!(&answer, Err(StoreError::Layout(reason)) if reason.contains(words)), "{answer:?}");
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_millis() as u64
}

/// What every record holds beside the cookie.
fn fields() -> Value {
    json!({
        "passport": {"user": "u-1001"}, "userId": 42, "name": "Zoë 漢字 😀", "cart": [{"sku": "a\"b\\c", "n": 2}],
        "big": 9_007_199_254_740_991_u64, "nothing": null,
    })
}

/// What a session holds beside the cookie, which has to be there.
fn without_cookie(found: &Found) -> Value {
    let Found::Session(session) = found else { panic!("{found:?}") };
    let mut session: Value = serde_json::from_slice(session.as_value().expect("one value")).expect("JSON");
    assert!(session.as_object_mut().expect("an object").remove("cookie").is_some_and(|cookie| cookie["path"] == "/"));
    session
}

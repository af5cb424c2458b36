//! What the near cache may answer, and when it has to forget.

use super::*;
use crate::{Expiry, clock::tests::SLEPT};

const LATER_MS: u64 = 10_000;

/// A session with a value of so many bytes.
fn session(id: &str, bytes: usize) -> Session {
    let record = v1::Session {
        id: id.as_bytes().to_vec().into(),
        idle_timeout_ms: LATER_MS,
        idle_deadline_ms: LATER_MS,
        absolute_deadline_ms: LATER_MS,
        fields: vec![v1::Field { name: Bytes::new(), value: vec![0_u8; bytes].into() }],
        ..Default::default()
    };
    record.into()
}

fn token(text: &str) -> Token {
    text.parse().expect("a token")
}

fn cache() -> Cache {
    let cache = Cache::new(100_000, Duration::from_secs(30));
    cache.on_sign_of_life();
    cache
}

fn read(cache: &Cache, id: &str) {
    cache.reading(&id.into()).keep(&session(id, 10), token("5.0.1.0.7"));
}

fn has(cache: &Cache, id: &str) -> bool {
    cache.get(&id.into(), None, 0).is_some()
}

#[test]
fn a_session_is_kept_until_it_changes_ends_or_was_seen_newer() {
    let cache = cache();
    read(&cache, "a");
    assert!(has(&cache, "a") && !has(&cache, "b"));
    assert!(cache.get(&"a".into(), Some(token("5.0.1.0.7")), 0).is_some());
    assert!(cache.get(&"a".into(), Some(token("5.0.1.0.8")), 0).is_none(), "a later write was seen");
    for forget in [|cache: &Cache| cache.on_change(&"a".into(), None), |cache: &Cache| cache.forget_all()] {
        read(&cache, "a");
        forget(&cache);
        assert!(!has(&cache, "a"));
    }
    read(&cache, "a");
    assert!(cache.get(&"a".into(), None, LATER_MS).is_none(), "its deadline has passed");
}

#[test]
fn what_changes_during_a_read_or_a_write_is_not_kept() {
    let (cache, id) = (cache(), "a".into());
    let reading = cache.reading(&id);
    cache.on_change(&id, None);
    reading.keep(&session("a", 10), token("5.0.1.0.7"));
    assert!(!has(&cache, "a"));
    let writing = cache.writing(&id);
    read(&cache, "a");
    drop(writing);
    assert!(!has(&cache, "a"));
    assert!(cache.state.lock().reads.is_empty());
}

/// Patches the session `a`. The nodes' answer shows what `shows` says, and comes after `meanwhile`.
fn patch(cache: &Cache, patch: &Patch, shows: &str, meanwhile: &dyn Fn()) {
    let id = "a".into();
    let patching = cache.patching(&id, patch);
    meanwhile();
    let (token, deadline_ms) = (shows.to_owned(), LATER_MS + 1);
    patching.end(&v1::WriteResponse { version: None, deadline_ms, token, stored_as_sent: true }, 0);
}

#[test]
fn an_own_patch_of_just_what_is_kept_leaves_it_in_the_cache() {
    let (cache, id) = (cache(), "a".into());
    let told = |shown_by| cache.on_change(&id, Some(token(shown_by)));
    read(&cache, "a");
    patch(&cache, &Patch::new().set("b", "1").remove(""), "5.0.1.0.8", &|| ());
    let kept = cache.get(&id, Some(token("5.0.1.0.8")), LATER_MS).expect("it lives on");
    assert_eq!((kept.text("b"), kept.fields.len(), kept.idle_deadline_ms), (Some("1"), 1, LATER_MS + 1));
    told("5.0.1.0.8");
    assert!(has(&cache, "a"), "the change that is told is its own");
    patch(&cache, &Patch::new().set("b", "2"), "5.0.1.0.9", &|| told("5.0.1.0.9"));
    assert!(has(&cache, "a"), "also if it is told before the answer comes");
    told("5.0.1.0.a");
    assert!(!has(&cache, "a"), "others have changed it");
}

#[test]
fn a_patch_leaves_nothing_in_the_cache_that_may_be_otherwise() {
    let (cache, id) = (cache(), "a".into());
    let (fields, expiry) = (Patch::new().set("b", "1"), Patch::new().expiry(Expiry::NamespaceDefault));
    let cases: [(&str, &Patch, &str, &dyn Fn()); 5] = [
        ("others have changed it before", &fields, "5.0.1.0.9", &|| ()),
        ("another store has changed it", &fields, "1.0.1.0.3", &|| ()),
        ("others have changed it since", &fields, "5.0.1.0.8", &|| cache.on_change(&id, Some(token("5.0.1.0.9")))),
        ("it may have ended since", &fields, "5.0.1.0.8", &|| cache.on_change(&id, None)),
        ("nodes know when it ends", &expiry, "5.0.1.0.8", &|| ()),
    ];
    for (why, changes, shows, meanwhile) in cases {
        read(&cache, "a");
        patch(&cache, changes, shows, meanwhile);
        assert!(!has(&cache, "a"), "{why}");
    }
    read(&cache, "a");
    drop(cache.patching(&id, &fields));
    assert!(!has(&cache, "a"), "nobody knows whether it was applied");
    assert!(cache.state.lock().reads.is_empty());
}

#[test]
fn nothing_is_answered_in_silence_or_after_too_long() {
    let cache = cache();
    read(&cache, "a");
    SLEPT.set(LEASE + Duration::from_secs(1));
    assert!(!has(&cache, "a"), "the nodes are silent");
    cache.on_sign_of_life();
    assert!(has(&cache, "a"));
    SLEPT.set(Duration::from_secs(31));
    cache.on_sign_of_life();
    assert!(!has(&cache, "a"), "it was read too long ago");
}

#[test]
fn the_sessions_that_were_used_lately_stay_within_the_bound() {
    let cache = cache();
    for number in 0..1_000 {
        read(&cache, &number.to_string());
        assert!(has(&cache, "0"));
        let state = cache.state.lock();
        assert!(state.young.bytes + state.old.bytes <= 100_000);
    }
    assert!(!has(&cache, "1") && has(&cache, "999"));
    cache.reading(&"large".into()).keep(&session("large", 60_000), token("5.0.1.0.7"));
    assert!(!has(&cache, "large"));
}

#[test]
fn what_another_store_decides_on_is_not_kept() {
    let cache = cache();
    cache.reading(&"a".into()).keep(&session("a", 10), token("1.0.1.0.7"));
    assert!(!has(&cache, "a"));
}

#[test]
fn what_is_kept_holds_no_message() {
    let message = Bytes::from(vec![b'a'; 8_192]);
    let part = || message.slice(..1);
    let owner =
        v1::Owner { user: part(), labels: vec![v1::Label { name: part(), value: part() }], ..Default::default() };
    let read = Session { owner: Some(owner.into()), fields: [(part(), part())].into(), ..session("a", 0) };
    let cache = cache();
    cache.reading(&"a".into()).keep(&read, token("5.0.1.0.7"));
    drop(read);
    assert!(message.is_unique() && has(&cache, "a"));
}

//! JSON of applications and operators, and the messages of gRPC clients.

use super::{Corpus, Target};
use prost::Message;
use serde::{Serialize, de::DeserializeOwned};
use sojourn_admin::api;
use sojourn_cluster::backend::{
    admit::redaction,
    formats::owner_of_value,
    json::{largest, read},
};
use sojourn_core::policy::{FieldsFormat, Policy};
use sojourn_proto::sessions::{calls, v1};
use std::fmt::Debug;

pub const TARGETS: &[Target] = &[
    Target::new("value", "JSON values, in which users and labels are found", values, find),
    Target::new("portable", "sessions as exports and imports have them", sessions, read_session),
    Target::new("body", "bodies of administrative requests", bodies, read_body),
    Target::new("call", "messages of gRPC clients: their kind, then protobuf", messages, read_call),
];

const WORDS: &[&str] = &[
    "{",
    "}",
    "[",
    "]",
    "\"",
    ":",
    ",",
    "null",
    "true",
    "1e400",
    "-0.0",
    "\\ud800",
    "\\u0000",
    "\"user\"",
    "\"a\":",
    "\"\"",
    "{\"base64\":\"/w==\"}",
];

fn values() -> Corpus {
    let values = [
        r#"{"passport":{"user":"u7"},"roles":["admin","staff"],"password":"x","cart":{"items":[{"id":1}]}}"#,
        r#"{"passport":{"user":17},"roles":[true]}"#,
        "[1,2.5,null]",
    ];
    Corpus::of_texts(&values, WORDS)
}

thread_local! {
    static POLICY: Policy = Policy {
        fields: FieldsFormat::Json,
        user_path: "passport.user".to_owned(),
        label_paths: [("role".to_owned(), "roles.0".to_owned()), ("first".to_owned(), "cart.items.0.id".to_owned())].into(),
        redact: ["password", "cart.items.0.id", "roles.1"].map(str::to_owned).into(),
        ..Policy::default()
    };
}

/// Whether there is a user.
fn find(input: &[u8]) -> bool {
    let Some(document) = read(input) else { return false };
    POLICY.with(|policy| {
        let owner = owner_of_value(policy, b"session", input);
        largest(&document);
        if let Some(kept) = redaction::value(policy, input) {
            assert!(read(&kept).is_some(), "what is left is no JSON");
            assert_eq!(redaction::value(policy, &kept), None, "something is still there after it was removed");
        }
        !owner.user.is_empty()
    })
}

/// Reads a value, and panics unless it is the same once it is written and read again.
fn from_json<T: Serialize + DeserializeOwned + PartialEq + Debug>(input: &[u8]) -> Option<T> {
    let value: T = serde_json::from_slice(input).ok()?;
    let again = serde_json::to_vec(&value).and_then(|text| serde_json::from_slice(&text));
    assert!(again.is_ok_and(|again: T| again == value), "{value:?} is not read as it was written");
    Some(value)
}

fn sessions() -> Corpus {
    let sessions = [
        r#"{"id":"a","value":"v","ttl":"30m"}"#,
        r#"{"id":{"base64":"/w=="},"type":"hash","fields":{"a":"1","b":{"base64":"/w=="}},"ends_at":1800000000000,"idle_timeout_ms":1000}"#,
        r#"{"id":"s","type":"sorted_set","fields":{"a":"1.5","b":"-inf"},"ends_at_latest":"2026-12-31T23:59:59.5+01:00"}"#,
        r#"{"id":"u","type":"set","fields":{"m":""},"user":"7","labels":{"role":"admin"},"revocation_epoch":3,"world":"5eed","ttl":5.5}"#,
        r#"{"id":"n","fields":[["a","1"],["b","2"]],"ends_at":"2027-02-28"}"#,
    ];
    Corpus::of_texts(&sessions, WORDS)
}

fn read_session(input: &[u8]) -> bool {
    let Some(session) = from_json::<api::PortableSession>(input) else { return false };
    for now in [0, 1_800_000_000_000] {
        session.times(now, &Policy::default());
    }
    session.contents().is_ok()
}

/// The bodies that are more than a few names and numbers.
const BODIES: &[fn(&[u8]) -> bool] = &[
    |body| from_json::<api::Create>(body).is_some(),
    |body| from_json::<api::ImportSessions>(body).is_some(),
    |body| from_json::<api::List>(body).is_some(),
    |body| from_json::<api::BeginMigration>(body).is_some(),
];

fn bodies() -> Corpus {
    let bodies = [
        r#"0{"namespace":"web","settings":{"idle_timeout":"30m"},"password_hash":"pbkdf2-sha256$1$00$00"}"#,
        r#"1{"namespace":"web","replace":true,"sessions":[{"id":"a","value":"v"}]}"#,
        r#"2{"which":{"namespace":"web","label":["role","admin"],"pattern":"a*"},"limit":10}"#,
        r#"3{"namespace":"web","store":{"url":"redis://10.0.0.1:6379"}}"#,
    ];
    Corpus::of_texts(&bodies, WORDS)
}

fn read_body(input: &[u8]) -> bool {
    let Some((kind, body)) = input.split_first() else { return false };
    BODIES[usize::from(kind.wrapping_sub(b'0')) % BODIES.len()](body)
}

/// Decodes a message and checks the call that it makes.
fn call<M: Message + Default, C: TryFrom<M>>(body: &[u8]) -> bool {
    M::decode(body).is_ok_and(|message| C::try_from(message).is_ok())
}

const CALLS: &[fn(&[u8]) -> bool] = &[
    call::<v1::CreateRequest, calls::Create>,
    call::<v1::PutRequest, calls::Put>,
    call::<v1::PatchRequest, calls::Patch>,
    call::<v1::GetRequest, calls::Get>,
    call::<v1::TouchRequest, calls::One>,
    call::<v1::RenameRequest, calls::Rename>,
    call::<v1::RevokeRequest, calls::Revoke>,
    call::<v1::ListRequest, calls::List>,
    call::<v1::WatchRequest, calls::Watch>,
];

fn messages() -> Corpus {
    let (id, user) = (|| bytes::Bytes::from_static(b"sess:1"), || bytes::Bytes::from_static(b"u7"));
    let request = Some(v1::RequestId { origin: 9, sequence: 2, settled: 1 });
    let fields = || vec![v1::Field { name: id(), value: user() }; 2];
    let label = || v1::Label { name: id(), value: user() };
    let owner = || Some(v1::Owner { user: user(), revocation_epoch: Some(3), labels: vec![label()] });
    let expiry = Some(v1::Expiry { when: Some(v1::expiry::When::AfterMs(60_000)) });
    let if_version = Some(v1::Version { epoch: 1, home_epoch: 0, sequence: 8 });
    let (made_at_ms, slot, remove) = (Some(5), Some(77), vec![user()]);
    let create = v1::CreateRequest { request, id: id(), fields: fields(), expiry, owner: owner(), made_at_ms, slot };
    let put = v1::PutRequest { request, id: id(), fields: fields(), if_version, expiry, owner: owner() };
    let patch = v1::PatchRequest { request, id: id(), set: fields(), remove, if_version, expiry, owner: owner() };
    let rename = v1::RenameRequest {
        request,
        id: id(),
        new_id: user(),
        made_at_ms: None,
        set: fields(),
        remove: vec![user()],
        expiry,
        owner: owner(),
        if_version,
    };
    let token = "1.2.3.4.5".to_owned();
    let get = v1::GetRequest { id: id(), fields: vec![user()], summary: false, token, stale_ms: Some(60_000) };
    let pattern = Some(id());
    let filter = v1::Filter { user: Some(user()), label: Some(label()), expiring_within_ms: Some(1), kind: 2, pattern };
    let bodies = [
        create.encode_to_vec(),
        put.encode_to_vec(),
        patch.encode_to_vec(),
        get.encode_to_vec(),
        v1::TouchRequest { request, id: id() }.encode_to_vec(),
        rename.encode_to_vec(),
        v1::RevokeRequest { user: user(), wait_ms: Some(100) }.encode_to_vec(),
        v1::ListRequest { filter: Some(filter), page_size: 10, page_token: id() }.encode_to_vec(),
        v1::WatchRequest { ids: vec![id()], resume_token: Default::default(), keep_alive_ms: 1_000 }.encode_to_vec(),
    ];
    Corpus {
        inputs: bodies.into_iter().zip(0_u8..).map(|(body, kind)| [&[kind], &body[..]].concat()).collect(),
        words: &[],
    }
}

fn read_call(input: &[u8]) -> bool {
    let Some((kind, body)) = input.split_first() else { return false };
    CALLS[usize::from(*kind) % CALLS.len()](body)
}

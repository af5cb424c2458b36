//! Sessions that were saved before their namespace had its `user_path`.

use super::*;
use crate::{
    api::revocations::revoke,
    backend::{asking, formats},
    cleanup::user_index::indexing_regions,
};
use proptest::prelude::{Just, ProptestConfig, Strategy, prop, prop_oneof, proptest};
use sojourn_core::{
    Condition, Fields, Kind, logins::Unreadable, policy::FieldsFormat, region::RegionCommand, session_keys::SessionKeys,
};

#[tokio::test(start_paused = true)]
async fn existing_sessions_are_indexed_and_earlier_revocations_cover_them() {
    let world = World::founded(90, 1).await;
    let (node, namespace) = (world.any(), NamespaceId(0));
    node.start_codec_tasks();
    let save = async |number, user: &str| {
        let op = set_op(format!(r#"{{"name":"{user}","id":{number}}}"#).as_bytes(), Expiry::Never);
        assert_eq!(node.store.write_one(Command::internal(key(number), op)).await, Ok(Outcome::Done));
    };
    save(0, "ann").await;
    save(1, "bob").await;
    let revoked = revoke(&node.store, (namespace, Policy::default().rules(true)), b"ann", Duration::ZERO).await;
    assert!(revoked.expect_err("no user is known yet").to_string().contains("--user-path"));
    tokio::time::sleep(Duration::from_secs(1)).await;
    save(2, "ann").await;
    for (path, users) in [("name", [None, Some("bob"), Some("ann")]), ("id", [None, Some("1"), Some("2")])] {
        let policy = Policy {
            fields: FieldsFormat::Json,
            user_path: path.to_owned(),
            ..node.host.region().namespaces[&namespace].policy.clone()
        };
        node.store
            .change_region(RegionCommand::SetNamespace { name: "default".to_owned(), policy })
            .await
            .expect("set");
        assert_eq!(indexing_regions(&node.host, &[RegionId(0)], Some(namespace)).await, [RegionId(0)]);
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert_eq!(indexing_regions(&node.host, &[RegionId(0)], Some(namespace)).await, []);
        for (number, user) in (0..).zip(users) {
            let view = node.store.read_session(key(number), Projection::Summary).await.expect("an answer");
            assert_eq!(view.map(|view| view.owner.unwrap_or_default().user), user.map(|user| user.as_bytes().into()));
        }
    }
}

/// A region of one node whose default namespace is changed, written and revoked in.
struct Namespace(World);

impl Namespace {
    async fn new() -> Self {
        Self(World::founded(91, 1).await)
    }

    async fn start_indexing(&self) {
        self.0.any().start_codec_tasks();
        tokio::time::sleep(Duration::from_secs(6)).await;
    }

    fn policy(&self) -> Policy {
        self.0.any().host.region().namespaces[&NamespaceId(0)].policy.clone()
    }

    async fn set(&self, user_path: &str, session_keys: &str) {
        let (user_path, session_keys) = (user_path.to_owned(), SessionKeys::parse(session_keys).expect("globs"));
        let policy = Policy { fields: FieldsFormat::Auto, user_path, session_keys, ..self.policy() };
        let command = RegionCommand::SetNamespace { name: "default".to_owned(), policy };
        self.0.any().store.change_region(command).await.expect("set");
    }

    async fn write(&self, id: &str, op: Op) -> Outcome {
        let key = Key::new(NamespaceId(0), id.as_bytes()).expect("an id");
        self.0.any().store.write_one(Command::internal(key, op)).await.expect("written")
    }

    /// Saves as a Redis client does.
    async fn save(&self, id: &str, value: &[u8]) {
        let mut owner = formats::owner_of(&self.policy(), id.as_bytes(), Kind::String, &Fields::value(value.into()));
        if let Some(owner) = owner.as_mut().filter(|owner| !owner.user.is_empty()) {
            owner.revocation_epoch =
                asking::epoch(&self.0.any().store, NamespaceId(0), &owner.user).await.expect("read");
        }
        let (expiry, owner) = (Expiry::After { ms: 3_600_000 }, owner.map(Box::new));
        let op = Op::Set { value: value.into(), expiry, condition: Condition::Always, get: false, owner };
        assert_eq!(self.write(id, op).await, Outcome::Done);
    }

    /// Returns whether the key existed.
    async fn delete(&self, id: &str) -> bool {
        self.write(id, Op::Destroy).await == Outcome::Count(1)
    }

    async fn revoke(&self, user: &str) -> Result<u64, String> {
        let at = (NamespaceId(0), self.policy().rules(true));
        let revoked = revoke(&self.0.any().store, at, user.as_bytes(), Duration::ZERO).await;
        revoked.map(|revoked| revoked.destroyed).map_err(|error| error.to_string())
    }

    async fn fails_with(&self, user: &str, fix: &str) {
        let error = self.revoke(user).await.expect_err(fix);
        assert!(error.contains(fix), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_revocation_succeeds_while_a_session_of_the_user_remains() {
    let namespace = Namespace::new().await;
    namespace.set("id", "sess:*").await;
    namespace.start_indexing().await;
    namespace.save("sess:other", br#"{"id":8}"#).await;
    let values: [&[u8]; 5] = [br#"{"id":7}"#, b"id|i:7;", br#"{"id":{"id":7}}"#, b"id|r:7;", b"encrypted 7"];
    for chosen in 0..1 << values.len() {
        let saved = Vec::from_iter((0..values.len()).filter(|at| chosen >> at & 1 == 1));
        for at in &saved {
            namespace.save(&format!("sess:{at}"), values[*at]).await;
            namespace.save(&format!("cache:{at}"), values[*at]).await;
        }
        let (revoked, mut left) = (namespace.revoke("7").await, 0);
        for at in &saved {
            left += u32::from(namespace.delete(&format!("sess:{at}")).await);
            assert!(namespace.delete(&format!("cache:{at}")).await);
        }
        assert_eq!(revoked.is_ok(), left == 0, "{saved:?}: {revoked:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn settings_that_change_back_at_once_hide_no_session() {
    let save_while_excluded =
        [Step::SetKeys { pattern: 1 }, Step::Save { key: 0, value: 0 }, Step::SetKeys { pattern: 0 }];
    check_history([&save_while_excluded[..], &[Step::Revoke { user: 7 }]].concat()).await;
}

/// Values, each with the user whom the application finds in it. Sojourn cannot read the last four.
const VALUES: [(&[u8], Option<u8>); 9] = [
    (br#"{"id":7}"#, Some(7)),
    (b"id|i:7;", Some(7)),
    (br#"{"id":"8"}"#, Some(8)),
    (b"id|i:8;", Some(8)),
    (b"{}", None),
    (br#"{"id":{"id":7}}"#, Some(7)),
    (b"id|r:8;", Some(8)),
    (b"encrypted 7", Some(7)),
    (b"encrypted", None),
];

/// The hash tag keeps renames in one shard. No pattern includes the cache.
const KEYS: [&str; 6] = ["sess:{a}1", "sess:{a}2", "sess:3", "api:1", "api:2", "cache:1"];
const PATTERNS: [&str; 3] = ["sess:*", "api:*", "sess:*,api:*"];

#[derive(Clone, Debug)]
enum Step {
    Save { key: usize, value: usize },
    Delete { key: usize },
    Rename,
    SetKeys { pattern: usize },
    Pause { ms: u64 },
    Revoke { user: u8 },
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..KEYS.len(), prop_oneof![0..5_usize, 0..VALUES.len()]).prop_map(|(key, value)| Step::Save { key, value }),
        2 => (0..KEYS.len()).prop_map(|key| Step::Delete { key }),
        1 => Just(Step::Rename),
        2 => (0..PATTERNS.len()).prop_map(|pattern| Step::SetKeys { pattern }),
        1 => (0..3_000_u64).prop_map(|ms| Step::Pause { ms }),
        3 => (7..=8_u8).prop_map(|user| Step::Revoke { user }),
    ]
}

async fn check_history(steps: Vec<Step>) {
    let (namespace, mut saved) = (Namespace::new().await, BTreeMap::<&str, usize>::new());
    let key = |id: &str| Key::new(NamespaceId(0), id.as_bytes()).expect("an id");
    namespace.set("id", PATTERNS[0]).await;
    namespace.start_indexing().await;
    for step in steps {
        match step {
            Step::Save { key, value } => {
                namespace.save(KEYS[key], VALUES[value].0).await;
                saved.insert(KEYS[key], value);
            }
            Step::Delete { key } => {
                namespace.delete(KEYS[key]).await;
                saved.remove(KEYS[key]);
            }
            Step::Rename => {
                if namespace.write(KEYS[0], Op::Rename { to: key(KEYS[1]), replace: true }).await == Outcome::Count(1) {
                    let value = saved.remove(KEYS[0]).expect("it was saved");
                    saved.insert(KEYS[1], value);
                }
            }
            Step::SetKeys { pattern } => namespace.set("id", PATTERNS[pattern]).await,
            Step::Pause { ms } => tokio::time::sleep(Duration::from_millis(ms)).await,
            Step::Revoke { user } => {
                let (revoked, policy) = (namespace.revoke(&user.to_string()).await, namespace.policy());
                for (id, value) in &saved {
                    let view = namespace.0.any().store.read_session(key(id), Projection::Summary).await.expect("read");
                    let is_theirs = policy.is_session(id.as_bytes()) && VALUES[*value].1 == Some(user);
                    assert!(!(revoked.is_ok() && is_theirs && view.is_some()), "{id} is still readable");
                    assert!(view.is_some() || !id.starts_with("cache"), "the cache has lost {id}");
                }
                let is_readable = saved.iter().all(|(id, value)| *value < 5 || !policy.is_session(id.as_bytes()));
                let fails_with = |text| revoked.as_ref().is_err_and(|error| error.contains(text));
                // One that finds nothing also suspects the pattern, if that leaves out keys which are named like sessions.
                let has_excluded = saved.keys().any(|id| id.starts_with("sess") && !policy.is_session(id.as_bytes()));
                let is_explained = fails_with("is still indexing") || has_excluded && fails_with("do not match");
                assert!(revoked.is_ok() || is_explained || !is_readable, "{revoked:?}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn in_no_history_does_a_revocation_succeed_and_leave_a_session(steps in prop::collection::vec(any_step(), 10..40)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime").block_on(check_history(steps));
    }
}

#[tokio::test(start_paused = true)]
async fn new_session_keys_reach_the_keys_that_exist() {
    let namespace = Namespace::new().await;
    namespace.save("sess:old", b"encrypted").await;
    namespace.set("id", "").await;
    namespace.save("link:1", br#"{"id":7}"#).await;
    namespace.set("id", "sess:*").await;
    namespace.fails_with("8", "is still indexing").await;
    namespace.start_indexing().await;
    namespace.fails_with("7", "SOJOURN.SETUSER").await;
    assert!(namespace.delete("link:1").await, "it is no session any more");

    namespace.write("sess:old", Op::NameUser { user: (*b"9").into(), labels: Fields::new() }).await;
    namespace.save("sess:old", b"encrypted again").await;
    let key = Key::new(NamespaceId(0), b"sess:old").expect("an id");
    let view = namespace.0.any().store.read_session(key, Projection::Summary).await.expect("read").expect("live");
    assert_eq!(view.owner.as_deref().map(Unreadable::of), Some(None));
    assert_eq!(namespace.revoke("9").await, Ok(1));

    namespace.save("session:1", br#"{"id":7}"#).await;
    namespace.fails_with("7", "do not match session_keys").await;
}

#[tokio::test(start_paused = true)]
async fn without_session_keys_only_a_known_user_excuses_values_in_unknown_formats() {
    let namespace = Namespace::new().await;
    namespace.set("id", "").await;
    namespace.save("anonymous", b"{}").await;
    namespace.save("page", b"<html>").await;
    namespace.fails_with("7", "--session-keys").await;
    namespace.save("login", br#"{"id":8}"#).await;
    assert_eq!(namespace.revoke("7").await, Ok(0));

    namespace.save(":1:django.contrib.sessions.cached_dbabc", br#"{"id":7}"#).await;
    for _ in 0..2 {
        namespace.fails_with("7", "SESSION_ENGINE").await;
    }
}

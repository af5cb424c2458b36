//! Sessions that were saved before their namespace had its `user_path`.

use super::*;
use crate::{
    api::revocations::revoke,
    backend::{asking, formats},
    cleanup::user_index::indexing_regions,
};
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

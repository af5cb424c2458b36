//! connect-mongo, against MongoDB, which `mongo-server.sh` installs.

use crate::{assert_layout, fields, get, records, scan, store, without_cookie};
use mongodb::{
    Client, Collection, Database, IndexModel,
    bson::{DateTime, Document, doc, oid::ObjectId},
    options::IndexOptions,
};
use sojourn_stores::{Found, SessionStore, StoredSession};
use sojourn_test_kit::{required, servers};
use std::{fs, sync::Arc, time::Duration};

/// A server that ends with the test.
struct Server {
    running: servers::Server,
    url: String,
}

impl Server {
    /// Starts it; `None` if the machine has none and need not have it.
    fn start() -> Option<Self> {
        required(servers::MONGODB)?;
        let running = servers::Server::start(servers::mongodb).expect("it starts");
        Some(Self { url: format!("mongodb://{}/app?directConnection=true", running.address), running })
    }

    /// A collection as Sojourn opens it.
    async fn store(&self, table: &str, more: &[(&str, &str)]) -> Arc<dyn SessionStore> {
        let secret = self.running.directory().join("secret");
        fs::write(&secret, "squirrel\n").expect("a secret");
        let basic = [("url", &*self.url), ("table", table), ("secret_file", secret.to_str().expect("text"))];
        store(&[&basic, more].concat()).await
    }
}

#[tokio::test]
async fn sessions_of_connect_mongo() {
    let Some(server) = Server::start() else { return };
    let server_id = async || server.store("sessions", &[]).await.server_id().await.expect("an answer");
    assert_eq!(server_id().await, server_id().await, "without an election");
    let database = Client::with_uri_str(&server.url).await.expect("a client").database("app");
    documents_keep_their_form(&server, &database).await;
    sessions_begin_and_end(&server, &database.collection("begun")).await;
    odd_documents_are_passed_over(&server, &database.collection("odd")).await;
    missing_things_are_named(&server, &database).await;
}

async fn documents_keep_their_form(server: &Server, database: &Database) {
    let (documents, store) = (database.collection::<Document>("records"), server.store("records", &[]).await);
    for record in ["object", "crypto", "webcrypto", "touchAfter", "timestamps"] {
        let bson = fs::read(records("connect-mongo").join(record).with_extension("bson")).expect("a record");
        let mut before = Document::from_reader(&*bson).expect("a document");
        before.insert("_id", record);
        documents.insert_one(&before).await.expect("inserted");

        let found = get(&store, record).await;
        assert_eq!(without_cookie(&found), fields(), "{record}");
        let Found::Session(session) = found else { unreachable!() };
        let longer = StoredSession { deadline: session.deadline.map(|end| end + 1), ..session };
        store.set(record.as_bytes(), &longer).await.expect("written");
        assert_eq!(get(&store, record).await, Found::Session(longer.clone()), "{record}");

        let after = documents.find_one(doc! {"_id": record}).await.expect("an answer").expect("a document");
        assert_eq!(
            after.get("session").map(|session| session.element_type()),
            before.get("session").map(|session| session.element_type())
        );
        assert_eq!(after.contains_key("lastModified"), record == "touchAfter");
        assert_eq!(after.get("createdAt"), before.get("createdAt"));
        assert_eq!(after.get("updatedAt") != before.get("updatedAt"), record == "timestamps");
        if record == "object" {
            assert_eq!(after.get("session"), before.get("session"), "with the same types");
        }
    }
}

async fn sessions_begin_and_end(server: &Server, documents: &Collection<Document>) {
    let store = server.store("begun", &[("library", "webcrypto")]).await;
    let session = StoredSession::value(*br#"{"cookie":{},"n":1.10}"#, None);
    store.set(b"a", &session).await.expect("written");
    assert_eq!(get(&store, "a").await, Found::Session(session));
    let written = documents.find_one(doc! {}).await.expect("an answer").expect("a document");
    assert!(
        !written.contains_key("expires") && !written.get_str("session").expect("text").contains("cookie"),
        "{written}"
    );

    assert_eq!(store.touch(b"a", Some(4_000_000_000_000)).await, Ok(true));
    assert!(matches!(get(&store, "a").await, Found::Session(session) if session.deadline == Some(4_000_000_000_000)));
    assert_eq!(store.touch(b"a", Some(1)).await, Ok(true));
    assert_eq!((get(&store, "a").await, store.touch(b"a", None).await), (Found::Nothing, Ok(false)), "it has ended");
    store.destroy(&[(*b"a").into(), (*b"b").into()]).await.expect("destroyed");
    assert_eq!(store.count().await, Ok(0));
}

async fn odd_documents_are_passed_over(server: &Server, documents: &Collection<Document>) {
    let store = server.store("odd", &[]).await;
    documents.insert_one(doc! {"_id": ObjectId::new(), "session": "{}"}).await.expect("inserted");
    documents.insert_one(doc! {"_id": 7, "session": "{}"}).await.expect("inserted");
    let sessions = (0..7)
        .map(|id| doc! {"_id": format!("s{id}"), "session": id, "expires": DateTime::from_millis(4_000_000_000_000)});
    documents.insert_many(sessions).await.expect("inserted");
    assert!(matches!(get(&store, "s1").await, Found::Unreadable(_)));
    assert_eq!(scan(&store, 3).await, ["s0", "s1", "s2", "s3", "s4", "s5", "s6"].map(|id| Box::from(id.as_bytes())));
}

async fn missing_things_are_named(server: &Server, database: &Database) {
    assert_layout(server.store("missing", &[]).await.check().await, "missing");
    let store = server.store("odd", &[]).await;
    let health = store.check().await.expect("healthy");
    assert!(health.version.starts_with("MongoDB ") && health.warnings.len() == 1, "{health:?}");
    let index = IndexModel::builder()
        .keys(doc! {"expires": 1})
        .options(IndexOptions::builder().expire_after(Duration::ZERO).build());
    database.collection::<Document>("odd").create_index(index.build()).await.expect("an index");
    assert!(store.check().await.expect("healthy").warnings.is_empty());
}

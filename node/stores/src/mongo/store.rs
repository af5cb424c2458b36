//! Reads and writes the documents of connect-mongo.

use super::{error, form::Forms};
use crate::{
    Found, Health, ScanPage, SessionStore, StoreError, StoredSession, blocking::Threads, clock::timed_out,
    limiter::Limiter,
};
use async_trait::async_trait;
use futures::TryStreamExt;
use mongodb::{
    Collection, IndexModel,
    bson::{Bson, DateTime, Document, RawDocumentBuf, doc, serialize_to_bson},
    options::ReadPreference,
};
use sojourn_core::Stamp;
use std::{collections::HashMap, str, sync::Arc, time::Duration};
use tokio::time::timeout_at;

/// A collection of sessions. It connects when it is first used.
pub struct MongoStore {
    pub sessions: Collection<Document>,
    pub forms: Arc<Forms>,
    pub limiter: Limiter,
    pub threads: Threads,
}

impl MongoStore {
    /// Runs an operation, which is given its `maxTimeMS`. Without that, a blocked write outlives its socket at the server, while
    /// the driver opens another connection.
    async fn call<T, F>(&self, operation: impl FnOnce(Collection<Document>, Duration) -> F) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = mongodb::error::Result<T>> + Send + 'static,
    {
        let call = self.limiter.run(|deadline| {
            let operation = deadline.statement_timeout().map(|limit| operation(self.sessions.clone(), limit));
            async move {
                timeout_at(deadline.at, operation?).await.map_err(|_| timed_out(deadline.timeout))?.map_err(error::of)
            }
        });
        call.await
    }

    async fn find_one(&self, filter: Document, fields: Document) -> Result<Option<Document>, StoreError> {
        self.call(|sessions, limit| async move { sessions.find_one(filter).projection(fields).max_time(limit).await })
            .await
    }

    /// Returns whether the document existed. The driver's `update_one` takes no time limit.
    async fn update_one(&self, id: &str, update: Document, upsert: bool) -> Result<bool, StoreError> {
        let filter = doc! {"_id": id};
        let old = self.call(|sessions, limit| async move {
            sessions
                .find_one_and_update(filter, update)
                .upsert(upsert)
                .projection(doc! {"_id": 1})
                .max_time(limit)
                .await
        });
        Ok(old.await?.is_some())
    }

    /// Runs a command at the primary.
    async fn command(&self, mut command: Document) -> Result<Document, StoreError> {
        let reply = self.call(|sessions, limit| async move {
            command.insert("maxTimeMS", i32::try_from(limit.as_millis()).unwrap_or(i32::MAX));
            let database = sessions.client().database(&sessions.namespace().db);
            database.run_command(command).selection_criteria(ReadPreference::Primary.into()).await
        });
        reply.await
    }
}

#[async_trait]
impl SessionStore for MongoStore {
    async fn get(&self, ids: &[Box<[u8]>]) -> Result<Vec<Found>, StoreError> {
        let texts: Vec<&str> = ids.iter().filter_map(|id| str::from_utf8(id).ok()).collect();
        let filter = doc! {"_id": {"$in": texts}, "$or": alive()};
        let documents = self.call(|sessions, limit| async move {
            let sessions = sessions.clone_with_type::<RawDocumentBuf>();
            sessions
                .find(filter)
                .projection(doc! {"session": 1, "expires": 1})
                .max_time(limit)
                .await?
                .try_collect()
                .await
        });
        let documents: Vec<RawDocumentBuf> = documents.await?;
        let forms = self.forms.clone();
        let found = self.threads.each(documents, move |document| read(&forms, document)).await?;
        let found: HashMap<String, Found> = found.into_iter().flatten().collect();
        let by_id = |id: &[u8]| str::from_utf8(id).ok().and_then(|id| found.get(id)).cloned();
        Ok(ids.iter().map(|id| by_id(id).unwrap_or(Found::Nothing)).collect())
    }

    async fn set(&self, id: &[u8], session: &StoredSession) -> Result<(), StoreError> {
        let unfit =
            |what: &str| StoreError::Unfit(format!("{what}, but connect-mongo stores only JSON values under text ids"));
        let id = str::from_utf8(id).map_err(|_| unfit("its id is not valid UTF-8"))?;
        let json = session.as_value().ok_or_else(|| unfit("it has multiple fields"))?;
        let json = str::from_utf8(json).map_err(|_| unfit("its value is not valid UTF-8"))?.to_owned();

        let fields = doc! {"session": 1, "lastModified": 1, "updatedAt": 1};
        let old = self.find_one(doc! {"_id": id}, fields.clone()).await?;
        // The library adds the other fields by its options, which show in any document.
        let like = match &old {
            Some(old) => old.clone(),
            None => self.find_one(doc! {}, fields).await?.unwrap_or_default(),
        };
        let (forms, any) = (self.forms.clone(), like.get("session").cloned());
        let write = move || forms.write(&json, old.as_ref().and_then(|old| old.get("session")), any.as_ref());
        let contents = self.threads.run(move |_| write()).await??;
        let update = update(Some(contents), session.deadline, &like);
        self.update_one(id, update, true).await?;
        Ok(())
    }

    async fn touch(&self, id: &[u8], deadline: Option<Stamp>) -> Result<bool, StoreError> {
        let Ok(id) = str::from_utf8(id) else { return Ok(false) };
        let fields = doc! {"lastModified": 1, "updatedAt": 1};
        let old = self.find_one(doc! {"_id": id, "$or": alive()}, fields);
        let Some(old) = old.await? else { return Ok(false) };
        let update = update(None, deadline, &old);
        self.update_one(id, update, false).await
    }

    async fn destroy(&self, ids: &[Box<[u8]>]) -> Result<(), StoreError> {
        let texts: Vec<&str> = ids.iter().filter_map(|id| str::from_utf8(id).ok()).collect();
        // The driver's `delete_many` takes no time limit.
        let mut delete = doc! {"delete": self.sessions.name(), "deletes": [{"q": {"_id": {"$in": texts}}, "limit": 0}]};
        if let Some(concern) = self.sessions.write_concern() {
            delete.insert("writeConcern", serialize_to_bson(concern).map_err(StoreError::internal)?);
        }
        error::in_reply(&self.command(delete).await?).map_or(Ok(()), Err)
    }

    async fn scan(&self, from: Option<&str>, count: usize) -> Result<ScanPage, StoreError> {
        // A comparison with text passes over ids of other types.
        let after = from.map_or_else(|| doc! {"$gte": ""}, |from| doc! {"$gt": from});
        let count = count.max(1);
        let page = self.call(|sessions, limit| async move {
            let page = sessions.find(doc! {"_id": after}).projection(doc! {"_id": 1}).sort(doc! {"_id": 1});
            page.limit(count.try_into().unwrap_or(i64::MAX)).max_time(limit).await?.try_collect().await
        });
        let page: Vec<Document> = page.await?;
        let ids: Vec<&str> = page.iter().filter_map(|document| document.get_str("_id").ok()).collect();
        let next = ids.last().filter(|_| page.len() == count).map(|&id| id.to_owned());
        Ok(ScanPage { ids: ids.into_iter().map(|id| id.as_bytes().into()).collect(), next })
    }

    async fn count(&self) -> Result<u64, StoreError> {
        self.call(|sessions, limit| async move { sessions.estimated_document_count().max_time(limit).await }).await
    }

    /// The election of a replica set's primary. Other servers have none.
    async fn run_id(&self) -> Result<Option<String>, StoreError> {
        let primary = self.command(doc! {"isMaster": 1}).await?;
        Ok(primary.get_object_id("electionId").ok().map(|election| election.to_hex()))
    }

    async fn check(&self) -> Result<Health, StoreError> {
        let (database, name) = (self.sessions.client().database(&self.sessions.namespace().db), self.sessions.name());
        let about = self.command(doc! {"buildInfo": 1}).await?;
        let version = format!("MongoDB {}", about.get_str("version").unwrap_or("of an unknown version"));
        let listed = self.command(doc! {"listCollections": 1, "filter": {"name": name}, "nameOnly": true}).await?;
        if listed.get_document("cursor").and_then(|cursor| cursor.get_array("firstBatch")).is_ok_and(Vec::is_empty) {
            return Err(StoreError::Layout(format!(
                "database {:?} has no collection {name:?}: check the database in the URL and the collection in \
                 --table, or start the application with connect-mongo once to create it",
                database.name()
            )));
        }
        let indexes = self
            .call(|sessions, limit| async move { sessions.list_indexes().max_time(limit).await?.try_collect().await });
        let indexes: Vec<IndexModel> = indexes.await?;
        let mut warnings = Vec::new();
        if !indexes.iter().any(removes_ended) {
            warnings.push(format!(
                "Collection {name:?} has no TTL index to delete expired sessions: create one with \
                 createIndex({{expires: 1}}, {{expireAfterSeconds: 0}}) unless the application deletes them itself."
            ));
        }
        Ok(Health { version, warnings, ..Health::default() })
    }
}

fn removes_ended(index: &IndexModel) -> bool {
    let after = index.options.as_ref().and_then(|options| options.expire_after);
    index.keys.contains_key("expires") && after == Some(Duration::ZERO)
}

/// What the library demands of a session that it returns.
fn alive() -> [Document; 2] {
    [doc! {"expires": {"$exists": false}}, doc! {"expires": {"$gt": DateTime::now()}}]
}

/// The id and the session of a document. One that is damaged is no reason to fail all others.
fn read(forms: &Forms, document: RawDocumentBuf) -> Option<(String, Found)> {
    let id = document.get_str("_id").ok()?.to_owned();
    let Ok(document) = Document::try_from(document) else {
        return Some((id, Found::Unreadable("its document is corrupt".to_owned())));
    };
    let end = document.get_datetime("expires").ok();
    let deadline = end.map(|end| end.timestamp_millis().try_into().unwrap_or(0));
    let found = match forms.read(document.get("session").unwrap_or(&Bson::Null)) {
        Ok(json) => Found::Session(StoredSession::value(json.into_bytes(), deadline)),
        Err(reason) => Found::Unreadable(reason.to_owned()),
    };
    Some((id, found))
}

/// What changes in a document, with the fields that one like it has.
fn update(contents: Option<Bson>, deadline: Option<Stamp>, like: &Document) -> Document {
    let (mut set, mut update) = (Document::new(), Document::new());
    set.extend(contents.map(|contents| ("session".to_owned(), contents)));
    match deadline.map(i64::try_from) {
        Some(end) => _ = set.insert("expires", DateTime::from_millis(end.unwrap_or(i64::MAX))),
        None => _ = update.insert("$unset", doc! {"expires": ""}),
    }
    if like.contains_key("lastModified") {
        set.insert("lastModified", DateTime::now());
    }
    if like.contains_key("updatedAt") {
        update.insert("$setOnInsert", doc! {"createdAt": DateTime::now()});
        update.insert("$currentDate", doc! {"updatedAt": true});
    }
    if !set.is_empty() {
        update.insert("$set", set);
    }
    update
}

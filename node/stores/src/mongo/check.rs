//! What an operator should know of a MongoDB server before sessions move.

use super::store::MongoStore;
use crate::{Health, StoreError};
use futures::TryStreamExt;
use mongodb::{IndexModel, bson::doc};
use std::time::Duration;

impl MongoStore {
    /// The server's version, and what is missing for connect-mongo.
    pub(super) async fn health(&self) -> Result<Health, StoreError> {
        let (database, name) = (self.sessions.client().database(&self.sessions.namespace().db), self.sessions.name());
        let about = self.watched(database.run_command(doc! {"buildInfo": 1})).await?;
        let version = format!("MongoDB {}", about.get_str("version").unwrap_or("of an unknown version"));
        if self.watched(database.list_collection_names().filter(doc! {"name": name})).await?.is_empty() {
            return Err(StoreError::Layout(format!(
                "the database {:?} has no collection {name:?}: put the right database into the URL and name the collection with table, or \
                 start the application with connect-mongo once, which creates it",
                database.name()
            )));
        }
        let indexes = self.watched(async { self.sessions.list_indexes().await?.try_collect::<Vec<_>>().await }).await?;
        let mut warnings = Vec::new();
        if !indexes.iter().any(removes_ended) {
            warnings.push(format!(
                "The collection {name:?} has no index that removes sessions which have ended: create it with \
                 createIndex({{expires: 1}}, {{expireAfterSeconds: 0}}) unless the application removes them itself."
            ));
        }
        Ok(Health { version, warnings, ..Health::default() })
    }
}

fn removes_ended(index: &IndexModel) -> bool {
    let after = index.options.as_ref().and_then(|options| options.expire_after);
    index.keys.contains_key("expires") && after == Some(Duration::ZERO)
}

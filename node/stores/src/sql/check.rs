//! Whether a table is ready for sessions that move, and what its operator should know.

use super::{
    store::SqlStore,
    table::{Column, Table},
    zone,
};
use crate::{Health, StoreError, clock::now_ms};

/// Sessions that ended this long ago show that nobody deletes them: the slowest library cleans once a day.
const CLEANED_AFTER_MS: u64 = 2 * 86_400_000;

/// Frameworks that keep a session in another form in a table than in Redis: columns that give them away, and what to do instead.
const FRAMEWORKS: [(&str, [&str; 3], &str); 3] = [
    (
        "Django",
        ["session_key", "session_data", "expire_date"],
        "use Sojourn as the cache and set SESSION_ENGINE to cached_db, which reads the table on a cache miss",
    ),
    (
        "Laravel",
        ["payload", "last_activity", "user_agent"],
        "users must log in again when SESSION_DRIVER changes to redis",
    ),
    ("Rails", ["session_id", "data", "updated_at"], "users must log in again when session_store changes to Redis"),
];

/// Checks that the server can be reached, the table, and the rights.
///
/// # Errors
/// The first of these that is not as needed, with what to do.
pub async fn check(store: &SqlStore) -> Result<Health, StoreError> {
    store.watched(store.connections.reach()).await?;
    let version = store.dialect.version_name(&store.cell(store.dialect.version()).await?.unwrap_or_default());
    check_framework(&store.columns().await?)?;
    let table = store.look_at_table().await?;
    check_rights(store, &table).await?;
    let (warnings, obstacles) = (warnings(store, &table).await?, zone::obstacle(store, &table).await?);
    Ok(Health { version, warnings, obstacles: obstacles.into_iter().collect(), ..Health::default() })
}

fn check_framework(columns: &[Column]) -> Result<(), StoreError> {
    let has = |name: &&str| columns.iter().any(|column| column.name == *name);
    // The libraries of Express need an end, and a table of theirs may have further columns.
    let is_express = ["expires", "expire", "expired"].iter().any(has);
    let Some((name, _, instead)) = FRAMEWORKS.iter().find(|(_, names, _)| !is_express && names.iter().all(has)) else {
        return Ok(());
    };
    Err(StoreError::Layout(format!(
        "this is a {name} session table, whose encoding differs from the framework's Redis encoding, so migrating it \
         would log out all users: {instead}"
    )))
}

async fn check_rights(store: &SqlStore, table: &Table) -> Result<(), StoreError> {
    let mut missing = Vec::new();
    for (right, probe) in store.statements(table).probes() {
        match store.run(probe).await {
            Err(StoreError::Layout(reason)) => missing.push((right, reason)),
            other => drop(other?),
        }
    }
    let Some((_, reason)) = missing.first() else { return Ok(()) };
    let rights: Vec<_> = missing.iter().map(|(right, _)| *right).collect();
    Err(StoreError::Layout(format!(
        "the database user is not permitted to {} in table {}: {reason}",
        rights.join(", "),
        table.name
    )))
}

async fn warnings(store: &SqlStore, table: &Table) -> Result<Vec<String>, StoreError> {
    let mut warnings = Vec::new();
    let Table { name, end, .. } = table;
    if !end.indexed {
        let index = store.dialect.quote(&format!("{}_{}", table.names.table, end.name));
        warnings.push(format!(
            "There is no index on {}, so deleting expired sessions scans the whole table: CREATE INDEX {index} ON \
             {name} ({})",
            end.name, end.quoted
        ));
    }
    match store.rows(store.statements(table).ended_before(now_ms().saturating_sub(CLEANED_AFTER_MS))).await {
        Ok(rows) if rows.is_empty() => {}
        Ok(_) => warnings.push(format!(
            "Sessions that expired days ago are still in {name}: enable the library's cleanup of expired sessions, or \
             delete them daily"
        )),
        // A large table without an index may take too long to ask, which says nothing of the sessions.
        Err(StoreError::Away(_)) => {}
        Err(error) => return Err(error),
    }
    Ok(warnings)
}

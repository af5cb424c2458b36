//! What the libraries call their tables and columns.

use crate::{StoreError, StoreSettings};
use std::time::Duration;

/// The names that a library uses, as far as the settings do not change them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Names {
    /// The library.
    pub library: &'static str,
    /// The schema, if it is not the usual one.
    pub schema: Option<String>,
    /// The table.
    pub table: String,
    /// The column with the id.
    pub id: String,
    /// The column with the contents.
    pub data: String,
    /// The column with the end.
    pub end: String,
    /// Whether it also keeps when a row was created and last written.
    pub stamps: bool,
}

/// How long sessions live that say nothing of their end: the default of each of these libraries.
pub const LIFETIME: Duration = Duration::from_secs(86_400);

/// Library, table, id, contents, end.
type Defaults = [&'static str; 5];

const SEQUELIZE: Defaults = ["connect-session-sequelize", "Sessions", "sid", "data", "expires"];

impl Names {
    /// The names by the kind of server and the settings.
    ///
    /// # Errors
    /// The library does not write to such a server.
    pub fn new(settings: &StoreSettings) -> Result<Self, StoreError> {
        let own = match settings.scheme().as_str() {
            "mysql" | "mariadb" => ["express-mysql-session", "sessions", "session_id", "data", "expires"],
            "sqlite" => ["connect-sqlite3", "sessions", "sid", "sess", "expired"],
            _ => ["connect-pg-simple", "session", "sid", "sess", "expire"],
        };
        let [library, table, id, data, end] = match settings.get("library") {
            None => own,
            Some(name) if name == own[0] => own,
            Some("sequelize" | "connect-session-sequelize") => SEQUELIZE,
            Some(name) => {
                let reason = format!(
                    "unknown library {name:?} for this store: use {} or sequelize, or omit the setting",
                    own[0]
                );
                return Err(StoreError::setting("library", reason));
            }
        };
        let name = |setting: &str, default: &str| settings.get(setting).unwrap_or(default).to_owned();
        Ok(Self {
            library,
            schema: settings.get("schema").map(str::to_owned),
            table: name("table", table),
            id: name("id_column", id),
            data: name("data_column", data),
            end: name("expires_column", end),
            stamps: library == SEQUELIZE[0],
        })
    }

    /// The table as people write it.
    pub fn shown_table(&self) -> String {
        self.schema.as_ref().map_or_else(|| self.table.clone(), |schema| format!("{schema}.{}", self.table))
    }
}

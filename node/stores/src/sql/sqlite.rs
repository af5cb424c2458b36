//! SQLite: connect-sqlite3 and Sequelize. The application has the file open at the same time, and keeps its journal mode.

use super::{
    connections::Driver,
    dialect::{Dialect, Time},
    settings,
    statement::Values,
    table::Column,
};
use crate::{StoreError, StoreSettings};
use sqlx::{
    error::DatabaseError,
    sqlite::{Sqlite, SqliteConnectOptions, SqliteQueryResult},
};
use std::time::Duration;

/// Its SQL.
pub struct SqliteDialect;

impl Dialect for SqliteDialect {
    fn text_type(&self) -> &'static str {
        "TEXT"
    }

    /// Columns hold values of any type; connect-sqlite3 declares none, Sequelize keeps times as text.
    fn understand(&self, column: Column) -> Column {
        let text = column.type_name.is_empty()
            || ["char", "text", "clob", "json"].iter().any(|name| column.type_name.contains(name));
        let time = match column.type_name.as_str() {
            name if name.contains("date") => Some(Time::Text),
            name if name.is_empty() || ["int", "real", "num"].iter().any(|kind| name.contains(kind)) => {
                Some(Time::Milliseconds)
            }
            _ => None,
        };
        Column { time, text, ..column }
    }

    fn read_time(&self, column: &str, time: Time) -> String {
        match time {
            Time::Seconds { .. } | Time::Milliseconds => format!("CAST({column} AS INTEGER)"),
            Time::Local | Time::Zoned | Time::Text => {
                format!("CAST(ROUND(unixepoch({column}, 'subsec') * 1000) AS INTEGER)")
            }
        }
    }

    fn write_time(&self, mark: &str, time: Time) -> String {
        match time {
            // As the library does, whose numbers are floating.
            Time::Seconds { .. } | Time::Milliseconds => format!("CAST({mark} AS REAL)"),
            Time::Local | Time::Zoned | Time::Text => {
                format!("strftime('%Y-%m-%d %H:%M:%f +00:00', {mark} / 1000.0, 'unixepoch')")
            }
        }
    }

    fn columns(&self, values: &mut Values<'_>, _schema: Option<&str>, table: &str) -> String {
        let [for_unique, for_indexed, table] = [table; 3].map(|table| values.text(table));
        let index = |table: &str| {
            format!(
                "SELECT 1 FROM pragma_index_list({table}) l JOIN pragma_index_info(l.name) i \
                 WHERE i.seqno = 0 AND i.name = c.name AND l.partial = 0"
            )
        };
        format!(
            "SELECT c.name, c.type, NULL, NULL, CASE WHEN c.\"notnull\" AND c.dflt_value IS NULL THEN '1' END, \
             CASE WHEN EXISTS ({} AND l.\"unique\" AND (SELECT count(*) FROM pragma_index_info(l.name)) = 1) THEN '1' END, \
             CASE WHEN EXISTS ({}) THEN '1' END FROM pragma_table_info({table}) c",
            index(&for_unique),
            index(&for_indexed),
        )
    }

    fn estimate(&self, _values: &mut Values<'_>, _schema: Option<&str>, _table: &str) -> String {
        "SELECT 0 AS n".to_owned()
    }

    fn version(&self) -> &'static str {
        "SELECT sqlite_version()"
    }

    fn version_name(&self, answer: &str) -> String {
        format!("SQLite {answer}")
    }
}

/// How to open the file, which has to exist.
///
/// # Errors
/// The URL is not understood.
pub fn options(from: &StoreSettings) -> Result<SqliteConnectOptions, StoreError> {
    settings::parse_url(from)
}

impl Driver for Sqlite {
    fn set_timeout(limit: Duration) -> String {
        format!("PRAGMA busy_timeout = {}", limit.as_millis())
    }

    fn find_running(_tag: &str) -> Option<String> {
        None
    }

    fn met(result: &SqliteQueryResult) -> u64 {
        result.rows_affected()
    }

    /// By the primary result code, the lowest byte.
    fn explain(error: &dyn DatabaseError) -> StoreError {
        let code = error.code().and_then(|code| code.parse::<u32>().ok()).unwrap_or_default();
        match code & 0xff {
            5 | 6 => StoreError::Away("the database file is locked by another process".to_owned()),
            14 => StoreError::Layout(
                "the database file does not exist, or the node's user cannot open it: check the path in the URL"
                    .to_owned(),
            ),
            8 | 3 | 23 => StoreError::Layout(
                "the node's user cannot write to the database file or its directory: grant write access".to_owned(),
            ),
            26 => StoreError::Layout("the file is not a SQLite database: check the path in the URL".to_owned()),
            // These say what they do not find.
            1 => StoreError::Layout(error.message().to_owned()),
            18 => StoreError::Unfit("its value exceeds SQLite's size limit".to_owned()),
            10 | 13 => StoreError::Away(format!("disk I/O error or disk full (SQLite result {code})")),
            _ => StoreError::Failed(format!("SQLite result {code}")),
        }
    }
}

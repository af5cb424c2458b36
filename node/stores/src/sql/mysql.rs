//! MySQL and MariaDB: express-mysql-session and Sequelize.

use super::{
    connections::{Driver, read_only},
    dialect::{Dialect, Time, quoted},
    settings,
    statement::Values,
    table::Column,
};
use crate::{StoreError, StoreSettings};
use sqlx::{
    error::DatabaseError,
    mysql::{MySql, MySqlConnectOptions, MySqlDatabaseError, MySqlQueryResult, MySqlSslMode},
};
use std::time::Duration;

/// Its SQL, with the time zone of the connections that wrote times without one.
pub struct MySqlDialect {
    /// A name or an offset that [`settings::time_zone`] has checked.
    pub zone: String,
}

/// Connections of the driver are in this zone, whatever the server's is.
const OWN_ZONE: &str = "'+00:00'";

impl Dialect for MySqlDialect {
    fn quote(&self, name: &str) -> String {
        quoted(name, '`')
    }

    fn text_type(&self) -> &'static str {
        "CHAR"
    }

    fn understand(&self, column: Column) -> Column {
        let name = column.type_name.split(['(', ' ']).next().unwrap_or_default();
        let unsigned = column.type_name.contains("unsigned");
        let time = match name {
            "datetime" => Some(Time::Local),
            "timestamp" => Some(Time::Zoned),
            "bigint" => Some(Time::Seconds { max: i64::MAX }),
            "int" if unsigned => Some(Time::Seconds { max: u32::MAX.into() }),
            "int" => Some(Time::Seconds { max: i32::MAX.into() }),
            _ => None,
        };
        let text = matches!(name, "varchar" | "char" | "tinytext" | "text" | "mediumtext" | "longtext");
        let json = name == "json";
        Column { time, text, json, ..column }
    }

    // UNIX_TIMESTAMP() ends in 2038 on many servers, differences do not.
    fn read_time(&self, column: &str, time: Time) -> String {
        let at = match time {
            Time::Seconds { .. } => return format!("CAST({column} AS SIGNED) * 1000"),
            Time::Milliseconds => return column.to_owned(),
            Time::Local if self.zone != settings::UTC => {
                format!("CONVERT_TZ({column}, {}, {OWN_ZONE})", quoted(&self.zone, '\''))
            }
            Time::Local | Time::Zoned | Time::Text => column.to_owned(),
        };
        format!("TIMESTAMPDIFF(MICROSECOND, '1970-01-01', {at}) DIV 1000")
    }

    fn write_time(&self, mark: &str, time: Time) -> String {
        let at = format!("TIMESTAMPADD(MICROSECOND, {mark} * 1000, TIMESTAMP '1970-01-01 00:00:00')");
        match time {
            Time::Seconds { .. } | Time::Milliseconds => mark.to_owned(),
            Time::Local if self.zone != settings::UTC => {
                format!("CONVERT_TZ({at}, {OWN_ZONE}, {})", quoted(&self.zone, '\''))
            }
            Time::Local | Time::Zoned | Time::Text => at,
        }
    }

    fn or_replace(&self, _id: &str, columns: &[&str]) -> String {
        let replaced: Vec<_> = columns.iter().map(|column| format!("{column} = VALUES({column})")).collect();
        format!("ON DUPLICATE KEY UPDATE {}", replaced.join(", "))
    }

    fn columns(&self, values: &mut Values<'_>, schema: Option<&str>, table: &str) -> String {
        let (schema, table) = (values.bind(schema.into()), values.text(table));
        let index = "SELECT 1 FROM information_schema.statistics i WHERE i.table_schema = c.table_schema AND i.table_name = c.table_name \
                     AND i.column_name = c.column_name AND i.seq_in_index = 1";
        format!(
            "SELECT CAST(c.column_name AS CHAR), CAST(c.column_type AS CHAR), CAST(c.character_maximum_length AS CHAR), \
             CAST(c.character_octet_length AS CHAR), \
             CASE WHEN c.is_nullable = 'NO' AND c.column_default IS NULL AND c.extra = '' THEN '1' END, \
             CASE WHEN EXISTS ({index} AND i.non_unique = 0 AND i.sub_part IS NULL AND NOT EXISTS (\
             SELECT 1 FROM information_schema.statistics o WHERE o.table_schema = i.table_schema AND o.table_name = i.table_name \
             AND o.index_name = i.index_name AND o.seq_in_index = 2)) THEN '1' END, CASE WHEN EXISTS ({index}) THEN '1' END \
             FROM information_schema.columns c \
             WHERE c.table_schema = COALESCE({schema}, DATABASE()) AND c.table_name = {table} ORDER BY c.ordinal_position"
        )
    }

    fn estimate(&self, values: &mut Values<'_>, schema: Option<&str>, table: &str) -> String {
        let (schema, table) = (values.bind(schema.into()), values.text(table));
        format!(
            "SELECT COALESCE(MAX(table_rows), 0) AS n FROM information_schema.tables \
             WHERE table_schema = COALESCE({schema}, DATABASE()) AND table_name = {table}"
        )
    }

    fn knows_zone(&self, values: &mut Values<'_>) -> Option<String> {
        let zone = (self.zone != settings::UTC).then(|| values.text(&self.zone))?;
        Some(format!(
            "SELECT 'x' FROM (SELECT 1) t WHERE CONVERT_TZ('2020-01-01 00:00:00', {zone}, {OWN_ZONE}) IS NOT NULL"
        ))
    }

    // Replication requires it to be unique, and it is the same on servers that lose nothing, as those of Galera usually are.
    fn run_id(&self) -> Option<&'static str> {
        Some("SELECT CAST(@@server_id AS CHAR)")
    }

    fn version(&self) -> &'static str {
        "SELECT CAST(VERSION() AS CHAR)"
    }

    fn version_name(&self, answer: &str) -> String {
        let name = if answer.contains("MariaDB") { "MariaDB" } else { "MySQL" };
        format!("{name} {}", answer.split('-').next().unwrap_or_default())
    }
}

/// How to connect.
///
/// # Errors
/// The URL is not understood or names no database, or there is no password where one was named.
pub fn options(from: &StoreSettings) -> Result<MySqlConnectOptions, StoreError> {
    let mut options: MySqlConnectOptions = settings::parse_url(from)?;
    if options.get_database().is_none() {
        return Err(StoreError::setting("url", "the database name is missing: use mysql://user@host/database"));
    }
    if let Some(password) = from.password()? {
        options = options.password(&password);
    }
    let ca_file = from.get("ca_file");
    let mode = match options.get_ssl_mode() {
        // Who names an authority wants to know who answers.
        MySqlSslMode::Preferred if ca_file.is_some() => MySqlSslMode::VerifyIdentity,
        MySqlSslMode::Required if ca_file.is_some() => MySqlSslMode::VerifyCa,
        MySqlSslMode::Preferred if settings::wants_tls(from) => MySqlSslMode::Required,
        stated => stated,
    };
    let options = options.ssl_mode(mode);
    Ok(if let Some(ca_file) = ca_file { options.ssl_ca(ca_file) } else { options })
}

impl Driver for MySql {
    // Each server executes only one of the comments. MySQL's limit is for reads alone, so its writes rely on the lock timeouts.
    fn set_timeout(limit: Duration) -> String {
        let (ms, exact) = (limit.as_millis(), limit.as_secs_f64());
        let seconds = ms.div_ceil(1_000);
        format!(
            "SET SESSION lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds} \
             /*!50708 , max_execution_time = {ms} */ /*M!100102 , max_statement_time = {exact:.3} */"
        )
    }

    fn find_running(tag: &str) -> Option<String> {
        Some(format!("SELECT 1 FROM information_schema.processlist WHERE info LIKE '{tag}%'"))
    }

    fn met(result: &MySqlQueryResult) -> u64 {
        result.rows_affected()
    }

    /// By the server's own numbers, since many share an SQLSTATE. Only messages that hold nothing but names are passed on.
    fn explain(error: &dyn DatabaseError) -> StoreError {
        let number = error.try_downcast_ref::<MySqlDatabaseError>().map_or(0, MySqlDatabaseError::number);
        match number {
            1044 | 1045 | 1698 => StoreError::Credentials(error.message().to_owned()),
            1046 | 1049 | 1054 | 1146 => StoreError::Layout(error.message().to_owned()),
            1142 | 1143 | 1370 => StoreError::Layout(format!("{}: GRANT this user the privilege", error.message())),
            1290 | 1792 | 1836 => read_only(),
            1153 | 1264 | 1366 | 1406 | 3140 | 4025 => {
                StoreError::Unfit(format!("a column rejected the value (server error {number})"))
            }
            1040 | 1053 | 1129 | 1203 | 1205 | 1213 | 1226 | 1317 | 1969 | 3024 => {
                StoreError::Away(error.message().to_owned())
            }
            _ => StoreError::Failed(format!("error {number}; see the server's error reference")),
        }
    }
}

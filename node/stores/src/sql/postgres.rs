//! PostgreSQL: connect-pg-simple and Sequelize.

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
    postgres::{PgConnectOptions, PgQueryResult, PgSslMode, Postgres},
};
use std::time::Duration;

/// Its SQL, with the time zone of the connections that wrote times without one.
pub struct PostgresDialect {
    /// A name that [`settings::time_zone`] has checked.
    pub zone: String,
}

impl Dialect for PostgresDialect {
    fn mark(&self, position: usize) -> String {
        format!("${position}")
    }

    fn text_type(&self) -> &'static str {
        "text"
    }

    fn understand(&self, column: Column) -> Column {
        let time = match column.type_name.as_str() {
            "timestamp" => Some(Time::Local),
            "timestamptz" => Some(Time::Zoned),
            "int8" => Some(Time::Seconds { max: i64::MAX }),
            "int4" => Some(Time::Seconds { max: i32::MAX.into() }),
            _ => None,
        };
        let text = matches!(column.type_name.as_str(), "varchar" | "text" | "bpchar" | "citext");
        let json = matches!(column.type_name.as_str(), "json" | "jsonb");
        Column { time, text, json, ..column }
    }

    fn read_time(&self, column: &str, time: Time) -> String {
        let at = match time {
            Time::Seconds { .. } => return format!("{column} * CAST(1000 AS bigint)"),
            Time::Milliseconds => return column.to_owned(),
            Time::Local => format!("{column} AT TIME ZONE {}", quoted(&self.zone, '\'')),
            Time::Zoned | Time::Text => column.to_owned(),
        };
        // `infinity` has no number and means that the session never ends.
        format!("CASE WHEN isfinite({column}) THEN CAST(extract(epoch FROM {at}) * 1000 AS bigint) END")
    }

    fn write_time(&self, mark: &str, time: Time) -> String {
        match time {
            Time::Seconds { .. } | Time::Milliseconds => mark.to_owned(),
            Time::Local => format!("to_timestamp({mark} / 1000.0) AT TIME ZONE {}", quoted(&self.zone, '\'')),
            Time::Zoned | Time::Text => format!("to_timestamp({mark} / 1000.0)"),
        }
    }

    fn write_contents(&self, mark: String, type_name: &str) -> String {
        match type_name {
            "json" | "jsonb" => format!("CAST({mark} AS {type_name})"),
            _ => mark,
        }
    }

    fn columns(&self, values: &mut Values<'_>, schema: Option<&str>, table: &str) -> String {
        let table = values.text(&self.qualify(schema, table));
        let index = "SELECT 1 FROM pg_index i WHERE i.indrelid = a.attrelid AND i.indkey[0] = a.attnum AND i.indisvalid AND i.indpred IS NULL";
        format!(
            "SELECT CAST(a.attname AS text), CAST(t.typname AS text), \
             CASE WHEN t.typname IN ('varchar', 'bpchar') AND a.atttypmod > 4 THEN CAST(a.atttypmod - 4 AS text) END, CAST(NULL AS text), \
             CASE WHEN a.attnotnull AND NOT a.atthasdef AND a.attidentity = '' THEN '1' END, \
             CASE WHEN EXISTS ({index} AND i.indisunique AND i.indnkeyatts = 1) THEN '1' END, CASE WHEN EXISTS ({index}) THEN '1' END \
             FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid \
             WHERE a.attrelid = to_regclass({table}) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum"
        )
    }

    fn estimate(&self, values: &mut Values<'_>, schema: Option<&str>, table: &str) -> String {
        let table = values.text(&self.qualify(schema, table));
        format!("SELECT CAST(reltuples AS bigint) AS n FROM pg_class WHERE oid = to_regclass({table})")
    }

    fn knows_zone(&self, values: &mut Values<'_>) -> Option<String> {
        let zone = (self.zone != settings::UTC).then(|| values.text(&self.zone))?;
        // An error if it does not; its list of names would take long to read.
        Some(format!("SELECT CAST(now() AT TIME ZONE {zone} AS text)"))
    }

    fn run_id(&self) -> Option<&'static str> {
        Some("SELECT CAST(pg_postmaster_start_time() AS text)")
    }

    fn version(&self) -> &'static str {
        "SHOW server_version"
    }

    fn version_name(&self, answer: &str) -> String {
        format!("PostgreSQL {}", answer.split(' ').next().unwrap_or_default())
    }
}

/// How to connect.
///
/// # Errors
/// The URL is not understood, or there is no password where one was named.
pub fn options(from: &StoreSettings) -> Result<PgConnectOptions, StoreError> {
    let options: PgConnectOptions = settings::parse_url(from)?;
    // The driver would otherwise look for a password in places that nobody named.
    let options = options.password(from.password()?.as_deref().unwrap_or_default()).application_name("sojourn");
    // PgBouncer refuses clients that ask for these digits, and no statement here needs them.
    let options = options.extra_float_digits(None);
    let ca_file = from.get("ca_file");
    let mode = match options.get_ssl_mode() {
        // Who names an authority wants to know who answers.
        PgSslMode::Allow | PgSslMode::Prefer if ca_file.is_some() => PgSslMode::VerifyFull,
        PgSslMode::Require if ca_file.is_some() => PgSslMode::VerifyCa,
        PgSslMode::Allow | PgSslMode::Prefer if settings::wants_tls(from) => PgSslMode::Require,
        stated => stated,
    };
    let options = options.ssl_mode(mode);
    Ok(if let Some(ca_file) = ca_file { options.ssl_root_cert(ca_file) } else { options })
}

impl Driver for Postgres {
    const MAY_BE_POOLED: bool = true;

    // LOCAL keeps them from the application, which gets the same server connection from a pooler. The second one releases the
    // row locks of a node that is lost before it commits.
    fn set_timeout(limit: Duration) -> String {
        let ms = limit.as_millis();
        format!("SET LOCAL statement_timeout = {ms}; SET LOCAL idle_in_transaction_session_timeout = {ms}")
    }

    fn find_running(tag: &str) -> Option<String> {
        Some(format!(
            "SELECT 1 FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND state = 'active' AND query LIKE '%{tag}%'"
        ))
    }

    fn met(result: &PgQueryResult) -> u64 {
        result.rows_affected()
    }

    /// By SQLSTATE. Messages of class 42 hold names only; others may quote values.
    fn explain(error: &dyn DatabaseError) -> StoreError {
        let code = error.code().unwrap_or_default();
        match &*code {
            "28P01" | "28000" => StoreError::Credentials(error.message().to_owned()),
            "3D000" | "42P01" | "42703" | "3F000" | "42P10" => StoreError::Layout(error.message().to_owned()),
            "42501" => StoreError::Layout(format!("{}: GRANT this user the privilege", error.message())),
            "22023" => settings::unknown_zone(),
            "25006" => read_only(),
            "22001" | "22021" | "22P02" | "22P05" | "54000" => {
                StoreError::Unfit(format!("a column rejected the value (SQLSTATE {code})"))
            }
            "25P03" | "40001" | "40P01" | "55P03" | "57014" | "57P01" | "57P02" | "57P03" | "53300" => {
                StoreError::Away(error.message().to_owned())
            }
            _ if code.starts_with("08") => StoreError::Away(error.message().to_owned()),
            _ => StoreError::Failed(format!("SQLSTATE {code}; see the server's log for details")),
        }
    }
}

//! Tests of what needs no server.

use super::{
    dialect::{Dialect, Time, quoted},
    library::Names,
    mysql::MySqlDialect,
    postgres::PostgresDialect,
    sqlite::SqliteDialect,
    statement::{Statements, Value},
    table::{Column, Table},
};
use crate::{StoreError, StoreSettings};
use sqlx::{mysql::MySqlSslMode, postgres::PgSslMode};
use std::time::Duration;

fn settings(pairs: &[(&str, &str)]) -> StoreSettings {
    crate::settings::tests::settings(pairs).expect("valid settings")
}

fn names_by(pairs: &[(&str, &str)]) -> Names {
    Names::new(&settings(pairs)).expect("names")
}

/// A column as a server describes it: name, type, characters, and whether it is the key.
fn column(dialect: &dyn Dialect, name: &str, type_name: &str, characters: Option<u32>, is_key: bool) -> Column {
    let cell = |text: &str| Some(text.as_bytes().to_vec());
    let key = is_key.then(|| b"1".to_vec());
    let characters = characters.map(|count| count.to_string().into_bytes());
    Column::from_row(vec![cell(name), cell(type_name), characters, None, key.clone(), key.clone(), key], dialect)
}

fn postgres(names: &Names, data: &str) -> Result<Table, StoreError> {
    let dialect = PostgresDialect { zone: "Asia/Tokyo".to_owned() };
    let columns = vec![
        column(&dialect, &names.id, "varchar", Some(36), true),
        column(&dialect, "sess", data, None, false),
        column(&dialect, "expire", "timestamp", None, false),
    ];
    Table::new(names, columns, &dialect)
}

#[test]
fn names_are_quoted_and_values_bound() {
    let names = names_by(&[("url", "postgres://db/app"), ("table", "a\"; DROP"), ("id_column", "s\"id")]);
    let table = postgres(&names, "json").expect("a table");
    let dialect = PostgresDialect { zone: "Asia/Tokyo".to_owned() };
    let statement = Statements { dialect: &dialect, table: &table }.set("id'", "{}", 1_500, 0);
    assert_eq!(
        statement.text,
        "INSERT INTO \"a\"\"; DROP\" (\"s\"\"id\", \"sess\", \"expire\") VALUES ($1, CAST($2 AS json), \
         to_timestamp($3 / 1000.0) AT TIME ZONE 'Asia/Tokyo') ON CONFLICT (\"s\"\"id\") DO UPDATE SET \
         \"sess\" = excluded.\"sess\", \"expire\" = excluded.\"expire\""
    );
    assert_eq!(statement.values, [Value::Text("id'".to_owned()), Value::Text("{}".to_owned()), Value::Number(1_500)]);
    assert_eq!(quoted("a`b", '`'), "`a``b`");
}

#[test]
fn a_table_that_does_not_fit_is_told_whole() {
    let names = names_by(&[("url", "postgres://db/app"), ("data_column", "payload")]);
    let error = postgres(&names, "bytea").expect_err("no payload").to_string();
    assert!(error.contains("no column payload") && error.contains("data_column"), "{error}");
    let names = names_by(&[("url", "postgres://db/app")]);
    assert!(postgres(&names, "bytea").expect_err("no text").to_string().contains("has type bytea"));
    let none = Table::new(&names, Vec::new(), &SqliteDialect).expect_err("no table").to_string();
    assert!(none.contains("table session does not exist"), "{none}");
}

#[test]
fn columns_that_are_to_be_named_are_shown() {
    let mysql = MySqlDialect { zone: "UTC".to_owned() };
    let required =
        |name: &str, type_name: &str| Column { required: true, ..column(&mysql, name, type_name, None, true) };
    let columns = vec![required("sid", "varchar(128)"), required("until", "int(11)"), required("data", "text")];
    let names = names_by(&[("url", "mysql://db/app")]);
    let error = Table::new(&names, columns, &mysql).expect_err("other names").to_string();
    assert!(error.contains("its columns are sid, until, data"), "{error}");
    assert!(!error.contains("is NOT NULL"), "what is to be named needs no default: {error}");
}

#[test]
fn a_schema_in_the_name_of_a_table_has_its_own_setting() {
    let names = names_by(&[("url", "postgres://db/app"), ("table", "app.sessions")]);
    let error = Table::new(&names, Vec::new(), &SqliteDialect).expect_err("no table").to_string();
    assert!(error.ends_with("set the table with --table and its schema with --schema"), "{error}");
}

#[test]
fn urls_for_other_drivers_ask_for_tls_too() {
    let postgres = |url: &str| super::postgres::options(&settings(&[("url", url)])).expect("valid").get_ssl_mode();
    assert!(matches!(postgres("postgres://db/app?ssl=true"), PgSslMode::Require));
    assert!(matches!(postgres("postgres://db/app?ssl=true&sslmode=verify-full"), PgSslMode::VerifyFull));
    assert!(matches!(postgres("postgres://db/app?ssl=false"), PgSslMode::Prefer));
    let mysql = super::mysql::options(&settings(&[("url", "mysql://db/app?useSSL=true")])).expect("valid");
    assert!(matches!(mysql.get_ssl_mode(), MySqlSslMode::Required));
}

#[tokio::test]
async fn a_server_that_says_nothing_is_given_up() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = silent.local_addr().expect("an address").port();
    for scheme in ["postgres", "mysql"] {
        let url = format!("{scheme}://app@127.0.0.1:{port}/app");
        let store = super::open(&settings(&[("url", &url), ("timeout", "100ms")])).expect("valid settings");
        let checked = tokio::time::timeout(Duration::from_secs(10), store.check()).await.expect("an answer");
        assert!(matches!(checked, Err(StoreError::Away(_))), "{checked:?}");
    }
}

#[test]
fn what_does_not_fit_is_said_with_both_sizes() {
    let names = names_by(&[("url", "postgres://db/app")]);
    let table = postgres(&names, "json").expect("a table");
    let error = table.check_session(&"ä".repeat(37), "{}").expect_err("too long").to_string();
    assert!(error.contains("37 characters") && error.contains("holds at most 36"), "{error}");
    assert!(
        matches!(table.check_session("id", "secret"), Err(StoreError::Unfit(reason)) if !reason.contains("secret"))
    );
    assert_eq!(table.check_session("id", "[1]"), Ok(()));
}

#[test]
fn times_are_cut_to_what_a_column_holds() {
    assert_eq!(Time::Seconds { max: i64::from(u32::MAX) }.number(1_001), 2);
    assert_eq!(Time::Seconds { max: i64::from(u32::MAX) }.number(u64::MAX), i64::from(u32::MAX));
    assert_eq!(Time::Local.number(u64::MAX), 253_402_300_799_000);
    let mysql = MySqlDialect { zone: "UTC".to_owned() };
    assert_eq!(
        column(&mysql, "e", "int(11) unsigned", None, false).time,
        Some(Time::Seconds { max: i64::from(u32::MAX) })
    );
}

#[test]
fn only_libraries_that_write_there_are_taken() {
    let refused = Names::new(&settings(&[("url", "mysql://db/app"), ("library", "connect-pg-simple")]));
    assert!(matches!(refused, Err(StoreError::Setting { setting, .. }) if setting == "library"));
    let names = names_by(&[("url", "mysql://db/app"), ("library", "sequelize"), ("table", "s")]);
    assert_eq!((names.table.as_str(), names.data.as_str(), names.stamps), ("s", "data", true));
}

#[tokio::test]
async fn passwords_and_idle_settings_are_refused() {
    for (pair, url) in [
        (("prefix", "x"), "postgres://db/app"),
        (("time_zone", "UTC"), "sqlite:file"),
        (("table", "t"), "postgres://db/app?password=x"),
    ] {
        assert!(matches!(super::open(&settings(&[("url", url), pair])), Err(StoreError::Setting { .. })), "{url}");
    }
}

//! SQL stores: what the libraries wrote is read, written back and found again, on real servers.

use crate::{assert_layout, get, now_ms, records, scan, store};
use serde_json::Value;
use sojourn_stores::{Found, SessionStore, StoreError, StoredSession};
use sojourn_test_kit::{
    eventually, required,
    servers::{self, Server},
};
use std::{sync::Arc, time::Duration};

/// The password of the user `app`.
const PASSWORD: &str = "p@ss:w/rd";

/// When the records end: those of a cookie with an age, and those without.
const ENDS_MS: [u64; 2] = [2_113_138_756_000, 1_797_865_156_000];

fn record(library: &str, name: &str) -> Value {
    let text = std::fs::read(records(library).join(format!("{name}.json"))).expect("a record");
    serde_json::from_slice(&text).expect("JSON")
}

/// The row of a record.
fn row(library: &str, name: &str) -> Value {
    let record = record(library, name);
    record.get("row").cloned().unwrap_or(record)
}

fn cell<'a>(row: &'a Value, column: &str) -> &'a str {
    row[column].as_str().expect("a text")
}

fn ids(ids: &[&str]) -> Vec<Box<[u8]>> {
    ids.iter().map(|id| id.as_bytes().into()).collect()
}

/// Reads a record, and does with a copy of it what sessions go through.
async fn passes(store: &Arc<dyn SessionStore>, id: &str, text: &str) {
    let health = store.check().await.expect("a table that fits");
    assert!(!health.version.ends_with(' '), "{health:?}");
    let found = get(store, id).await;
    let end = ENDS_MS[usize::from(text.contains("\"expires\":null"))];
    if end > now_ms() + 5_000 {
        let Found::Session(session) = &found else { panic!("{found:?}") };
        assert_eq!(session.as_value().map(String::from_utf8_lossy).as_deref(), Some(text));
        assert!(session.deadline.is_some_and(|deadline| deadline.abs_diff(end) < 3_000), "{:?}", session.deadline);
        store.set(id.as_bytes(), session).await.expect("written back");
        assert_eq!(get(store, id).await, found, "not the same when written back");
    }

    let (copy, soon) = ("copy'\"`\\ä", now_ms() / 1_000 * 1_000 + 60_000);
    let session = StoredSession::value(text.as_bytes(), Some(soon));
    store.set(copy.as_bytes(), &session).await.expect("created");
    assert_eq!(
        store.get(&ids(&["nobody", copy, "\0", copy])).await.expect("read"),
        [Found::Nothing, Found::Session(session.clone()), Found::Nothing, Found::Session(session)]
    );
    assert!(store.count().await.expect("a count") >= 1);
    let before = now_ms();
    assert_eq!(store.touch(copy.as_bytes(), None).await, Ok(true));
    let day = before + 86_400_000..=now_ms() + 86_400_000;
    let Found::Session(touched) = get(store, copy).await else { panic!("gone") };
    let deadline = touched.deadline.expect("the default lifetime");
    assert!((day.start() - 10_000..=day.end() + 10_000).contains(&deadline), "{deadline} is not in {day:?}");

    store.touch(copy.as_bytes(), Some(1_000)).await.expect("ended");
    assert_eq!((get(store, copy).await, store.touch(copy.as_bytes(), None).await), (Found::Nothing, Ok(false)));
    store.destroy(&ids(&[copy, "nobody"])).await.expect("destroyed");
    assert_eq!(scan(store, 2).await.iter().filter(|id| ***id == *copy.as_bytes()).count(), 0);
}

/// Writes text of a size that does not fit.
async fn refuses(store: &Arc<dyn SessionStore>, id: &str, text: &str) {
    let refused = store.set(id.as_bytes(), &StoredSession::value(text.as_bytes(), None)).await;
    assert!(matches!(refused, Err(StoreError::Unfit(_))), "{refused:?}");
}

pub async fn execute<DB>(pool: &sqlx::Pool<DB>, text: impl Into<String>)
where
    DB: sqlx::Database,
    for<'c> &'c mut DB::Connection: sqlx::Executor<'c, Database = DB>,
{
    sqlx::raw_sql(sqlx::AssertSqlSafe(text.into())).execute(pool).await.expect("a statement of the test");
}

/// A text as a literal of every server.
fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[tokio::test]
async fn postgresql_connections_that_are_read_only_or_silent_are_replaced() {
    let Some(_installed) = required("initdb") else { return };
    let server = Server::start(|address, directory| Ok(servers::postgres(address, directory, None)?.arguments(["-F"])));
    let server = server.expect("it starts");
    let url = format!("postgres://app@127.0.0.1:{}/postgres", server.address.port());
    let admin = sqlx::postgres::PgPoolOptions::new().max_connections(1).connect(&url).await.expect("PostgreSQL");
    execute(&admin, "CREATE TABLE session (sid varchar PRIMARY KEY, sess json NOT NULL, expire timestamp(6) NOT NULL)")
        .await;
    // It applies to new connections, as if the address led to a replica for a while.
    execute(&admin, "ALTER ROLE app SET default_transaction_read_only = on").await;
    let store = store(&[("url", &url), ("connections", "1"), ("timeout", "2s")]).await;
    let save = async || store.set(b"a", &StoredSession::value(*b"{}", None)).await;
    eventually("it refuses", async || save().await.is_err_and(|error| error.to_string().contains("read-only"))).await;
    assert_eq!(get(&store, "a").await, Found::Nothing);
    execute(&admin, "ALTER ROLE app RESET default_transaction_read_only").await;
    eventually("it writes to the primary", async || save().await.is_ok()).await;

    let listed = sqlx::query_scalar("SELECT pid FROM pg_stat_activity WHERE application_name = 'sojourn'");
    let backends: Vec<i32> = listed.fetch_all(&admin).await.expect("listed");
    // By its own children, so that the test needs no right to signal them.
    let signal = |name: &str| {
        let pids = Vec::from_iter(backends.iter().map(i32::to_string)).join(" ");
        execute(&admin, format!("COPY (SELECT 1 WHERE false) TO PROGRAM 'kill -{name} {pids} || true'"))
    };
    signal("STOP").await;
    assert!(save().await.is_err(), "the only connection is silent");
    eventually("it reconnects", async || save().await.is_ok()).await;
    signal("CONT").await;
}

#[tokio::test]
async fn postgresql() {
    let Some(_installed) = required("initdb") else { return };
    let unsynced =
        |address, directory: &_| Ok(servers::postgres(address, directory, Some(PASSWORD))?.arguments(["-F"]));
    let server = Server::start(unsynced).expect("it starts");
    let password = server.directory().join("password").display().to_string();
    let url = format!("postgres://app@127.0.0.1:{}/postgres", server.address.port());
    let options = url.parse::<sqlx::postgres::PgConnectOptions>().expect("a URL").password(PASSWORD);
    let pool = sqlx::PgPool::connect_with(options).await.expect("PostgreSQL");
    let open = |more: &[(&'static str, &'static str)]| {
        let settings = [&[("url", url.as_str()), ("password_file", password.as_str())], more].concat();
        async move { store(&settings).await }
    };
    assert_layout(open(&[]).await.check().await, "table session does not exist");

    let tables = [
        ("default", "public", "session", "json", &[] as &[_]),
        ("browser-session", "public", "session", "json", &[]),
        ("renamed", "app", "user_sessions", "jsonb", &[("schema", "app"), ("table", "user_sessions")]),
        ("timezone-tokyo", "tokyo", "session", "json", &[("schema", "tokyo"), ("time_zone", "Asia/Tokyo")]),
    ];
    for (name, schema, table, json, settings) in tables {
        let (row, table) = (row("connect-pg-simple", name), format!("\"{schema}\".\"{table}\""));
        execute(&pool, format!("CREATE SCHEMA IF NOT EXISTS \"{schema}\"")).await;
        let columns = format!("sid varchar NOT NULL PRIMARY KEY, sess {json} NOT NULL, expire timestamp(6) NOT NULL");
        execute(&pool, format!("CREATE TABLE IF NOT EXISTS {table} ({columns})")).await;
        let [id, text, end] = ["sid", "sess", "expire"].map(|column| literal(cell(&row, column)));
        execute(&pool, format!("INSERT INTO {table} VALUES ({id}, {text}, {end})")).await;
        let store = open(settings).await;
        if json == "json" {
            passes(&store, cell(&row, "sid"), cell(&row, "sess")).await;
        } else {
            assert_eq!(crate::without_cookie(&get(&store, cell(&row, "sid")).await), crate::fields());
        }
        refuses(&store, "id", "no JSON").await;
    }

    let wrong = open(&[("schema", "tokyo"), ("time_zone", "Asia/Tokio")]).await.check().await;
    assert!(matches!(&wrong, Err(StoreError::Setting { setting, .. }) if setting == "time_zone"), "{wrong:?}");
    let tokyo = open(&[("schema", "tokyo")]).await;
    let obstacles = tokyo.check().await.expect("a table that fits").obstacles;
    assert!(obstacles[0].starts_with("Sessions would expire 9 h too late"), "{obstacles:?}");
    execute(&pool, "ALTER DATABASE postgres SET timezone = 'Asia/Tokyo'").await;
    let zone = |zone: &str| Ok(vec![("time_zone".to_owned(), zone.to_owned())]);
    assert_eq!(tokyo.find_settings().await, zone("Asia/Tokyo"));
    assert_eq!(open(&[]).await.find_settings().await, zone("UTC"), "these rows were written in UTC all the same");

    execute(&pool, "CREATE TABLE django_session (session_key text, session_data text, expire_date timestamptz)").await;
    assert_layout(open(&[("table", "django_session")]).await.check().await, "cached_db");

    let row = row("connect-session-sequelize", "postgres");
    let stamps = "\"createdAt\" timestamptz NOT NULL, \"updatedAt\" timestamptz NOT NULL";
    execute(
        &pool,
        format!("CREATE TABLE \"Sessions\" (sid varchar(36) PRIMARY KEY, expires timestamptz, data text, {stamps})"),
    )
    .await;
    let cells = ["sid", "expires", "data", "createdAt", "updatedAt"].map(|column| literal(cell(&row, column)));
    execute(&pool, format!("INSERT INTO \"Sessions\" VALUES ({})", cells.join(", "))).await;
    let sequelize = open(&[("library", "sequelize")]).await;
    passes(&sequelize, cell(&row, "sid"), cell(&row, "data")).await;
    refuses(&sequelize, &"x".repeat(37), "{}").await;

    execute(&pool, "CREATE USER reader PASSWORD 'r'; GRANT SELECT, INSERT ON session TO reader").await;
    std::fs::write(server.directory().join("reader"), "r\n").expect("a file");
    let reader = server.directory().join("reader").display().to_string();
    let url_of_reader = url.replace("app@", "reader@");
    let reader = store(&[("url", &url_of_reader), ("password_file", &reader)]).await.check().await;
    assert_layout(reader, "not permitted to UPDATE, DELETE");
    let refused = store(&[("url", &url)]).await.check().await;
    assert!(matches!(&refused, Err(StoreError::Credentials(_))), "{refused:?}");
    execute(&pool, "DROP TABLE \"Sessions\"").await;
    assert_layout(sequelize.count().await, "Sessions");
    let hasty = open(&[("library", "sequelize"), ("timeout", "2s")]).await;
    drop(server);
    assert!(hasty.count().await.expect_err("no server").is_passing());
}

#[tokio::test]
async fn mariadb() {
    let Some(_installed) = required("mariadbd") else { return };
    let server = Server::start(|address, directory| servers::mariadb(address, directory, PASSWORD)).expect("it starts");
    let password = server.directory().join("password").display().to_string();
    let url = format!("mariadb://app@127.0.0.1:{}/app", server.address.port());
    let options = url.parse::<sqlx::mysql::MySqlConnectOptions>().expect("a URL").password(PASSWORD);
    let pool = sqlx::MySqlPool::connect_with(options).await.expect("MariaDB");
    let login = [("url", url.as_str()), ("password_file", password.as_str())];
    let renamed = [
        ("table", "user_sessions"),
        ("id_column", "sid"),
        ("data_column", "payload"),
        ("expires_column", "expires_at"),
    ];
    let (stamped, sequelize) = (["sid", "expires", "data", "createdAt", "updatedAt"], [("library", "sequelize")]);
    let tables = [
        ("express-mysql-session", "default", ["session_id", "expires", "data"].as_slice(), [].as_slice()),
        ("express-mysql-session", "browser-session", &["session_id", "expires", "data"], &[]),
        ("express-mysql-session", "renamed-columns", &["sid", "expires_at", "payload"], &renamed),
        ("connect-session-sequelize", "mysql", &stamped, &sequelize),
        ("connect-session-sequelize", "mariadb", &stamped, &sequelize),
    ];
    for (library, name, columns, more) in tables {
        let record = record(library, name);
        let create = cell(&record, "create").replace("CREATE TABLE", "CREATE TABLE IF NOT EXISTS");
        let table = create.split('`').nth(1).expect("a name").to_owned();
        execute(&pool, create).await;
        let row = &record["row"];
        // Backslashes mean something to this server.
        let cells = columns.iter().map(|column| {
            row[column].as_str().map_or_else(|| row[column].to_string(), |text| literal(&text.replace('\\', "\\\\")))
        });
        execute(
            &pool,
            format!("INSERT INTO `{table}` ({}) VALUES ({})", columns.join(", "), cells.collect::<Vec<_>>().join(", ")),
        )
        .await;
        let store = store(&[&login[..], more].concat()).await;
        passes(&store, cell(row, columns[0]), cell(row, columns[2])).await;
        if library == "connect-session-sequelize" {
            refuses(&store, "id", &format!("\"{}\"", "x".repeat(65_534))).await;
            execute(&pool, format!("ALTER TABLE `{table}` MODIFY data mediumtext")).await;
            let long = StoredSession::value("x".repeat(65_536).as_bytes(), None);
            store.set(b"id", &long).await.expect("a longer column");
        }
        refuses(&store, &"x".repeat(129), "{}").await;
        if name == "mysql" {
            // The next record brings a table of the same name.
            execute(&pool, format!("DROP TABLE `{table}`")).await;
        }
    }
    let zoned = [login, [("library", "sequelize"), ("time_zone", "+09:00")]].concat();
    let row = row("connect-session-sequelize", "mariadb");
    let Found::Session(session) = get(&store(&zoned).await, cell(&row, "sid")).await else { panic!("gone") };
    assert!(
        session.deadline.is_some_and(|deadline| deadline.abs_diff(ENDS_MS[0] - 9 * 3_600_000) < 3_000),
        "{:?}",
        session.deadline
    );
    let refused = store(&[("url", &url)]).await.check().await;
    assert!(matches!(&refused, Err(StoreError::Credentials(_))), "{refused:?}");
    let server_id = async || store(&login).await.server_id().await.expect("an answer").expect("it tells");
    let first = server_id().await;
    assert_eq!(server_id().await, first);
    execute(&pool, "SET GLOBAL server_id = 77").await;
    assert_ne!(server_id().await, first, "as a replica would answer");
}

#[tokio::test]
async fn sqlite() {
    let directory = tempfile::tempdir().expect("a directory");
    let sequelize = [("library", "sequelize")].as_slice();
    let files = [
        ("connect-sqlite3", "default", "default/sessions", "sess", [].as_slice()),
        ("connect-sqlite3", "browser-session", "browser-session/sessions", "sess", &[]),
        ("connect-sqlite3", "renamed", "renamed/my.db", "sess", &[("table", "user_sessions")]),
        ("connect-sqlite3", "wal", "wal/sessions", "sess", &[]),
        ("connect-session-sequelize", "sqlite", "sqlite.db", "data", sequelize),
        ("connect-session-sequelize", "sqlite-browser-session", "sqlite.db", "data", sequelize),
    ];
    for (library, name, file, data, more) in files {
        let path = directory.path().join(name);
        std::fs::copy(records(library).join(file), &path).expect("a copy");
        let url = format!("sqlite:{}", path.display());
        let hasty = store(&[&[("url", url.as_str()), ("timeout", "300ms")], more].concat()).await;
        let store = store(&[&[("url", url.as_str())], more].concat()).await;
        let row = row(library, name);
        passes(&store, cell(&row, "sid"), cell(&row, data)).await;

        // The application writes at the same time.
        let application = sqlx::SqlitePool::connect(&url).await.expect("the file");
        let mut writing = application.begin_with("BEGIN IMMEDIATE").await.expect("a lock");
        let mut busy = hasty.touch(b"id", None).await.expect_err("locked");
        // On a busy machine its time may be over before SQLite says why.
        for _late in 0..100 {
            if busy.to_string().contains("locked") {
                break;
            }
            busy = hasty.touch(b"id", None).await.expect_err("locked");
        }
        assert!(busy.is_passing() && busy.to_string().contains("locked"), "{busy}");
        sqlx::query("SELECT 1").execute(&mut *writing).await.expect("a statement");
        let (written, released) = tokio::join!(store.touch(b"id", None), async {
            tokio::time::sleep(Duration::from_millis(50)).await;
            writing.commit().await
        });
        assert_eq!((written, released.is_ok()), (Ok(false), true));
    }
    let missing = store(&[("url", &format!("sqlite:{}/none", directory.path().display()))]).await.check().await;
    assert_layout(missing, "file does not exist");
}

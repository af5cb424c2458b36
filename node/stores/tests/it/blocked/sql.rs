//! Locked tables and stuck commits.

use super::{CONNECTIONS, assert_unchanged, open, session, visit, visit_until_cancelled};
use crate::sql::execute;
use sojourn_test_kit::{
    required,
    servers::{self, Server},
};
use sqlx::{MySqlPool, PgPool, query, query_scalar, raw_sql};
use std::{fs, time::Duration};
use tokio::time::sleep;

fn url(server: &Server) -> String {
    format!("postgres://app@{}/postgres", server.address)
}

async fn postgres() -> Option<(Server, PgPool)> {
    required("initdb")?;
    // No such standby exists, so a commit that asks for it waits.
    let arguments = ["-F", "--synchronous_standby_names=standby", "--synchronous_commit=local"];
    let server =
        Server::start(|address, directory| Ok(servers::postgres(address, directory, None)?.arguments(arguments)));
    let server = server.expect("it starts");
    let admin = PgPool::connect(&url(&server)).await.expect("PostgreSQL");
    execute(&admin, "CREATE TABLE session (sid varchar PRIMARY KEY, sess json NOT NULL, expire timestamp NOT NULL)")
        .await;
    Some((server, admin))
}

async fn waiting_backends(admin: &PgPool) -> usize {
    let waiting = query("SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock' OR wait_event = 'SyncRep'");
    waiting.fetch_all(admin).await.expect("listed").len()
}

#[tokio::test]
async fn postgresql_with_a_locked_table_directly_and_behind_pgbouncer() {
    let (Some(_installed), Some((server, admin))) = (required("pgbouncer"), postgres().await) else { return };
    let pooler = Server::start(|address, directory| servers::pgbouncer(address, directory, server.address, 20));
    let pooler = pooler.expect("it starts");
    for url in [url(&server), url(&pooler)] {
        let store = open(&[("url", &url)]).await;
        let lock = admin.begin_with("BEGIN; LOCK session").await.expect("locked");
        visit_until_cancelled(&store, async || waiting_backends(&admin).await).await;
        lock.commit().await.expect("unlocked");
        assert_unchanged(&store).await;
    }
    let application = PgPool::connect_with(
        url(&pooler).parse::<sqlx::postgres::PgConnectOptions>().expect("a URL").extra_float_digits(None),
    );
    let application = application.await.expect("PgBouncer");
    for _server_connection in 0..=CONNECTIONS {
        let changed = raw_sql("SELECT 1 FROM pg_settings WHERE name LIKE '%timeout' AND source = 'session'");
        assert!(
            changed.fetch_all(&application).await.expect("listed").is_empty(),
            "the application inherits a timeout"
        );
    }
}

/// No timeout of the server ends these.
#[tokio::test]
async fn postgresql_with_commits_that_wait_for_a_standby() {
    let Some((server, admin)) = postgres().await else { return };
    let store = open(&[("url", &url(&server))]).await;
    execute(&admin, "ALTER TABLE session ADD CHECK (set_config('synchronous_commit', 'on', true) = 'on') NOT VALID")
        .await;
    for round in 0..3 {
        let save = async |visitor| store.set(format!("{round}-{visitor}").as_bytes(), &session()).await;
        assert!(futures::future::join_all((0..8).map(save)).await.iter().all(Result::is_err));
    }
    assert_eq!(waiting_backends(&admin).await, CONNECTIONS);
    execute(&admin, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'").await;
    assert_eq!(store.touch(b"nobody", None).await, Ok(false), "the connections are free again");
}

#[tokio::test]
async fn mariadb_with_locked_rows_and_a_locked_table() {
    let Some(_installed) = required("mariadbd") else { return };
    let server = Server::start(|address, directory| servers::mariadb(address, directory, "secret")).expect("it starts");
    let admin = MySqlPool::connect(&format!("mysql://app:secret@{}/app", server.address)).await.expect("MariaDB");
    execute(&admin, "CREATE TABLE sessions (session_id varchar(128) PRIMARY KEY, expires int unsigned, data text)")
        .await;
    let password = server.directory().join("password").display().to_string();
    let store = open(&[("url", &format!("mysql://app@{}/app", server.address)), ("password_file", &password)]).await;
    let running = async || {
        let count = query_scalar::<_, i64>(
            "SELECT count(*) FROM information_schema.processlist WHERE id <> connection_id() AND info LIKE '%sessions%'",
        );
        count.fetch_one(&admin).await.expect("counted") as usize
    };
    let mut application = admin.acquire().await.expect("a connection");
    for (lock, unlock) in
        [("BEGIN; SELECT * FROM sessions FOR UPDATE", "COMMIT"), ("LOCK TABLES sessions WRITE", "UNLOCK TABLES")]
    {
        raw_sql(lock).execute(&mut *application).await.expect("locked");
        visit_until_cancelled(&store, &running).await;
        raw_sql(unlock).execute(&mut *application).await.expect("unlocked");
        assert_unchanged(&store).await;
    }
}

#[tokio::test]
async fn sqlite_with_a_locked_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().canonicalize().expect("a path").join("sessions");
    let url = format!("sqlite:{}", file.display());
    let application = sqlx::sqlite::SqlitePoolOptions::new().max_connections(1);
    let application = application.connect(&format!("{url}?mode=rwc")).await.expect("the file");
    execute(&application, "CREATE TABLE sessions (sid PRIMARY KEY, expired, sess)").await;
    let store = open(&[("url", &url)]).await;
    let lock = application.begin_with("BEGIN IMMEDIATE").await.expect("locked");
    // Each connection has the file open, and one is the application's.
    let connections = async || {
        let open = fs::read_dir("/proc/self/fd").expect("open files").flatten();
        open.filter(|open| fs::read_link(open.path()).is_ok_and(|target| target == file)).count() - 1
    };
    visit(&store, connections).await;
    // SQLite does not show who waits, so this outlasts the timeout.
    sleep(Duration::from_secs(3)).await;
    lock.commit().await.expect("unlocked");
    assert_unchanged(&store).await;
}

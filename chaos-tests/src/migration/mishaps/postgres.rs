//! Mishaps with a PostgreSQL.

use super::Stage;
use anyhow::ensure;
use sojourn_test_kit::{
    client::resp::Reply,
    workload::{LogoutWay, VISITS_A_SESSION, Workload},
};

pub fn forgets_and_refuses(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    stage.store.sql("ALTER TABLE session ALTER sess TYPE jsonb")?;
    stage.says(&stage.start(), "phase 1 of 5")?;
    stage.log_in("stays", 50)?;
    stage.go(1, 4)?;
    // Nothing tells of this.
    stage.store.sql("DELETE FROM session WHERE sid > 'stays-3'")?;
    stage.ask(r#"SET sess:stays-0 {"cookie":{},"name":"\ud83d"} EX 7200"#)?;
    stage.says("migrate rollback default --to 1", "1 sessions, which the old store did not take, have ended")?;
    stage.are_logged_in("stays", 50, 49)
}

pub fn time_zones(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    // As connect-pg-simple saves a session of an hour.
    const SAVE: &str = r#"DELETE FROM session; INSERT INTO session SELECT 'a', json_build_object('cookie',
        json_build_object('expires', to_char(at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"'))),
        to_timestamp(ceil(extract(epoch FROM at))) FROM (SELECT now() + interval '1 hour' AS at) AS t"#;
    for zone in ["America/New_York", "Asia/Kolkata"] {
        stage.store.sql(&format!("ALTER DATABASE postgres SET timezone = '{zone}'"))?;
        stage.store.sql(SAVE)?;
        stage.says(&format!("{} --dry-run", stage.start()), &format!("Its time_zone is taken to be {zone}."))?;
        stage.refuses(&format!("{} --time-zone UTC", stage.start()), "h too")?;
        stage.says(&stage.start(), "phase 1 of 5")?;
        let left = stage.ask("TTL sess:a")?;
        ensure!(matches!(left, Reply::Int(3_400..=3_601)), "a session of an hour has {left:?} in {zone}");
        stage.clear()?;
    }
    stage.store.sql(&format!("SET timezone = 'Asia/Tokyo'; {SAVE}"))?;
    stage.refuses(&stage.start(), "Sessions would expire 3.5 h too late")
}

pub fn other_frameworks(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    for (framework, columns) in [
        ("Django", "session_key varchar(40) PRIMARY KEY, session_data text, expire_date timestamptz"),
        (
            "Laravel",
            "id text PRIMARY KEY, user_id int8, ip_address text, user_agent text, payload text, last_activity int4",
        ),
        ("Rails", "id int8 PRIMARY KEY, session_id text, data text, created_at timestamp, updated_at timestamp"),
    ] {
        stage.store.sql(&format!(r#"CREATE TABLE "{framework}" ({columns})"#))?;
        stage.refuses(&format!("{} --table {framework}", stage.start()), &format!("a {framework} session table"))?;
    }
    stage
        .store
        .sql("ALTER TABLE session ALTER sess TYPE text; INSERT INTO session VALUES ('a', 'gAWVBQ', now() + '1 day')")?;
    stage.refuses(&stage.start(), "No session in the old store is a JSON object")
}

pub fn pooled(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    let (_pooler, url) = stage.store.pooler()?;
    stage.says(&format!("migrate start default --url {url}"), "phase 1 of 5")?;
    let visitors = Workload::start(0..8, stage.region.nodes(), &[LogoutWay::Del])?;
    for (from, to) in [(1, 4), (4, 1)] {
        Workload::all_save(&[&visitors], VISITS_A_SESSION)?;
        stage.go(from, to)?;
    }
    let counts = visitors.stop(|session| stage.store.session(session.trim_start_matches("sess:")))?;
    ensure!(counts.broken() == 0, "{counts:?}");
    Ok(())
}

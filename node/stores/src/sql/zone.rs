//! The time zone of a column that keeps times without one. It is that of the application's connections, which mostly is the
//! server's. The cookies in the rows tell whether that is so, since they have the same ends in UTC.

use super::{
    dialect::{Dialect, Time},
    postgres::PostgresDialect,
    settings::{UTC, time_zone},
    statement::Statements,
    store::{SqlStore, number},
    table::Table,
};
use crate::StoreError;
use chrono::DateTime;
use serde::Deserialize;
use std::collections::BTreeMap;

/// How many rows are asked.
const SAMPLE: usize = 200;

/// Zones differ by multiples of this.
const QUARTER_MS: i64 = 15 * 60_000;

/// Libraries round an end to seconds.
const ROUNDING_MS: i64 = 2_000;

/// Where PostgreSQL has the zone that connections begin with, in the order in which it looks. The driver sets a zone of its
/// own, which hides the result. Only superusers see the files; the log's zone is the same unless somebody has changed one.
const SERVERS_ZONE: [&str; 3] = [
    "SELECT substr(setting, 10) FROM pg_db_role_setting, unnest(setconfig) AS setting WHERE setting ILIKE 'timezone=%' \
     AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())) \
     AND setrole IN (0, (SELECT oid FROM pg_roles WHERE rolname = session_user)) ORDER BY setrole = 0, setdatabase = 0",
    "SELECT setting FROM pg_file_settings WHERE lower(name) = 'timezone' ORDER BY seqno DESC",
    "SELECT current_setting('log_timezone')",
];

/// The zone of a PostgreSQL, or UTC if the rows say so; `None` if the table needs none.
pub async fn find(store: &SqlStore) -> Result<Option<String>, StoreError> {
    let table = store.table().await?;
    if table.time != Time::Local {
        return Ok(None);
    }
    let mut stated = None;
    for question in SERVERS_ZONE {
        match store.cell(question).await {
            Err(error) if error.is_passing() => return Err(error),
            told => stated = stated.or(told.ok().flatten()),
        }
    }
    let zone = stated.and_then(|zone| time_zone(&zone, true).ok()).unwrap_or_else(|| UTC.to_owned());
    let is_wrong = error(store, &PostgresDialect { zone: zone.clone() }, &table).await?.is_some_and(|by| by != 0);
    let is_utc = is_wrong && error(store, &*store.dialect, &table).await? == Some(0);
    Ok(Some(if is_utc { UTC.to_owned() } else { zone }))
}

/// Says so if the rows were written in another zone than the one that they are read in.
pub async fn obstacle(store: &SqlStore, table: &Table) -> Result<Option<String>, StoreError> {
    let error = if table.time == Time::Local { error(store, &*store.dialect, table).await? } else { None };
    Ok(error.filter(|quarters| *quarters != 0).map(|quarters| {
        let (hours, way) = (quarters.abs() as f64 / 4.0, if quarters > 0 { "late" } else { "early" });
        format!(
            "Sessions would expire {hours} h too {way}, judging by their cookies: column {} has no time zone. Set \
             --time-zone to the zone of the application's connections (SHOW timezone).",
            table.end.name
        )
    }))
}

/// By how many quarters of an hour the rows end later than their cookies, if they are read in this way.
async fn error(store: &SqlStore, dialect: &dyn Dialect, table: &Table) -> Result<Option<i64>, StoreError> {
    let rows = store.rows(Statements { dialect, table }.sample(SAMPLE)).await?;
    let differences = rows.into_iter().filter_map(|row| {
        let [contents, end] = row.try_into().ok()?;
        i64::try_from(number(end)?).ok()?.checked_sub(cookie_end(&contents?)?)
    });
    Ok(usual_quarters(&differences.collect::<Vec<_>>()))
}

fn cookie_end(session: &[u8]) -> Option<i64> {
    #[derive(Deserialize)]
    struct Session {
        cookie: Cookie,
    }
    #[derive(Deserialize)]
    struct Cookie {
        expires: String,
    }
    let Session { cookie } = serde_json::from_slice(session).ok()?;
    Some(DateTime::parse_from_rfc3339(&cookie.expires).ok()?.timestamp_millis())
}

/// The whole number of quarters that most differences are. Using a session moves its row's end by any time, and not its
/// cookie's; so it takes a tenth of the rows to tell, which chance does not bring about.
fn usual_quarters(differences_ms: &[i64]) -> Option<i64> {
    let mut votes: BTreeMap<i64, usize> = BTreeMap::new();
    for shifted in differences_ms.iter().map(|ms| ms.saturating_add(ROUNDING_MS)) {
        if shifted.rem_euclid(QUARTER_MS) <= 2 * ROUNDING_MS {
            *votes.entry(shifted.div_euclid(QUARTER_MS)).or_default() += 1;
        }
    }
    let (quarters, most) = votes.into_iter().max_by_key(|(quarters, votes)| (*votes, *quarters == 0))?;
    (10 * most >= differences_ms.len()).then_some(quarters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_that_were_used_since_say_nothing() {
        let used: Vec<i64> = (1..=40).map(|minutes| minutes * 61_000).chain([QUARTER_MS]).collect();
        assert_eq!(usual_quarters(&used), None);
        for quarters in [-20, 0, 22, 36] {
            let saved = [999, 0, -400, 17, 1_000].map(|rounding| quarters * QUARTER_MS + rounding);
            assert_eq!(usual_quarters(&[&used[..], &saved].concat()), Some(quarters));
        }
    }
}

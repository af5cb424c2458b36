//! Users who were logged in before anything moved, and whose sessions nobody writes meanwhile.

use super::OldStore;
use crate::process::Region;
use std::time::Duration;

const SLEEPERS: usize = 60;

/// Far longer than a run.
const LIFETIME: Duration = Duration::from_secs(7_200);

/// Logs them in at the old store.
pub fn log_in(store: &OldStore) -> anyhow::Result<()> {
    let text = r#"{"cookie":{"originalMaxAge":7200000},"views":1}"#;
    (0..SLEEPERS).try_for_each(|number| store.add(&format!("sleeper-{number}"), text, LIFETIME))
}

/// How many of them are not logged in any more.
pub fn missing(region: &Region) -> anyhow::Result<u64> {
    let mut client = region.first().connect()?;
    let mut missing = 0;
    for number in 0..SLEEPERS {
        missing += u64::from(client.get(&format!("sess:sleeper-{number}"))?.is_none());
    }
    Ok(missing)
}

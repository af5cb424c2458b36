//! Moves the migration from phase to phase as an operator does.

use anyhow::Context;
use serde::Serialize;
use sojourn_admin::api::{AdvanceMigration, BeginMigration, MigrationStatus, RollBack};
use sojourn_test_kit::{
    client::{
        admin::{self, set_settings},
        transient::{CONFLICT, retry},
    },
    cluster::Region,
    wait_until,
};
use std::time::Duration;

/// The namespace that Redis clients use without a password.
const NAMESPACE: &str = "default";

/// How long a phase may take to begin while sessions are copied and nodes come back.
const PHASE_TIMEOUT: Duration = Duration::from_secs(300);

/// Begins to move, in a namespace that knows whose session is whose.
pub fn begin(region: &Region, url: &str) -> anyhow::Result<()> {
    set_settings(region.nodes(), &[("fields", "json"), ("user_path", "user")])?;
    let store = [("url".to_owned(), url.to_owned())].into();
    let begin = BeginMigration { namespace: NAMESPACE.to_owned(), store, phase: 1, force: false, add: false };
    // An answer may be lost, and then the same is refused.
    retry(PHASE_TIMEOUT, &[CONFLICT], || if is_in(region, 1) { Ok(()) } else { post(region, "", &begin).map(drop) })
}

/// Goes from one phase to another: forward one by one, back in one go.
pub fn go(region: &Region, from: u8, to: u8) -> anyhow::Result<()> {
    let until = |phase: u8, advance: &dyn Fn() -> bool| {
        wait_until(&format!("phase {phase}"), PHASE_TIMEOUT, || is_in(region, phase) || advance())
            .with_context(|| format!("{:?}", status(region)))
    };
    if to < from {
        retry(PHASE_TIMEOUT, &[CONFLICT], || {
            post(region, &format!("/{NAMESPACE}/rollback"), &RollBack { to: Some(to) })
        })?;
        return until(to, &|| false);
    }
    (from + 1..=to).try_for_each(|next| {
        // The last phase wants a day without sessions that only the old store has. What else speaks against a phase passes.
        let (path, advance) = (format!("/{NAMESPACE}/advance"), AdvanceMigration { percent: None, force: next == 5 });
        until(next, &|| post(region, &path, &advance).is_ok_and(|status| status.current_phase == next))
    })
}

fn is_in(region: &Region, phase: u8) -> bool {
    status(region).is_ok_and(|status| status.current_phase == phase && status.returns_to.is_none())
}

fn status(region: &Region) -> anyhow::Result<MigrationStatus> {
    admin::get(region.first().http, &format!("/v1/migrations/{NAMESPACE}"))
}

fn post(region: &Region, path: &str, body: &impl Serialize) -> anyhow::Result<MigrationStatus> {
    Ok(serde_json::from_str(&admin::post(region.first().http, &format!("/v1/migrations{path}"), body)?)?)
}

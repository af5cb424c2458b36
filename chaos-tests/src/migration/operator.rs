//! Moves the migration from phase to phase as an operator does, through whichever node answers.

use anyhow::{Context, ensure};
use sojourn_admin::api::{AdvanceMigration, BeginMigration, MigrationStatus, RollBack};
use sojourn_test_kit::{
    Request,
    client::{
        admin::{self, DEFAULT_NAMESPACE},
        transient::{CONFLICT, retry},
    },
    cluster::Region,
    wait_until,
};
use std::{net::SocketAddr, time::Duration};

/// The namespace that Redis clients use without a password.
const NAMESPACE: &str = "default";

/// How long a phase may take to begin while sessions are copied and nodes come back.
const PHASE_TIMEOUT: Duration = Duration::from_secs(300);

pub struct Operator {
    nodes: Vec<SocketAddr>,
}

impl Operator {
    pub fn new(region: &Region) -> Self {
        Self { nodes: region.nodes().iter().map(|node| node.http).collect() }
    }

    /// Begins to move, in a namespace that knows whose session is whose.
    pub fn begin(&self, url: &str) -> anyhow::Result<()> {
        let json = r#"{"settings":{"fields":"json","user_path":"user"}}"#;
        let change = admin::request("PATCH", DEFAULT_NAMESPACE, json);
        retry(PHASE_TIMEOUT, &[], || self.answer(&change))?;
        let store = [("url".to_owned(), url.to_owned())].into();
        let begin = BeginMigration { namespace: NAMESPACE.to_owned(), store, phase: 1, force: false, add: false };
        let json = serde_json::to_string(&begin)?;
        // An answer may be lost, and then the same is refused.
        retry(PHASE_TIMEOUT, &[CONFLICT], || {
            if self.is_in(1) { Ok(()) } else { self.post("/v1/migrations", &json).map(drop) }
        })
    }

    /// Goes from one phase to another: forward one by one, back in one go.
    pub fn go(&self, from: u8, to: u8) -> anyhow::Result<()> {
        if to < from {
            let json = serde_json::to_string(&RollBack { to: Some(to) })?;
            retry(PHASE_TIMEOUT, &[CONFLICT], || self.post(&path("/rollback"), &json))?;
            return self.until(&format!("the return to phase {to}"), || self.is_in(to));
        }
        for next in from + 1..=to {
            // The last phase wants a day without sessions that only the old store has. What else speaks against a phase passes.
            let json = serde_json::to_string(&AdvanceMigration { percent: None, force: next == 5 })?;
            self.until(&format!("phase {next}"), || {
                self.is_in(next) || self.post(&path("/advance"), &json).is_ok_and(|status| status.current_phase == next)
            })?;
        }
        Ok(())
    }

    fn is_in(&self, phase: u8) -> bool {
        self.status().is_ok_and(|status| status.current_phase == phase && status.returns_to.is_none())
    }

    fn until(&self, what: &str, done: impl FnMut() -> bool) -> anyhow::Result<()> {
        let status = || self.status().map_or_else(|error| error.to_string(), |status| format!("{status:?}"));
        wait_until(what, PHASE_TIMEOUT, done).with_context(status)
    }

    fn status(&self) -> anyhow::Result<MigrationStatus> {
        self.ask(&admin::request("GET", &path(""), ""))
    }

    fn post(&self, path: &str, json: &str) -> anyhow::Result<MigrationStatus> {
        self.ask(&admin::request("POST", path, json))
    }

    fn ask(&self, request: &Request<'_>) -> anyhow::Result<MigrationStatus> {
        Ok(serde_json::from_str(&self.answer(request)?)?)
    }

    fn answer(&self, request: &Request<'_>) -> anyhow::Result<String> {
        let response = self.nodes.iter().find_map(|node| request.send(*node).ok()).context("no node answers")?;
        ensure!(response.status == 200, "{} is answered with {}: {}", request.path, response.status, response.body);
        Ok(response.body)
    }
}

fn path(rest: &str) -> String {
    format!("/v1/migrations/{NAMESPACE}{rest}")
}

//! What an operator does about a lost region, and what one is shown.

use super::Kind;
use anyhow::ensure;
use serde::Serialize;
use sojourn_admin::api::{Conflict, Conflicts, FailBack, FailOver, ListConflicts, RegionStatus};
use sojourn_test_kit::{
    client::{
        admin::{self, AGREED_MAX, DEFAULT_NAMESPACE},
        transient::{CONFLICT, retry},
    },
    cluster::{Cluster, Region},
    until_done,
};
use std::{net::SocketAddr, time::Duration};

/// How long it may take until others act for a region, or until it is back.
const PHASE_MAX: Duration = Duration::from_secs(300);

/// Entries of the journal that are asked for at a time.
const PAGE: u64 = 1_000;

/// Asks one node about a region.
pub(crate) struct Operator {
    http: SocketAddr,
    /// The region's name.
    pub name: String,
}

impl Operator {
    /// One who asks the first node of a region about another.
    pub fn at(asked: &Region, about: &Region) -> Self {
        Self { http: asked.first().http, name: about.name().to_owned() }
    }

    /// Waits until the region writes its own sessions.
    pub fn until_serving(&self) -> anyhow::Result<()> {
        self.until("to serve", |region| region.phase == "serving" && region.leased).map(drop)
    }

    /// Waits until others write them.
    pub fn until_acted_for(&self) -> anyhow::Result<RegionStatus> {
        self.until("to be acted for", |region| region.phase == "open")
    }

    /// Waits until it is back, and all that only it had is settled.
    pub fn until_settled(&self) -> anyhow::Result<RegionStatus> {
        self.until("to have its writes settled", |region| region.phase == "returning" && !region.diverged)
    }

    fn until(&self, what: &str, holds: impl Fn(&RegionStatus) -> bool) -> anyhow::Result<RegionStatus> {
        until_done(&format!("{} {what}", self.name), PHASE_MAX, || {
            let region = admin::region(self.http, &self.name)?;
            ensure!(holds(&region), "it was last seen as {region:?}");
            Ok(region)
        })
    }

    /// Says that the region is down, once the others agree.
    pub fn give_up(&self) -> anyhow::Result<()> {
        self.end_phase("serving", "/v1/regions/failover", &FailOver { region: self.name.clone(), force: true })
    }

    /// Gives it its own sessions back, and waits until it writes them.
    pub fn fail_back(&self) -> anyhow::Result<()> {
        self.end_phase("returning", "/v1/regions/failback", &FailBack { region: self.name.clone(), force: false })?;
        self.until_serving()
    }

    /// The whole journal, with values.
    pub fn conflicts(&self) -> anyhow::Result<Vec<Conflict>> {
        let (mut all, mut list) = (Vec::new(), ListConflicts::default());
        (list.limit, list.show_ids, list.values) = (Some(PAGE), true, true);
        loop {
            let page: Conflicts = serde_json::from_str(&admin::post(self.http, "/v1/regions/conflicts", &list)?)?;
            all.extend(page.conflicts);
            list.from = page.next;
            if list.from.is_none() {
                return Ok(all);
            }
        }
    }

    /// Asks until it is agreed on: an answer may be lost, and then the same is refused.
    fn end_phase(&self, phase: &str, path: &str, body: &impl Serialize) -> anyhow::Result<()> {
        let has_ended = || admin::region(self.http, &self.name).is_ok_and(|region| region.phase != phase);
        retry(AGREED_MAX, &[CONFLICT], || match admin::post(self.http, path, body) {
            Err(refusal) if !has_ended() => Err(refusal),
            _done => Ok(()),
        })
    }
}

/// Has all regions read at home, so that an answer is never an old copy's, and write as `kind` says.
pub(super) fn prepare(world: &Cluster, kind: Kind) -> anyhow::Result<()> {
    let ack = if kind == Kind::Geo { "geo" } else { "local" };
    let settings = [("ack", ack), ("reads", "home")];
    let json = admin::change(&settings);
    let first = world.regions()[0].first().http;
    retry(AGREED_MAX, &[], || admin::ask(first, "PATCH", DEFAULT_NAMESPACE, &json))?;
    world.regions().iter().try_for_each(|region| admin::wait_settings(region.nodes(), &settings))
}

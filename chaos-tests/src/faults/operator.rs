//! What an operator asks of the admin API. Replies are untyped JSON, because they come from any release.

use super::{
    network::{Network, Port},
    topology::{Host, REGIONS},
};
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use sojourn_test_kit::Request;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a cluster may take to reach a state.
pub const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const READY_TIMEOUT: Duration = Duration::from_secs(2);
const LAG_S_MAX: f64 = 2.0;

/// Waits for a state. The error says why it was not reached.
pub async fn poll<T>(timeout: Duration, mut look: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        match look().await {
            Err(_) if began.elapsed() < timeout => tokio::time::sleep(Duration::from_millis(250)).await,
            result => return result.with_context(|| format!("after {timeout:?}")),
        }
    }
}

/// The items of a JSON array.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[derive(Clone)]
pub struct Operator(pub Arc<Network>);

impl Operator {
    pub async fn get(&self, host: Host, path: &'static str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.send(host, path, None, REQUEST_TIMEOUT).await?)?)
    }

    pub async fn post(&self, host: Host, path: &'static str, body: &Value) -> anyhow::Result<()> {
        self.send(host, path, Some(body.to_string()), REQUEST_TIMEOUT).await.map(drop)
    }

    /// Posts a change that is refused while an earlier one is in progress.
    pub async fn insist(&self, host: Host, path: &'static str, body: &Value) -> anyhow::Result<()> {
        poll(SETTLE_TIMEOUT, async || self.post(host, path, body).await).await
    }

    pub async fn check_ready(&self, host: Host) -> anyhow::Result<()> {
        self.send(host, "/readyz", None, READY_TIMEOUT).await.map(drop)
    }

    pub async fn control_leader(&self) -> anyhow::Result<Host> {
        let status = self.get(Host { region: 0, node: 0 }, "/v1/regions").await?;
        let leader = &status["control"]["leader"];
        let leads = |host: &Host| leader["region"] == REGIONS[host.region] && leader["node"] == host.node + 1;
        Host::all(self.0.nodes).find(leads).context("the control group has no leader")
    }

    /// The sum of the Raft terms in a node's region. Each election raises it.
    pub async fn terms(&self, host: Host) -> anyhow::Result<u64> {
        Ok(self.groups(host).await?.iter().filter_map(|group| group["term"].as_u64()).sum())
    }

    /// The Raft groups of a node's region.
    pub async fn groups(&self, host: Host) -> anyhow::Result<Vec<Value>> {
        Ok(items(&self.get(host, "/v1/status").await?["groups"]).to_vec())
    }

    pub async fn largest_shard(&self, host: Host) -> anyhow::Result<Value> {
        self.groups(host).await?.into_iter().max_by_key(|group| group["slots"].as_u64()).context("no shard")
    }

    /// Waits until the next region shows this one in one of these phases.
    pub async fn wait_for_phase(&self, region: usize, phases: &[&str]) -> anyhow::Result<()> {
        poll(2 * SETTLE_TIMEOUT, async || {
            let status = self.get(Host { region: self.0.next_region(region, 1), node: 0 }, "/v1/regions").await?;
            let phase = &status["regions"][region]["phase"];
            ensure!(phases.iter().any(|wanted| phase == wanted), "region {} is {phase}", REGIONS[region]);
            Ok(())
        })
        .await
    }

    /// Whether a new cluster has its leases and all voters of its control group.
    pub async fn check_bootstrapped(&self) -> anyhow::Result<()> {
        let status = self.get(Host { region: 0, node: 0 }, "/v1/regions").await?;
        if let Some(witness) = self.0.witness() {
            if status["witness"].is_null() {
                let (number, nodes) = (witness.region, [self.0.peer_address(witness)]);
                let new = json!({ "region": REGIONS[number], "number": number, "nodes": nodes, "witness": true });
                self.post(Host { region: 0, node: 0 }, "/v1/regions/add", &new).await?;
            }
            self.check_ready(witness).await?;
            ensure!(status["witness"]["behind"] == json!([]), "a region is behind");
        }
        let leased = items(&status["regions"]).iter().filter(|region| region["leased"] == true).count();
        ensure!(leased == self.0.regions, "only {leased} regions have a lease");
        // Releases without automatic failback have one voter per region.
        let has_all_voters = status["regions"][0].get("failback_after_ms").is_some() && self.0.other_nodes >= 3;
        let voters = items(&status["control"]["voters"]).len();
        let voters_min = REGIONS.len() + if has_all_voters { 2 * self.0.regions } else { 0 };
        ensure!(voters >= voters_min, "the control group has {voters} voters");
        Ok(())
    }

    /// Whether no replica has to move any more.
    pub async fn check_placed(&self) -> anyhow::Result<()> {
        for (region, name) in REGIONS[..self.0.regions].iter().enumerate() {
            let plan = self.get(Host { region, node: 0 }, "/v1/rebalance").await?;
            ensure!(items(&plan["moves"]).is_empty() && items(&plan["coming"]).is_empty(), "{name} is moving replicas");
        }
        Ok(())
    }

    /// Whether all nodes are ready, and every region that was away has reconciled its writes and caught up.
    pub async fn check_returned(&self) -> anyhow::Result<()> {
        for host in self.0.hosts() {
            self.check_ready(host).await?;
        }
        for region in self.views().await? {
            let is_back = region["phase"] == "serving" || region["phase"] == "returning" && region["diverged"] != true;
            ensure!(is_back, "region {} is {}", region["region"], region["phase"]);
        }
        for host in self.0.hosts() {
            let metrics = self.send(host, "/metrics", None, REQUEST_TIMEOUT).await?;
            let lines = metrics.lines().filter(|line| line.starts_with("sojourn_stream_lag_seconds"));
            let lag_s = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).fold(0.0, f64::max);
            ensure!(lag_s < LAG_S_MAX, "node {host} has a replication lag of {lag_s:.0} s");
        }
        Ok(())
    }

    /// Fails regions back without waiting for the hold-off, which grows with each failure. Returns whether there were any.
    pub async fn fail_back(&self) -> anyhow::Result<bool> {
        let mut was_needed = false;
        poll(SETTLE_TIMEOUT, async || {
            let Some(region) = self.views().await?.into_iter().find(|region| region["phase"] != "serving") else {
                return Ok(was_needed);
            };
            was_needed = true;
            if region["phase"] == "returning" {
                let body = json!({ "region": region["region"] });
                self.post(Host { region: 0, node: 0 }, "/v1/regions/failback", &body).await?;
            }
            anyhow::bail!("region {} is {}", region["region"], region["phase"])
        })
        .await
    }

    /// Each region as each region sees it: one that was cut off may not know of its failover yet.
    async fn views(&self) -> anyhow::Result<Vec<Value>> {
        let asked = (0..self.0.regions).map(|region| self.get(Host { region, node: 0 }, "/v1/regions"));
        let views = futures::future::try_join_all(asked).await?;
        Ok(views.iter().flat_map(|view| items(&view["regions"])).cloned().collect())
    }

    async fn send(
        &self,
        host: Host,
        path: &'static str,
        body: Option<String>,
        timeout: Duration,
    ) -> anyhow::Result<String> {
        let address = self.0.address(host, Port::Http);
        let sent = tokio::task::spawn_blocking(move || {
            let method = if body.is_some() { "POST" } else { "GET" };
            Request { method, json: body.as_deref().unwrap_or_default(), timeout, ..Request::get(path) }.ask(address)
        });
        Ok(sent.await?.with_context(|| format!("node {host} fails at {path}"))?.body)
    }
}

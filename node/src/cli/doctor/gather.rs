//! Asks the nodes of a world for everything that the doctor judges.
//!
//! Each node that was named is asked for its region, one node of each region for the rest, and all nodes for their
//! figures. Whoever does not answer in time is left out, with a note: a broken world must not keep the doctor from
//! looking at the rest of it.

use crate::{
    address::remote_host,
    cli::{client::Client, machine::now_ms, output::first_line},
    health::{AUTHORITY, remedy::word, tells_troubles},
};
use anyhow::Context;
use futures::future::join_all;
use serde::de::DeserializeOwned;
use sojourn_admin::{
    Call, Seen, SeenNode, SeenRegion,
    api::{Member, MigrationStatus, Namespace, Rebalance, RegionStatus, Regions, Status, Upgrade, stats::Stats},
    operations,
    status::collector::{Fetched, Parts, RegionSource, collect},
};
use sojourn_gateway::health::Figures;
use std::{collections::BTreeSet, path::Path, time::Duration};
use tokio::time::timeout;

/// How far apart `sojourn dev` puts the ports of two regions with neighbouring numbers.
const DEV_REGION_STEP: i32 = 100;

/// Where the manual keeps the authority's key: in a directory of its own, or in the current one.
const AUTHORITIES: [&str; 2] = [AUTHORITY, "certs"];

/// Where a node's machine has the certificate of the authority that certifies all nodes.
const TRUSTED: &str = "/etc/sojourn/authority.pem";

/// Asks the nodes of `client` and those that they know. Nobody is waited for longer than `patience`.
pub async fn gather(client: &Client, patience: Duration) -> Seen {
    let asking = Asking { client, secured: client.trusting(Path::new(TRUSTED)), patience };
    let is_authority = |directory: &&str| Path::new(directory).join("authority.key").exists();
    let authority = Some(AUTHORITIES.into_iter().find(is_authority).unwrap_or(AUTHORITIES[1]).to_owned());
    let mut seen = Seen { now_ms: now_ms(), authority, ..Seen::default() };
    let failed = asking.look_at(client.nodes().to_vec(), &mut seen).await;
    // Most of these addresses are guesses, so nobody has to answer there.
    let _nobody = asking.look_at(neighbours_in_dev(&seen), &mut seen).await;

    let members = seen.regions.iter().flat_map(|region| {
        let running = region.status.members.iter().filter(|member| member.state != "down");
        running.map(move |member| (member.node.clone(), Some(region.name().to_owned()), member.addresses.http.clone()))
    });
    let mut nodes: Vec<_> = members.collect();
    for (address, _) in &failed {
        let is_member = |member: &Member| member.addresses.http == *address;
        if !seen.regions.iter().any(|region| region.status.members.iter().any(is_member)) {
            nodes.push((address.clone(), None, address.clone()));
        }
    }
    let told = join_all(nodes.iter().map(async |(_, _, http)| asking.figures(http).await)).await;
    for (known, (node, region, http)) in told.into_iter().zip(nodes) {
        match known {
            Ok(figures) => seen.nodes.push(SeenNode { node, region, http, figures }),
            Err(error) if region.is_some() => seen.unseen.push(format!("metrics of {node}: {}", first_line(&error))),
            Err(_) => {}
        }
    }
    if seen.regions.is_empty() {
        // Whoever is refused is told the same by all nodes.
        seen.unseen.extend(failed.into_iter().map(|(_, why)| why).collect::<BTreeSet<String>>());
    }
    // Nobody expects an answer of a region that is away.
    let unnamed = regions_without_answer(&seen).into_iter().filter(|region| !region.away);
    let note = |region: &RegionStatus| format!("nodes of {}: pass one of them with --node", region.region);
    let unnamed: Vec<String> = unnamed.map(note).collect();
    seen.unseen.extend(unnamed);
    seen
}

struct Asking<'a> {
    client: &'a Client,
    /// Asks for figures where that needs TLS.
    secured: Option<Client>,
    patience: Duration,
}

impl Asking<'_> {
    /// Adds the regions of the nodes at these addresses. Returns the addresses that told none, with the reasons.
    async fn look_at(&self, addresses: Vec<String>, seen: &mut Seen) -> Vec<(String, String)> {
        let asked = addresses.iter().map(async |address| self.ask(address, operations::get_status()).await);
        let answers = join_all(asked).await;
        let (mut found, mut failed) = (Vec::<(String, Status)>::new(), Vec::new());
        for (status, address) in answers.into_iter().zip(addresses) {
            match status {
                Ok(status) => {
                    let is_known = seen.region(&status.region).is_some()
                        || found.iter().any(|(_, other)| other.region == status.region);
                    let is_foreign = seen.regions.first().is_some_and(|other| other.status.world != status.world);
                    if !is_known && !is_foreign {
                        found.push((address, status));
                    }
                }
                Err(error) => failed.push((address, first_line(&error))),
            }
        }
        let regions = join_all(found.into_iter().map(|(asked, status)| self.region(asked, status))).await;
        for (region, unseen) in regions {
            seen.regions.push(region);
            seen.unseen.extend(unseen);
        }
        failed
    }

    /// What a node says beyond the status of its region, with notes on what it does not say.
    async fn region(&self, asked: String, status: Status) -> (SeenRegion, Vec<String>) {
        let (collected, name) = (collect(&HttpSource(self, &asked), Parts::All).await, status.region.clone());
        let mut unseen =
            Vec::from_iter(collected.failures.iter().map(|(part, why)| format!("{part} of {name}: {why}")));
        let who = self.client.who().flags().map(|(flag, value)| format!(" {flag} {}", word(&value))).collect();
        let region = collected.into_region(asked, who, status);
        if !tells_troubles(&region) {
            unseen.push(format!("client errors in {name}: its nodes report them only after the upgrade is finalized"));
        }
        (region, unseen)
    }

    async fn ask<T: DeserializeOwned>(&self, address: &str, call: Call<T>) -> anyhow::Result<T> {
        self.in_time(address, self.client.at(address).call(call)).await
    }

    async fn figures(&self, address: &str) -> anyhow::Result<Figures> {
        let told = async {
            let told = self.client.at(address).text(operations::get_metrics()).await;
            // On a node's own machine nobody needs TLS to ask that node. The others want it, but no login for their figures.
            match (&self.secured, told) {
                (Some(secured), Err(refused)) => {
                    secured.at(address).text(operations::get_metrics()).await.map_err(|_| refused)
                }
                (_, told) => told,
            }
        };
        Ok(Figures::parse(&self.in_time(address, told).await?))
    }

    async fn in_time<T>(&self, address: &str, answer: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        let answer = timeout(self.patience, answer).await;
        answer.with_context(|| format!("{address} did not respond within {:?}", self.patience))?
    }
}

/// The node at an address.
struct HttpSource<'a>(&'a Asking<'a>, &'a str);

impl HttpSource<'_> {
    async fn fetch<T: DeserializeOwned>(&self, call: Call<T>) -> Fetched<T> {
        self.0.ask(self.1, call).await.map_err(|error| first_line(&error))
    }
}

impl RegionSource for HttpSource<'_> {
    async fn regions(&self) -> Fetched<Regions> {
        self.fetch(operations::get_regions()).await
    }

    async fn upgrade(&self) -> Fetched<Upgrade> {
        self.fetch(operations::get_upgrade()).await
    }

    async fn migrations(&self) -> Fetched<Vec<MigrationStatus>> {
        Ok(self.fetch(operations::list_migrations()).await?.migrations)
    }

    async fn namespaces(&self) -> Fetched<Vec<Namespace>> {
        Ok(self.fetch(operations::list_namespaces()).await?.namespaces)
    }

    async fn rebalance(&self) -> Fetched<Rebalance> {
        self.fetch(operations::get_rebalance()).await
    }

    async fn stats(&self) -> Fetched<Stats> {
        self.fetch(operations::get_stats()).await
    }
}

/// The regions of which no node was asked.
fn regions_without_answer(seen: &Seen) -> Vec<&RegionStatus> {
    let regions = seen.world().into_iter().flat_map(|(_, world)| &world.regions);
    regions.filter(|region| region.phase != "forgotten" && seen.region(&region.region).is_none()).collect()
}

/// Where the nodes of the other regions are if this is a world of `sojourn dev`, in which ports follow from numbers.
fn neighbours_in_dev(seen: &Seen) -> Vec<String> {
    let Some((asked, world)) = seen.world() else { return Vec::new() };
    let Some(here) = world.regions.iter().find(|region| region.region == asked.name()) else { return Vec::new() };
    let addresses = asked.status.members.iter().map(|member| member.addresses.http.as_str());
    let addresses: Vec<&str> = addresses.filter(|address| remote_host(address).is_none()).collect();
    let moved = |address: &str, steps: i32| {
        let (host, port) = address.rsplit_once(':')?;
        let port = u16::try_from(port.parse::<i32>().ok()? + steps * DEV_REGION_STEP).ok()?;
        Some(format!("{host}:{port}"))
    };
    // A region that is away may be running, cut off from the others.
    let others = regions_without_answer(seen).into_iter().map(|region| i32::from(region.id) - i32::from(here.id));
    let others = others.flat_map(|steps| addresses.iter().map(move |address| (*address, steps)));
    others.filter_map(|(address, steps)| moved(address, steps)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn regions_that_nobody_named_are_noted_and_in_dev_looked_for() {
        let mut seen = healthy::world();
        assert!(regions_without_answer(&seen).is_empty() && neighbours_in_dev(&seen).is_empty());
        seen.regions.truncate(1);
        let missing: Vec<&str> = regions_without_answer(&seen).iter().map(|region| region.region.as_str()).collect();
        assert_eq!(missing, ["eu", "apac"]);
        assert!(neighbours_in_dev(&seen).is_empty(), "it is no world of `sojourn dev`");
        for (at, member) in seen.regions[0].status.members.iter_mut().enumerate() {
            member.addresses.http = format!("127.0.0.1:{}", 7402 + 10 * at);
        }
        let found = neighbours_in_dev(&seen);
        assert_eq!((found.len(), found[0].as_str(), found[5].as_str()), (6, "127.0.0.1:7502", "127.0.0.1:7622"));
    }
}

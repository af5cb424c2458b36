//! Where the picture comes from, and how often each source is asked.

use super::{
    picture::{Load, MemoryUse, RegionLoad},
    region_stats::{CALLERS_TOLD, Told, shards},
    watcher::{Watcher, write},
};
use crate::{
    admin::{control, upgrade},
    api::{Degrees, MigrationStatus, Namespace, Rebalance, Regions, Upgrade, stats::Stats},
    status::{
        collector::{Collected, Fetched, Parts, RegionSource, collect},
        rates::Sample,
    },
};
use sojourn_cluster::{
    admin::rebalance::WhatIf,
    backend::Backend,
    geo::home_choice::Region,
    rpc::messages::activity::{ActivityCounter, NodeActivity, RegionActivity},
};
use sojourn_core::{RegionId, ShardId};
use sojourn_gateway::health::{CallerLoad, Figures, Troubles};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
    time::{Duration, Instant},
};

/// Something that is asked by itself, so that a slow one does not hold up the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The node's own counters.
    Own,
    /// The nodes of the region.
    Nodes,
    /// The control group, and the other regions.
    World,
    /// Moves, migrations and upgrades.
    Changes,
}

/// While nobody looks, a node waits at least so long for each node of its region. So in a region of a thousand nodes, all of
/// which watch each other, each is asked three times a second.
const PER_NODE: Duration = Duration::from_millis(300);

/// How old the names of other regions' nodes may be.
const NAMES_KEPT_FOR: Duration = Duration::from_secs(60);

impl Source {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Own, Self::Nodes, Self::World, Self::Changes];

    /// How long to wait before it is asked again.
    pub fn pause(self, watcher: &Watcher) -> Duration {
        // Without a viewer, the picture serves only to find the first alert.
        let factor = if watcher.is_viewed() || !watcher.alerts().is_empty() { 1 } else { 2 };
        let seconds = match self {
            Self::Own => return Duration::from_secs(factor),
            Self::Nodes | Self::World => 2 * factor,
            Self::Changes => 4 * factor,
        };
        let nodes = if watcher.is_viewed() { 0 } else { watcher.region.store.region().members.len() };
        Duration::from_secs(seconds).max(PER_NODE.saturating_mul(u32::try_from(nodes).unwrap_or(u32::MAX)))
    }

    /// Asks it, and adds what it says to the picture.
    pub async fn ask(self, watcher: &Watcher) {
        match self {
            Self::Own => watcher.count(),
            Self::Nodes => watcher.ask_nodes().await,
            Self::World => watcher.ask_world().await,
            Self::Changes => watcher.ask_changes().await,
        }
    }
}

impl Watcher {
    /// Reads the node's own counters.
    pub(super) fn count(&self) {
        let (region, now) = (self.region.store.region(), self.node.backend.now_ms());
        let (_, _, this) = self.region.host.identity();
        let name = region.members.get(&this).map_or_else(String::new, |member| member.name.clone());
        let metrics = self.node.metrics.text().unwrap_or_default();
        let figures = Figures::judged(&metrics);
        *self.memory.lock() =
            MemoryUse::of(&metrics, figures.sum("sojourn_memory_limit_bytes").unwrap_or_default() as u64);
        self.figures.lock().clone_from(&figures);
        let (own, mut records) = (self.own_activity(), Vec::new());
        self.learn(|known| {
            known.activity.take_own(this, own);
            known.add_up(&region, now);
            known.picture.learn_own(&figures);
            known.picture.node = name;
            records = known.record(now);
        });
        write(records);
    }

    /// What this node does, with all shards of which it has a replica.
    fn own_activity(&self) -> NodeActivity {
        let shards = shards(&self.region.store.region());
        let held: BTreeMap<ShardId, Arc<_>> =
            shards.iter().filter_map(|shard| Some((*shard, self.region.host.sessions(*shard)?))).collect();
        let mut rates = self.rates.lock();
        rates.add(Sample {
            region_waits: self.region.host.region_waits().map(|(reason, count)| (reason.name(), count)).collect(),
            at: self.region.host.env().clock.boot(),
            operations: self.node.metrics.operations(),
            shards: held.iter().map(|(shard, held)| (*shard, (held.turnover(), held.last_stamp()))).collect(),
        });
        let (operations, shards, failed) = (rates.operations(), rates.turnover(), rates.failed());
        drop(rates);
        let health = serde_json::to_string(&self.own_health(failed)).unwrap_or_default();
        let mut activity = NodeActivity { operations, shards, health };
        for (shard, activity) in &mut activity.shards {
            activity.sessions = held.get(shard).map(|held| held.usages().into_iter().collect()).unwrap_or_default();
        }
        activity
    }

    /// What only this node knows of its health. So many requests have `failed` lately.
    fn own_health(&self, failed: u64) -> Told {
        let (region, symptoms) = (self.region.store.region(), self.node.gate.symptoms());
        let troubles = Troubles {
            failed: (failed > 0).then(|| symptoms.failed(failed, |region| self.node.region_name(region))),
            guesses: self.node.gate.guesses(),
            cross_slot_script: symptoms.cross_slot_script(),
            dropped_logins: symptoms.repeatedly_dropped_logins(&region),
            refused_save: symptoms.refused_save(&region),
            region_waits_per_s: self.rates.lock().region_waits(),
        };
        let (loads, mut requests) = (symptoms.callers.loads(&region), BTreeMap::new());
        loads.iter().for_each(|load| *requests.entry(load.namespace.clone()).or_default() += load.per_s);
        let callers = CallerLoad::busiest(loads.iter(), CALLERS_TOLD);
        let memory = *self.memory.lock();
        Told { figures: self.figures.lock().clone(), troubles, callers, requests, memory }
    }

    /// Asks all nodes of the region how they are and what they do.
    async fn ask_nodes(&self) {
        let (status, activity) = tokio::join!(self.node.admin.reporter.status(), self.region.reporter.activity());
        let (region, held) = (status.region.clone(), self.held());
        self.learn(|known| {
            known.activity.take(activity, &held);
            known.learn_status(status.into());
            known.add_up(&region, self.node.backend.now_ms());
        });
    }

    /// The shards of which this node has a replica.
    pub(super) fn held(&self) -> BTreeSet<ShardId> {
        let mut held = shards(&self.region.store.region());
        held.retain(|shard| self.region.host.sessions(*shard).is_some());
        held
    }

    async fn ask_world(&self) {
        let elsewhere = async {
            // Without viewers it is asked for the names of nodes only.
            if !self.is_viewed() && self.named_at.lock().is_some_and(|at| at.elapsed() < NAMES_KEPT_FOR) {
                return BTreeMap::new();
            }
            let told = self.region.reporter.activity_elsewhere().await;
            *self.named_at.lock() = (!told.is_empty() && told.values().all(Option::is_some)).then(Instant::now);
            told
        };
        let (Collected { world, namespaces, .. }, elsewhere, unleased) =
            tokio::join!(collect(self, Parts::Metadata), elsewhere, self.unleased());
        let regions = world.iter().flat_map(|world| &world.regions);
        let names: BTreeMap<u16, String> = regions.map(|known| (known.id, known.region.clone())).collect();
        let load = |(region, told): (RegionId, Option<RegionActivity>)| {
            let RegionActivity { operations, silent, names: of_nodes, versions } = told?;
            let versions = versions
                .into_iter()
                .filter_map(|(node, version)| Some((of_nodes.get(&node)?.clone(), version)))
                .collect();
            self.node.names.lock().insert(region, of_nodes);
            Some((names.get(&region.0)?.clone(), RegionLoad { load: Load::of(&operations), silent, versions }))
        };
        let loads: BTreeMap<String, RegionLoad> = elsewhere.into_iter().filter_map(load).collect();
        let nodes_of = |id: &u16| Some(self.node.names.lock().get(&RegionId(*id))?.values().cloned().collect());
        let remote_nodes = names.iter().filter_map(|(id, name)| Some((name.clone(), nodes_of(id)?))).collect();
        let places = self.places();
        self.learn(|known| {
            known.picture.remote_nodes = remote_nodes;
            (known.picture.places, known.picture.elsewhere) = (places, loads);
            (known.picture.world, known.namespaces) = (world, namespaces);
            // Without a leader that answers, what is known stays.
            if let Some(unleased) = unleased {
                known.picture.unleased = unleased;
            }
        });
    }

    /// The shards whose leader needs a lease and has none; `None` if a leader does not answer in time.
    async fn unleased(&self) -> Option<Vec<u32>> {
        let here = self.region.store.region().region;
        if !self.is_viewed() || !self.region.store.world().is_some_and(|world| world.is_leased(here)) {
            return Some(Vec::new());
        }
        let reports =
            tokio::time::timeout(Duration::from_secs(1), self.region.store.shard_reports()).await.ok()?.ok()?;
        Some(reports.into_iter().filter(|(_, report)| !report.is_leased).map(|(shard, _)| shard.0).collect())
    }

    /// Where the regions are, as far as that is configured.
    fn places(&self) -> BTreeMap<String, Degrees> {
        let place = |(region, _): (Region, _)| Some((region.name, Degrees::from(region.coordinates?)));
        // The address does not matter, as all regions are considered for each.
        let explained = self.node.home_chooser.explain(Ipv4Addr::LOCALHOST.into());
        explained.regions.into_iter().filter_map(place).collect()
    }

    async fn ask_changes(&self) {
        let Collected { upgrade, migrations, rebalance, .. } = collect(self, Parts::Maintenance).await;
        self.learn(|known| {
            (known.picture.upgrade, known.picture.rebalance) = (upgrade, rebalance);
            if let Some(migrations) = migrations {
                known.picture.migrations = migrations;
            }
        });
    }
}

impl RegionSource for Watcher {
    async fn regions(&self) -> Fetched<Regions> {
        let mut world = control::regions(&self.node, self.is_viewed()).await;
        // When regions were heard changes all the time, and nobody needs it to the millisecond.
        world.regions.iter_mut().for_each(|region| region.silent_ms = region.silent_ms.map(|ms| ms / 1_000 * 1_000));
        Ok(world)
    }

    async fn upgrade(&self) -> Fetched<Upgrade> {
        // Other regions are asked for this, and an upgrade that has ended does not begin again before this program does.
        match self.finalized_upgrade() {
            Some(upgrade) => Ok(upgrade),
            None => Ok(upgrade::show(self.node.clone()).await.0),
        }
    }

    async fn migrations(&self) -> Fetched<Vec<MigrationStatus>> {
        self.node.migrations.list().await.map_err(|error| error.to_string())
    }

    async fn namespaces(&self) -> Fetched<Vec<Namespace>> {
        Ok(self.region.store.region().namespaces.values().map(Namespace::from).collect())
    }

    async fn rebalance(&self) -> Fetched<Rebalance> {
        self.region.operator.rebalance(WhatIf::default()).await.map(Into::into).map_err(|error| error.to_string())
    }

    async fn stats(&self) -> Fetched<Stats> {
        Ok(Watcher::stats(self).await)
    }
}

impl ActivityCounter for Watcher {
    fn activity(&self) -> NodeActivity {
        let (mut own, topology) = (self.own_activity(), self.region.store.topology());
        // Whoever adds up what all nodes tell counts each shard once: at its leader.
        let leads =
            |shard: &ShardId| topology.shards.get(shard).is_some_and(|place| place.leader == Some(topology.this_node));
        own.shards.retain(|shard, _| leads(shard));
        own
    }
}

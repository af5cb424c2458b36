//! Where the picture comes from, and how often each source is asked.

use super::{
    picture::{CertificateEnd, DiskUse, Load, RegionLoad},
    rates::Sample,
    region_stats::shards,
    watcher::{Watcher, write},
};
use crate::http::{
    admin::{control, upgrade},
    api::Degrees,
};
use axum::{Json, extract::State};
use sojourn_cluster::{
    region::{
        admin::activity::{ActivityCounter, NodeActivity, RegionActivity},
        backend::Backend,
        membership::rebalance::WhatIf,
    },
    world::routing::home_choice::Region,
};
use sojourn_consensus::certificates::Description;
use sojourn_core::{RegionId, ShardId};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::time::timeout;

/// Something that is asked by itself, so that a slow one does not hold up the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The node's own counters.
    Own,
    /// The nodes of the region.
    Nodes,
    /// The leaders of its shards, and the other regions.
    World,
    /// Moves, migrations, upgrades and certificates.
    Changes,
}

/// How long the leaders of shards may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// While nobody looks, a node waits at least so long for each node of its region. So in a region of a thousand nodes, all of
/// which watch each other, each is asked three times a second.
const PER_NODE: Duration = Duration::from_millis(300);

/// The largest certificate file that is read.
const CERTIFICATE_BYTES_MAX: u64 = 1 << 20;

impl Source {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Own, Self::Nodes, Self::World, Self::Changes];

    /// How long to wait before it is asked again.
    pub fn pause(self, watcher: &Watcher) -> Duration {
        let (viewed_s, else_s) = match self {
            Self::Own => (1, 5),
            Self::Nodes | Self::World => (2, 15),
            Self::Changes => (5, 60),
        };
        if watcher.is_viewed() {
            return Duration::from_secs(viewed_s);
        }
        let nodes = match self {
            Self::Own => 0,
            Self::Nodes | Self::World | Self::Changes => watcher.region.region().members.len(),
        };
        Duration::from_secs(else_s).max(PER_NODE.saturating_mul(u32::try_from(nodes).unwrap_or(u32::MAX)))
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
        let (region, now) = (self.region.region(), self.node.backend.now_ms());
        let (_, _, this) = self.region.identity();
        let name = region.members.get(&this).map_or_else(String::new, |member| member.name.clone());
        let (own, disk) = (self.own_activity(), disk_use(&self.region.control_file()));
        let mut records = Vec::new();
        self.learn(|known| {
            known.activity.take_own(this, own);
            known.add_up(&region);
            (known.picture.disk, known.picture.node) = (disk, name);
            known.picture.guesses = self.node.gate.guesses();
            records = known.record(now);
        });
        write(records);
    }

    /// What this node does, with all shards of which it has a replica.
    fn own_activity(&self) -> NodeActivity {
        let shards = shards(&self.region.region());
        let held: BTreeMap<ShardId, Arc<_>> =
            shards.iter().filter_map(|shard| Some((*shard, self.region.sessions(*shard)?))).collect();
        let mut rates = self.rates.lock();
        rates.add(Sample {
            at: self.region.env().clock.boot(),
            operations: self.node.metrics.operations(),
            shards: held.iter().map(|(shard, held)| (*shard, (held.turnover(), held.last_stamp()))).collect(),
        });
        let mut activity = NodeActivity { operations: rates.operations(), shards: rates.turnover() };
        drop(rates);
        for (shard, activity) in &mut activity.shards {
            activity.sessions = held.get(shard).map(|held| held.usages().into_iter().collect()).unwrap_or_default();
        }
        activity
    }

    /// Asks all nodes of the region how they are and what they do.
    async fn ask_nodes(&self) {
        let (status, activity) = tokio::join!(self.node.admin.status(), self.region.activity());
        let (region, held) = (status.region.clone(), self.held());
        self.learn(|known| {
            known.activity.take(activity, &held);
            known.picture.learn_region(status.into());
            known.add_up(&region);
        });
    }

    /// The shards of which this node has a replica.
    pub(super) fn held(&self) -> BTreeSet<ShardId> {
        let mut held = shards(&self.region.region());
        held.retain(|shard| self.region.sessions(*shard).is_some());
        held
    }

    async fn ask_world(&self) {
        let reports = timeout(ANSWER_TIMEOUT, self.region.shard_reports());
        let elsewhere = async {
            // Neither the history nor an alert needs it.
            if !self.is_viewed() {
                return BTreeMap::new();
            }
            self.region.activity_elsewhere().await
        };
        let status = control::status(State(self.node.clone()));
        let (Json(mut world), reports, elsewhere) = tokio::join!(status, reports, elsewhere);
        // When regions were heard changes all the time, and nobody needs it to the millisecond.
        world.regions.iter_mut().for_each(|region| region.silent_ms = region.silent_ms.map(|ms| ms / 1_000 * 1_000));
        let names: BTreeMap<u16, String> = world.regions.iter().map(|known| (known.id, known.region.clone())).collect();
        let needs_leases = world.regions.iter().any(|known| known.region == world.here && known.leased);
        let load = |(region, told): (RegionId, Option<RegionActivity>)| {
            let RegionActivity { operations, silent } = told?;
            Some((names.get(&region.0)?.clone(), RegionLoad { load: Load::of(&operations), silent }))
        };
        let loads: BTreeMap<String, RegionLoad> = elsewhere.into_iter().filter_map(load).collect();
        let places = self.places();
        self.learn(|known| {
            (known.picture.places, known.picture.elsewhere) = (places, loads);
            known.picture.world = Some(world);
            // Without a leader that answers, what is known stays.
            let Ok(Ok(reports)) = reports else { return };
            let unleased = reports.iter().filter(|(_, report)| needs_leases && !report.is_leased);
            known.picture.unleased = unleased.map(|(shard, _)| shard.0).collect();
            known.picture.lags_ms.clear();
            for (source, age_ms) in reports.values().flat_map(|report| &report.ages_ms) {
                if let Some(name) = names.get(&source.region.0) {
                    let lag_ms = known.picture.lags_ms.entry(name.clone()).or_default();
                    *lag_ms = (*lag_ms).max(*age_ms);
                }
            }
        });
    }

    /// Where the regions are, as far as that is configured.
    fn places(&self) -> BTreeMap<String, Degrees> {
        let place = |(region, _): (Region, _)| {
            let at = region.coordinates?;
            let [latitude, longitude] = [at.latitude_mdeg(), at.longitude_mdeg()].map(|mdeg| f64::from(mdeg) / 1_000.0);
            Some((region.name, Degrees { latitude, longitude }))
        };
        // The address does not matter, as all regions are considered for each.
        let explained = self.node.home_chooser.explain(Ipv4Addr::LOCALHOST.into());
        explained.regions.into_iter().filter_map(place).collect()
    }

    async fn ask_changes(&self) {
        let (moves, migrations, Json(upgrade)) = tokio::join!(
            self.node.admin.rebalance(WhatIf::default()),
            self.node.migrations.list(),
            upgrade::show(State(self.node.clone())),
        );
        let certificates = self.certificates.iter().filter_map(|file| self.certificate_end(file)).collect();
        self.learn(|known| {
            let picture = &mut known.picture;
            picture.rebalance = moves.ok().map(Into::into);
            if let Ok(migrations) = migrations {
                picture.migrations = migrations;
            }
            picture.upgrade = Some(upgrade);
            picture.certificates = certificates;
        });
    }

    fn certificate_end(&self, file: &Path) -> Option<CertificateEnd> {
        let pem = self.region.env().disk.read(file, CERTIFICATE_BYTES_MAX).ok()?;
        let Description { ends_at_s, is_authority, .. } = Description::that_counts(&pem)?;
        Some(CertificateEnd { file: file.display().to_string(), ends_at: ends_at_s * 1_000, is_authority })
    }
}

impl ActivityCounter for Watcher {
    fn activity(&self) -> NodeActivity {
        let (mut own, topology) = (self.own_activity(), self.region.topology());
        // Whoever adds up what all nodes tell counts each shard once: at its leader.
        let leads =
            |shard: &ShardId| topology.shards.get(shard).is_some_and(|place| place.leader == Some(topology.this_node));
        own.shards.retain(|shard, _| leads(shard));
        own
    }
}

/// How full the disk of a file's directory is, as `df` counts: without what is reserved for the system.
fn disk_use(file: &Path) -> Option<DiskUse> {
    let disk = rustix::fs::statvfs(file.parent()?).ok()?;
    let used = disk.f_blocks.saturating_sub(disk.f_bfree);
    let used_percent = (used * 100).checked_div(used + disk.f_bavail)?;
    Some(DiskUse { used_percent, free_mib: disk.f_bavail.saturating_mul(disk.f_frsize) >> 20 })
}

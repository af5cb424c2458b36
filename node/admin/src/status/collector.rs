//! Collects what the health checks need to know about a region, from any [`RegionSource`].

use super::snapshot::SeenRegion;
use crate::api::{MigrationStatus, Namespace, Rebalance, Regions, Status, Upgrade, stats::Stats};

/// A part of a region's state, or why it is unavailable.
pub type Fetched<T> = Result<T, String>;

/// A node that reports on its region: over HTTP for `doctor` and `top`, in process for the dashboard.
pub trait RegionSource {
    /// The regions of the cluster.
    fn regions(&self) -> impl Future<Output = Fetched<Regions>>;
    /// The data formats in use.
    fn upgrade(&self) -> impl Future<Output = Fetched<Upgrade>>;
    /// Store migrations.
    fn migrations(&self) -> impl Future<Output = Fetched<Vec<MigrationStatus>>>;
    /// All namespaces.
    fn namespaces(&self) -> impl Future<Output = Fetched<Vec<Namespace>>>;
    /// Replicas that move between nodes.
    fn rebalance(&self) -> impl Future<Output = Fetched<Rebalance>>;
    /// Session statistics.
    fn stats(&self) -> impl Future<Output = Fetched<Stats>>;
}

/// What to fetch. The dashboard refreshes the parts separately, so that a slow one does not delay the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parts {
    /// Everything.
    All,
    /// Cluster metadata and namespaces.
    Metadata,
    /// Upgrades, migrations and rebalancing.
    Maintenance,
}

/// What a source has reported. Parts that failed or were not requested are `None`.
#[derive(Clone, Debug, Default)]
pub struct Collected {
    pub(crate) world: Option<Regions>,
    pub(crate) upgrade: Option<Upgrade>,
    pub(crate) migrations: Option<Vec<MigrationStatus>>,
    pub(crate) namespaces: Option<Vec<Namespace>>,
    pub(crate) rebalance: Option<Rebalance>,
    pub(crate) stats: Option<Stats>,
    /// The name of each part that failed, and the reason.
    pub failures: Vec<(&'static str, String)>,
}

/// Fetches the parts concurrently. One that fails does not hide the others.
pub async fn collect(source: &impl RegionSource, parts: Parts) -> Collected {
    let wants = |part| parts == Parts::All || parts == part;
    let (world, upgrade, migrations, namespaces, rebalance, stats) = tokio::join!(
        fetch_if(wants(Parts::Metadata), source.regions()),
        fetch_if(wants(Parts::Maintenance), source.upgrade()),
        fetch_if(wants(Parts::Maintenance), source.migrations()),
        fetch_if(wants(Parts::Metadata), source.namespaces()),
        fetch_if(wants(Parts::Maintenance), source.rebalance()),
        fetch_if(wants(Parts::All), source.stats()),
    );
    let mut failures = Vec::new();
    let mut note = |part, reason| failures.push((part, reason));
    Collected {
        world: world.map_err(|reason| note("cluster metadata", reason)).unwrap_or_default(),
        upgrade: upgrade.map_err(|reason| note("data formats", reason)).unwrap_or_default(),
        migrations: migrations.map_err(|reason| note("migrations", reason)).unwrap_or_default(),
        namespaces: namespaces.map_err(|reason| note("namespaces", reason)).unwrap_or_default(),
        rebalance: rebalance.map_err(|reason| note("rebalancing status", reason)).unwrap_or_default(),
        stats: stats.map_err(|reason| note("session statistics", reason)).unwrap_or_default(),
        failures,
    }
}

async fn fetch_if<T>(is_wanted: bool, part: impl Future<Output = Fetched<T>>) -> Fetched<Option<T>> {
    if is_wanted { part.await.map(Some) } else { Ok(None) }
}

impl Collected {
    /// The region as the health checks see it. See [`SeenRegion`] for the arguments.
    pub fn into_region(self, asked: String, who: String, status: Status) -> SeenRegion {
        let Self { world, upgrade, migrations, namespaces, rebalance, stats, failures: _ } = self;
        SeenRegion { asked, who, status, world, upgrade, migrations, namespaces, rebalance, stats }
    }
}

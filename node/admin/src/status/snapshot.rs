//! What was gathered from a world. The [`Judge`] decides by this alone.

use crate::api::{
    ClusterIdentity, Group, Member, MigrationStatus, Namespace, Rebalance, Regions, Status, Upgrade, stats::Stats,
};
use sojourn_gateway::health::{Figures, Finding};
use std::collections::BTreeMap;

/// Runs all health checks. `sojourn doctor` passes it what the nodes report; each node passes what it sees of its region.
pub type Judge = fn(&Seen) -> Vec<Finding>;

/// A world, as its nodes describe it.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// When it was looked at, in ms since the Unix epoch.
    pub now_ms: u64,
    /// Whether a node has looked, which sees its own region only. Else a region that is missing did not answer.
    pub is_from_within: bool,
    /// The regions of which a node answered.
    pub regions: Vec<SeenRegion>,
    /// The nodes that told their figures.
    pub nodes: Vec<SeenNode>,
    /// The backups that were named.
    pub backups: Vec<Backup>,
    /// The areas that they have to cover; all if none is named.
    pub backup_areas: Vec<String>,
    /// Where certificates are made, if the directory with the authority's key was looked for.
    pub authority: Option<String>,
    /// What could not be looked at, and why.
    pub unseen: Vec<String>,
}

/// A region, as one of its nodes describes it. What that node did not answer is `None`.
#[derive(Clone, Debug)]
pub struct SeenRegion {
    /// The HTTP address of that node.
    pub asked: String,
    /// The flags that say who asked it, each after a space.
    pub who: String,
    /// Its nodes and Raft groups.
    pub status: Status,
    /// The regions of the world, as this one knows them.
    pub world: Option<Regions>,
    /// The formats in which regions write.
    pub upgrade: Option<Upgrade>,
    /// Namespaces that move from or to another store.
    pub migrations: Option<Vec<MigrationStatus>>,
    /// All namespaces.
    pub namespaces: Option<Vec<Namespace>>,
    /// What is being moved between nodes.
    pub rebalance: Option<Rebalance>,
    /// How many sessions there are, begin and end.
    pub stats: Option<Stats>,
}

/// The figures of a node.
#[derive(Clone, Debug)]
pub struct SeenNode {
    /// Its name, or its address if no region says that it is a member.
    pub node: String,
    /// Its region, if that is known.
    pub region: Option<String>,
    /// Its HTTP address.
    pub http: String,
    /// Its figures.
    pub figures: Figures,
}

/// A backup.
#[derive(Clone, Debug)]
pub struct Backup {
    /// Where it is.
    pub path: String,
    /// The S3 prefix under which it was found, if one was named.
    pub prefix: Option<String>,
    /// The world it is of and when it was begun, or why it cannot be read.
    pub head: Result<(ClusterIdentity, u64), String>,
    /// The only area whose pinned sessions it has; `None` if no namespace was pinned.
    pub area: Option<String>,
}

impl Seen {
    /// The regions of the world as the best informed region knows them, and that region.
    pub fn world(&self) -> Option<(&SeenRegion, &Regions)> {
        let views = self.regions.iter().filter_map(|region| Some((region, region.world.as_ref()?)));
        // Of several that know as much, the first.
        views.rev().max_by_key(|(_, world)| (world.control.is_some(), world.version))
    }

    /// How old the copies are at most that one region has of another one's sessions, in ms, by the names of these two.
    pub fn lags_ms(&self) -> BTreeMap<(&str, &str), u64> {
        let mut oldest = BTreeMap::<_, u64>::new();
        for node in &self.nodes {
            for lag in node.figures.named("sojourn_stream_lag_seconds") {
                let here = node.region.as_deref().unwrap_or(&node.node);
                let known = oldest.entry((here, lag.label("region"))).or_default();
                *known = (*known).max((lag.value * 1_000.0) as u64);
            }
        }
        oldest
    }

    /// The region of this name, if it answered.
    pub fn region(&self, name: &str) -> Option<&SeenRegion> {
        self.regions.iter().find(|region| region.status.region == name)
    }
}

impl SeenRegion {
    /// The member of this name.
    pub fn member(&self, node: &str) -> Option<&Member> {
        self.status.members.iter().find(|member| member.node == node)
    }

    /// The Raft groups that hold sessions.
    pub fn shards(&self) -> impl Iterator<Item = &Group> {
        self.status.groups.iter().filter(|group| group.group != "system")
    }

    /// The region's name.
    pub fn name(&self) -> &str {
        &self.status.region
    }
}

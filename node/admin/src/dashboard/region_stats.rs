//! Adds up what the nodes of a region do.

use super::picture::{DiskUse, Load, MemoryUse, NodeUsage};
use crate::{
    SeenNode,
    api::stats::{NamespaceStats, NodeStats, OperationStats, Stats, TurnoverStats},
    status::rates::RATE_OVER,
};
use serde::{Deserialize, Serialize};
use sojourn_cluster::rpc::messages::activity::{NodeActivity, OperationActivity, ShardActivity};
use sojourn_core::{NodeId, ShardId, region::RegionState, state::Usage};
use sojourn_gateway::health::{CallerLoad, Figures, Troubles};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The kinds of operations that read. All others write.
const READS: [&str; 3] = ["get", "list", "count"];

/// Operations by their kinds.
type Operations = BTreeMap<String, OperationActivity>;

/// So many callers are told.
pub const CALLERS_TOLD: usize = 20;

/// What only a node itself knows of its health: see [`NodeActivity::health`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Told {
    pub figures: Figures,
    pub troubles: Troubles,
    pub callers: Vec<CallerLoad>,
    /// Requests a second, by namespace.
    pub requests: BTreeMap<String, f64>,
    /// Older releases neither send nor read it.
    pub memory: Option<MemoryUse>,
}

/// What is known of a region's nodes and shards.
#[derive(Debug, Default)]
pub struct Activity {
    /// What clients asked of each node; `None` for one that does not tell.
    nodes: BTreeMap<NodeId, Option<Operations>>,
    /// The shards. What was told of one stays while nobody leads it.
    shards: BTreeMap<ShardId, ShardActivity>,
    /// The health of the nodes that tell it.
    told: BTreeMap<NodeId, Told>,
    /// How many sessions the namespaces had in the last seconds, with the time in ms.
    sessions: VecDeque<(u64, BTreeMap<String, NamespaceStats>)>,
}

impl Activity {
    /// Takes over what the members have told now. Of shards in `held` this node knows more itself.
    pub fn take(&mut self, members: BTreeMap<NodeId, Option<NodeActivity>>, held: &BTreeSet<ShardId>) {
        self.nodes.clear();
        self.told.clear();
        for (node, activity) in members {
            let activity = activity.map(|NodeActivity { operations, shards, health }| {
                self.told.extend(serde_json::from_str(&health).ok().map(|told| (node, told)));
                self.shards.extend(shards.into_iter().filter(|(shard, _)| !held.contains(shard)));
                operations
            });
            self.nodes.insert(node, activity);
        }
    }

    /// Takes over what this node does itself.
    pub fn take_own(&mut self, node: NodeId, NodeActivity { operations, shards, health }: NodeActivity) {
        self.told.extend(serde_json::from_str(&health).ok().map(|told| (node, told)));
        self.nodes.insert(node, Some(operations));
        self.shards.extend(shards);
    }

    /// The figures of the whole region.
    pub fn stats(&self, region: &RegionState) -> Stats {
        let wanted = shards(region);
        let all = || self.shards.iter().filter(|(shard, _)| wanted.contains(*shard)).map(|(_, activity)| activity);
        let mut usages = BTreeMap::<_, Usage>::new();
        for (namespace, usage) in all().flat_map(|shard| &shard.sessions) {
            let sum = usages.entry(*namespace).or_default();
            *sum = Usage { sessions: sum.sessions + usage.sessions, bytes: sum.bytes + usage.bytes };
        }
        let total = usages.values().fold(Usage::default(), |all, usage| Usage {
            sessions: all.sessions + usage.sessions,
            bytes: all.bytes + usage.bytes,
        });
        let average = |usage: &Usage| usage.bytes.checked_div(usage.sessions);
        let namespaces = region.namespaces.values().filter_map(|namespace| {
            let usage = usages.get(&namespace.id)?;
            let Usage { sessions, bytes } = *usage;
            let requests_per_s =
                self.told.values().filter_map(|told| told.requests.get(&namespace.name)).sum::<f64>() as u64;
            let stats =
                NamespaceStats { sessions, bytes, average_bytes: average(usage), gained_per_s: 0, requests_per_s };
            Some((namespace.name.clone(), stats))
        });
        let mut turnover = TurnoverStats { shards_of: wanted.len() as u64, ..TurnoverStats::default() };
        for shard in all() {
            turnover.shards += 1;
            turnover.created_per_s += shard.created_per_s;
            turnover.expired_per_s += shard.expired_per_s;
            turnover.destroyed_per_s += shard.destroyed_per_s;
        }
        let mut operations = Operations::new();
        for (kind, one) in self.nodes.values().flatten().flatten() {
            operations.entry(kind.clone()).or_default().add(one);
        }
        let silent = region.members.values().filter(|member| !matches!(self.nodes.get(&member.id), Some(Some(_))));
        let troubled = self.told.iter().filter(|(_, told)| told.troubles != Troubles::default());
        let failed = self.told.values().filter_map(|told| told.troubles.failed.as_ref());
        Stats {
            callers: CallerLoad::busiest(self.told.values().flat_map(|told| &told.callers), CALLERS_TOLD),
            troubles: troubled.map(|(node, told)| (region.node_name(*node), told.troubles.clone())).collect(),
            failed_per_s: failed.map(|failed| failed.count).sum::<u64>() as f64 / RATE_OVER.as_secs_f64(),
            region: region.name.clone(),
            sessions: (turnover.shards == turnover.shards_of).then_some(total.sessions),
            average_bytes: average(&total),
            namespaces: namespaces.collect(),
            turnover,
            all: node_stats(&operations),
            silent: silent.map(|member| member.name.clone()).collect(),
            ..Stats::default()
        }
    }

    /// Fills in by how many sessions each namespace has grown lately.
    pub fn note_gains(&mut self, stats: &mut Stats, now_ms: u64) {
        self.sessions.retain(|(at, _)| at.abs_diff(now_ms) <= RATE_OVER.as_millis() as u64);
        if stats.sessions.is_some() && self.sessions.back().is_none_or(|(at, _)| at + 1_000 <= now_ms) {
            self.sessions.push_back((now_ms, stats.namespaces.clone()));
        }
        let Some((then_ms, before)) = self.sessions.front() else { return };
        for (name, now) in &mut stats.namespaces {
            let gained = now.sessions.saturating_sub(before.get(name).map_or(0, |before| before.sessions));
            now.gained_per_s = gained * 1_000 / now_ms.saturating_sub(*then_ms).max(1_000);
        }
    }

    /// The figures by which nodes are judged.
    pub fn seen(&self, region: &RegionState) -> Vec<SeenNode> {
        let seen = self.told.iter().filter_map(|(node, told)| {
            let (member, figures) = (region.members.get(node)?, told.figures.clone());
            let (node, http) = (member.name.clone(), member.addresses.http.clone());
            Some(SeenNode { node, region: Some(region.name.clone()), http, figures })
        });
        seen.collect()
    }

    /// The figures of each node that tells them, by its name.
    pub fn nodes(&self, region: &RegionState) -> BTreeMap<String, NodeStats> {
        self.each(region, node_stats)
    }

    /// The same in two numbers.
    pub fn loads(&self, region: &RegionState) -> BTreeMap<String, Load> {
        self.each(region, |operations| Load::of(&sum(operations, &|_| true)))
    }

    /// The memory, disk and errors of each node that reports its health, by node name.
    pub fn usages(&self, region: &RegionState) -> BTreeMap<String, NodeUsage> {
        let usage = |Told { figures, troubles, memory, .. }: &Told| {
            let failed = troubles.failed.as_ref().map_or(0, |failed| failed.count);
            let failed_per_s = Some(failed as f64 / RATE_OVER.as_secs_f64());
            NodeUsage { memory: *memory, disk: DiskUse::of(figures), failed_per_s }
        };
        self.told.iter().map(|(node, told)| (region.node_name(*node), usage(told))).collect()
    }

    fn each<T>(&self, region: &RegionState, show: impl Fn(&Operations) -> T) -> BTreeMap<String, T> {
        let told = region.members.values().filter_map(|member| {
            let operations = self.nodes.get(&member.id)?.as_ref()?;
            Some((member.name.clone(), show(operations)))
        });
        told.collect()
    }
}

/// The shards that hold slots, and so sessions.
pub fn shards(region: &RegionState) -> BTreeSet<ShardId> {
    region.slots.ranges().into_iter().map(|(_, _, shard)| shard).collect()
}

fn sum(operations: &Operations, wanted: &dyn Fn(&str) -> bool) -> OperationActivity {
    let mut all = OperationActivity::default();
    operations.iter().filter(|(kind, _)| wanted(kind)).for_each(|(_, one)| all.add(one));
    all
}

fn node_stats(operations: &Operations) -> NodeStats {
    NodeStats {
        operations_total: operations.values().map(|one| one.ok + one.refused + one.unavailable).sum(),
        reads: (&sum(operations, &|kind| READS.contains(&kind))).into(),
        writes: (&sum(operations, &|kind| !READS.contains(&kind))).into(),
        operations: operations.iter().map(|(kind, one)| (kind.clone(), one.into())).collect(),
    }
}

impl From<&OperationActivity> for OperationStats {
    fn from(activity: &OperationActivity) -> Self {
        let OperationActivity { ok, refused, unavailable, per_s, times_us: _ } = activity;
        Self {
            ok: *ok,
            refused: *refused,
            unavailable: *unavailable,
            per_s: *per_s,
            p50_ms: activity.within_ms(0.5),
            p99_ms: activity.within_ms(0.99),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{
        NamespaceId, SlotTable,
        region::{Addresses, Member},
    };

    fn node(kind: &str, per_s: f64, slow_us: u64) -> Operations {
        let times_us = [(1_000, 50), (slow_us, 50)].into();
        [(kind.to_owned(), OperationActivity { ok: 100, per_s, times_us, ..OperationActivity::default() })].into()
    }

    fn region() -> RegionState {
        let member = |id: u64| {
            let (name, addresses) = (format!("na-{id}"), Addresses::default());
            (NodeId(id), Member { id: NodeId(id), name, addresses, draining: false, disk: None })
        };
        RegionState { slots: SlotTable::even(2), members: (1..=3).map(member).collect(), ..RegionState::default() }
    }

    #[test]
    fn a_region_does_what_its_nodes_do_and_says_who_is_missing() {
        let (region, mut known) = (region(), Activity::default());
        let other = NodeActivity { operations: node("set", 30.0, 2_000), ..NodeActivity::default() };
        known.take([(NodeId(1), None), (NodeId(2), Some(other)), (NodeId(3), None)].into(), &BTreeSet::new());
        known.take_own(NodeId(1), NodeActivity { operations: node("get", 10.0, 4_000), ..NodeActivity::default() });
        let stats = known.stats(&region);
        assert_eq!((stats.all.reads.per_s, stats.all.writes.per_s), (10.0, 30.0));
        assert_eq!((stats.all.reads.p50_ms, stats.all.writes.ok), (Some(1.0), 100));
        assert_eq!(stats.silent, ["na-3"]);
        let loads = known.loads(&region);
        assert_eq!(loads.keys().collect::<Vec<_>>(), ["na-1", "na-2"]);
        assert_eq!(known.nodes(&region)["na-2"].operations["set"].per_s, 30.0);
    }

    #[test]
    fn usage_that_a_node_does_not_report_is_unknown() {
        let (region, mut known) = (region(), Activity::default());
        let reporting = |health: String| Some(NodeActivity { health, ..NodeActivity::default() });
        let figures = Figures::parse("sojourn_disk_bytes 4194304\nsojourn_disk_free_bytes 1048576\n");
        let memory = Some(MemoryUse { resident_mib: 70, limit_mib: 1_024 });
        let older = serde_json::json!({ "figures": figures }).to_string();
        let current = serde_json::to_string(&Told { figures, memory, ..Told::default() }).expect("JSON");
        let members = [(NodeId(1), reporting(current)), (NodeId(2), reporting(older)), (NodeId(3), None)];
        known.take(members.into(), &BTreeSet::new());
        let (usages, disk) = (known.usages(&region), Some(DiskUse { used_percent: 75, free_mib: 1 }));
        assert_eq!(usages["na-1"], NodeUsage { memory, disk, failed_per_s: Some(0.0) });
        assert_eq!(usages["na-2"], NodeUsage { memory: None, disk, failed_per_s: Some(0.0) });
        assert!(!usages.contains_key("na-3"));
    }

    #[test]
    fn sessions_are_counted_once_each_shard_has_told() {
        let (region, mut known) = (region(), Activity::default());
        let shard = |shard: u32, sessions: u64| {
            let sessions = [(NamespaceId(0), Usage { sessions, bytes: sessions * 500 })].into();
            (ShardId(shard), ShardActivity { sessions, created_per_s: 1.5, ..ShardActivity::default() })
        };
        let knows = |shards: &[(ShardId, ShardActivity)]| NodeActivity {
            shards: shards.iter().cloned().collect(),
            ..NodeActivity::default()
        };
        known.take_own(NodeId(1), knows(&[shard(0, 10)]));
        let first = known.stats(&region);
        assert_eq!((first.sessions, first.turnover.shards, first.turnover.shards_of), (None, 1, 2));
        // What others say of a shard that is held here is older.
        let held = BTreeSet::from([ShardId(0)]);
        known.take([(NodeId(2), Some(knows(&[shard(0, 7), shard(1, 12)])))].into(), &held);
        let second = known.stats(&region);
        assert_eq!((second.sessions, second.average_bytes, second.turnover.created_per_s), (Some(22), Some(500), 3.0));
        known.take([(NodeId(2), None)].into(), &held);
        assert_eq!(known.stats(&region).sessions, Some(22), "its leader is being replaced");
    }
}

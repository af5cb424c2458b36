//! Failovers in JSON: who decides on them, requests for them, and who would write a region's sessions after one.

use super::{
    LogoutRisk,
    areas::{staying, uncounted},
    control::name_of,
    region_status::UNREACHABLE_AFTER_MS,
};
use serde::{Deserialize, Serialize};
use sojourn_cluster::{control::Figures, pipeline::shard_report::SessionsByHome};
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{
    RegionId,
    control::ControlState,
    forecast::{Cluster, Event, Forecast, predict},
};

/// Omitted settings are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "FailoverPolicy"))]
pub struct LossPolicy {
    /// Who starts a failover.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::RegionsFailover>"))]
    pub failover: Option<String>,
    /// Who starts the failback after an automatic failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::RegionsFailover>"))]
    pub failback: Option<String>,
    /// Lease duration, 1000 to 600000. It is rejected if too short for the round-trip time between regions.
    pub lease_ms: Option<u64>,
    /// How many tombstones a region keeps for an unreachable region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tombstones_max: Option<u64>,
    /// Whether a region without a lease keeps serving its own sessions and new logins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_serving: Option<bool>,
}

/// A region to fail over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FailOver {
    /// Region name.
    pub region: String,
    /// Do not wait for the region's lease to expire. Use it on one side of a network partition only: forcing both causes split brain.
    #[serde(default)]
    pub force: bool,
}

/// A region to fail back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FailBack {
    /// Region name.
    pub region: String,
    /// Do not wait for the region to catch up with its acting primary. Requests for its sessions fail until it has.
    // Left out if unset, because earlier releases refuse fields that they do not know.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// The query of `POST /v1/regions/failback`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FailBackCondition {
    /// If the region still lags behind its acting primary after five seconds, answer 409 instead of starting.
    // By default the failback then starts: callers may ask only once.
    #[serde(default)]
    pub if_caught_up: bool,
}

/// Names a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RegionName {
    /// Region name.
    pub region: String,
}

/// What a failover would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "FailoverPlan"))]
pub struct FailOverPlan {
    /// Home regions that would get a new primary.
    pub homes: Vec<HandedOver>,
    /// Duration of the lease that the region may still hold; null if it needs none.
    pub lease_ms: Option<u64>,
    /// Time since the region was last heard from.
    pub silent_ms: Option<u64>,
    /// Whether the failover completes only with `force`, as long as the unreachable sites stay so.
    #[serde(default)]
    pub needs_force: bool,
    /// Whether a new primary may lack acknowledged logouts after a failover with `force`. Null from nodes before version 0.7.
    #[serde(default)]
    pub force_may_undo_logouts: Option<bool>,
}

/// A home region that would get a new primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "PlannedTakeover"))]
pub struct HandedOver {
    /// The home region.
    pub region: String,
    /// The new primary; null if no region can take over.
    pub to: Option<String>,
    /// Its sessions; null if a shard did not respond in time or some are pinned to another area.
    pub sessions: Option<u64>,
    /// Namespaces that would be unavailable until it returns, because `to` is in another area.
    #[serde(default)]
    pub closed: Vec<String>,
    /// Its area, if only a region of that area may take over and none can.
    #[serde(default)]
    pub waits_for_area: Option<String>,
}

impl FailOverPlan {
    /// The plan for the region `lost`, if those take part that answer now. `sessions` are those that `here` counts.
    pub fn of(
        state: &ControlState,
        lost: RegionId,
        here: RegionId,
        figures: Option<&Figures>,
        sessions: Option<&SessionsByHome>,
    ) -> Self {
        let silent_ms = |region: RegionId| figures.and_then(|figures| figures.silent_ms.get(&region).copied());
        let mut cluster = Cluster::of(state.clone());
        cluster.down_sites = state.sites().filter(|site| silent_ms(*site) > Some(UNREACHABLE_AFTER_MS)).collect();
        if let Some(figures) = figures.filter(|figures| !figures.voters.is_empty()) {
            let node = |number: &_| Some((RemoteRoster::region_of(*number)?, RemoteRoster::node_of(*number)));
            cluster.voters = figures.voters.iter().filter_map(node).collect();
            cluster.down_nodes = figures.silent_voters.iter().filter_map(node).collect();
            cluster.infer_lost_quorums();
        }
        let planned = predict(&cluster, &Event::Failover(lost));
        let forced = predict(&cluster, &Event::ForcedFailover { region: lost, from: here });
        let heir = |forecast: &Forecast, home| forecast.homes.get(&home)?.primary.ok().filter(|heir| *heir != lost);
        let written = state.regions.values().filter(|home| home.holders().contains(&lost));
        let needs_force =
            written.clone().any(|home| heir(&planned, home.id).is_none() && heir(&forced, home.id).is_some());
        let homes = written.map(|home| {
            let heir = heir(&planned, home.id).or(heir(&forced, home.id));
            let is_closed = heir.is_some_and(|heir| !state.residency.is_same_area(home.id, heir));
            let waits = heir.is_none() && state.is_confined() && !state.is_only_holder(home.id);
            let sessions = sessions.filter(|_| uncounted(state, home.id, here).is_empty());
            HandedOver {
                region: home.name.clone(),
                to: heir.map(|heir| name_of(state, heir)),
                sessions: sessions.map(|all| all.get(&home.id).map_or(0, |of_home| of_home.values().sum())),
                closed: if is_closed { staying(state) } else { Vec::new() },
                waits_for_area: state.residency.areas.get(&home.id).filter(|_| waits).cloned(),
            }
        });
        Self {
            homes: homes.collect(),
            lease_ms: state.is_leased(lost).then_some(state.failover.lease_ms),
            silent_ms: silent_ms(lost),
            needs_force,
            force_may_undo_logouts: Some(
                forced.homes.values().any(|home| home.may_undo_logouts)
                    || state.namespaces.values().any(|it| LogoutRisk::of(&it.name, &it.policy).is_some()),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{NamespaceId, NodeId, control::sample_world};
    use std::collections::BTreeMap;

    #[test]
    fn the_nearest_region_that_answers_is_foreseen() {
        let state = sample_world(ControlState::default(), &["na", "eu", "apac"], None);
        let figures = |silent_ms: &[(u16, u64)]| Figures {
            leader: NodeId(1),
            term: 3,
            silent_ms: silent_ms.iter().map(|(region, ms)| (RegionId(*region), *ms)).collect(),
            ..Figures::default()
        };
        let sessions = BTreeMap::from([(RegionId(0), BTreeMap::from([(NamespaceId(0), 40)]))]);
        let plan =
            |figures: Option<&Figures>| FailOverPlan::of(&state, RegionId(0), RegionId(1), figures, Some(&sessions));
        let home = |to: &str| HandedOver {
            region: "na".to_owned(),
            to: Some(to.to_owned()),
            sessions: Some(40),
            ..HandedOver::default()
        };
        assert_eq!(plan(Some(&figures(&[(0, 70_000)]))).homes, [home("eu")]);
        let without = plan(Some(&figures(&[(0, 70_000), (1, 60_000)])));
        assert_eq!((without.homes, without.silent_ms), (vec![home("apac")], Some(70_000)));
        assert!(without.needs_force && !plan(None).needs_force, "without leases, only a running region can step down");
        assert_eq!(without.force_may_undo_logouts, Some(true));
    }

    #[test]
    fn a_region_without_a_quorum_neither_steps_down_nor_takes_over() {
        let state = sample_world(ControlState::default(), &["na", "eu", "apac"], None);
        let number = |region, node| RemoteRoster::number(RegionId(region), NodeId(node));
        let figures = Figures {
            voters: (0..3).flat_map(|region| (1..=3).map(move |node| number(region, node))).collect(),
            silent_voters: [number(0, 1), number(0, 2)].into(),
            ..Figures::default()
        };
        let plan = |lost| FailOverPlan::of(&state, RegionId(lost), RegionId(2), Some(&figures), None);
        assert!(plan(0).needs_force);
        assert_eq!(plan(1).homes[0].to.as_deref(), Some("apac"));
    }
}

//! Shows which node has which key, and how many sessions need it.

use super::Node;
use crate::api::{SealingKey, SealingKeys};
use axum::Json;
use sojourn_cluster::{rpc::messages::status::SealingStatus, status::RegionStatus};
use std::collections::BTreeMap;

pub async fn show(node: Node) -> Json<SealingKeys> {
    Json(combined(&node.admin.reporter.status().await))
}

/// What the nodes tell together. A node that does not answer may lead shards whose sessions are not counted then.
fn combined(status: &RegionStatus) -> SealingKeys {
    let told: BTreeMap<&str, Option<&SealingStatus>> = status
        .members
        .values()
        .map(|member| (&*member.member.name, member.node.as_ref().map(|node| &node.sealing)))
        .collect();
    let statuses = || told.values().copied().flatten();
    let mut names: Vec<&str> = Vec::new();
    let in_rings = statuses().flat_map(|status| status.keys.iter().map(|key| &*key.name));
    // Those that no node has are the ones that are missed most.
    for name in in_rings.chain(statuses().flat_map(|status| status.sessions.keys().map(|name| &**name))) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    let key = |name: &str| {
        let check = |status: &SealingStatus| status.keys.iter().find(|key| key.name == name).map(|key| key.check);
        let first = statuses().find_map(check);
        let at = |test: &dyn Fn(Option<u64>) -> bool| -> Vec<String> {
            let nodes = told.iter().filter(|(_, status)| test(status.and_then(check)));
            nodes.map(|(node, _)| (*node).to_owned()).collect()
        };
        let sealed = status.region.namespaces.values().filter(|namespace| {
            let envelope = &namespace.policy.envelope;
            envelope.seal && envelope.key == name
        });
        SealingKey {
            key: name.to_owned(),
            seals: sealed.map(|namespace| namespace.name.clone()).collect(),
            sessions: statuses().filter_map(|status| status.sessions.get(name)).sum(),
            missing_at: at(&|check| check.is_none()),
            differs_at: at(&|check| check.is_some() && check != first),
        }
    };
    SealingKeys {
        keys: names.into_iter().map(key).collect(),
        waiting: statuses().map(|status| status.waiting).sum(),
        is_done: told.values().all(|status| status.is_some_and(|status| status.is_done)),
    }
}

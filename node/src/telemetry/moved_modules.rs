//! Keeps log filters working that name modules of `sojourn_cluster` as released builds had them.

const CRATE: &str = "sojourn_cluster::";

/// The former and the present name of each moved module that logs.
const MOVED: &[(&str, &str)] = &[
    ("failover::quorum_probe", "failover::self_check"),
    ("pipeline::admit", "backend::admit"),
    ("region::erasure", "host::erasure"),
    ("region::failover::unsettled_pages", "failover::unsettled_pages"),
    ("region::lifecycle", "node"),
    ("region::membership::clocks", "host::clocks"),
    ("region::membership::founding", "membership::bootstrap"),
    ("region::membership::identity", "membership::identity"),
    ("region::membership::join", "membership::join"),
    ("region::membership::leader_balance", "membership::leader_balance"),
    ("region::membership::load", "membership::load"),
    ("region::membership::members", "membership::members"),
    ("region::membership::mint_keys", "membership::mint_keys"),
    ("region::membership::rebuild", "membership::rebuild"),
    ("region::membership::replicas", "membership::replicas"),
    ("region::node", "host"),
    ("region::relocation::drain", "relocation::drain"),
    ("region::relocation::migrating_rename", "pipeline::migrating_rename"),
    ("region::relocation::move_commits", "routing::move_commits"),
    ("region::relocation::slots", "relocation::slots"),
    ("region::remote::duplicate_ids", "cleanup::duplicate_ids"),
    ("world::control::cached_state", "control::cached_state"),
    ("world::control::client", "control::client"),
    ("world::control::founding_anew", "control::founding_anew"),
    ("world::control::inner", "control::member"),
    ("world::control::leader", "control::leader"),
    ("world::control::server", "control::server"),
    ("world::control::voter", "control::voter"),
    ("world::directory", "rpc::directory"),
    ("world::failover::driver", "failover::driver"),
    ("world::failover::driver", "failover::scheduler"),
    ("world::failover::lease_renewal", "failover::lease_renewal"),
    ("world::failover::quorum_probe", "failover::self_check"),
    ("world::failover::reconcile", "failover::reconcile"),
    ("world::failover::start_over", "failover::start_over"),
    ("world::namespaces", "control::namespaces"),
    ("world::remote_sessions", "rpc::region_client"),
    ("world::residency", "cleanup::residency"),
    ("world::revocations", "replication::revocations"),
    ("world::routing::geo_ip", "geo::geo_ip"),
    ("world::streams::follower", "replication::follower"),
    ("world::streams::repair", "replication::anti_entropy"),
    ("world::streams::sender", "replication::sender"),
    ("world::tombstone_collection", "cleanup::tombstones"),
];

/// Adds directives for the present names of the modules that `levels` covers.
pub fn with_moved_modules(levels: &str) -> String {
    let own = levels.split(',').filter_map(|directive| directive.trim().strip_prefix(CRATE));
    let mut own = Vec::from_iter(own.map(|rest| rest.split_at(rest.find(['=', '[']).unwrap_or(rest.len()))));
    // Of two directives for one target the later wins, and that has to be the more specific one.
    own.sort_by_key(|(target, _)| target.len());
    let added = own.into_iter().flat_map(|(target, level)| {
        let covered = MOVED.iter().filter(move |(former, _)| former.starts_with(target));
        covered.map(move |(_, present)| format!("{CRATE}{present}{level},"))
    });
    added.chain([levels.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;
    use tracing::{Level, enabled, subscriber::with_default};
    use tracing_subscriber::{EnvFilter, layer::SubscriberExt, registry};

    #[test]
    fn released_filters_select_the_same_code() {
        let levels = with_moved_modules("info,sojourn_cluster::world::streams=off,sojourn_cluster::world=debug");
        with_default(registry().with(EnvFilter::new(levels)), || {
            assert!(enabled!(target: "sojourn_cluster::failover::driver", Level::DEBUG));
            assert!(!enabled!(target: "sojourn_cluster::replication::anti_entropy", Level::WARN));
            assert!(!enabled!(target: "sojourn_cluster::membership::members", Level::DEBUG));
        });
    }

    #[test]
    fn the_present_modules_exist() {
        for (_, present) in MOVED {
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/src").join(present.replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{present}");
        }
    }
}

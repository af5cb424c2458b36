//! Applications that use Redis in a way that is slow across regions, or that fails with more shards.

use super::{kinds, remedy};
use sojourn_admin::{SeenRegion, api::stats::Stats};
use sojourn_gateway::health::{CallerLoad, Finding};

/// From this share of blocked replies on, they decide an application's p99.
const BLOCKED_SHARE_MIN: f64 = 0.02;

/// Fewer may be a single slow command.
const BLOCKED_PER_S_MIN: f64 = 2.0;

// Remedies get pasted into shells, so these are comments.
const USE_A_POOL: &str = "# In the application: use a connection pool, or the Node package";
const USE_A_TAG: &str = "# In the application: give the keys a common hash tag, as in {hits:7} and {hits:7}:blocked";

/// Names the client whose replies most often wait behind other commands.
pub fn shared_connection(region: &SeenRegion, stats: &Stats) -> Option<Finding> {
    let suffers =
        |caller: &&CallerLoad| caller.blocked_per_s >= BLOCKED_PER_S_MIN.max(BLOCKED_SHARE_MIN * caller.per_s);
    let caller =
        stats.callers.iter().filter(suffers).max_by(|one, other| one.blocked_per_s.total_cmp(&other.blocked_per_s))?;
    let CallerLoad { address, user, namespace, per_s, blocked_per_s, blocked_ms_per_s, .. } = caller;
    let client = user.as_ref().map_or_else(|| address.clone(), |user| format!("user {user} at {address}"));
    let problem = format!(
        "{:.0}% of the replies to {client} in {} wait behind other commands on a shared connection, for {:.0} ms on average. \
         If the application cannot change, `sojourn namespace set {} --consistency \
         local --logout-ack local` avoids most waits, with weaker guarantees.",
        100.0 * (blocked_per_s / per_s).min(1.0),
        region.name(),
        blocked_ms_per_s / blocked_per_s,
        remedy::word(namespace),
    );
    Some(kinds::SHARED_CONNECTION.warning(&format!("clients of {}", region.name()), problem, USE_A_POOL.to_owned()))
}

/// Names a script whose keys have no common hash tag. Keys may be session ids, so it names none.
pub fn cross_slot_script(region: &SeenRegion, stats: &Stats) -> Option<Finding> {
    let scripts = stats.troubles.values().filter_map(|troubles| troubles.cross_slot_script.as_ref());
    let script = scripts.max_by_key(|script| script.address.is_some())?;
    let problem = format!(
        "Script {} from {} uses keys of several hash slots in namespace {}. It fails with CROSSSLOT unless they happen to share \
         a shard.",
        script.sha,
        script.address.as_deref().unwrap_or("a client in another region"),
        script.namespace,
    );
    Some(kinds::CROSS_SLOT_SCRIPT.warning(&format!("scripts in {}", region.name()), problem, USE_A_TAG.to_owned()))
}

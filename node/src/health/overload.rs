//! Regions that refuse requests because of overload, and who causes it.

use super::{kinds, remedy};
use sojourn_admin::{SeenRegion, api::stats::Stats};
use sojourn_gateway::health::{CallerLoad, Finding, Severity};

/// Reports the namespace of the client with the most refusals.
pub fn of_region(region: &SeenRegion, stats: &Stats) -> Option<Finding> {
    let refused = stats.callers.iter().filter(|caller| caller.refused_per_s > 0.0);
    let namespace = &refused.max_by(|one, other| one.refused_per_s.total_cmp(&other.refused_per_s))?.namespace;
    let callers = || stats.callers.iter().filter(|caller| caller.namespace == *namespace);
    let CallerLoad { address, user, per_s, .. } = callers().max_by(|one, other| one.per_s.total_cmp(&other.per_s))?;
    let client = user.as_ref().map_or_else(|| address.clone(), |user| format!("user {user} at {address}"));
    let (severity, what) = match callers().map(|caller| caller.refused_existing_per_s).sum::<f64>() {
        existing @ 1.0.. => (Severity::Critical, format!("{existing:.0} of them for existing sessions")),
        _ => (Severity::Warning, "all for new sessions or bulk work".to_owned()),
    };
    let problem = format!(
        "{} is overloaded and refuses {:.0} requests per second in namespace {namespace}, {what}. Most requests come from \
         {client} ({per_s:.0} per second). Limit that client, or add nodes.",
        region.name(),
        callers().map(|caller| caller.refused_per_s).sum::<f64>(),
    );
    let about = format!("namespace {namespace} in {}", region.name());
    Some(Finding {
        is_certain: true,
        ..kinds::OVERLOAD.found(severity, &about, problem, remedy::sojourn("top", region))
    })
}

//! What waits for admission, and what was refused.

use super::maker::{Maker, signed};
use sojourn_cluster::backend::Backend;
use sojourn_core::admission::Priority;

pub(super) fn measure(make: &Maker<'_>, backend: &dyn Backend) -> prometheus::Result<()> {
    let help =
        "Redis connections and gRPC calls that wait for admission, by priority: bulk, new, existing, read or logout.";
    let waiting = make.gauges("admission_waiting", &["priority"], help)?;
    let help = "Requests refused because of overload, by namespace and priority.";
    let refused = make.counters("admission_refused_total", &["namespace", "priority"], help)?;
    let (scheduler, region) = (&backend.admission().scheduler, backend.region());
    let counts = scheduler.refused();
    for priority in Priority::ALL {
        waiting.with_label_values(&[priority.name()]).set(signed(scheduler.waiters(priority) as u64));
        for namespace in region.namespaces.values().filter(|_| priority != Priority::Logout) {
            let count = counts.get(&(namespace.id, priority)).copied().unwrap_or(0);
            refused.with_label_values(&[namespace.name.as_str(), priority.name()]).inc_by(count);
        }
    }
    Ok(())
}

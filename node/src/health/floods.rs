//! Regions that gain sessions so quickly that somebody has to stop it.

use super::{kinds, remedy, thresholds::Thresholds, topic::by_troubles};
use sojourn_admin::{
    Seen, SeenRegion,
    api::stats::{Stats, TurnoverStats},
};
use sojourn_gateway::health::{CallerLoad, Finding};

/// Ten minutes: what the last seconds were like is taken to go on for so long.
const SECONDS: f64 = 600.0;

/// So many times as many new sessions as usual are a flood, however many there are already.
const TIMES_USUAL: f64 = 8.0;

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    by_troubles(seen, |region, stats| of_region(region, stats, thresholds.flood as f64))
}

fn of_region(region: &SeenRegion, stats: &Stats, flood: f64) -> Option<Finding> {
    let TurnoverStats { created_per_s, expired_per_s, destroyed_per_s, .. } = stats.turnover;
    let (name, held) = stats.namespaces.iter().max_by_key(|(_, held)| held.gained_per_s)?;
    // A namespace also gains the copies of a flood in another region.
    let gained_per_s = (created_per_s - expired_per_s - destroyed_per_s).min(held.gained_per_s as f64);
    let is_unusual = stats.usual.created_per_s.is_some_and(|usual| created_per_s > TIMES_USUAL * usual);
    let is_flood =
        gained_per_s * SECONDS >= flood && (is_unusual || gained_per_s * SECONDS > held.sessions as f64 / 2.0);
    // A migration copies as quickly as it can.
    if !is_flood || region.migrations.iter().flatten().any(|migration| migration.namespace == *name) {
        return None;
    }
    let callers = stats.callers.iter().filter(|caller| caller.namespace == *name && caller.saves_per_s > 0.0);
    let who = callers.max_by(|one, other| one.saves_per_s.total_cmp(&other.saves_per_s)).map(who).unwrap_or_default();
    let problem = format!(
        "Namespace {name} is growing by {gained_per_s:.0} sessions per second in {}. Likely causes: a crawler, an \
         attack, or an application release that loses its cookies.{who}",
        region.name()
    );
    let remedy = remedy::sojourn(&format!("session prune --namespace {name} --begun-within 1h"), region);
    Some(kinds::FLOOD.warning(&format!("sessions of {}", region.name()), problem, remedy))
}

/// A limit holds for all that a user asks, so a person has to decide on it.
fn who(CallerLoad { address, user, saves_per_s, .. }: &CallerLoad) -> String {
    let Some(user) = user else { return format!(" Most saves come from {address} ({saves_per_s:.0} per second).") };
    format!(
        " Most saves come from user {user} at {address} ({saves_per_s:.0} per second); `sojourn user set {} \
         --requests-per-second 10` rate-limits all of that user's requests.",
        remedy::word(user)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    fn found(created_per_s: f64, gained_per_s: u64, usual: Option<f64>) -> Option<Finding> {
        let mut seen = healthy::world();
        let stats = healthy::stats(&mut seen);
        (stats.turnover.created_per_s, stats.usual.created_per_s) = (created_per_s, usual);
        stats.namespaces.get_mut("shop").expect("known").gained_per_s = gained_per_s;
        let caller = |address: &str, saves_per_s| CallerLoad {
            address: address.to_owned(),
            namespace: "shop".to_owned(),
            saves_per_s,
            ..CallerLoad::default()
        };
        stats.callers = vec![caller("10.9.0.1", 20.0), caller("10.9.0.2", 380.0)];
        judge(&seen, &Thresholds::usual()).expect("known").pop()
    }

    #[test]
    fn a_flood_is_said_where_it_comes_in_and_locks_nobody_out() {
        let Finding { problem, remedy, .. } = found(400.0, 100, None).expect("a flood");
        assert!(problem.starts_with("Namespace shop is growing by 100 sessions per second in na. "), "{problem}");
        assert!(problem.ends_with(" Most saves come from 10.9.0.2 (380 per second)."), "{problem}");
        assert_eq!(remedy, "sojourn session prune --namespace shop --begun-within 1h --node 10.0.0.1:7402");
        assert_eq!(found(300.0, 100, None), None, "these are copies");
        assert!(found(330.0, 30, Some(300.0)).is_none() && found(330.0, 30, Some(20.0)).is_some());
    }
}

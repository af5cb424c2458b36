//! When regions failed over, reported themselves unready, and were served again.

use crate::faults::{
    contract::SLOW_S,
    history::{Action, Habit, History, Page},
    topology::Host,
};
use std::collections::BTreeMap;

/// When each failover was first seen. Failbacks and changes of successor raise the epoch too, and do not count.
pub fn failovers(history: &History) -> Vec<f64> {
    let (mut times, mut regions) = (Vec::new(), BTreeMap::new());
    for seen in &history.epochs {
        let (serving_epoch, is_away) = regions.entry(seen.region).or_insert((seen.epoch, false));
        if seen.epoch > *serving_epoch {
            if !*is_away {
                times.push(seen.at);
            }
            *is_away = !seen.is_serving;
            if seen.is_serving {
                *serving_epoch = seen.epoch;
            }
        }
    }
    times
}

/// Seconds from the fault until the last page that it delayed had loaded in another region, and a page after the last failed one.
/// `None` unless pages were fast again while the fault lasted.
pub fn served_after_s(history: &History) -> Option<f64> {
    let leavers = history.sessions.iter().filter(|session| session.habit == Habit::Leaves);
    let is_in_outage =
        |page: &&Page| matches!(page.action, Action::Save(_)) && page.began + SLOW_S < history.fault_ended;
    let mut pages: Vec<&Page> = leavers.flat_map(|session| &session.pages).filter(is_in_outage).collect();
    pages.sort_by(|one, other| one.began.total_cmp(&other.began));
    let after_errors = pages.iter().rposition(|page| !page.wrote()).map_or(0, |last| last + 1);
    let after_waits = pages.iter().rposition(|page| page.seconds() > SLOW_S).map_or(0, |last| last + 1);
    pages.get(after_waits)?;
    let waited = pages[..after_waits].iter().filter(|page| page.wrote()).map(|page| page.ended);
    Some(waited.fold(pages.get(after_errors)?.ended, f64::max) - history.fault_began)
}

/// Seconds from the fault until the last 200 of an affected node. `None` if one was still ready when the fault ended.
pub fn unready_after_s(history: &History) -> Option<f64> {
    let is_in_troubled_region = |host: Host| history.victims.is_empty() && history.troubled.contains(&host.region);
    let is_affected = |host: Host| history.victims.contains(&host) || is_in_troubled_region(host);
    let (mut latest, mut ready_at) = (BTreeMap::new(), history.fault_began);
    for probe in history.probes.iter().filter(|probe| is_affected(probe.host) && probe.at < history.fault_ended) {
        latest.insert(probe.host, probe.is_ready);
        if probe.is_ready {
            ready_at = ready_at.max(probe.at);
        }
    }
    (!latest.is_empty() && latest.values().all(|is_ready| !is_ready)).then_some(ready_at - history.fault_began)
}

//! Migrations for people.

use crate::cli::output::{self, counted};
use sojourn_admin::api::{MigrationList, MigrationStatus, StoreStatus};
use sojourn_core::migration::Phase;
use sojourn_gateway::notation::{about, about_bytes, printable, show_duration};
use std::{collections::BTreeMap, fmt::Write};

/// How many of the sessions are named that the old store does not take.
const REFUSED_NAMED: usize = 10;

/// The state of a migration: where it is, what it does, what the next phase waits for.
pub fn status(status: &MigrationStatus) -> String {
    let mut text =
        format!("Namespace {}: phase {} of 5\n  {}\n", status.namespace, status.current_phase, status.meaning);
    let mut line = |name: &str, value: &str| {
        // Writing to a string does not fail.
        let _written = writeln!(text, "  {name:<14} {value}");
    };
    let url = |store: &BTreeMap<String, String>| store.get("url").cloned().unwrap_or_default();
    if status.stores.is_empty() {
        line("old store", &url(&status.store));
    }
    for (region, store) in &status.stores {
        line("old store", &format!("{} in {region}", url(store)));
    }
    if let Some(reason) = &status.failing {
        line("LOGINS FAIL", reason);
    }
    if status.current_phase == 2 {
        line("dual writes", &format!("{}% of the sessions", status.percentage));
    }
    if let Some(phase) = status.returns_to {
        line("rolling back", &format!("to phase {phase}, once the old store is verified to have all sessions"));
    }
    let progress = &status.progress;
    let is_copying = status.is_copying();
    if progress.forgot_at.is_some() && status.current_phase == 4 {
        let mended = if is_copying { "is being repopulated" } else { "has been given everything anew" };
        line("repopulation", &format!("the old store was restarted or emptied, and {mended}"));
    }
    if is_copying && status.paused {
        line("copying", "paused; continue with `sojourn migrate resume`");
    } else if is_copying {
        line(if progress.was_copied && status.current_phase == 3 { "comparing" } else { "copying" }, &round(status));
    }
    if progress.unreadable > 0 {
        let reason = progress.reason.as_deref().unwrap_or_default();
        line("unreadable", &format!("entries left in the old store: {} ({reason})", progress.unreadable));
    }
    if progress.duplicates > 0 {
        line("duplicates", &format!("{} taken from another region's store", counted(progress.duplicates, "id")));
    }
    if status.behind > 0 {
        line("to write", &format!("{} not yet in the other store", counted(status.behind, "session")));
    }
    if progress.compared > 0 {
        line(
            "compared",
            &format!("{}, of which {} differed", counted(progress.compared, "session"), progress.different),
        );
    }
    if !status.refused.is_empty() {
        let end = if status.current_phase < 4 { "have ended" } else { "will be lost if it serves reads again" };
        line("rejected", &format!("{} sessions, which the old store did not take, {end}:", status.refused.len()));
    }
    for (session, reason) in status.refused.iter().take(REFUSED_NAMED) {
        let (session, reason) = (printable(session), printable(reason));
        line("", &format!("{session}: {reason}"));
    }
    if let Some(trouble) = progress.trouble.as_ref().filter(|_| is_copying) {
        line("error", trouble);
    }
    for (node, trouble) in status.trouble.iter().filter(|(_, trouble)| status.failing.as_ref() != Some(trouble)) {
        line(node, trouble);
    }
    match status.blocked_by.as_slice() {
        _last if status.current_phase == 5 && status.returns_to.is_none() => {
            line("next", &format!("sojourn migrate finish {}", status.namespace));
        }
        [] => line("next", &format!("sojourn migrate advance {}", status.namespace)),
        reasons => reasons.iter().for_each(|reason| line("blocked by", reason)),
    }
    text
}

/// All migrations.
pub fn all(MigrationList { migrations }: &MigrationList) -> String {
    match migrations.as_slice() {
        [] => "No migration is in progress.\n".to_owned(),
        all => all.iter().map(status).collect::<Vec<_>>().join("\n"),
    }
}

/// What it means to begin.
pub fn begin(namespace: &str, phase: u8, adds: bool) -> String {
    if adds {
        return format!("The store will be added to the migration of {namespace}, for this node's region.\n");
    }
    format!("{namespace} will start in phase {phase}: {}\n", Phase::of(phase).map_or("", Phase::meaning))
}

/// What it means to advance; `None` in the last phase, which the node says. In phase 2, a share in percent changes that alone.
pub fn advance(status: &MigrationStatus, share: Option<u8>, force: bool) -> Option<String> {
    let MigrationStatus { namespace, current_phase: from, percentage, .. } = status;
    if let Some(share) = share.filter(|_| *from == 2) {
        return Some(format!(
            "{share}% of the sessions of {namespace} will be written to both stores, instead of {percentage}%.\n"
        ));
    }
    let when = match from {
        _ if force => "Regardless of failed checks",
        3 => "If a comparison of all sessions finds no difference",
        _ => "If all checks pass",
    };
    let (to, meaning) = (from + 1, Phase::of(from + 1)?.meaning());
    Some(format!("{when}, {namespace} will go from phase {from} to phase {to}: {meaning}\nThis can be rolled back.\n"))
}

/// What it means to go back; `None` if there is no such phase, which the node says.
pub fn roll_back(MigrationStatus { namespace, current_phase: from, .. }: &MigrationStatus, to: u8) -> Option<String> {
    let first = match *from >= 4 && to < 4 {
        true => {
            "First, all sessions are compared with the old store and missing ones are copied to it. Sessions that it \
             rejects are lost.\n"
        }
        false => "",
    };
    Some(format!("{namespace} will go from phase {from} to phase {to}: {}\n{first}", Phase::of(to)?.meaning()))
}

/// What it means to end a migration.
pub fn end(MigrationStatus { namespace, current_phase, .. }: &MigrationStatus) -> String {
    let keeps = if *current_phase == 5 { "Sojourn keeps" } else { "The old store keeps" };
    format!("{keeps} all sessions of {namespace}. After that, the two stores are no longer synchronized.\n")
}

/// How far a round through all sessions is.
pub fn round(MigrationStatus { progress, .. }: &MigrationStatus) -> String {
    bar(progress.seen, progress.total, progress.saved_at.saturating_sub(progress.began_at))
}

/// A bar with the rate and the time that is left.
fn bar(seen: u64, total: u64, took_ms: u64) -> String {
    let total = total.max(seen);
    let rate = (seen * 1_000).checked_div(took_ms).unwrap_or(0);
    let left = match (total - seen).checked_div(rate) {
        Some(seconds) => format!(", {} left", show_duration(seconds * 1_000)),
        None => String::new(),
    };
    format!("{} {seen} of about {total} scanned, {rate}/s{left}", output::bar(seen, total))
}

/// What a store says before sessions move.
pub fn store(found: &StoreStatus) -> String {
    let StoreStatus { version, sessions, readable, unreadable, copied_per_s: rate, .. } = found;
    let mut lines =
        vec![format!("Every node can reach the store: {version}, about {}.", counted(*sessions, "session"))];
    lines.extend(found.found_settings.iter().map(|(name, value)| format!("Its {name} is taken to be {value}.")));
    if readable + unreadable > 0 {
        let (tried, largest) = (readable + unreadable, about_bytes(found.largest_bytes));
        lines.push(format!("Readable sessions in the sample: {readable} of {tried}. The largest is {largest}."));
    }
    if let Some(seconds) = sessions.checked_div(*rate).filter(|seconds| *seconds > 1) {
        lines.push(format!("At {rate} sessions per second, the backfill takes about {}.", about(seconds * 1_000)));
    }
    lines.extend(found.warnings.iter().map(|warning| format!("Warning: {warning}")));
    lines.extend(found.obstacles.iter().map(|obstacle| format!("Obstacle: {obstacle}")));
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_says_how_long_it_takes() {
        assert_eq!(bar(0, 0, 0), format!("[{}] 0 of about 0 scanned, 0/s", "-".repeat(30)));
        let half = bar(5_000, 10_000, 1_000);
        assert!(half.starts_with("[###############---------------] 5000 of about 10000"), "{half}");
        assert!(half.contains("5000/s, 1s left"), "{half}");
    }
}

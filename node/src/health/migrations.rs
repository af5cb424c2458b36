//! Migrations that do not get on.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::{Seen, SeenRegion, api::MigrationStatus};
use sojourn_gateway::{
    health::{Finding, Severity},
    notation::about,
};

/// Up to this phase, the old store answers.
const OLD_STORE_ANSWERS: u8 = 3;

/// More sessions wait for a store only if it does not keep up.
const BEHIND_MAX: u64 = 1_000;

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    let known = seen.regions.iter().filter_map(|region| Some((region, region.migrations.as_ref()?)));
    let mut known = known.peekable();
    known.peek()?;
    let mut findings = Vec::<Finding>::new();
    for (region, migration) in known.flat_map(|(region, all)| all.iter().map(move |migration| (region, migration))) {
        let about = format!("migration of {}", migration.namespace);
        // All regions know of it.
        if !findings.iter().any(|finding| finding.about == about) {
            let finding = of_migration(region, migration, &about, (seen.now_ms, thresholds.stuck));
            findings.extend(finding.or_else(|| during_upgrade(seen, region, &migration.namespace, &about)));
        }
    }
    Some(findings)
}

/// Why a migration should not go on during an upgrade.
pub fn migration_at_risk(namespace: &str) -> String {
    format!(
        "Namespace {namespace} is being migrated in several regions before data format 12. A rolling upgrade can \
         stall it and make its writes fail, and a failover can undo them."
    )
}

fn during_upgrade(seen: &Seen, region: &SeenRegion, name: &str, about_it: &str) -> Option<Finding> {
    seen.regions.iter().find_map(|region| region.upgrade.as_ref()).filter(|it| it.endangers_migrations())?;
    let remedy = remedy::sojourn(&format!("migrate status {name}"), region);
    Some(kinds::MIGRATION_TROUBLE.warning(about_it, migration_at_risk(name), remedy))
}

fn of_migration(
    region: &SeenRegion,
    migration: &MigrationStatus,
    about_it: &str,
    (now_ms, stuck_ms): (u64, u64),
) -> Option<Finding> {
    let (name, progress) = (&migration.namespace, &migration.progress);
    let act = |act: &str| remedy::sojourn(&format!("migrate {act} {name}"), region);
    // Nodes that are down say nothing of the old store.
    let is_up = |node: &str| region.member(node).is_some_and(|member| member.state != "down");
    if let Some((node, trouble)) = migration.trouble.iter().find(|(node, _)| is_up(node)) {
        let answers = migration.current_phase <= OLD_STORE_ANSWERS;
        let (severity, effect) =
            if answers { (Severity::Critical, ", so application logins fail") } else { (Severity::Warning, "") };
        let problem = format!("{node} reports errors from the old store of namespace {name}{effect}: {trouble}");
        return Some(kinds::MIGRATION_TROUBLE.found(severity, about_it, problem, act("status")));
    }
    if migration.behind > BEHIND_MAX {
        let problem = format!(
            "The migration of {name} has a backlog of {} sessions to write to the other store.",
            migration.behind
        );
        return Some(kinds::MIGRATION_TROUBLE.warning(about_it, problem, act("status")));
    }
    if !migration.is_copying() {
        return None;
    }
    if migration.paused {
        let problem = format!("The migration of {name} is paused; no sessions are being copied.");
        return Some(kinds::MIGRATION_PAUSED.warning(about_it, problem, act("resume")));
    }
    let quiet_ms = now_ms.saturating_sub(progress.saved_at.max(migration.since));
    if quiet_ms < stuck_ms {
        return None;
    }
    let why = progress.trouble.as_ref().map_or_else(String::new, |trouble| format!(": {trouble}"));
    let problem = format!("The migration of {name} has made no progress for {}{why}", about(quiet_ms));
    Some(kinds::MIGRATION_STUCK.warning(about_it, problem, act("status")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use serde_json::json;

    /// What is found of a migration that copies, after `change`.
    fn found(change: impl Fn(&mut MigrationStatus)) -> Vec<Finding> {
        let mut seen = healthy::world();
        healthy::stop(&mut seen, "na-1");
        let progress = json!({
            "phase_since": 0, "stage": 0, "cursor": null, "total": 9, "seen": 1, "copied": 1, "unreadable": 0,
            "reason": null, "began_at": 0, "saved_at": seen.now_ms - 60_000, "trouble": null, "compared": 0,
            "different": 0, "compared_at": 0,
        });
        let status = json!({
            "namespace": "shop", "currentPhase": 3, "percentage": 100, "mode": "dual_write", "meaning": "", "since": 0,
            "returns_to": null, "blocked_by": [], "paused": false, "is_copied": false, "store": {},
            "trouble": { "na-1": "does not answer" }, "behind": 0, "progress": progress,
        });
        let mut migration: MigrationStatus = serde_json::from_value(status).expect("as nodes tell it");
        change(&mut migration);
        seen.regions.iter_mut().for_each(|region| region.migrations = Some(vec![migration.clone()]));
        judge(&seen, &Thresholds::usual()).expect("known")
    }

    #[test]
    fn copying_has_to_get_on() {
        assert!(found(|_| ()).is_empty());
        let paused = found(|migration| migration.paused = true);
        assert_eq!((paused.len(), paused[0].remedy.as_str()), (1, "sojourn migrate resume shop --node 10.0.0.1:7402"));
        let stuck = found(|migration| {
            migration.progress.saved_at -= 1_200_000;
            migration.progress.trouble = Some("no answer".to_owned());
        });
        assert_eq!(stuck[0].problem, "The migration of shop has made no progress for 21m: no answer");
    }

    #[test]
    fn an_old_store_that_answers_users_must_be_well() {
        let troubled = |phase| {
            found(move |migration| {
                migration.trouble.insert("na-2".to_owned(), "connection refused".to_owned());
                migration.current_phase = phase;
            })
        };
        assert_eq!((troubled(3)[0].severity, troubled(4)[0].severity), (Severity::Critical, Severity::Warning));
    }
}

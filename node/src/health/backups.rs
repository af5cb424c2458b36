//! The age of the newest backup, if files were named. Nodes do not know of backups.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::Seen;
use sojourn_gateway::{
    health::{Finding, Severity},
    notation::about,
};

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    let (backup, region) = (seen.backup.as_ref()?, seen.regions.first()?);
    let path = &backup.path;
    let (severity, problem) = match &backup.head {
        Err(error) => (Severity::Critical, format!("No readable backup was found: {error}")),
        Ok((world, _)) if *world != region.status.world => {
            (Severity::Critical, format!("The newest backup, {path}, belongs to another cluster."))
        }
        Ok((_, at)) => {
            let age_ms = seen.now_ms.saturating_sub(*at);
            let Some(severity) = thresholds.backup_age.worst(|level| age_ms >= level) else { return Some(Vec::new()) };
            (severity, format!("The newest backup, {path}, is {} old.", about(age_ms)))
        }
    };
    let remedy = remedy::sojourn(&format!("backup {}", remedy::word(path)), region);
    Some(vec![kinds::BACKUP.found(severity, "backup", problem, remedy)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn a_backup_has_to_be_recent_and_of_this_world() {
        const DAY_MS: u64 = 86_400_000;
        let judged = |head: &dyn Fn(u64) -> Result<(String, u64), String>| {
            let mut seen = healthy::world();
            seen.backup.as_mut().expect("a backup").head = head(seen.now_ms);
            judge(&seen, &Thresholds::usual()).expect("known")
        };
        assert!(judged(&|now| Ok(("7".to_owned(), now - DAY_MS))).is_empty());
        let old = judged(&|now| Ok(("7".to_owned(), now - 3 * DAY_MS)));
        assert_eq!(old[0].problem, "The newest backup, /backup/world, is 3d old.");
        assert_eq!(old[0].remedy, "sojourn backup /backup/world --node 10.0.0.1:7402");
        assert!(judged(&|now| Ok(("8".to_owned(), now)))[0].problem.ends_with("belongs to another cluster."));
        assert_eq!(judged(&|_| Err("no such file".to_owned()))[0].severity, Severity::Critical);
    }
}

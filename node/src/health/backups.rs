//! The age of the newest backup, with data residency that of each area, if files were named. Nodes do not know of backups.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::{
    Backup, Seen, SeenRegion,
    api::{ClusterIdentity, ClusterMatch},
};
use sojourn_gateway::{
    health::{Finding, Severity},
    notation::about,
};
use std::collections::BTreeSet;

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    let region = seen.regions.first().filter(|_| !seen.backups.is_empty())?;
    let cluster = region.status.cluster();
    let areas = Vec::from_iter(expected_areas(seen).into_iter().map(Some));
    let found = if areas.is_empty() { vec![None] } else { areas }.into_iter().filter_map(|area| {
        let covers = |backup: &&Backup| area.is_none() || backup.area.is_none() || backup.area.as_deref() == area;
        // Only a backup that is certainly this cluster's outranks a newer one.
        let rank = |backup: &&Backup| {
            backup.head.as_ref().ok().map(|(theirs, at)| (cluster.compare(theirs) == ClusterMatch::Same, *at))
        };
        let newest = seen.backups.iter().filter(covers).max_by_key(rank);
        let (severity, problem) = problem(newest, area, (seen.now_ms, &cluster), thresholds)?;
        // The command names the region to use, if no node of the area was asked.
        let is_in_area = |region: &&SeenRegion| area.is_some() && area_of(seen, &region.status.region) == area;
        let region = seen.regions.iter().find(is_in_area).unwrap_or(region);
        let remedy = remedy::sojourn(&command(newest, area, region, seen.now_ms), region);
        let about = area.map_or_else(|| "backup".to_owned(), |area| format!("backup of {area}"));
        Some(kinds::BACKUP.found(severity, &about, problem, remedy))
    });
    Some(found.collect())
}

fn is_foreign(backup: &Backup, cluster: &ClusterIdentity) -> bool {
    backup.head.as_ref().is_ok_and(|(theirs, _)| cluster.compare(theirs) == ClusterMatch::Different)
}

/// With credentials that cannot read an S3 object, `backup` replaces it unchecked.
fn is_unreadable_object(Backup { path, head, .. }: &Backup) -> bool {
    path.to_ascii_lowercase().starts_with("s3://") && head.as_ref().is_err_and(|error| !error.contains("not found"))
}

/// The arguments of the fix. It never writes to another cluster's backup, nor to one that is named after an earlier time.
fn command(newest: Option<&Backup>, area: Option<&str>, region: &SeenRegion, now_ms: u64) -> String {
    let is_foreign = newest.is_some_and(|backup| is_foreign(backup, &region.status.cluster()));
    let has_sessions = region.stats.as_ref().is_some_and(|stats| stats.sessions > Some(0));
    let destination = match newest {
        Some(Backup { path, .. }) if is_foreign && !has_sessions => return format!("restore {}", remedy::word(path)),
        Some(Backup { prefix: Some(prefix), .. }) => prefix.clone(),
        Some(backup @ Backup { path, .. }) if is_foreign || is_unreadable_object(backup) => {
            let directory = path.trim_end_matches(|letter| letter != '/');
            format!("{directory}{}-{}.sojourn", area.unwrap_or("cluster"), now_ms / 1_000)
        }
        Some(Backup { path, .. }) => path.clone(),
        None => format!("{}.sojourn", area.unwrap_or_default()),
    };
    let flag = area.map(|area| format!(" --area {}", remedy::word(area))).unwrap_or_default();
    format!("backup {}{flag}", remedy::word(&destination))
}

/// The areas that need their own backups: none unless a namespace is pinned.
fn expected_areas(seen: &Seen) -> BTreeSet<&str> {
    let worlds = seen.regions.iter().filter_map(|region| region.world.as_ref()).filter(|it| !it.staying.is_empty());
    let regions = worlds.flat_map(|world| &world.regions).filter(|region| region.phase != "forgotten");
    let all = BTreeSet::from_iter(regions.filter_map(|region| area_of(seen, &region.region)));
    if all.is_empty() || seen.backup_areas.is_empty() {
        all
    } else {
        seen.backup_areas.iter().map(String::as_str).collect()
    }
}

/// A region that is in no area is one of its own.
fn area_of<'a>(seen: &'a Seen, region: &str) -> Option<&'a str> {
    let mut known = seen.regions.iter().filter_map(|region| region.world.as_ref()).flat_map(|world| &world.regions);
    known.find(|known| known.region == region).map(|known| known.residency.area.as_deref().unwrap_or(&known.region))
}

fn problem(
    newest: Option<&Backup>,
    area: Option<&str>,
    (now_ms, cluster): (u64, &ClusterIdentity),
    thresholds: &Thresholds,
) -> Option<(Severity, String)> {
    let of_area = area.map(|area| format!(" of area {area}")).unwrap_or_default();
    let Some(backup @ Backup { path, head, .. }) = newest else {
        let problem = format!("No backup has the sessions{of_area}. If that area checks its own, pass --backup-area.");
        return Some((Severity::Critical, problem));
    };
    Some(match head {
        Err(error) => (Severity::Critical, format!("No readable backup{of_area} was found: {error}")),
        Ok(_) if is_foreign(backup, cluster) => (
            Severity::Critical,
            format!(
                "The newest backup{of_area}, {path}, belongs to another cluster. If this cluster replaces that \
                 one, restore it before you back up."
            ),
        ),
        Ok((_, at)) => {
            let age_ms = now_ms.saturating_sub(*at);
            let severity = thresholds.backup_age.worst(|level| age_ms >= level)?;
            (severity, format!("The newest backup{of_area}, {path}, is {} old.", about(age_ms)))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn the_fix_does_not_replace_an_object_that_cannot_be_read() {
        for (error, destination) in
            [("403 Forbidden", "s3://b/cluster-"), ("Object at location last not found", "s3://b/last ")]
        {
            let mut seen = healthy::world();
            (seen.backups[0].path, seen.backups[0].head) = ("s3://b/last".to_owned(), Err(error.to_owned()));
            let remedy = judge(&seen, &Thresholds::usual()).expect("known").remove(0).remedy;
            assert!(remedy.starts_with(&format!("sojourn backup {destination}")), "{remedy}");
        }
    }

    #[test]
    fn a_backup_has_to_be_recent_and_of_this_world() {
        const DAY_MS: u64 = 86_400_000;
        let judged = |head: &dyn Fn(u64) -> Result<(String, u64), String>| {
            let mut seen = healthy::world();
            seen.backups[0].head =
                head(seen.now_ms).map(|(world, at)| (ClusterIdentity { world, fingerprints: Vec::new() }, at));
            judge(&seen, &Thresholds::usual()).expect("known")
        };
        assert!(judged(&|now| Ok(("7".to_owned(), now - DAY_MS))).is_empty());
        let old = judged(&|now| Ok(("7".to_owned(), now - 3 * DAY_MS)));
        assert_eq!(old[0].problem, "The newest backup, /backup/world, is 3d old.");
        assert_eq!(old[0].remedy, "sojourn backup /backup/world --node 10.0.0.1:7402");
        assert!(judged(&|now| Ok(("8".to_owned(), now)))[0].problem.contains("belongs to another cluster."));
        assert_eq!(judged(&|_| Err("no such file".to_owned()))[0].severity, Severity::Critical);
    }
}

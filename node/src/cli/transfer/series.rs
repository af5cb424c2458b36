//! The backups under an S3 prefix. Names give only the area and time, so the cluster is read from each backup's header.

use super::{archive::Reader, s3::Place};
use crate::cli::output::{self, counted};
use anyhow::ensure;
use sojourn_admin::api::{ClusterIdentity, ClusterMatch};

fn cluster_of(backup: &Place) -> anyhow::Result<ClusterIdentity> {
    Ok(Reader::new(backup.clone().open()?)?.0.cluster())
}

/// The URLs of each cluster's newest backup of each area, newest first. An area's list ends at a backup that may be of `wanted`.
pub fn newest(prefix: &Place, wanted: Option<&ClusterIdentity>) -> anyhow::Result<Vec<String>> {
    let mut urls = Vec::new();
    for backups in prefix.backups()?.into_values() {
        let mut seen = Vec::<ClusterIdentity>::new();
        for backup in backups.iter().rev() {
            let Ok(cluster) = cluster_of(backup) else {
                // Whoever opens it reports the error, which an older backup must not hide.
                urls.push(backup.url());
                break;
            };
            if !seen.iter().any(|newer| *newer == cluster || newer.compare(&cluster) == ClusterMatch::Same) {
                urls.push(backup.url());
            }
            if wanted.is_some_and(|wanted| wanted.compare(&cluster) != ClusterMatch::Different) {
                break;
            }
            seen.push(cluster);
        }
    }
    ensure!(!urls.is_empty(), "there is no backup under this prefix");
    Ok(urls)
}

/// Deletes the backups of `cluster` that precede `new` in its area, so that `keep` remain including `new`.
pub fn prune(prefix: &Place, new: &Place, cluster: &ClusterIdentity, keep: usize) -> anyhow::Result<()> {
    let backups = prefix.backups()?.remove(new.label().unwrap_or_default()).unwrap_or_default();
    let (mut own, mut skipped) = (1, Vec::new());
    for backup in backups.iter().rev().filter(|backup| backup.url() < new.url()) {
        let reason = match cluster_of(backup).map(|theirs| cluster.compare(&theirs)) {
            Ok(ClusterMatch::Same) => {
                own += 1;
                if own > keep {
                    backup.delete()?;
                }
                continue;
            }
            Ok(ClusterMatch::Different) => "it belongs to another cluster".to_owned(),
            Ok(ClusterMatch::Unknown) => "it is from an earlier version or from other nodes".to_owned(),
            Err(error) => format!("{error:#}"),
        };
        skipped.push(format!("  {}: {reason}\n", backup.url()));
    }
    if !skipped.is_empty() {
        output::say(&format!(
            "Warning: --keep skipped {} not known to be this cluster's. Delete what you no longer need:\n{}",
            counted(skipped.len() as u64, "backup"),
            skipped.concat()
        ));
    }
    Ok(())
}

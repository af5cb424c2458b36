//! Decides whether a new backup may replace what is at its destination. After a disaster, that may be the only copy of the lost
//! cluster's sessions, and the same scheduled job now runs against an empty replacement.

use super::{
    archive::{NotABackup, Reader},
    backup::origin,
};
use crate::cli::output;
use anyhow::{Context, bail};
use sojourn_admin::api::{ClusterIdentity, ClusterMatch};
use std::io::Read;

/// A file or object that a backup is written to.
pub trait Target {
    /// Opens what the backup would replace, if anything.
    fn existing(&self) -> anyhow::Result<Option<Box<dyn Read>>>;

    /// Copies that to the same name plus `suffix`, and returns the new name.
    fn copy(&self, suffix: &str) -> anyhow::Result<String>;
}

/// Protects the backups of other clusters.
pub struct OverwriteGuard {
    /// The cluster that is being backed up.
    pub cluster: ClusterIdentity,
    /// Whether `--overwrite` was given.
    pub is_forced: bool,
}

impl OverwriteGuard {
    /// Fails if `target` is another cluster's backup. If it only may be, returns why that is unknown.
    pub fn check(&self, target: &impl Target) -> anyhow::Result<Option<String>> {
        if self.is_forced {
            return Ok(None);
        }
        let existing = target.existing().context(
            "cannot check for another cluster's backup (allow reading, or add --overwrite to skip the check)",
        )?;
        let head = match existing.map(Reader::new) {
            None => return Ok(None),
            Some(Ok((head, _))) => head,
            Some(Err(error)) if error.is::<NotABackup>() => return Ok(None),
            Some(Err(error)) => return Ok(Some(format!("{error:#}"))),
        };
        match self.cluster.compare(&head.cluster()) {
            ClusterMatch::Same => Ok(None),
            ClusterMatch::Unknown => Ok(Some("it is from an earlier version or from other nodes".to_owned())),
            ClusterMatch::Different => bail!(
                "it is a backup of another cluster{}, {}. Move it away or choose another name; to destroy it, add \
                 --overwrite",
                if head.world == self.cluster.world { " with the same `region.world`" } else { "" },
                origin(&head)
            ),
        }
    }

    /// Checks again just before `target` is replaced, and keeps a copy if in doubt. Refusing then would stop scheduled backups after
    /// an upgrade.
    pub fn before_replacing(&self, target: &impl Target) -> anyhow::Result<()> {
        let Some(reason) = self.check(target)? else { return Ok(()) };
        let doubt = format!("the previous backup may belong to another cluster ({reason})");
        let copy = target
            .copy(&format!(".{:08x}.kept", rand::random::<u32>()))
            .with_context(|| format!("{doubt} and cannot be copied; move it away, or add --overwrite"))?;
        output::say(&format!("Warning: {doubt}, so it was kept as {copy}. Delete it when you no longer need it.\n"));
        Ok(())
    }
}

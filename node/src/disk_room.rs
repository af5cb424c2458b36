//! The disk of the data directory, as metrics: alerts foresee when it will be full, and `sojourn doctor` says where to make room.

use prometheus::{IntGauge, IntGaugeVec, Opts, Registry};
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

const LOOK_EVERY: Duration = Duration::from_secs(3);

/// Registers the metrics, and keeps them up to date until the runtime ends.
///
/// # Errors
/// There are such metrics already.
pub fn measure(directory: PathBuf, registry: &Registry) -> anyhow::Result<()> {
    let all =
        IntGauge::new("disk_bytes", "Size of the disk that holds the data directory, excluding reserved blocks.")?;
    let free = IntGauge::new(
        "disk_free_bytes",
        "Free space available to the node on the disk that holds the data directory.",
    )?;
    let place =
        Opts::new("data_directory", "Always 1; the labels give the data directory and the mount point of its disk.");
    let place = IntGaugeVec::new(place, &["mounted_on", "path"])?;
    registry.register(Box::new(all.clone()))?;
    registry.register(Box::new(free.clone()))?;
    registry.register(Box::new(place.clone()))?;
    let path = fs::canonicalize(&directory).unwrap_or_else(|_| directory.clone());
    let [mounted_on, path] = [mount_point(&path), path.as_path()].map(|path| path.display().to_string());
    place.with_label_values(&[&mounted_on, &path]).set(1);
    tokio::spawn(async move {
        loop {
            // A directory that cannot be looked at is reported by those who use it.
            if let Ok(disk) = rustix::fs::statvfs(&directory) {
                // As `df` counts: some disks reserve a large part for the system.
                let used = disk.f_blocks.saturating_sub(disk.f_bfree);
                all.set(((used + disk.f_bavail) * disk.f_frsize).cast_signed());
                free.set((disk.f_bavail * disk.f_frsize).cast_signed());
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    });
    Ok(())
}

/// The highest directory above this one that is on the same disk.
fn mount_point(directory: &Path) -> &Path {
    let disk = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
    let own = disk(directory);
    directory.ancestors().take_while(|above| disk(above) == own).last().unwrap_or(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_mounted_above_its_directories() {
        assert_eq!(mount_point(Path::new("/proc/self/task")), Path::new("/proc"));
        assert_eq!(mount_point(Path::new("/")), Path::new("/"));
    }
}

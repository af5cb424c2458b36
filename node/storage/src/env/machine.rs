//! What the machine offers to this process: memory, open files, and what its file system promises.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{fs, path::Path};

/// The resident memory of this process in bytes; 0 where the system does not report it.
pub fn memory_bytes() -> u64 {
    // See proc(5): the second number counts resident pages.
    let pages = fs::read_to_string("/proc/self/statm").ok();
    let pages = pages.as_deref().and_then(|text| text.split(' ').nth(1)?.parse::<u64>().ok());
    pages.unwrap_or(0).saturating_mul(rustix::param::page_size() as u64)
}

/// The memory available to this process in bytes: the machine's, or the limit of its control group if that is lower.
pub fn machine_memory_bytes() -> u64 {
    // proc(5): "MemTotal:  16314492 kB".
    let machine = fs::read_to_string("/proc/meminfo").ok();
    let machine = machine.as_deref().and_then(|text| text.split_ascii_whitespace().nth(1)?.parse::<u64>().ok());
    let machine = machine.map_or(FALLBACK_MEMORY_BYTES, |kilobytes| kilobytes.saturating_mul(1024));
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    group_memory_bytes(&groups, Path::new("/sys/fs/cgroup")).map_or(machine, |bound| bound.min(machine))
}

/// The lowest memory limit of the control groups that this process is in. systemd's `MemoryMax=` is that of the service's
/// own group; the groups around it may have lower ones. `groups` is `/proc/self/cgroup`, see cgroups(7).
fn group_memory_bytes(groups: &str, mounted: &Path) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (root, files): (_, &[&str]) = match controllers {
            // Above `memory.high` the kernel throttles the process, which costs a node its leaderships.
            "" => (mounted.to_owned(), &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|one| one == "memory") => {
                (mounted.join("memory"), &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        // In a container the path may be that of the host, and only the root is there.
        let around = Path::new(group.trim_start_matches('/')).ancestors().map(|group| root.join(group));
        let around = around.flat_map(|group| files.iter().map(move |file| group.join(file)));
        // "max" does not parse, and the number that version 1 has for it exceeds the memory of any machine.
        around.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse::<u64>().ok()).min()
    });
    limits.min()
}

/// Assumed where the machine does not report its memory.
const FALLBACK_MEMORY_BYTES: u64 = 1 << 30;

/// Raises this process's limit of open files to the maximum it may have, because every connection needs one. Returns
/// the limit.
pub fn raise_open_files() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    let reached = if setrlimit(Resource::Nofile, raised).is_ok() { limit.maximum } else { limit.current };
    reached.unwrap_or(u64::MAX)
}

/// The name of the file system at `path` if it writes changed data to new places. Space that was filled with zeroes before
/// is not reserved there, so a full disk may fail a write that the log has accepted.
pub fn copies_on_write(path: &Path) -> Option<&'static str> {
    // The numbers are from the kernel's magic.h, and from the sources of ZFS and bcachefs.
    const MAGIC: [(i64, &str); 4] =
        [(0x9123_683e, "btrfs"), (0x2fc1_2fc1, "ZFS"), (0xca45_1a4e, "bcachefs"), (0x3434, "NILFS")];
    let found = rustix::fs::statfs(path).ok()?.f_type;
    MAGIC.into_iter().find(|(magic, _)| i128::from(*magic) == i128::from(found)).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_all_control_groups_counts() {
        let mounted = tempfile::tempdir().expect("a directory");
        let limit = |group: &str, file: &str, text: &str| {
            let directory = mounted.path().join(group);
            fs::create_dir_all(&directory).expect("created");
            fs::write(directory.join(file), text).expect("written");
        };
        let found = |groups| group_memory_bytes(groups, mounted.path());
        let service = "0::/system.slice/sojourn.service\n";
        assert_eq!(found(service), None);
        limit("system.slice/sojourn.service", "memory.max", "max\n");
        assert_eq!(found(service), None, "no limit");
        limit("system.slice/sojourn.service", "memory.max", "2147483648\n");
        assert_eq!(found(service), Some(2 << 30), "MemoryMax=2G");
        limit("system.slice", "memory.max", "1073741824\n");
        assert_eq!(found(service), Some(1 << 30), "of the slice");
        limit("system.slice/sojourn.service", "memory.high", "805306368\n");
        assert_eq!(found(service), Some(768 << 20), "MemoryHigh=768M");
        limit("", "memory.max", "536870912\n");
        assert_eq!(found("0::/docker/0123\n"), Some(512 << 20), "of a container, whose path is the host's");
        limit("memory/old", "memory.limit_in_bytes", "268435456\n");
        assert_eq!(found("9:cpu:/\n5:memory:/old\n"), Some(256 << 20), "version 1");
        assert_eq!(found("nonsense"), None);
    }
}

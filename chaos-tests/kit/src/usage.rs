//! What a process has used, read from `/proc`.

use std::{collections::BTreeMap, ffi::OsString, fmt::Display, fs, io, time::Duration};

/// CPU time and memory of a process, or of several together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// CPU time since its start, user and system.
    pub cpu: Duration,
    /// Memory that is resident now.
    pub resident_bytes: u64,
    /// The most memory that was ever resident.
    pub resident_bytes_peak: u64,
}

impl std::iter::Sum for Usage {
    fn sum<I: Iterator<Item = Self>>(usages: I) -> Self {
        usages.fold(Self::default(), |sum, usage| Self {
            cpu: sum.cpu + usage.cpu,
            resident_bytes: sum.resident_bytes + usage.resident_bytes,
            resident_bytes_peak: sum.resident_bytes_peak + usage.resident_bytes_peak,
        })
    }
}

/// What process `id` has used, see proc(5).
///
/// # Errors
/// There is no such process.
pub fn usage(id: u32) -> io::Result<Usage> {
    let status = fs::read_to_string(format!("/proc/{id}/status"))?;
    let [user, system] = cpu_times(id)?;
    let bytes = |name: &str| number(&status, name) * 1024;
    Ok(Usage { cpu: user + system, resident_bytes: bytes("VmRSS:"), resident_bytes_peak: bytes("VmHWM:") })
}

/// CPU time of process `id` since its start: its own, and that of the kernel for it. `PID/task/TID` names one thread. See
/// proc(5).
///
/// # Errors
/// There is no such process.
pub fn cpu_times(id: impl Display) -> io::Result<[Duration; 2]> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat"))?;
    // The name in the second field may hold anything, also blanks and brackets.
    let after_name = stat.rsplit_once(')').map(|(_, rest)| rest).ok_or_else(|| odd("stat"))?;
    let mut fields = after_name.split_ascii_whitespace().skip(11).map(str::parse::<u64>);
    let (Some(Ok(user)), Some(Ok(system))) = (fields.next(), fields.next()) else { return Err(odd("stat")) };
    let ticks_per_second = rustix::param::clock_ticks_per_second();
    Ok([user, system].map(|ticks| Duration::from_millis(ticks * 1000 / ticks_per_second)))
}

/// Voluntary context switches of each thread of process `id`: how often it has waited for something.
///
/// # Errors
/// There is no such process.
pub fn context_switches(id: u32) -> io::Result<BTreeMap<OsString, u64>> {
    let mut switches = BTreeMap::new();
    for thread in fs::read_dir(format!("/proc/{id}/task"))? {
        let thread = thread?;
        // It may have ended since it was listed.
        if let Ok(status) = fs::read_to_string(thread.path().join("status")) {
            switches.insert(thread.file_name(), number(&status, "voluntary_ctxt_switches:"));
        }
    }
    Ok(switches)
}

/// The number behind a name in a `status` file; 0 if it is not there.
fn number(status: &str, name: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|rest| rest.split_ascii_whitespace().next()?.parse().ok()).unwrap_or_default()
}

/// From now on the peak of process `id` is the most that it has from now on, see proc(5) on `clear_refs`.
///
/// # Errors
/// There is no such process, or it is not ours.
pub fn forget_peak(id: u32) -> io::Result<()> {
    fs::write(format!("/proc/{id}/clear_refs"), "5")
}

fn odd(file: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("/proc/*/{file} reads other than proc(5) says"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_something() {
        let usage = usage(std::process::id()).expect("it runs");
        assert!(usage.resident_bytes > 1 << 20 && usage.resident_bytes_peak >= usage.resident_bytes);
    }

    #[test]
    fn a_thread_that_sleeps_is_switched() {
        std::thread::sleep(Duration::from_millis(1));
        let switches = context_switches(std::process::id()).expect("it runs");
        assert!(switches.values().any(|switches| *switches > 0), "{switches:?}");
    }

    #[test]
    fn a_peak_that_was_forgotten_is_gone() {
        const BYTES: usize = 256 << 20;
        let own = std::process::id();
        // On a stack, because the allocator keeps for a while what it is given back.
        let fill = || _ = std::hint::black_box(&mut [1_u8; BYTES]);
        std::thread::Builder::new().stack_size(4 * BYTES).spawn(fill).expect("a thread").join().expect("no panic");
        let peak = || usage(own).expect("it runs").resident_bytes_peak;
        let before = peak();
        forget_peak(own).expect("it is ours");
        assert!(peak() + BYTES as u64 / 2 < before, "{} of {before}", peak());
    }
}

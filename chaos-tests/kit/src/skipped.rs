//! Tests that this machine cannot run. They count as passed, so they are also listed in a file, from which the last test program of a
//! `cargo test` prints a total.

use crate::programs::profile_directory;
use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    fs::{self, OpenOptions},
    io::{self, Write, stderr},
    os::unix::process::parent_id,
    path::PathBuf,
    thread,
};

const REMEDY: &str = "To run them, install their servers with `sudo .ci/install`, build the released programs with
`chaos-tests/build-released.sh target/released`, and set SOJOURN_RELEASED=target/released. See docs/internals/testing.md.";

const IGNORED: &str = "Tests shown as ignored are long or need more programs: `sudo .ci/full tests` runs them.";

/// Says why this machine cannot run the calling test, or a part of it.
///
/// # Panics
/// Under CI, whose machine has to.
pub fn skip(why: &str) {
    assert!(env::var_os("CI").is_none(), "{why}");
    let _unread = writeln!(stderr(), "skipped: {why}");
    let test = thread::current().name().unwrap_or_default().to_owned();
    // One write, because tests run concurrently.
    let line = format!("{} {test}\t{}\n", std::process::id(), why.trim().replace('\n', " "));
    let append = |path| OpenOptions::new().create(true).append(true).open(path)?.write_all(line.as_bytes());
    if let Err(error) = list_path().and_then(append) {
        let _unread = writeln!(stderr(), "the total of skipped tests will lack this one: {error}");
    }
}

/// How many tests this `cargo test` has skipped, why, and how to run them. Deletes their list.
///
/// # Errors
/// The list cannot be read or deleted.
pub fn take_summary() -> io::Result<String> {
    let path = list_path()?;
    if !path.exists() {
        return Ok(summarize(""));
    }
    let list = fs::read_to_string(&path)?;
    fs::remove_file(path)?;
    Ok(summarize(&list))
}

/// The test programs of a run share their profile and their parent. Its start time tells it from an earlier process with its id.
fn list_path() -> io::Result<PathBuf> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", parent_id())).unwrap_or_default();
    // Field 22 of proc_pid_stat(5), which is the 20th after the command's name.
    let started = stat.rsplit(')').next().and_then(|fields| fields.split_whitespace().nth(19)).unwrap_or_default();
    Ok(profile_directory(&env::current_exe()?).join(format!("skipped-{}-{started}.txt", parent_id())))
}

fn summarize(list: &str) -> String {
    let mut by_reason = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (test, why) in list.lines().filter_map(|line| line.split_once('\t')) {
        by_reason.entry(why).or_default().insert(test);
    }
    let total = BTreeSet::from_iter(by_reason.values().flatten()).len();
    if total == 0 {
        return format!("Skipped tests: 0.\n{IGNORED}");
    }
    let reasons = String::from_iter(by_reason.iter().map(|(why, tests)| format!("{:5}  {why}\n", tests.len())));
    format!("Skipped tests: {total}. They were counted as passed.\n{reasons}{REMEDY}\n{IGNORED}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_counts_once_however_much_it_lacks() {
        let summary = summarize("7 a\tno node\n7 a\tno npm\n7 a\tno npm\n8 a\tno node\n");
        let expected = "Skipped tests: 2. They were counted as passed.\n    2  no node\n    1  no npm\nTo run them";
        assert!(summary.starts_with(expected), "{summary}");
        assert!(summarize("").starts_with("Skipped tests: 0.\n"));
    }
}

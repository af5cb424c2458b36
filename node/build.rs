//! Finds the commit for `sojourn --version`: from `SOJOURN_COMMIT`, or else from git. Without either, there is none.

use std::{env, path::Path, process::Command};

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

fn checked_out_commit() -> Option<String> {
    // An unpacked source archive may lie inside an unrelated repository.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["symbolic-ref", "HEAD"]);
    // A packed branch has no file, but the log of HEAD grows with each commit.
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // Cargo would rerun this script in every build for a missing file.
        if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn main() {
    println!("cargo::rerun-if-env-changed=SOJOURN_COMMIT");
    let commit = env::var("SOJOURN_COMMIT").ok().or_else(checked_out_commit).filter(|commit| !commit.is_empty());
    let suffix = commit.map(|commit| format!(" ({commit:.7})")).unwrap_or_default();
    println!("cargo::rustc-env=BUILD_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
}

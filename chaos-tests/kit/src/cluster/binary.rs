//! Finds the `sojourn` that is run, and never a stale one unnoticed.

use super::profile_directory;
use crate::{build, cargo, workspace};
use anyhow::{Context, ensure};
use std::{
    env, fs,
    io::{Write, stderr},
    path::{Path, PathBuf},
    sync::Once,
};

/// The profile of a program that lies where cargo puts it. Published figures are of `dist`.
pub fn profile_of(program: &Path) -> Option<&'static str> {
    ["debug", "release", "dist"].into_iter().find(|profile| profile_directory(program).ends_with(profile))
}

/// The `sojourn` binary: the one that `SOJOURN_BIN` names, or the workspace's own in the
/// profile of this process, built now if need be.
///
/// # Errors
/// A missing `SOJOURN_BIN`, or sources that do not build.
pub fn sojourn_binary() -> anyhow::Result<PathBuf> {
    let changed = |file: &PathBuf| fs::metadata(file).and_then(|file| file.modified()).ok();
    let sources = [files_below(&workspace().join("node"))?, files_below(&workspace().join("proto"))?].concat();
    let tests = workspace().join("node/tests");
    let newest = sources.iter().filter(|source| !source.starts_with(&tests)).filter_map(changed).max();
    let is_fresh = |binary: &PathBuf| changed(binary) >= newest;
    if let Some(given) = env::var_os("SOJOURN_BIN").map(PathBuf::from) {
        ensure!(given.is_file(), "SOJOURN_BIN={} does not exist", given.display());
        if !is_fresh(&given) {
            static WARNED: Once = Once::new();
            WARNED.call_once(|| {
                drop(writeln!(stderr(), "warning: SOJOURN_BIN={} is older than the sources", given.display()))
            });
        }
        return Ok(given);
    }
    let target = env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from);
    let own = env::current_exe().ok().and_then(|program| profile_of(&program));
    let profile = own.unwrap_or(if cfg!(debug_assertions) { "debug" } else { "release" });
    let binary = target.join(profile).join("sojourn");
    if !is_fresh(&binary) {
        // It may take minutes, and whoever waits should know for what.
        let _unread = writeln!(stderr(), "`sojourn` is older than its sources: it is built first");
        // The whole workspace is named so that dependencies keep the features, and so the builds, that tests have.
        let flags = ["--quiet", "--workspace", "--profile", if profile == "debug" { "dev" } else { profile }];
        build("sojourn", cargo().arg("build").args(flags))?;
    }
    Ok(binary)
}

/// All files of a directory and of those in it.
pub(super) fn files_below(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| format!("cannot read {}", directory.display()))? {
        let path = entry?.path();
        files.extend(if path.is_dir() { files_below(&path)? } else { vec![path] });
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_finds_the_programs_of_its_profile() {
        let own = env::current_exe().unwrap();
        assert!(profile_directory(&own).join(".cargo-lock").exists(), "cargo has put {own:?} elsewhere");
        assert_eq!(profile_of(Path::new("target/dist/sojourn")), Some("dist"));
    }
}

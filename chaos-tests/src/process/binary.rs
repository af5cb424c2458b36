//! Finds the `sojourn` that is run, and never a stale one.

use super::workspace;
use anyhow::{Context, bail};
use std::{
    env, fs,
    io::{Write, stderr},
    path::{Path, PathBuf},
    process::Command,
    time::SystemTime,
};

/// How a binary was built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Quickly.
    Debug,
    /// For speed, and quickly all the same: what people run who build from source.
    Release,
    /// For speed alone: what packages hold, and what published figures are of.
    Dist,
}

impl Profile {
    /// The profile of this process.
    pub fn own() -> Self {
        let own = env::current_exe().ok().map(|program| Self::of(&program));
        own.flatten().unwrap_or(if cfg!(debug_assertions) { Self::Debug } else { Self::Release })
    }

    /// The profile of a program that lies where cargo puts it; tests lie a folder further down.
    pub fn of(program: &Path) -> Option<Self> {
        let above = program.ancestors().skip(1).take(2).filter_map(Path::file_name);
        above.filter_map(|name| Self::ALL.into_iter().find(|profile| name == profile.name())).next()
    }

    const ALL: [Self; 3] = [Self::Debug, Self::Release, Self::Dist];

    /// Its name, and that of its folder.
    pub fn name(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Release => "release",
            Self::Dist => "dist",
        }
    }
}

/// The `sojourn` binary, at least as new as its sources: the one that `SOJOURN_BIN` names, or the workspace's own, built
/// now if need be.
///
/// # Errors
/// A stale `SOJOURN_BIN`, or sources that do not build.
pub fn sojourn_binary(profile: Profile) -> anyhow::Result<PathBuf> {
    let changed = sources_changed()?;
    if let Some(given) = env::var_os("SOJOURN_BIN") {
        let given = PathBuf::from(given);
        if built(&given).is_none_or(|built| built < changed) {
            bail!("SOJOURN_BIN={} is missing or older than the sources: build it again", given.display());
        }
        return Ok(given);
    }
    let target = env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from);
    let binary = target.join(profile.name()).join("sojourn");
    if built(&binary).is_none_or(|built| built < changed) {
        build(profile)?;
    }
    Ok(binary)
}

fn build(profile: Profile) -> anyhow::Result<()> {
    // It may take minutes, and whoever waits should know for what.
    let _unread = writeln!(stderr(), "`sojourn` is older than its sources: it is built first");
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    // The whole workspace is named so that dependencies keep the features, and so the builds, that tests have.
    command.current_dir(workspace()).args(["build", "--quiet", "--workspace", "--bin", "sojourn"]);
    match profile {
        Profile::Debug => {}
        Profile::Release | Profile::Dist => drop(command.args(["--profile", profile.name()])),
    }
    let status = command.status().context("cannot run cargo")?;
    if !status.success() {
        bail!("`sojourn` does not build ({status})");
    }
    Ok(())
}

fn built(binary: &Path) -> Option<SystemTime> {
    fs::metadata(binary).and_then(|metadata| metadata.modified()).ok()
}

/// When a source of the binary changed last.
fn sources_changed() -> anyhow::Result<SystemTime> {
    let mut newest = SystemTime::UNIX_EPOCH;
    let mut ahead = vec![workspace().join("node"), workspace().join("proto")];
    while let Some(directory) = ahead.pop() {
        for entry in fs::read_dir(&directory).with_context(|| format!("cannot read {}", directory.display()))? {
            let path = entry?.path();
            if path.is_dir() {
                ahead.push(path);
            } else {
                newest = newest.max(fs::metadata(&path)?.modified()?);
            }
        }
    }
    Ok(newest)
}

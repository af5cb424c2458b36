//! Programs of released builds, from the directory that `SOJOURN_RELEASED` names. `chaos-tests/build-released.sh` builds them.

use anyhow::Context;
use std::{
    env,
    fs::{self, File},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// The commit of the first release.
pub const FIRST: &str = "bc39559";

/// The commit of the second release.
pub const SECOND: &str = "6f0fccf";

/// The commit of the third release.
pub const THIRD: &str = "c9dcabc";

/// The commit of the fourth release.
pub const FOURTH: &str = "6ed93b8";

/// The commit of the fifth release, 0.5.0.
pub const FIFTH: &str = "e70ee7f";

/// The commit of the sixth release, 0.6.0.
pub const SIXTH: &str = "8cf9988";

const VARIABLE: &str = "SOJOURN_RELEASED";

const NOT_CONFIGURED: &str =
    "SOJOURN_RELEASED is not set: run `chaos-tests/build-released.sh DIRECTORY`, then set it to that directory";

/// Whether `SOJOURN_RELEASED` is set.
pub fn are_configured() -> bool {
    env::var_os(VARIABLE).is_some()
}

/// As [`are_configured`], for a test that is [skipped](crate::skip) otherwise.
pub fn are_available() -> bool {
    if !are_configured() {
        crate::skip(NOT_CONFIGURED);
    }
    are_configured()
}

/// The path of a program such as `sojourn-c9dcabc`. One that is compressed (`.zst`) is unpacked into `scratch`.
///
/// # Errors
/// `SOJOURN_RELEASED` is not set, its directory lacks the program, or `scratch` is not writable.
pub fn program(name: &str, scratch: &Path) -> anyhow::Result<PathBuf> {
    // Cargo starts each test in the directory of its package, so a relative path counts from the workspace.
    let directory = crate::workspace().join(env::var_os(VARIABLE).context(NOT_CONFIGURED)?);
    if directory.join(name).is_file() {
        return Ok(directory.join(name));
    }
    let packed = File::open(directory.join(format!("{name}.zst"))).with_context(|| {
        let directory = directory.display();
        format!("{directory} has neither {name} nor {name}.zst: run `chaos-tests/build-released.sh {directory} {name}`")
    })?;
    let program = scratch.join(name);
    zstd::stream::copy_decode(packed, File::create(&program)?)?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    Ok(program)
}

/// The `sojourn` program of the release with this commit.
///
/// # Errors
/// See [`program`].
pub fn sojourn(commit: &str, scratch: &Path) -> anyhow::Result<PathBuf> {
    program(&format!("sojourn-{commit}"), scratch)
}

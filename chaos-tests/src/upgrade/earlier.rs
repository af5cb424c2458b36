//! The binaries of earlier releases.

use crate::process::workspace;
use anyhow::Context;
use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// The commit of the first release.
pub const FIRST_RELEASE: &str = "bc39559";

/// That of the second one.
pub const SECOND_RELEASE: &str = "6f0fccf";

/// Unpacks the binary of a release into a directory.
///
/// # Errors
/// It is missing, or the disk is full.
pub fn unpack(release: &str, directory: &Path) -> anyhow::Result<PathBuf> {
    let packed = workspace().join(format!("node/tests/released/sojourn-{release}.zst"));
    let program = directory.join(format!("sojourn-{release}"));
    let packed = File::open(&packed).with_context(|| format!("cannot read {}", packed.display()))?;
    zstd::stream::copy_decode(packed, File::create(&program)?)?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    Ok(program)
}

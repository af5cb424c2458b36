//! Where a backup is: in a file, or at an `s3://` URL.

#[cfg(feature = "s3")]
use super::s3::Place;
use super::{
    overwrite::{OverwriteGuard, Target},
    private_file::PrivateFile,
};
use anyhow::{Context, ensure};
use sojourn_admin::api::ClusterIdentity;
use std::{
    fs::{self, File},
    io::{BufReader, ErrorKind, Read, Write},
    path::{Path, PathBuf},
};

/// A backup that is being written.
pub trait Destination: Write {
    /// Completes it, and returns its name and length.
    fn finish(self: Box<Self>) -> anyhow::Result<(String, u64)>;
}

impl Target for PrivateFile {
    fn existing(&self) -> anyhow::Result<Option<Box<dyn Read>>> {
        match self.replaces().map(File::open) {
            Some(Ok(file)) => Ok(Some(Box::new(file))),
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(None),
        }
    }

    fn copy(&self, suffix: &str) -> anyhow::Result<String> {
        let path = self.replaces().context("it is not a regular file")?;
        let mut copy = path.as_os_str().to_owned();
        copy.push(suffix);
        // Some network file systems have no hard links.
        fs::hard_link(path, &copy).or_else(|_| fs::copy(path, &copy).and_then(|_| File::open(&copy)?.sync_all()))?;
        Ok(copy.to_string_lossy().into_owned())
    }
}

struct InFile(PrivateFile, PathBuf, OverwriteGuard);

impl Write for InFile {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.0.flush()
    }
}

impl Destination for InFile {
    fn finish(self: Box<Self>) -> anyhow::Result<(String, u64)> {
        let Self(file, path, guard) = *self;
        guard.before_replacing(&file).with_context(|| format!("cannot write {}", path.display()))?;
        Ok((path.display().to_string(), file.finish()?))
    }
}

/// What follows `s3://`, if this is such a URL.
fn in_s3(location: &Path) -> anyhow::Result<Option<&str>> {
    let url = location.to_str().and_then(|text| text.split_once("://")).filter(|(scheme, _)| !scheme.contains('/'));
    let Some((scheme, rest)) = url else { return Ok(None) };
    ensure!(
        scheme.eq_ignore_ascii_case("s3"),
        "the URL scheme {scheme}:// is not supported: use a file path, or s3:// with AWS_ENDPOINT_URL set to the \
         provider's S3-compatible endpoint"
    );
    Ok(Some(rest))
}

/// Opens a backup.
pub fn open(location: &Path) -> anyhow::Result<Box<dyn Read>> {
    let opened = match in_s3(location)? {
        Some(url) => Place::new(url).and_then(Place::open),
        None => File::open(location).map(|file| Box::new(BufReader::new(file)) as Box<dyn Read>).map_err(Into::into),
    };
    opened.with_context(|| format!("cannot read {}", location.display()))
}

/// The backups that a location stands for: itself, or for an S3 prefix the newest one of each area and cluster, back to
/// that of `wanted`.
pub fn newest(location: &Path, wanted: Option<&ClusterIdentity>) -> anyhow::Result<Vec<PathBuf>> {
    let Some(url) = in_s3(location)? else { return Ok(vec![location.to_owned()]) };
    let newest = Place::new(url).and_then(|place| place.newest(wanted));
    Ok(newest.with_context(|| format!("cannot read {}", location.display()))?.into_iter().map(PathBuf::from).collect())
}

/// Begins a backup. `label`, `at_ms` and `keep` concern those under an S3 prefix.
pub(super) fn create(
    location: &Path,
    label: &str,
    at_ms: u64,
    keep: Option<usize>,
    guard: OverwriteGuard,
) -> anyhow::Result<Box<dyn Destination>> {
    let Some(url) = in_s3(location)? else {
        ensure!(keep.is_none(), "--keep needs an S3 prefix, such as s3://BUCKET/sojourn/");
        let file = PrivateFile::create(location)?;
        guard.check(&file).with_context(|| format!("cannot write {}", location.display()))?;
        return Ok(Box::new(InFile(file, location.to_owned(), guard)));
    };
    let created = Place::new(url).and_then(|place| place.create(label, at_ms, keep, guard));
    created.with_context(|| format!("cannot write {}", location.display()))
}

#[cfg(not(feature = "s3"))]
enum Place {}

#[cfg(not(feature = "s3"))]
impl Place {
    fn new(_: &str) -> anyhow::Result<Self> {
        anyhow::bail!("this build has no S3 support: build it with the feature `s3`")
    }

    fn open(self) -> anyhow::Result<Box<dyn Read>> {
        match self {}
    }

    fn newest(&self, _: Option<&ClusterIdentity>) -> anyhow::Result<Vec<String>> {
        match *self {}
    }

    fn create(self, _: &str, _: u64, _: Option<usize>, _: OverwriteGuard) -> anyhow::Result<Box<dyn Destination>> {
        match self {}
    }
}

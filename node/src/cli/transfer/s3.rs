//! Backups in S3-compatible storage, configured by the usual `AWS_*` variables.
//!
//! Backups are read and written through blocking interfaces, so the requests run on a runtime of their own.

use super::{
    location::Destination,
    overwrite::{OverwriteGuard, Target},
    series,
};
use anyhow::{Context, anyhow, bail, ensure};
use bytes::{Buf, Bytes};
use chrono::{DateTime, NaiveDateTime};
use object_store::{
    MultipartUpload, ObjectStore, ObjectStoreExt, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum},
    path::Path,
};
use sojourn_admin::api::ClusterIdentity;
use std::{
    collections::BTreeMap,
    io::{self, Read, Write},
    ops::Range,
    sync::{LazyLock, Once},
    time::Duration,
};
use tokio::runtime::{Builder, Runtime};

/// The size of uploaded parts and of the largest download. S3 takes 10 000 parts, which makes 156 GiB.
const PART_BYTES: usize = 16 << 20;

/// The first download, which is often all that is needed: the head of a backup.
const FIRST_READ_BYTES: u64 = 64 << 10;

/// How long a failing request is repeated, and how long one may take. The first includes the time of the attempts, so it has to be
/// longer. Quick failures end after the ten retries that the client allows.
const RETRY_FOR: Duration = Duration::from_secs(6 * 60);
const REQUEST_TIMEOUT: &str = "5m";

const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
const EXTENSION: &str = ".sojourn";

const CHECK: &str = "check the bucket, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL";

fn wait<T: Send>(request: impl Future<Output = object_store::Result<T>> + Send) -> io::Result<T> {
    static RUNTIME: LazyLock<io::Result<Runtime>> =
        LazyLock::new(|| Builder::new_current_thread().enable_all().build());
    let runtime = RUNTIME.as_ref().map_err(|error| io::Error::other(error.to_string()))?;
    let answer = std::thread::scope(|scope| scope.spawn(|| runtime.block_on(request)).join());
    // The error's text has all its causes already.
    answer
        .map_err(|_| io::Error::other("the S3 client panicked"))?
        .map_err(|error| io::Error::other(format!("{error}; {CHECK}")))
}

/// The settings in the `AWS_*` variables. Secrets made from files often end in a newline, and the client panics on what an HTTP
/// header cannot carry.
fn configured(variables: impl IntoIterator<Item = (String, String)>) -> anyhow::Result<AmazonS3Builder> {
    let mut builder = AmazonS3Builder::new();
    for (name, value) in variables.into_iter().filter(|(name, _)| name.starts_with("AWS_")) {
        let (Ok(key), value) = (name.to_ascii_lowercase().parse(), value.trim()) else { continue };
        // The HTTP client's own settings include a certificate with several lines.
        let is_valid = matches!(key, AmazonS3ConfigKey::Client(_)) || !value.contains(char::is_control);
        ensure!(is_valid, "{name} contains a line break or another control character: remove it");
        builder = builder.with_config(key, value);
    }
    Ok(builder)
}

/// An object, or a prefix under which backups get names by themselves.
#[derive(Clone)]
pub struct Place {
    store: AmazonS3,
    builder: AmazonS3Builder,
    bucket: String,
    path: Path,
    is_prefix: bool,
}

impl Place {
    /// The place of `BUCKET/KEY`. It is a prefix if it ends with a slash or has no key.
    pub fn new(bucket_and_key: &str) -> anyhow::Result<Self> {
        let variables =
            std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Self::with(configured(variables)?, bucket_and_key)
    }

    fn with(builder: AmazonS3Builder, bucket_and_key: &str) -> anyhow::Result<Self> {
        let (bucket, key) = bucket_and_key.split_once('/').unwrap_or((bucket_and_key, ""));
        ensure!(!bucket.is_empty(), "the URL has no bucket: use s3://BUCKET/PREFIX/");
        let _installed_already = sojourn_consensus::certificates::crypto_provider().install_default();
        let mut builder = builder
            // Not every provider has it, and objects are deleted one at a time anyway.
            .with_disable_bulk_delete(true)
            .with_bucket_name(bucket)
            .with_retry(RetryConfig { retry_timeout: RETRY_FOR, ..RetryConfig::default() })
            .with_config(AmazonS3ConfigKey::Client(object_store::ClientConfigKey::Timeout), REQUEST_TIMEOUT);
        let endpoints =
            [AmazonS3ConfigKey::Endpoint, AmazonS3ConfigKey::S3Endpoint].map(|key| builder.get_config_value(&key));
        for endpoint in endpoints.into_iter().flatten() {
            ensure!(endpoint.contains("://"), "AWS_ENDPOINT_URL is {endpoint}; begin it with https:// or http://");
            if endpoint.starts_with("http://") {
                builder = builder.with_allow_http(true);
            }
        }
        let (store, path) = (builder.clone().build().map_err(|error| anyhow!("{error}; {CHECK}"))?, Path::parse(key)?);
        Ok(Self { store, builder, bucket: bucket.to_owned(), path, is_prefix: key.is_empty() || key.ends_with('/') })
    }

    fn object(&self, path: Path) -> Self {
        Self { path, is_prefix: false, ..self.clone() }
    }

    /// The URL of the object.
    pub fn url(&self) -> String {
        format!("s3://{}/{}", self.bucket, self.path)
    }

    /// The label in the object's name, if [`Self::create`] has named it.
    pub fn label(&self) -> Option<&str> {
        self.path.filename().and_then(label_of)
    }

    /// The backups directly under the prefix that were named by [`Self::create`], by label, the oldest first.
    pub fn backups(&self) -> io::Result<BTreeMap<String, Vec<Self>>> {
        let mut backups = BTreeMap::<String, Vec<Self>>::new();
        for object in wait(self.store.list_with_delimiter(Some(&self.path)))?.objects {
            let backup = self.object(object.location);
            if let Some(label) = backup.label().map(str::to_owned) {
                backups.entry(label).or_default().push(backup);
            }
        }
        backups.values_mut().for_each(|backups| backups.sort_by_cached_key(Self::url));
        Ok(backups)
    }

    /// The URL of the object; for a prefix, see [`series::newest`].
    pub fn newest(&self, wanted: Option<&ClusterIdentity>) -> anyhow::Result<Vec<String>> {
        if self.is_prefix { series::newest(self, wanted) } else { Ok(vec![self.url()]) }
    }

    /// Reads the object.
    pub fn open(self) -> anyhow::Result<Box<dyn Read>> {
        if self.is_prefix {
            let newest = self.newest(None)?.join(", ");
            bail!("it is a prefix; name one backup. The newest of each cluster and area: {newest}");
        }
        Ok(self.download(wait(self.store.head(&self.path))?.size))
    }

    fn download(&self, size: u64) -> Box<dyn Read> {
        Box::new(Download { place: self.clone(), left: 0..size, buffer: Bytes::new() })
    }

    /// Deletes the object.
    pub fn delete(&self) -> io::Result<()> {
        wait(self.store.delete(&self.path))
    }

    /// Begins a backup. Under a prefix it is named after `label` and the time, and only the cluster's newest `keep` with that label stay.
    pub fn create(
        self,
        label: &str,
        at_ms: u64,
        keep: Option<usize>,
        guard: OverwriteGuard,
    ) -> anyhow::Result<Box<dyn Destination>> {
        ensure!(self.is_prefix || keep.is_none(), "--keep needs a prefix: end the URL with a slash");
        let time = DateTime::from_timestamp_millis(at_ms.cast_signed()).context("the node's clock is wrong")?;
        let name = format!("{label}-{}{EXTENSION}", time.format(TIME_FORMAT));
        let object = if self.is_prefix { self.object(self.path.clone().join(name)) } else { self.clone() };
        let parts = Some(wait(self.store.put_multipart(&object.path))?);
        let upload = Upload { place: self, object, parts, buffer: Vec::new(), bytes: 0, keep, guard };
        upload.guard.check(&upload)?;
        Ok(Box::new(upload))
    }
}

/// The label in a name that [`Place::create`] has made.
fn label_of(name: &str) -> Option<&str> {
    let (label, time) = name.strip_suffix(EXTENSION)?.rsplit_once('-')?;
    NaiveDateTime::parse_from_str(time, TIME_FORMAT).is_ok().then_some(label)
}

struct Download {
    place: Place,
    left: Range<u64>,
    buffer: Bytes,
}

impl Read for Download {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.buffer.is_empty() && !self.left.is_empty() {
            let Range { start, end } = self.left;
            let until = end.min(start + (4 * start).clamp(FIRST_READ_BYTES, PART_BYTES as u64));
            self.buffer = wait(self.place.store.get_range(&self.place.path, start..until))?;
            self.left.start = until;
        }
        (&mut self.buffer).reader().read(into)
    }
}

/// The object appears only when this is finished.
struct Upload {
    place: Place,
    object: Place,
    guard: OverwriteGuard,
    /// `None` once it is complete.
    parts: Option<Box<dyn MultipartUpload>>,
    buffer: Vec<u8>,
    bytes: u64,
    keep: Option<usize>,
}

impl Upload {
    fn send_part(&mut self) -> io::Result<()> {
        let part = Bytes::from(std::mem::take(&mut self.buffer));
        match self.put_part(part.clone()) {
            // A bucket with Object Lock requires checksums. They are not the default, because some providers reject them.
            Err(error) if self.bytes == part.len() as u64 && asks_for_checksum(&error) => {
                let store = self.object.builder.clone().with_checksum_algorithm(Checksum::SHA256).build()?;
                let parts = wait(store.put_multipart(&self.object.path))?;
                let _aborted = self.parts.replace(parts).map(|mut rejected| wait(rejected.abort()));
                self.put_part(part)
            }
            result => result,
        }
    }

    fn put_part(&mut self, part: Bytes) -> io::Result<()> {
        self.parts.as_mut().map_or(Ok(()), |parts| wait(async { parts.put_part(part.into()).await }))
    }
}

fn asks_for_checksum(error: &io::Error) -> bool {
    let text = error.to_string().to_ascii_lowercase();
    ["content-md5", "checksum", "object lock"].iter().any(|word| text.contains(word))
}

impl Target for Upload {
    fn existing(&self) -> anyhow::Result<Option<Box<dyn Read>>> {
        let (object, is_generated) = (&self.object, self.place.is_prefix);
        let size = wait(async {
            match object.store.head(&object.path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                // Jobs with write-only credentials have to keep working. A name that contains the current second needs no check.
                Err(object_store::Error::PermissionDenied { .. }) => {
                    if !is_generated {
                        warn_unchecked(object);
                    }
                    Ok(None)
                }
                found => found.map(|found| Some(found.size)),
            }
        })?;
        Ok(size.map(|size| object.download(size)))
    }

    fn copy(&self, suffix: &str) -> anyhow::Result<String> {
        let copy = self.object.object(Path::parse(format!("{}{suffix}", self.object.path))?);
        wait(copy.store.copy(&self.object.path, &copy.path))?;
        Ok(copy.url())
    }
}

fn warn_unchecked(object: &Place) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        crate::cli::output::say(&format!(
            "Warning: these credentials cannot read {}, so it is replaced even if it is another cluster's backup. Allow \
             reading, or back up to a prefix.\n",
            object.url()
        ));
    });
}

impl Write for Upload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Some servers require that all parts but the last have the same size.
        if self.buffer.len() == PART_BYTES {
            self.send_part()?;
        }
        let taken = bytes.len().min(PART_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        self.bytes += taken as u64;
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Destination for Upload {
    fn finish(mut self: Box<Self>) -> anyhow::Result<(String, u64)> {
        let url = self.object.url();
        self.guard.before_replacing(&*self).with_context(|| format!("cannot write {url}"))?;
        let completed =
            self.send_part().and_then(|()| self.parts.as_mut().map(|parts| wait(parts.complete())).transpose());
        completed.with_context(|| format!("cannot write {url}"))?;
        self.parts = None;
        if let Some(keep) = self.keep {
            series::prune(&self.place, &self.object, &self.guard.cluster, keep)
                .with_context(|| format!("{url} is complete, but older backups could not be deleted"))?;
        }
        Ok((url, self.bytes))
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // The parts of an abandoned upload would be stored and charged for.
        let _aborted = self.parts.as_mut().map(|parts| wait(parts.abort()));
    }
}

#[cfg(test)]
mod tests;

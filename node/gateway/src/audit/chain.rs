//! The files of the audit log. Each line holds the hash of the one before, and each file is named after its first line.
//!
//! Only the end of the newest file is ever changed: lines are added there, and what a crash left of a line is cut off.

use super::line::{Draft, Entry, Line, Link, Target};
use crate::notation::escape;
use serde::Deserialize;
use sojourn_storage::env::{Disk, DiskFile, Env};
use std::{
    io,
    path::{Path, PathBuf},
};

/// The log says that it has cut off what was left of a line.
pub const MEND: &str = "audit.mend";

/// The log says that it removes its oldest lines.
pub const REMOVE: &str = "audit.remove";

/// In the target of [`REMOVE`]: the last line that is removed.
pub const THROUGH: &str = "through";

/// How many files share the log's size.
const FILES: u64 = 16;

/// How much of a file is searched for its last whole line, in bytes. More than is written at once.
const TAIL_BYTES: u64 = 2 << 20;

/// The size of the log, unless it is told another one.
pub const BYTES_MAX: u64 = 256 << 20;

/// Where the log of a node is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditOptions {
    /// The directory, which nothing else uses.
    pub directory: PathBuf,
    /// The node's name.
    pub node: String,
    /// The size from which on the oldest lines are removed, in bytes.
    pub bytes_max: u64,
}

impl AuditOptions {
    /// Options with the default size.
    pub fn new(directory: PathBuf, node: String) -> Self {
        Self { directory, node, bytes_max: BYTES_MAX }
    }
}

/// The files of the log by the number of their first line, oldest first.
pub fn files(disk: &dyn Disk, directory: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let number = |name: &str| name.strip_prefix("audit-")?.strip_suffix(".jsonl")?.parse().ok();
    let names = disk.list(directory)?;
    let mut files: Vec<(u64, PathBuf)> =
        names.iter().filter_map(|name| Some((number(name)?, directory.join(name)))).collect();
    files.sort_unstable();
    Ok(files)
}

/// The end of the log, where lines are added.
pub struct Chain {
    env: Env,
    options: AuditOptions,
    file: Box<dyn DiskFile>,
    path: PathBuf,
    /// How long the file is without lines that could not be written completely.
    bytes: u64,
    end: Link,
    /// What the log has to say of itself before anything else.
    own: Vec<Entry>,
    /// Files that are removed once the log says so.
    outdated: Vec<PathBuf>,
}

impl Chain {
    /// Opens the log, and creates it if there is none.
    ///
    /// # Errors
    /// The error of the file system, or `InvalidData` if the newest file ends with something else than lines.
    pub fn open(env: &Env, options: &AuditOptions) -> io::Result<Self> {
        env.disk.create_directory(&options.directory)?;
        let files = files(&*env.disk, &options.directory)?;
        let (mut own, mut newest, mut end) = (Vec::new(), None, None);
        // After a crash there may be no whole line in the newest file.
        for (_, path) in files.into_iter().rev() {
            let file = env.disk.open(&path, false)?;
            let tail = tail(&*file, &path)?;
            if !tail.torn.is_empty() {
                file.set_length(tail.bytes)?;
                own.push(mended(&path, &tail.torn));
            }
            end = tail.end;
            newest = newest.or(Some((file, path, tail.bytes)));
            if end.is_some() {
                break;
            }
        }
        let end = end.unwrap_or_else(Link::start);
        let (file, path, bytes) = match newest {
            Some(newest) => newest,
            None => create(&*env.disk, &options.directory, end.number + 1)?,
        };
        let (env, options) = (env.clone(), options.clone());
        Ok(Self { env, options, file, path, bytes, end, own, outdated: Vec::new() })
    }

    /// The last line.
    pub fn end(&self) -> &Link {
        &self.end
    }

    /// Adds lines and returns their numbers. They are durable on return.
    ///
    /// # Errors
    /// The error of the file system. Then none of them is in the log.
    pub async fn append(&mut self, drafts: &[Draft]) -> io::Result<Vec<u64>> {
        // Somebody may have removed the file or written to it: what follows must not get lost with that.
        let found = self.env.disk.mark(&self.path);
        let is_as_left = found.is_ok_and(|mark| mark.length_bytes == self.bytes);
        if !is_as_left || self.bytes >= self.file_bytes_max() {
            let begun = create(&*self.env.disk, &self.options.directory, self.end.number + 1)?;
            (self.file, self.path, self.bytes) = begun;
            self.plan_removal()?;
        }
        let own: Vec<Draft> = self.own.iter().cloned().map(Draft::once).collect();
        let (mut text, mut end, mut numbers) = (Vec::new(), self.end.clone(), Vec::new());
        for draft in own.iter().chain(drafts) {
            let line = Line::new(draft, &self.options.node, &end, self.env.clock.wall_ms());
            let begin = text.len();
            serde_json::to_writer(&mut text, &line)?;
            text.push(b'\n');
            end = Link::of(line.seq, &text[begin..]);
            numbers.push(line.seq);
        }
        if let Err(error) = self.write(&text).await {
            // If this fails too, the file is not as it was left, and the next lines go into another one.
            let _cut = self.file.set_length(self.bytes);
            return Err(error);
        }
        self.bytes += text.len() as u64;
        self.end = end;
        self.own.clear();
        Ok(numbers.split_off(own.len()))
    }

    async fn write(&self, text: &[u8]) -> io::Result<()> {
        self.file.write_at(self.bytes, text)?;
        self.file.sync().await
    }

    fn file_bytes_max(&self) -> u64 {
        self.options.bytes_max / FILES
    }

    /// Chooses the oldest files for removal if there is no room for one more.
    fn plan_removal(&mut self) -> io::Result<()> {
        let files = files(&*self.env.disk, &self.options.directory)?;
        let (mut bytes, mut stays) = (self.file_bytes_max(), files.len());
        for (_, path) in files.iter().rev() {
            bytes += self.env.disk.mark(path)?.length_bytes;
            if bytes > self.options.bytes_max {
                break;
            }
            stays -= 1;
        }
        if let Some((first, _)) = files.get(stays).filter(|_| stays > 0) {
            let through = (THROUGH.to_owned(), (first - 1).to_string());
            self.own.push(Entry::own(REMOVE, Target::from([through])));
            self.outdated = files[..stays].iter().map(|(_, path)| path.clone()).collect();
        }
        Ok(())
    }

    /// Removes the files of which the log has said so.
    pub fn remove_outdated(&mut self) {
        for path in self.outdated.drain(..) {
            // What stays is chosen again for the next file.
            if let Err(error) = self.env.disk.remove(&path) {
                tracing::warn!(file = %path.display(), %error, "cannot delete an old audit log file");
            }
        }
    }
}

fn create(disk: &dyn Disk, directory: &Path, first: u64) -> io::Result<(Box<dyn DiskFile>, PathBuf, u64)> {
    disk.create_directory(directory)?;
    let path = directory.join(format!("audit-{first:012}.jsonl"));
    let file = disk.open(&path, true)?;
    file.set_length(0)?;
    disk.sync_directory(directory)?;
    Ok((file, path, 0))
}

/// What a file ends with.
struct Tail {
    /// The length up to the end of the last whole line.
    bytes: u64,
    end: Option<Link>,
    /// What follows.
    torn: Vec<u8>,
}

fn tail(file: &dyn DiskFile, path: &Path) -> io::Result<Tail> {
    #[derive(Deserialize)]
    struct Numbered {
        seq: u64,
    }
    let length = file.length()?;
    let from = length.saturating_sub(TAIL_BYTES);
    let mut bytes = vec![0; usize::try_from(length - from).unwrap_or(0)];
    let read = file.read_at(from, &mut bytes)?;
    bytes.truncate(read);
    let mut whole = bytes.len();
    while whole > 0 {
        let begin = bytes[..whole - 1].iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let line = &bytes[begin..whole];
        if let Some(Numbered { seq }) = line.strip_suffix(b"\n").and_then(|line| serde_json::from_slice(line).ok()) {
            let end = Some(Link::of(seq, line));
            return Ok(Tail { bytes: from + whole as u64, end, torn: bytes.split_off(whole) });
        }
        whole = begin;
    }
    if from > 0 {
        let error =
            format!("{} does not end with valid audit records: move it out of the audit directory", path.display());
        return Err(io::Error::new(io::ErrorKind::InvalidData, error));
    }
    Ok(Tail { bytes: 0, end: None, torn: bytes })
}

fn mended(path: &Path, torn: &[u8]) -> Entry {
    tracing::warn!(file = %path.display(), bytes = torn.len(), "truncating an incomplete last line of the audit log");
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let target = [("file", name), ("bytes", torn.len().to_string()), ("text", escape(torn))];
    Entry::own(MEND, target.map(|(kind, name)| (kind.to_owned(), name)).into())
}

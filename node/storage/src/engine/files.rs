//! A storage engine that keeps each group in one file: every write creates a new file with all rows of the group.
//!
//! It is meant for simulations, whose disks lose whatever was not synced, and for groups with few rows. All rows are
//! also kept in memory.

use super::{Engine, Replacement, Row, View, Visit};
use crate::{env::Disk, log::GroupId};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// Stores each group in its own file.
#[derive(Clone)]
pub struct FileEngine {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    groups: Arc<Mutex<BTreeMap<GroupId, Content>>>,
}

#[derive(Clone, Default)]
struct Content {
    rows: Arc<Rows>,
    /// Sequence number of the file that holds these rows; each write creates the next one.
    number: u64,
}

const EXTENSION: &str = ".rows";
const DRAFT: &str = ".draft";

fn name(group: GroupId, number: u64) -> String {
    format!("group-{group:010}-{number:020}{EXTENSION}")
}

fn parse(name: &str) -> Option<(GroupId, u64)> {
    let (group, number) = name.strip_prefix("group-")?.strip_suffix(EXTENSION)?.split_once('-')?;
    Some((group.parse().ok()?, number.parse().ok()?))
}

impl FileEngine {
    /// Loads all groups from `directory`, creating it if missing.
    ///
    /// # Errors
    /// Files that cannot be read or are damaged; the text says what to do.
    pub fn open(disk: Arc<dyn Disk>, directory: &Path) -> io::Result<Self> {
        disk.create_directory(directory)?;
        let mut groups: BTreeMap<GroupId, Content> = BTreeMap::new();
        for name in disk.list(directory)? {
            let path = directory.join(&name);
            match parse(&name) {
                // Names sort by number, so a later file of the same group replaces an earlier one.
                Some((group, number)) => {
                    let rows = Arc::new(read(&*disk, &path)?);
                    if let Some(old) = groups.insert(group, Content { rows, number }) {
                        disk.remove(&directory.join(super::files::name(group, old.number)))?;
                    }
                }
                None if name.ends_with(DRAFT) => disk.remove(&path)?,
                None => {}
            }
        }
        Ok(Self { disk, directory: directory.to_owned(), groups: Arc::new(Mutex::new(groups)) })
    }

    fn content(&self, group: GroupId) -> Content {
        self.groups.lock().get(&group).cloned().unwrap_or_default()
    }

    async fn store(&self, group: GroupId, rows: Rows) -> io::Result<()> {
        let old = self.content(group);
        let number = old.number + 1;
        let path = self.directory.join(name(group, number));
        let draft = self.directory.join(format!("{}{DRAFT}", name(group, number)));
        let file = self.disk.open(&draft, true)?;
        file.set_length(0)?;
        file.write_at(0, &encode(&rows))?;
        file.sync().await?;
        self.disk.rename(&draft, &path)?;
        self.disk.sync_directory(&self.directory)?;
        self.groups.lock().insert(group, Content { rows: Arc::new(rows), number });
        if old.number > 0 {
            self.disk.remove(&self.directory.join(name(group, old.number)))?;
        }
        Ok(())
    }
}

impl Engine for FileEngine {
    fn write(&self, group: GroupId, changes: Vec<Row>) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let mut rows = (*self.content(group).rows).clone();
            for (key, value) in changes {
                match value {
                    Some(value) => drop(rows.insert(key, value)),
                    None => drop(rows.remove(&key)),
                }
            }
            self.store(group, rows).await
        })
    }

    fn read(&self, group: GroupId, keys: &[Vec<u8>]) -> io::Result<Vec<Option<Vec<u8>>>> {
        let rows = self.content(group).rows;
        Ok(keys.iter().map(|key| rows.get(key).cloned()).collect())
    }

    fn view(&self, group: GroupId) -> io::Result<Box<dyn View>> {
        Ok(Box::new(FileView(self.content(group).rows)))
    }

    fn replace(&self, group: GroupId) -> io::Result<Box<dyn Replacement>> {
        Ok(Box::new(FileReplacement { engine: self.clone(), group, rows: Rows::new() }))
    }

    fn stored_bytes(&self, group: GroupId) -> u64 {
        self.content(group).rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum()
    }
}

struct FileView(Arc<Rows>);

impl View for FileView {
    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let mut rows = self.0.range(from.to_vec()..).take_while(|(key, _)| key.as_slice() < to);
        rows.try_for_each(|(key, value)| visit(key, value))
    }
}

struct FileReplacement {
    engine: FileEngine,
    group: GroupId,
    rows: Rows,
}

impl Replacement for FileReplacement {
    fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.rows.insert(key.to_vec(), value.to_vec());
        Ok(())
    }

    fn commit(self: Box<Self>) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move { self.engine.store(self.group, self.rows).await })
    }
}

/// `(key length u32 | value length u32 | key | value)* | crc u32`.
fn encode(rows: &Rows) -> Vec<u8> {
    let mut out = Vec::new();
    for (key, value) in rows {
        // Rows are far below 4 GiB.
        out.extend_from_slice(&(key.len() as u32).to_le_bytes());
        out.extend_from_slice(&(value.len() as u32).to_le_bytes());
        out.extend_from_slice(key);
        out.extend_from_slice(value);
    }
    let crc = crc32c::crc32c(&out);
    out.extend_from_slice(&crc.to_le_bytes());
    out
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Rows> {
    decode(&disk.read(path, u64::MAX)?).ok_or_else(|| {
        let text = format!(
            "checkpoint {} is corrupt; stop the node, remove it from the region with `sojourn cluster remove-node`, \
             and rejoin it with an empty data directory",
            path.display()
        );
        io::Error::new(io::ErrorKind::InvalidData, text)
    })
}

fn decode(bytes: &[u8]) -> Option<Rows> {
    let (mut rest, crc) = bytes.split_last_chunk::<4>()?;
    if crc32c::crc32c(rest) != u32::from_le_bytes(*crc) {
        return None;
    }
    let mut rows = Rows::new();
    while !rest.is_empty() {
        let (key_length, after) = rest.split_first_chunk::<4>()?;
        let (value_length, after) = after.split_first_chunk::<4>()?;
        let (key, after) = after.split_at_checked(u32::from_le_bytes(*key_length) as usize)?;
        let (value, after) = after.split_at_checked(u32::from_le_bytes(*value_length) as usize)?;
        rows.insert(key.to_vec(), value.to_vec());
        rest = after;
    }
    Some(rows)
}

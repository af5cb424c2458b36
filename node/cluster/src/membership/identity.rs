//! A node's identity: written into its data directory at the first start, and checked at every later one.
//!
//! The directory is locked for one process, and only the node that wrote it may use it. A log that is used under
//! another node's number, or an empty log under an old number, could take back acknowledged writes.

use sojourn_core::{NodeId, RegionId};
use sojourn_storage::{
    env::{Disk, DiskLock},
    log::Log,
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The format version of everything in a data directory.
pub const DIRECTORY_FORMAT: u32 = 5;

/// The oldest format that is still opened: that of the first release.
pub const DIRECTORY_FORMAT_MIN: u32 = 4;

const FILE: &str = "identity";
const COPY: &str = "identity-copy";
const LOCK: &str = "lock";
const BYTES_MAX: usize = 4096;

/// The identity of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The world's id; 0 for a founder that does not know of the founding yet.
    pub world: u128,
    /// The region's number.
    pub region: RegionId,
    /// The region's name.
    pub region_name: String,
    /// The node's number in the region.
    pub node: NodeId,
    /// The disk's id, drawn at random when the directory was created.
    pub disk: u128,
    /// Whether the node took part in the founding, so that it may found groups.
    pub founder: bool,
}

/// Why a data directory is refused. The texts say what to do about it.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Another process has it.
    #[error(
        "the data directory {0} is locked by another process: stop that process, or choose another `node.data_dir`"
    )]
    InUse(PathBuf),
    /// It was written by another version.
    #[error(
        "the data directory {directory} has format {format}, but this version supports {DIRECTORY_FORMAT_MIN} to \
         {DIRECTORY_FORMAT}: use the version that wrote it, or a later one"
    )]
    Format {
        /// The directory.
        directory: PathBuf,
        /// Its format.
        format: String,
    },
    /// The identity file is damaged.
    #[error("{0}/identity is corrupt: restore it from a backup, or rejoin the node with an empty data directory")]
    Damaged(PathBuf),
    /// It belongs to another node, region or world.
    #[error(
        "the data directory {directory} belongs to {theirs}, but the configuration specifies {ours}: correct \
         `{key}`, or choose another `node.data_dir`"
    )]
    Another {
        /// The directory.
        directory: PathBuf,
        /// Whom it belongs to, by its identity file.
        theirs: String,
        /// Who should use it, by the configuration.
        ours: String,
        /// The configuration key to correct.
        key: &'static str,
    },
    /// There is a log but no identity.
    #[error(
        "{0} contains a log but no identity file: restore the file `identity` from a backup, or empty the directory \
         and rejoin the node"
    )]
    NoIdentity(PathBuf),
    /// There is an identity and no log.
    #[error(
        "the log of node {} is missing from {directory}, and a node that has lost its log must not vote", .node.0
    )]
    NoLog {
        /// The directory.
        directory: PathBuf,
        /// The node.
        node: NodeId,
    },
    /// The disk failed.
    #[error(
        "cannot use the data directory {directory}: {error}; `node.data_dir` must be a directory that this user can \
         write to, on a disk with free space"
    )]
    Disk {
        /// The directory.
        directory: PathBuf,
        /// The error.
        error: io::Error,
    },
}

/// A data directory, locked for this process until this value is dropped.
pub struct DataDirectory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    _lock: DiskLock,
}

/// The identity that a configuration expects; `None` where it says nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// The world.
    pub world: Option<u128>,
    /// The region's name.
    pub region_name: Option<String>,
    /// The node's number.
    pub node: Option<NodeId>,
}

impl DataDirectory {
    /// Locks the directory, and creates it if it is missing.
    ///
    /// # Errors
    /// Another process has it, or the disk fails.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, IdentityError> {
        let failed = |error| IdentityError::Disk { directory: path.to_owned(), error };
        disk.create_directory(path).map_err(failed)?;
        let lock = disk.lock(&path.join(LOCK)).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => IdentityError::InUse(path.to_owned()),
            _ => failed(error),
        })?;
        Ok(Self { disk, path: path.to_owned(), _lock: lock })
    }

    /// The identity of the node that wrote the directory, checked against the expected one; `None` if there is none
    /// yet.
    ///
    /// # Errors
    /// The directory belongs to another node, has another format version, or is damaged.
    pub fn read(&self, expected: &Expected) -> Result<Option<NodeIdentity>, IdentityError> {
        let file = match self.disk.open(&self.path.join(FILE), false) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(self.failed(error)),
        };
        let mut bytes = vec![0; BYTES_MAX];
        let read = file.read_at(0, &mut bytes).map_err(|error| self.failed(error))?;
        bytes.truncate(read);
        let text = String::from_utf8(bytes).map_err(|_| IdentityError::Damaged(self.path.clone()))?;
        let identity = self.parse(&text)?;
        self.compare(&identity, expected)?;
        Ok(Some(identity))
    }

    /// Writes the identity, so that the first release can read it, too. It is durable on return.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn write(&self, identity: &NodeIdentity) -> Result<(), IdentityError> {
        self.replace(print(DIRECTORY_FORMAT_MIN, identity).as_bytes()).await
    }

    /// Marks a directory of an earlier format as one of this format, once the region writes what earlier programs cannot
    /// read: they refuse it then instead of stopping in the middle of the log.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn upgrade(&self, identity: &NodeIdentity) -> Result<(), IdentityError> {
        let current = format!("sojourn {DIRECTORY_FORMAT}\n");
        let mut format = vec![0; current.len()];
        let file = self.disk.open(&self.path.join(FILE), false).map_err(|error| self.failed(error))?;
        file.read_at(0, &mut format).map_err(|error| self.failed(error))?;
        if format == current.as_bytes() {
            return Ok(());
        }
        self.replace(print(DIRECTORY_FORMAT, identity).as_bytes()).await
    }

    /// Keeps a second copy of the identity file, and repairs a missing or corrupt one from it if the directory `has_log`.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn mirror_identity(&self, has_log: bool) -> Result<(), IdentityError> {
        let valid = |name| {
            let text = String::from_utf8(self.disk.read(&self.path.join(name), BYTES_MAX as u64).ok()?).ok()?;
            self.parse(&text).is_ok().then_some(text)
        };
        let (name, text) = match (valid(FILE), valid(COPY)) {
            (Some(text), copy) if copy.as_ref() != Some(&text) => (COPY, text),
            (None, Some(text)) if has_log => {
                tracing::warn!("the identity file is missing or corrupt; restoring it from its copy");
                (FILE, text)
            }
            _ => return Ok(()),
        };
        replace_file(&*self.disk, &self.path.join(name), text.as_bytes()).await.map_err(|error| self.failed(error))
    }

    async fn replace(&self, bytes: &[u8]) -> Result<(), IdentityError> {
        replace_file(&*self.disk, &self.path.join(FILE), bytes).await.map_err(|error| self.failed(error))
    }

    /// Checks that a node which has an identity has a log too, and that one without an identity has none.
    ///
    /// # Errors
    /// One of the two was lost.
    pub fn check_log(&self, known: Option<&NodeIdentity>, log: &Log) -> Result<(), IdentityError> {
        match known {
            Some(identity) if log.was_created() => {
                Err(IdentityError::NoLog { directory: self.path.clone(), node: identity.node })
            }
            None if !log.groups().is_empty() => Err(IdentityError::NoIdentity(self.path.clone())),
            Some(_) | None => Ok(()),
        }
    }

    fn failed(&self, error: io::Error) -> IdentityError {
        IdentityError::Disk { directory: self.path.clone(), error }
    }

    fn parse(&self, text: &str) -> Result<NodeIdentity, IdentityError> {
        let (format, rest) = text.split_once('\n').unwrap_or((text, ""));
        let format = format.strip_prefix("sojourn ").unwrap_or("unknown");
        if !format.parse().is_ok_and(|format| (DIRECTORY_FORMAT_MIN..=DIRECTORY_FORMAT).contains(&format)) {
            return Err(IdentityError::Format { directory: self.path.clone(), format: format.to_owned() });
        }
        parse_lines(rest).ok_or_else(|| IdentityError::Damaged(self.path.clone()))
    }

    fn compare(&self, identity: &NodeIdentity, expected: &Expected) -> Result<(), IdentityError> {
        let another = |key, theirs, ours| IdentityError::Another { directory: self.path.clone(), theirs, ours, key };
        if let Some(region_name) = expected.region_name.as_ref().filter(|name| **name != identity.region_name) {
            let theirs = format!("region {:?}", identity.region_name);
            return Err(another("region.name", theirs, format!("{region_name:?}")));
        }
        if let Some(node) = expected.node.filter(|node| *node != identity.node) {
            return Err(another("node.id", format!("node {}", identity.node.0), format!("node {}", node.0)));
        }
        if let Some(world) = expected.world.filter(|world| identity.world != 0 && *world != identity.world) {
            return Err(another("region.world", format!("world {:032x}", identity.world), format!("{world:032x}")));
        }
        Ok(())
    }
}

/// Gives a small file new contents. A crash leaves the old ones or the new ones.
pub(crate) async fn replace_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let draft = path.with_extension("draft");
    let file = disk.open(&draft, true)?;
    file.set_length(0)?;
    file.write_at(0, bytes)?;
    file.sync().await?;
    disk.rename(&draft, path)?;
    path.parent().map_or(Ok(()), |directory| disk.sync_directory(directory))
}

/// One `key value` a line, and a checksum over them.
fn print(format: u32, identity: &NodeIdentity) -> String {
    let NodeIdentity { world, region, region_name, node, disk, founder } = identity;
    let lines = format!(
        "world {world:032x}\nregion {} {region_name}\nnode {}\ndisk {disk:032x}\nfounder {founder}\n",
        region.0, node.0
    );
    format!("sojourn {format}\n{lines}checksum {:08x}\n", crc32c::crc32c(lines.as_bytes()))
}

fn parse_lines(text: &str) -> Option<NodeIdentity> {
    let (lines, checksum) = text.split_at(text.rfind("checksum ")?);
    let checksum = u32::from_str_radix(checksum.trim_end().strip_prefix("checksum ")?, 16).ok()?;
    if crc32c::crc32c(lines.as_bytes()) != checksum {
        return None;
    }
    let mut lines = lines.lines();
    let mut value = |key: &str| lines.next()?.strip_prefix(key)?.strip_prefix(' ').map(str::to_owned);
    let world = u128::from_str_radix(&value("world")?, 16).ok()?;
    let region = value("region")?;
    let (region, region_name) = region.split_once(' ')?;
    Some(NodeIdentity {
        world,
        region: RegionId(region.parse().ok()?),
        region_name: region_name.to_owned(),
        node: NodeId(value("node")?.parse().ok()?),
        disk: u128::from_str_radix(&value("disk")?, 16).ok()?,
        founder: value("founder")?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_storage::env::simulated::SimulatedDisk;

    fn identity() -> NodeIdentity {
        NodeIdentity {
            world: 7,
            region: RegionId(1),
            region_name: "eu".to_owned(),
            node: NodeId(3),
            disk: 9,
            founder: true,
        }
    }

    #[tokio::test]
    async fn a_directory_knows_its_node_and_refuses_others() {
        let disk = Arc::new(SimulatedDisk::new(1));
        let path = Path::new("/data");
        let directory = DataDirectory::open(disk.clone(), path).expect("taken");
        assert!(matches!(DataDirectory::open(disk.clone(), path), Err(IdentityError::InUse(_))));
        assert_eq!(directory.read(&Expected::default()).expect("readable"), None);
        directory.write(&identity()).await.expect("written");
        let disk = Arc::new(disk.crash());
        let directory = DataDirectory::open(disk, path).expect("taken");
        let same = Expected { world: Some(7), region_name: Some("eu".to_owned()), node: Some(NodeId(3)) };
        assert_eq!(directory.read(&same).expect("readable"), Some(identity()));
        for (other, says) in [
            (Expected { world: Some(8), ..same.clone() }, "correct `region.world`"),
            (Expected { region_name: Some("na".to_owned()), ..same.clone() }, "correct `region.name`"),
            (
                Expected { node: Some(NodeId(2)), ..same.clone() },
                "belongs to node 3, but the configuration specifies node 2",
            ),
        ] {
            let error = directory.read(&other).expect_err("another's").to_string();
            assert!(error.contains(says), "{error}");
        }
        let text = print(DIRECTORY_FORMAT, &identity());
        let another = text.replace(&format!("sojourn {DIRECTORY_FORMAT}"), "sojourn 99");
        directory.replace(another.as_bytes()).await.expect("written");
        assert!(matches!(directory.read(&same), Err(IdentityError::Format { format, .. }) if format == "99"));
        let released = text.replace(&format!("sojourn {DIRECTORY_FORMAT}"), "sojourn 4");
        directory.replace(released.as_bytes()).await.expect("written");
        assert_eq!(directory.read(&same).expect("readable"), Some(identity()), "written by the first release");
        directory.upgrade(&identity()).await.expect("written");
        let mut now = vec![0; text.len()];
        directory.disk.open(&path.join(FILE), false).and_then(|file| file.read_at(0, &mut now)).expect("readable");
        assert_eq!(now, text.as_bytes(), "earlier programs refuse it from now on");
        for cut in 10..text.len() - 1 {
            directory.replace(&text.as_bytes()[..cut]).await.expect("written");
            assert!(matches!(directory.read(&same), Err(IdentityError::Damaged(_))), "cut at {cut}");
        }
        directory.replace(text.replace("node 3", "node 4").as_bytes()).await.expect("written");
        assert!(matches!(directory.read(&same), Err(IdentityError::Damaged(_))));
    }
}

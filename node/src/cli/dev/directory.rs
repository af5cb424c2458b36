//! The data directory of a world. It ensures that only one world runs in it, and records the options that the world
//! was created with.

use super::plan::Plan;
use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The options that a world was created with. Its nodes have stored them too, so it cannot be started with others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founded {
    /// The world's number in hexadecimal.
    pub world: String,
    /// The names of the regions.
    pub regions: Vec<String>,
    /// The first port.
    pub base_port: u16,
    /// The number of nodes per region.
    pub nodes: u16,
}

/// The data directory, locked while this value exists.
pub struct DataDir {
    path: PathBuf,
    _lock: fs::File,
}

/// The socket for requests from other shells.
pub fn control_socket(data_dir: &Path) -> PathBuf {
    data_dir.join("control.sock")
}

const RECORD: &str = "world.json";

impl DataDir {
    /// Locks the directory, after creating it if necessary.
    ///
    /// # Errors
    /// It cannot be made, or another world runs in it.
    pub fn take(path: &Path) -> anyhow::Result<Self> {
        fs::create_dir_all(path).with_context(|| format!("cannot create directory {}", path.display()))?;
        let path = fs::canonicalize(path)?;
        let lock = fs::File::create(path.join("lock"))?;
        match rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { path, _lock: lock }),
            Err(rustix::io::Errno::WOULDBLOCK) => bail!(
                "a development cluster is already running in {}: stop it with Ctrl-C in its terminal, or choose \
                 another --data-dir and --base-port",
                path.display()
            ),
            Err(error) => Err(io::Error::from(error).into()),
        }
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The options of the world in this directory, if there is one.
    ///
    /// # Errors
    /// The record cannot be read.
    pub fn founded(&self) -> anyhow::Result<Option<Founded>> {
        let record = self.path.join(RECORD);
        match fs::read(&record) {
            Ok(bytes) => Ok(Some(
                serde_json::from_slice(&bytes)
                    .with_context(|| format!("{} is corrupt: start with --fresh", record.display()))?,
            )),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", record.display())),
        }
    }

    /// Records the options of a new world.
    ///
    /// # Errors
    /// The record cannot be written.
    pub fn found(&self, founded: &Founded) -> anyhow::Result<()> {
        let record = self.path.join(RECORD);
        fs::write(&record, serde_json::to_vec_pretty(founded)?)
            .with_context(|| format!("cannot write {}", record.display()))
    }

    /// Removes the data of the world that `plan` describes. Other files in the directory stay.
    ///
    /// # Errors
    /// Some of it cannot be removed.
    pub fn clear(&self, plan: &Plan) -> anyhow::Result<()> {
        let gone = |removed: io::Result<()>, path: &Path| match removed {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(error).with_context(|| format!("cannot remove {}", path.display()))
            }
            _ => Ok(()),
        };
        for node in &plan.nodes {
            let (directory, log) = (plan.directory(node), plan.log_file(node));
            gone(fs::remove_dir_all(&directory), &directory)?;
            gone(fs::remove_file(&log), &log)?;
        }
        let record = self.path.join(RECORD);
        gone(fs::remove_file(&record), &record)
    }
}

/// Checks that a world is started with the options that it was created with.
///
/// # Errors
/// The options differ. The text says what to do.
pub fn check_same(founded: &Founded, asked: &Founded, data_dir: &Path) -> anyhow::Result<()> {
    let Founded { world: _, regions, base_port, nodes } = founded;
    ensure!(
        (regions, base_port, nodes) == (&asked.regions, &asked.base_port, &asked.nodes),
        "the cluster in {} was created with --regions {} --nodes {nodes} --base-port {base_port}: use the same \
         options, pass --fresh to delete its data, or choose another --data-dir",
        data_dir.display(),
        regions.join(","),
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn founded(nodes: u16) -> Founded {
        Founded { world: "7".to_owned(), regions: vec!["na".to_owned()], base_port: 7400, nodes }
    }

    #[test]
    fn one_world_at_a_time() {
        let directory = tempfile::tempdir().expect("a directory");
        let first = DataDir::take(directory.path()).expect("free");
        let error = DataDir::take(directory.path()).map(drop).expect_err("taken").to_string();
        assert!(error.contains("already running in") && error.contains("--data-dir"), "{error}");
        drop(first);
        assert!(DataDir::take(directory.path()).is_ok());
    }

    #[test]
    fn what_was_founded_is_remembered_and_cleared() {
        let directory = tempfile::tempdir().expect("a directory");
        let data_dir = DataDir::take(directory.path()).expect("free");
        assert_eq!(data_dir.founded().expect("readable"), None);
        data_dir.found(&founded(3)).expect("written");
        assert_eq!(data_dir.founded().expect("readable"), Some(founded(3)));
        let error = check_same(&founded(3), &founded(5), directory.path()).expect_err("another world").to_string();
        assert!(error.contains("--nodes 3") && error.contains("--fresh"), "{error}");
        let plan = Plan::new(directory.path(), 7, &["na".to_owned()], 7400, 3).expect("a plan");
        fs::create_dir_all(plan.directory(&plan.nodes[0])).expect("made");
        fs::write(directory.path().join("mine.txt"), "stays").expect("written");
        data_dir.clear(&plan).expect("cleared");
        assert_eq!(data_dir.founded().expect("readable"), None);
        assert!(!plan.directory(&plan.nodes[0]).exists() && directory.path().join("mine.txt").exists());
    }
}

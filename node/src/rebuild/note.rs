//! The file that records a node's last rebuild. A rebuild may be over before the next scrape, and the disk still needs a look.

use serde::{Deserialize, Serialize};
use sojourn_core::region::Member;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

const FILE: &str = "last-rebuild.json";

/// When and why a node was rebuilt.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RebuildNote {
    /// In ms since the Unix epoch.
    pub at_ms: u64,
    /// What was corrupt.
    pub reason: String,
    /// The peer addresses of the region's members by number. An empty node knows them from nowhere else.
    pub members: BTreeMap<u64, String>,
}

impl RebuildNote {
    pub(super) fn new(at_ms: u64, reason: &str, members: &[Member]) -> Self {
        let members = members.iter().map(|member| (member.id.0, member.addresses.peers.clone())).collect();
        Self { at_ms, reason: reason.to_owned(), members }
    }

    /// The note in a data directory; an empty one if there is none, or it cannot be read.
    pub fn read(data_dir: &Path) -> Self {
        fs::read(data_dir.join(FILE)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    pub(super) fn write(&self, data_dir: &Path) -> io::Result<()> {
        let mut file = File::create(data_dir.join(FILE))?;
        file.write_all(&serde_json::to_vec_pretty(self)?)?;
        file.sync_all()
    }
}

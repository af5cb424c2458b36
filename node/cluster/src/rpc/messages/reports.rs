//! The messages of session traces, upgrades and erasures.

use sojourn_consensus::shard::Ending;
use sojourn_core::{Life, ShardId, Stamp, View, region::ErasureStage};
use sojourn_proto::wire_struct;
use std::collections::BTreeMap;

/// What a region knows of a session.
#[derive(Clone, Debug, PartialEq)]
pub struct RegionTrace {
    /// The shard that has it, or would.
    pub shard: ShardId,
    /// The shard to which it moves with its slot.
    pub moves_to: Option<ShardId>,
    /// What each replica of the shard knows, by the name of its node.
    pub replicas: Vec<(String, ReplicaTrace)>,
    /// The nodes that should have a replica and told of none.
    pub silent: Vec<String>,
}

/// What a replica knows of a session.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicaTrace {
    /// Whether it leads the shard.
    pub leads: bool,
    /// The last entry of the shard's log that it has applied.
    pub applied: u64,
    /// The session, or what is left of it.
    pub known: Option<KnownSession>,
    /// How the last session with this id ended, if that was lately.
    pub ending: Option<Ending>,
    /// Whether it is being renamed to an id in another shard.
    pub is_leaving: bool,
    /// Whether one of the two stores may lack its last change, while its namespace moves between them.
    pub is_noted: bool,
    /// How old the shard's copies may be of sessions with this home region. Only the leader knows that, and not of its own region.
    pub copied_ms: Option<u64>,
}

/// A session, or its tombstone.
#[derive(Clone, Debug, PartialEq)]
pub struct KnownSession {
    /// The session without its fields. Its deadline includes what only the leader knows.
    pub view: Box<View>,
    /// Whether it lives.
    pub life: Life,
    /// When it was last written or read, as far as the replica knows.
    pub used: Stamp,
    /// Whether its user was revoked since the login.
    pub is_revoked: bool,
}

wire_struct!(KnownSession { view, life, used, is_revoked });
wire_struct!(ReplicaTrace { leads, applied, known, ending, is_leaving, is_noted, copied_ms });
wire_struct!(RegionTrace { shard, moves_to, replicas, silent });

/// In which formats a region writes and could write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionFormats {
    /// The region's name.
    pub region: String,
    /// What it writes.
    pub written: u64,
    /// The newest that all nodes know.
    pub known: u64,
    /// Nodes that do not say what they know, each with the reason.
    pub unknown: Vec<(String, String)>,
}

wire_struct!(RegionFormats { region, written, known, unknown });

impl RegionFormats {
    /// Why this region cannot write `version` yet.
    pub fn lacks(&self, version: u64) -> Option<String> {
        let Self { region, known, unknown, .. } = self;
        match unknown.first() {
            Some((node, why)) => Some(format!("{node} in region {region} {why}")),
            None if *known < version => Some(format!(
                "a node in region {region} only supports data formats up to {known}: upgrade it to this version"
            )),
            None => None,
        }
    }
}

/// What nodes are asked to erase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Erasure {
    /// The version of the rule of residency that calls for it.
    pub version: u64,
    /// What each shard had dropped up to this entry.
    pub indexes: BTreeMap<ShardId, u64>,
}

wire_struct!(Erasure { version, indexes });

/// How far a region is with erasing a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErasureProgress {
    /// The user's last erasure that the region knows; 0 if none.
    pub erased_at: Stamp,
    /// The first stage that is not complete.
    pub pending: Option<ErasureStage>,
}

wire_struct!(ErasureProgress { erased_at, pending });

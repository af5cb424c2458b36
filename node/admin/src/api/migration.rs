//! Migrations in JSON. The state itself is [`MigrationStatus`].

use serde::{Deserialize, Serialize};
use sojourn_migrate::MigrationStatus;
use std::collections::BTreeMap;

/// `GET /v1/migrations`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationList {
    /// All namespaces that move.
    pub migrations: Vec<MigrationStatus>,
}

/// `POST /v1/migrations/check`: asks every node whether it can use a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckStore {
    /// The settings of the store; `url` says where it is.
    pub store: BTreeMap<String, String>,
}

/// The query of `POST /v1/migrations/check`: the migration that the store is for.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct CheckedFor {
    /// The namespace.
    pub namespace: Option<String>,
    /// The phase in which it would begin.
    #[serde(default = "first_phase")]
    pub phase: u8,
    /// As [`BeginMigration::add`].
    #[serde(default)]
    pub add: bool,
}

/// `POST /v1/migrations`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BeginMigration {
    /// The namespace.
    pub namespace: String,
    /// The settings of the old store.
    pub store: BTreeMap<String, String>,
    /// 1, or 5 to move from here to that store.
    #[serde(default = "first_phase")]
    pub phase: u8,
    /// Whether to begin although the check finds obstacles.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Whether to add the store to the namespace's migration, as that of the answering node's region.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub add: bool,
}

fn first_phase() -> u8 {
    1
}

/// `POST /v1/migrations/{namespace}/advance`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AdvanceMigration {
    /// The share of the sessions that both stores have in phase 2. There it changes the share only.
    pub percent: Option<u8>,
    /// Whether to go on although something speaks against it.
    pub force: bool,
}

/// The query of `POST /v1/migrations/{namespace}/advance`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct AdvanceWait {
    /// Whether to wait for the comparison before phase 4, which is the default. Otherwise the answer is 409 after a few seconds.
    pub wait: Option<bool>,
}

/// `POST /v1/migrations/{namespace}/rollback`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RollBack {
    /// The phase to return to; the one before if it is not given.
    pub to: Option<u8>,
}

/// `POST /v1/migrations/{namespace}/pause`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PauseMigration {
    /// Whether copying is paused.
    pub paused: bool,
}

/// `POST /v1/migrations/{namespace}/verify`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VerifyMigration {
    /// About how many sessions to compare. Without a number all are, and what differs is mended.
    #[serde(default = "all")]
    pub sessions: u64,
}

fn all() -> u64 {
    u64::MAX
}

/// `POST /v1/migrations/{namespace}/unreadable`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListUnreadable {
    /// Where the last page ended; `None` to start.
    pub from: Option<String>,
}

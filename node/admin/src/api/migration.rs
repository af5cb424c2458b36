//! Migrations in JSON. The state itself is [`MigrationStatus`].

use serde::{Deserialize, Serialize};
use sojourn_migrate::MigrationStatus;
use std::collections::BTreeMap;

/// All migrations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Migrations"))]
pub struct MigrationList {
    /// All namespaces that move.
    pub migrations: Vec<MigrationStatus>,
}

/// A store to check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CheckStore {
    /// The settings of the store; `url` says where it is.
    #[cfg_attr(test, schemars(with = "crate::openapi::Store"))]
    pub store: BTreeMap<String, String>,
}

/// The query of `POST /v1/migrations/check`: the migration that the store is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CheckedFor {
    /// The namespace that would be migrated.
    pub namespace: Option<String>,
    /// The phase in which it would start.
    #[serde(default = "first_phase")]
    pub phase: u8,
    /// Whether it would be added.
    #[serde(default)]
    pub add: bool,
}

/// A migration to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BeginMigration {
    /// Namespace name.
    pub namespace: String,
    /// The settings of the old store.
    #[cfg_attr(test, schemars(with = "crate::openapi::Store"))]
    pub store: BTreeMap<String, String>,
    /// 1 to migrate to Sojourn, 5 to migrate from Sojourn to the store.
    #[serde(default = "first_phase")]
    pub phase: u8,
    /// Start although the check finds obstacles.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Add the store to a migration, for the answering node's region.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub add: bool,
}

fn first_phase() -> u8 {
    1
}

/// Options for the next phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AdvanceMigration {
    /// Percentage of sessions to write to both stores in phase 2. In phase 2, it changes only the percentage.
    pub percent: Option<u8>,
    /// Advance although `blocked_by` is not empty. It does not override a node that has not learned the current phase.
    pub force: bool,
}

/// The query of `POST /v1/migrations/{namespace}/advance`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AdvanceWait {
    /// Wait for the comparison before phase 4. If false, the answer is 409 when it takes over seven seconds. Default: true.
    pub wait: Option<bool>,
}

/// The target of a rollback.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RollBack {
    /// Target phase; the previous one by default. The current phase cancels a rollback in progress.
    pub to: Option<u8>,
}

/// Pauses or resumes copying.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PauseMigration {
    /// True to pause.
    pub paused: bool,
}

/// The size of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct VerifyMigration {
    /// Approximate sample size. If omitted, all sessions are compared and differences repaired; the response may come before that ends.
    #[serde(default = "all")]
    pub sessions: u64,
}

fn all() -> u64 {
    u64::MAX
}

/// A page of unreadable entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ListUnreadable {
    /// `next` of the previous page.
    pub from: Option<String>,
}

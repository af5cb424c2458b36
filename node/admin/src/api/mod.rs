//! The JSON types of the administration API. The server's handlers encode them and the command line decodes them.
//!
//! Names are stable; new fields may be added. Times are in ms since the Unix epoch; durations end in `_ms`, sizes in
//! `_bytes`. Ids and values that are not printable text are escaped by [`sojourn_gateway::notation::escape`].

mod areas;
pub mod audit;
mod cluster;
mod conflict;
mod control;
mod erasure;
mod failover;
mod forecast;
mod home_choice;
mod identity;
mod incident;
mod keys;
mod logout_risk;
mod migration;
mod namespace;
mod namespace_check;
mod readiness;
mod rebalance;
mod region_drain;
mod region_lifecycle;
mod region_status;
mod session;
mod settings;
mod slots;
mod slow;
pub mod stats;
mod trace;
mod transfer;
mod upgrade;
mod user;
mod whereabouts;

pub use areas::{Areas, RegionResidency, SetAreas, Stage};
pub use cluster::{
    AddMember, Added, Addresses, Drain, Group, Log, Member, Remove, Replica, SetStopIntent, Status, StopIntent,
    Transfer,
};
pub use conflict::{Conflict, Conflicts, ListConflicts, Side};
pub use control::{ControlGroup, Regions, Voter, WitnessStatus};
pub use erasure::{EraseUser, Erasure, ErasureState};
pub use failover::{FailBack, FailBackCondition, FailOver, FailOverPlan, HandedOver, LossPolicy, RegionName};
pub use home_choice::{Candidate, Degrees, GeoDatabase, Route, RouteOf};
pub(crate) use identity::fingerprints;
pub use identity::{ClusterIdentity, ClusterMatch};
pub use incident::{Incident, KeepServing};
pub use keys::{SealingKey, SealingKeys};
pub use logout_risk::LogoutRisk;
pub use migration::{
    AdvanceMigration, AdvanceWait, BeginMigration, CheckStore, CheckedFor, ListUnreadable, MigrationList,
    PauseMigration, RollBack, VerifyMigration,
};
pub use namespace::{Change, Create, Created, Namespace, Namespaces};
pub use namespace_check::{KeyGroup, NamespaceCheck};
pub use readiness::ReadinessQuery;
pub use rebalance::{Advice, Coming, Kept, Lead, Move, Rebalance, SetRebalancing, WhatIf};
pub use region_drain::{DrainRegion, Draining, Goes, Stays};
pub use region_lifecycle::{AddRegion, RegionChange};
pub use region_status::{Acts, Cut, Orphans, RegionStatus, Stray};
pub use session::{
    Counted, Destroyed, Find, Found, List, MoveSession, MovedSession, Page, Place, Prune, Pruned, RevokeOthers,
    RevokeUser, RevokedUser, Session, SetTtl, Which,
};
pub(crate) use session::{life_name, version_name};
pub use settings::{PasswordHashes, PlanSettings, SessionEffect, SettingsPlan, SettingsStep, StepForecast};
pub use slots::{AddShards, MoveSlots, ShardSlots, SlotMove, SlotsPlan, SlotsWanted, SpreadSlots, StopSlots};
pub use slow::SlowOperations;
pub use trace::{SessionTrace, TraceSession, TracedRegion, TracedReplica};
pub use transfer::{
    AreaOfNode, BackupHead, ExportSessions, ExportedSessions, ImportSessions, Imported, Lifetime, ListRevocations,
    Pairs, PortableSession, Rejected, Revocations, Revoked, Text, Time, Unreadable,
};

pub use user::{Login, Me, NewToken, SetUser, User, UserList};

pub use whereabouts::{Keeper, Whereabouts};

pub use upgrade::{FinalizeUpgrade, RegionUpgrade, Upgrade};

pub use sojourn_gateway::slow_operations::{SlowOperation, Wait};
pub use sojourn_migrate::{MigrationStatus, StoreStatus, UnreadablePage};

use serde::{Deserialize, Serialize};

/// The body of an error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Error"))]
pub struct Problem {
    /// What failed.
    pub error: String,
    /// How to fix it. Absent if `error` already says so.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mend: String,
}

/// Success without data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Done {
    /// Always true.
    pub done: bool,
}

//! Sessions in JSON.

use super::AreaOfNode;
use serde::{Deserialize, Serialize};
use sojourn_core::{
    Fields, Kind, Life, Version, View, ids::NEVER, logins::is_reserved, region::DEFAULT_NAMESPACE_NAME,
    state::list_place,
};
use sojourn_gateway::notation::escape;
use std::collections::BTreeMap;

/// Names a session. Ids are credentials, so they go in the body and not in the URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "FindSession"))]
pub struct Find {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// Session id.
    pub id: String,
    /// Include the fields. Ignored by `destroy`.
    #[serde(default)]
    pub values: bool,
}

/// A session lookup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "FoundSession"))]
pub struct Found {
    /// Null if there is no live session with this id.
    pub session: Option<Session>,
}

/// The result of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Destroyed {
    /// Number of sessions deleted.
    pub destroyed: u64,
}

/// A session to rehome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MoveSession {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// Session id.
    pub id: String,
    /// The new home region.
    pub to: String,
    /// Allow a pinned session to leave its area.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leave_area: bool,
}

/// The result of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Moved"))]
pub struct MovedSession {
    /// False if that region was already its home.
    pub moved: bool,
}

/// A user to log out everywhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RevokeUser {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The user.
    pub user: String,
    /// How long to wait for unreachable regions, at most 10000. Default: 2000.
    pub wait_ms: Option<u64>,
}

/// A user and the sessions to keep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RevokeOthers {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The user.
    pub user: String,
    /// Ids of the sessions to keep.
    pub except: Vec<String>,
}

/// The result of a revocation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Revoked"))]
pub struct RevokedUser {
    /// The user's new revocation epoch.
    pub revocation_epoch: u64,
    /// Number of sessions deleted.
    pub destroyed: u64,
    /// Regions that have applied the revocation.
    pub acknowledged: Vec<String>,
    /// Regions that will apply it when they are reachable.
    pub pending: Vec<String>,
    /// After this time no region serves the sessions, reachable or not. Null if there is no such bound.
    pub bound_ms: Option<u64>,
    /// Regions that are still indexing sessions saved before `user_path` was set. They delete the user's as they find them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexing: Vec<String>,
}

/// A new idle deadline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SetTtl {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// Session id.
    pub id: String,
    /// Time from now until the session expires.
    pub ttl_ms: u64,
}

/// Filter and page of a session listing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ListSessions"))]
pub struct List {
    /// The sessions to list.
    pub which: Which,
    /// Sessions per page, at most 1000. Default: 100.
    pub limit: Option<u64>,
    /// `next` of the previous page.
    pub from: Option<Place>,
    /// Return session ids instead of keyed hashes.
    pub show_ids: bool,
    /// Only the session with this keyed hash. Pages may be empty until it is found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listed_as: Option<String>,
}

/// Selects sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SessionFilter"))]
pub struct Which {
    /// Namespace name.
    pub namespace: String,
    /// Only sessions of this user.
    pub user: Option<String>,
    /// Only sessions with this label.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Label>"))]
    pub label: Option<(String, String)>,
    /// Only sessions that expire within this time unless used.
    pub expiring_within_ms: Option<u64>,
    /// Only ids that match this glob. Requires the role `operator`.
    pub pattern: Option<String>,
    /// Only sessions whose user is known.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_user: bool,
}

impl Default for Which {
    /// All sessions of the default namespace.
    fn default() -> Self {
        let namespace = default_namespace();
        Self { namespace, user: None, label: None, expiring_within_ms: None, pattern: None, has_user: false }
    }
}

pub(super) fn default_namespace() -> String {
    DEFAULT_NAMESPACE_NAME.to_owned()
}

/// Selects unused anonymous sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Prune {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// Only sessions created within this time.
    pub begun_within_ms: u64,
    /// Only ids that match this glob.
    pub pattern: Option<String>,
    /// Count without deleting.
    #[serde(default)]
    pub dry_run: bool,
    /// `next` of the previous response.
    pub from: Option<Place>,
}

/// The result for up to 1000 examined sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Pruned {
    /// Sessions deleted, or that would be.
    pub sessions: u64,
    /// Examined sessions that have a user.
    pub with_user: u64,
    /// Null at the end.
    pub next: Option<Place>,
}

/// A session count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Counted {
    /// Matching sessions.
    pub sessions: u64,
    /// Total size of their fields.
    pub bytes: u64,
}

/// A page of sessions, without their fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SessionPage"))]
pub struct Page {
    /// The sessions of this page.
    pub sessions: Vec<Session>,
    /// Null on the last page.
    pub next: Option<Place>,
    /// The only area that is listed, if the namespace is pinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "AreaOfNode"))]
    pub area: Option<AreaOfNode>,
}

/// An opaque position. Pass it back unchanged; `hash` needs 64-bit integer precision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Cursor"))]
pub struct Place {
    /// The shard.
    pub shard: u32,
    /// The deadline of the session at that position, in lists that are sorted by deadline.
    #[serde(default)]
    pub deadline: u64,
    /// The slot.
    pub slot: u16,
    /// The hash of that session's id.
    pub hash: u64,
}

/// A session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Session {
    /// Session id, or `#` and its keyed hash.
    pub id: String,
    /// `string`, `hash`, `set`, `sorted_set` or `list`.
    #[cfg_attr(test, schemars(with = "crate::openapi::Kind"))]
    pub kind: String,
    /// Its user.
    pub user: Option<String>,
    /// Labels set by the application.
    pub labels: BTreeMap<String, String>,
    /// When it was created or last renamed.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub created_at: u64,
    /// When its last change was logged.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub written_at: u64,
    /// When it expires unless it is used.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub ends_at: u64,
    /// Time until then.
    pub ttl_ms: u64,
    /// Its absolute deadline.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub ends_at_latest: u64,
    /// Null if only the absolute deadline applies.
    pub idle_timeout_ms: Option<u64>,
    /// `epoch.home_epoch.sequence`.
    pub version: String,
    /// Its home region, as far as the answering region knows.
    pub home: String,
    /// Number of fields.
    pub field_count: u64,
    /// Total size of its fields.
    pub bytes: u64,
    /// Only with `values`. List elements are keyed by index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    pub fields: Option<BTreeMap<String, String>>,
}

impl Session {
    /// Converts a session as it is at time `now`. `id` and `home` are the names to show.
    pub fn of((id, home): (String, String), view: &View, with_fields: bool, now: u64) -> Self {
        let View { kind, incarnation, version, written, idle_timeout_ms, .. } = view;
        let owner = view.owner.as_deref();
        let labels = owner.iter().flat_map(|owner| &owner.labels).filter(|(name, _)| !is_reserved(name));
        let ends_at = view.deadline();
        Self {
            id,
            kind: kind_name(*kind).to_owned(),
            user: owner.filter(|owner| !owner.user.is_empty()).map(|owner| escape(&owner.user)),
            labels: labels.map(|(name, value)| (escape(name), escape(value))).collect(),
            created_at: incarnation.stamp,
            written_at: *written,
            ends_at,
            ttl_ms: ends_at.saturating_sub(now),
            ends_at_latest: view.absolute_deadline,
            idle_timeout_ms: (view.idle_deadline != NEVER && *idle_timeout_ms > 0).then_some(*idle_timeout_ms),
            version: version_name(*version),
            home,
            field_count: view.field_count,
            bytes: view.bytes,
            fields: with_fields.then(|| shown(view.kind, &view.fields)),
        }
    }
}

/// Fields in text. The places of a list's elements have as many digits as the last one, so that they stay in order.
pub(super) fn shown(kind: Kind, fields: &Fields) -> BTreeMap<String, String> {
    let digits = fields.len().saturating_sub(1).to_string().len();
    fields.iter().map(|(name, value)| (field_name(kind, name, digits), field(kind, value))).collect()
}

pub(super) fn field_name(kind: Kind, name: &[u8], digits: usize) -> String {
    match kind {
        Kind::List => format!("{:0digits$}", list_place(name)),
        Kind::String | Kind::Hash | Kind::Set | Kind::SortedSet => escape(name),
    }
}

pub(super) fn field(kind: Kind, value: &[u8]) -> String {
    match (kind, value.try_into()) {
        (Kind::SortedSet, Ok(bits)) => f64::from_be_bytes(bits).to_string(),
        (Kind::SortedSet | Kind::String | Kind::Hash | Kind::Set | Kind::List, _) => escape(value),
    }
}

pub(crate) fn life_name(life: Life) -> &'static str {
    match life {
        Life::Live => "live",
        Life::Dead { expired: false, .. } => "destroyed",
        Life::Dead { expired: true, .. } => "expired",
    }
}

pub(crate) fn version_name(version: Version) -> String {
    format!("{}.{}.{}", version.epoch, version.home_epoch, version.sequence)
}

pub(super) fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::String => "string",
        Kind::Hash => "hash",
        Kind::Set => "set",
        Kind::SortedSet => "sorted_set",
        Kind::List => "list",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::state::list_of;

    #[test]
    fn elements_of_a_list_are_shown_in_order() {
        let list = list_of((0..11_u8).map(|_| b"e".as_slice()));
        let names: Vec<String> = shown(Kind::List, &list).into_keys().collect();
        assert_eq!((names.len(), &*names[1], &*names[10]), (11, "01", "10"));
    }
}

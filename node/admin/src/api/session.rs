//! Sessions in JSON.

use super::AreaOfNode;
use serde::{Deserialize, Serialize};
use sojourn_core::{Fields, Kind, Life, Version, View, ids::NEVER, region::DEFAULT_NAMESPACE_NAME, state::list_place};
use sojourn_gateway::notation::escape;
use std::collections::BTreeMap;

/// `POST /v1/sessions/get` and `/v1/sessions/destroy`. The id is a credential, so it is in the body and not in the
/// URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Find {
    /// The namespace's name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The id.
    pub id: String,
    /// Whether to include the fields.
    #[serde(default)]
    pub values: bool,
}

/// The answer to `get`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// The session, if there is a live one under that id.
    pub session: Option<Session>,
}

/// The answer to `destroy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destroyed {
    /// How many sessions were destroyed: 1, or 0 if there was no live one under that id.
    pub destroyed: u64,
}

/// `POST /v1/sessions/move`: moves a session to another home region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MoveSession {
    /// The namespace's name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The id.
    pub id: String,
    /// The name of the new home region.
    pub to: String,
    /// Whether it may be in another area, although the namespace's sessions stay in theirs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leave_area: bool,
}

/// The answer to `move`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedSession {
    /// Whether it was moved; false if that region was its home already.
    pub moved: bool,
}

/// `POST /v1/sessions/revoke`: ends all sessions of a user, in all regions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevokeUser {
    /// The namespace's name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The user.
    pub user: String,
    /// How long to wait for regions that do not answer, in ms: at most 10 000; 2000 if it is left out.
    pub wait_ms: Option<u64>,
}

/// `POST /v1/sessions/revoke-others`: ends all sessions of a user except some. Answers [`Destroyed`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevokeOthers {
    /// The namespace's name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The user.
    pub user: String,
    /// The ids of the sessions that stay.
    pub except: Vec<String>,
}

/// The answer to `revoke`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedUser {
    /// The user's new revocation epoch.
    pub revocation_epoch: u64,
    /// How many sessions were destroyed.
    pub destroyed: u64,
    /// The names of the regions in which the sessions are ended.
    pub acknowledged: Vec<String>,
    /// The names of the others, which end them as soon as they can be reached.
    pub pending: Vec<String>,
    /// After this time no region answers for the sessions any more, whether it can be reached or not; `null` if there is
    /// no such bound.
    pub bound_ms: Option<u64>,
}

/// `POST /v1/sessions/ttl`: sets the idle deadline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetTtl {
    /// The namespace's name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The id.
    pub id: String,
    /// The time from now until the session expires, in ms.
    pub ttl_ms: u64,
}

/// `POST /v1/sessions/list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct List {
    /// The sessions to list.
    pub which: Which,
    /// The maximum number of sessions; a page may have fewer.
    pub limit: Option<u64>,
    /// Where to continue: `next` of the previous page.
    pub from: Option<Place>,
    /// Whether to show session ids as they are, instead of keyed hashes.
    pub show_ids: bool,
    /// Only the session that lists show as this keyed hash. Pages may be empty until it is found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listed_as: Option<String>,
}

/// `POST /v1/sessions/count`, and the filter of a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Which {
    /// The namespace's name.
    pub namespace: String,
    /// Only sessions of this user.
    pub user: Option<String>,
    /// Only sessions whose label of this name has this value.
    pub label: Option<(String, String)>,
    /// Only sessions that expire within this time unless they are used.
    pub expiring_within_ms: Option<u64>,
    /// Only sessions whose id matches this glob pattern.
    pub pattern: Option<String>,
}

impl Default for Which {
    /// All sessions of the default namespace.
    fn default() -> Self {
        let namespace = default_namespace();
        Self { namespace, user: None, label: None, expiring_within_ms: None, pattern: None }
    }
}

pub(super) fn default_namespace() -> String {
    DEFAULT_NAMESPACE_NAME.to_owned()
}

/// `POST /v1/sessions/prune`: ends sessions of this region that name no user, were saved once and never used again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Prune {
    /// The namespace's name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// Only those that began within this time.
    pub begun_within_ms: u64,
    /// Only those whose id matches this glob pattern.
    pub pattern: Option<String>,
    /// Whether they are only counted.
    #[serde(default)]
    pub dry_run: bool,
    /// Where the last answer ended; `None` to start.
    pub from: Option<Place>,
}

/// The answer to [`Prune`], for a part of the sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pruned {
    /// How many have ended, or would.
    pub sessions: u64,
    /// How many of the others name a user.
    pub with_user: u64,
    /// Where to go on; `None` at the end.
    pub next: Option<Place>,
}

/// The answer to `count`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counted {
    /// How many sessions match.
    pub sessions: u64,
    /// The size of their fields.
    pub bytes: u64,
}

/// A page of a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The sessions of this page.
    pub sessions: Vec<Session>,
    /// Where the next page starts; `None` after the last one.
    pub next: Option<Place>,
    /// The only area whose sessions are listed, if the namespace is pinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub area: Option<AreaOfNode>,
}

/// A position in a list, to be passed back as `from`. Its content has a meaning for nodes only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
pub struct Session {
    /// Its id, or `#` and a keyed hash of it if ids are not shown.
    pub id: String,
    /// `string`, `hash`, `set`, `sorted_set` or `list`.
    pub kind: String,
    /// The user that it belongs to, if any.
    pub user: Option<String>,
    /// The labels that the application gave it.
    pub labels: BTreeMap<String, String>,
    /// When it was created or last renamed.
    pub created_at: u64,
    /// When its last change was logged.
    pub written_at: u64,
    /// When it expires unless it is used.
    pub ends_at: u64,
    /// The time from now until then.
    pub ttl_ms: u64,
    /// When it expires even if it is used.
    pub ends_at_latest: u64,
    /// How long it may stay unused; `None` if only the absolute deadline applies.
    pub idle_timeout_ms: Option<u64>,
    /// As `epoch.home_epoch.sequence`.
    pub version: String,
    /// Its home region, as far as the answering region knows. That region orders its writes, unless others have taken
    /// over for it.
    pub home: String,
    /// How many fields it has.
    pub field_count: u64,
    /// The total size of its fields.
    pub bytes: u64,
    /// The fields, if they were requested; the elements of a list by their places.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields: Option<BTreeMap<String, String>>,
}

impl Session {
    /// Converts a session as it is at time `now`. `id` and `home` are the names to show.
    pub fn of((id, home): (String, String), view: &View, with_fields: bool, now: u64) -> Self {
        let View { kind, incarnation, version, written, idle_timeout_ms, .. } = view;
        let owner = view.owner.as_deref();
        let labels = owner.iter().flat_map(|owner| &owner.labels);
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

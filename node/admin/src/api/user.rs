//! Users and logins in JSON.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// `POST /v1/login`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The user's name.
    pub user: String,
    /// The password.
    pub password: String,
}

/// `GET /v1/me`: who asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Me {
    /// The user's name; `null` for somebody on the node's own machine.
    pub user: Option<String>,
    /// `viewer`, `operator` or `admin`.
    pub role: String,
}

/// `GET /v1/users`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserList {
    /// All users, by name.
    pub users: Vec<User>,
}

/// A user. Secrets and their hashes are never answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The name.
    pub user: String,
    /// `application`, `viewer`, `operator` or `admin`.
    pub role: String,
    /// `read` or `write` by namespace; `*` for all.
    pub grants: BTreeMap<String, String>,
    /// How many passwords open the door: two while one is being replaced.
    pub passwords: usize,
    /// Tokens, by name, with the time at which they end.
    pub tokens: BTreeMap<String, u64>,
    /// The most requests a second that one node answers to the user; 0 for no limit.
    pub requests_per_s_max: u32,
    /// The most connections that the user has to one node at a time; 0 for no limit.
    #[serde(default)]
    pub connections_max: u32,
}

/// `POST /v1/users`: creates a user. `PATCH /v1/users/{name}`: changes one; what is left out stays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetUser {
    /// The name; only where a user is created. Not `user`, which is whose sessions are meant elsewhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// `read`, `write` or `none` by namespace; others stay.
    #[serde(default)]
    pub grants: BTreeMap<String, String>,
    /// The hash of a further password, as [`sojourn_cluster::api::user_secrets::hash_password`] makes it. The one before it
    /// still works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_hash: Option<String>,
    /// Whether passwords before the newest stop working.
    #[serde(default)]
    pub drop_old_passwords: bool,
    /// A further token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<NewToken>,
    /// The name of a token that stops working.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drop_token: Option<String>,
    /// The most requests a second that one node answers to the user; 0 for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_s_max: Option<u32>,
    /// The most connections that the user has to one node at a time; 0 for no limit. Open ones stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections_max: Option<u32>,
}

/// A token that is added to a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// Its name.
    pub name: String,
    /// Its hash, as [`sojourn_cluster::api::user_secrets::hash_token`] makes it.
    pub hash: String,
    /// When it stops working.
    pub ends_at: u64,
}

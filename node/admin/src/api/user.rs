//! Users and logins in JSON.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// User name and password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Login {
    /// User name.
    pub user: String,
    /// Password.
    pub password: String,
}

/// The authenticated caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Me {
    /// User name; null for a caller that is trusted without a login.
    pub user: Option<String>,
    /// `viewer`, `operator` or `admin`.
    #[cfg_attr(test, schemars(with = "crate::openapi::Role"))]
    pub role: String,
}

/// All users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Users"))]
pub struct UserList {
    /// Ordered by name.
    pub users: Vec<User>,
}

/// A user. Secrets and their hashes are never returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct User {
    /// User name.
    pub user: String,
    /// `application`, `viewer`, `operator` or `admin`.
    #[cfg_attr(test, schemars(with = "crate::openapi::Role"))]
    pub role: String,
    /// Access by namespace; `*` stands for all.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, crate::openapi::UserGrants>"))]
    pub grants: BTreeMap<String, String>,
    /// Number of valid passwords: two during rotation.
    pub passwords: usize,
    /// Expiry time by token name.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, crate::openapi::UnixMs>"))]
    pub tokens: BTreeMap<String, u64>,
    /// Rate limit per node; 0 for none.
    pub requests_per_s_max: u32,
    /// Connection limit per node; 0 for none.
    #[serde(default)]
    pub connections_max: u32,
}

/// A user to create or change. Omitted fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SetUser {
    /// User name. Required on creation, ignored otherwise.
    // Not `user`, which is whose sessions are meant elsewhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::Role>"))]
    pub role: Option<String>,
    /// Access by namespace; `*` stands for all. Other grants are unchanged.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, crate::openapi::SetUserGrants>"))]
    pub grants: BTreeMap<String, String>,
    /// Adds a password; the previous one stays valid. Format: `argon2id$MEMORY_KIB$PASSES$SALT$HASH`, one lane, with salt and 32-byte hash
    /// in hexadecimal. The CLI uses 19456 KiB and 2 passes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_hash: Option<String>,
    /// Invalidate all passwords but the newest.
    #[serde(default)]
    pub drop_old_passwords: bool,
    /// A further token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<NewToken>,
    /// Name of a token to revoke.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drop_token: Option<String>,
    /// Rate limit per node; 0 for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_s_max: Option<u32>,
    /// Connection limit per node; 0 for none. Open connections are kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections_max: Option<u32>,
}

/// A bearer token to add. The token is `sojourn_USER_RANDOM`, where RANDOM is 32 random bytes in hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NewToken {
    /// Token name.
    pub name: String,
    /// `sha256$` and the token's SHA-256 in hexadecimal.
    pub hash: String,
    /// Expiry time.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub ends_at: u64,
}

//! Namespaces in JSON. Settings are strings in the notation of [`sojourn_gateway::notation::SETTINGS`].

use serde::{Deserialize, Serialize};
use sojourn_core::policy;
use sojourn_gateway::notation::SETTINGS;
use std::collections::BTreeMap;

/// All namespaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Namespaces {
    /// Ordered by id.
    pub namespaces: Vec<Namespace>,
}

/// A namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Namespace {
    /// Name.
    pub namespace: String,
    /// Id.
    pub id: u32,
    /// Whether it has a password of its own.
    pub has_password: bool,
    /// Its settings.
    #[cfg_attr(test, schemars(with = "crate::openapi::Settings"))]
    pub settings: BTreeMap<String, String>,
}

/// A namespace definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "CreateNamespace"))]
pub struct Create {
    /// Name.
    pub namespace: String,
    /// Omitted settings get their defaults.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "crate::openapi::Settings"))]
    pub settings: BTreeMap<String, String>,
    /// `pbkdf2-sha256$ROUNDS$SALT$HASH`, with salt and hash in hexadecimal. The CLI uses 120000 rounds and a 16-byte salt.
    pub password_hash: Option<String>,
}

/// The new namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Created {
    /// Namespace id.
    pub id: u32,
}

/// Omitted settings are unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ChangeNamespace"))]
pub struct Change {
    /// The settings to change; the others stay.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "crate::openapi::Settings"))]
    pub settings: BTreeMap<String, String>,
    /// Hash of the new password, as on creation. An empty string removes the password.
    pub password_hash: Option<String>,
}

impl From<&policy::Namespace> for Namespace {
    fn from(policy::Namespace { id, name, policy }: &policy::Namespace) -> Self {
        Self {
            namespace: name.clone(),
            id: id.0,
            has_password: !policy.password_hash.is_empty(),
            settings: SETTINGS.iter().map(|setting| (setting.name.to_owned(), (setting.show)(policy))).collect(),
        }
    }
}

//! Namespaces in JSON. Settings are strings in the notation of [`sojourn_gateway::notation::SETTINGS`].

use serde::{Deserialize, Serialize};
use sojourn_core::policy;
use sojourn_gateway::notation::SETTINGS;
use std::collections::BTreeMap;

/// `GET /v1/namespaces`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Namespaces {
    /// All namespaces, by number.
    pub namespaces: Vec<Namespace>,
}

/// A namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Namespace {
    /// Its name.
    pub namespace: String,
    /// Its number.
    pub id: u32,
    /// Whether it has a password. Without one, only clients on the node's own machine are accepted.
    pub has_password: bool,
    /// Its settings.
    pub settings: BTreeMap<String, String>,
}

/// `POST /v1/namespaces`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Create {
    /// Its name.
    pub namespace: String,
    /// Settings that differ from the defaults.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    /// The hash of its password, as [`sojourn_cluster::api::passwords::hash`] makes it.
    pub password_hash: Option<String>,
}

/// The answer to [`Create`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Created {
    /// The namespace's number.
    pub id: u32,
}

/// `PATCH /v1/namespaces/{name}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Change {
    /// The settings to change; the others stay.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    /// The hash of a new password; an empty text removes the password.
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

//! Previews of changes to the cluster's settings, in JSON.

use super::SetAreas;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Changes to preview. Each one is checked against the state that the earlier ones leave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlanSettings {
    /// The changes, in order.
    pub steps: Vec<SettingsStep>,
}

/// A change of one namespace, or of the areas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SettingsStep {
    /// The namespace to change. It is created if it does not exist.
    pub namespace: Option<String>,
    /// Its settings to change.
    #[cfg_attr(test, schemars(with = "crate::openapi::Settings"))]
    pub settings: BTreeMap<String, String>,
    /// Drop the namespace instead.
    pub drop: bool,
    /// The new areas.
    pub areas: Option<SetAreas>,
}

/// What the changes would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SettingsPlan {
    /// One entry for each step of the request.
    pub steps: Vec<StepForecast>,
}

/// What one change would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StepForecast {
    /// Why the cluster would reject it, and the fix.
    pub refusal: Option<String>,
    /// Its effects on the sessions that the answering region stores.
    pub effects: Vec<SessionEffect>,
}

/// How a change affects existing sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SessionEffect {
    /// The setting that causes it; null if the namespace is dropped.
    pub setting: Option<String>,
    /// Number of sessions affected.
    pub sessions: u64,
    /// False if there may be more: counting took too long, a shard is down, or other areas store some of the sessions.
    pub complete: bool,
    /// The effect in a sentence.
    pub text: String,
}

/// The hashes of the current passwords, so that a client can compare a password without sending it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PasswordHashes {
    /// By namespace name.
    pub namespaces: BTreeMap<String, String>,
    /// The newest password of each user, by user name.
    pub users: BTreeMap<String, String>,
}

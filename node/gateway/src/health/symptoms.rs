//! What goes wrong for the clients of a node. It names users and addresses, so it is not among the metrics, which everybody may read.
//! Other nodes hear of it with the activity of this one, from format 10 on.

use super::{Callers, DroppedLogins};
use crate::{access::Guesses, notation::escape};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sojourn_cluster::backend::Unavailable;
use sojourn_core::{NamespaceId, RegionId, region::RegionState};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// For how long a refused save is told: longer than Prometheus waits between two looks.
const REFUSAL_TOLD_FOR: Duration = Duration::from_secs(300);

/// A refused save is looked into this seldom.
const LOOKS_APART: Duration = Duration::from_secs(1);

/// How much of a user's or a field's name is told, in bytes.
const NAME_BYTES_MAX: usize = 128;

/// Recent client errors at one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ClientErrors"))]
pub struct Troubles {
    /// Requests of the last ten seconds that got no answer.
    pub failed: Option<Failed>,
    /// Logins that were refused in the last minute.
    pub guesses: Option<Guesses>,
    /// The latest save that was too large, if that was in the last five minutes.
    pub refused_save: Option<RefusedSave>,
    /// Requests per second that waited for another region in the last minute, by reason.
    pub region_waits_per_s: BTreeMap<String, f64>,
    /// The latest script that used keys of several hash slots, if that was in the last five minutes.
    pub cross_slot_script: Option<CrossSlotScript>,
    /// By namespace, the keys under which logins were dropped repeatedly in the last five minutes.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub dropped_logins: BTreeMap<String, u64>,
}

/// A script that works only while its keys happen to share a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CrossSlotScript {
    /// Namespace name.
    pub namespace: String,
    /// The SHA-1 of its text.
    pub sha: String,
    /// Client address, unless another region sent it.
    pub address: Option<String>,
}

/// Requests that failed in the last 10 s.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "FailedRequests"))]
pub struct Failed {
    /// How many.
    pub count: u64,
    /// What was unavailable for the latest one.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schemas::FailedRequestsCause"))]
    pub cause: Cause,
    /// The same as text.
    pub why: String,
}

/// What a request lacked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The leader of a shard.
    Leader,
    /// Another region.
    Region,
    /// Room on disks.
    Disk,
    /// The store that sessions move from.
    OldStore,
    /// Something else, such as time.
    #[serde(other)]
    Other,
}

/// The latest save rejected as too large in the last five minutes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "OversizedSave"))]
pub struct RefusedSave {
    /// Namespace name.
    pub namespace: String,
    /// The session's user, if known.
    pub user: Option<String>,
    /// The size that the session would have had.
    pub bytes: u64,
    /// Its largest named fields.
    #[cfg_attr(feature = "schema", schemars(with = "Vec<crate::schemas::FieldSize>"))]
    pub largest: Vec<(String, u64)>,
}

/// Where the gateways note it.
#[derive(Default)]
pub struct Symptoms {
    pub callers: Callers,
    pub dropped_logins: DroppedLogins,
    /// Why the latest request failed; `None` if its client did not wait any longer.
    failure: Mutex<Option<Unavailable>>,
    refused_save: Mutex<Option<(Instant, NamespaceId, RefusedSave)>>,
    cross_slot_script: Mutex<Option<(Instant, CrossSlotScript)>>,
}

impl Symptoms {
    pub fn note_failure(&self, why: Option<&Unavailable>) {
        *self.failure.lock() = why.cloned();
    }

    /// Whether it is worth finding out what a refused save held.
    pub fn wants_refused_save(&self) -> bool {
        self.refused_save.lock().as_ref().is_none_or(|(at, ..)| at.elapsed() >= LOOKS_APART)
    }

    pub fn note_refused_save(&self, namespace: NamespaceId, user: &[u8], bytes: u64, largest: &[(Box<[u8]>, u64)]) {
        let shown = |name: &[u8]| (!name.is_empty()).then(|| escape(&name[..name.len().min(NAME_BYTES_MAX)]));
        let largest = largest.iter().filter_map(|(name, bytes)| Some((shown(name)?, *bytes))).collect();
        let save = RefusedSave { namespace: String::new(), user: shown(user), bytes, largest };
        *self.refused_save.lock() = Some((Instant::now(), namespace, save));
    }

    pub fn refused_save(&self, region: &RegionState) -> Option<RefusedSave> {
        let (_, namespace, save) =
            self.refused_save.lock().clone().filter(|(at, ..)| at.elapsed() < REFUSAL_TOLD_FOR)?;
        Some(RefusedSave { namespace: region.namespaces.get(&namespace)?.name.clone(), ..save })
    }

    pub fn repeatedly_dropped_logins(&self, region: &RegionState) -> BTreeMap<String, u64> {
        let counts = self.dropped_logins.repeated(Instant::now()).into_iter();
        counts.filter_map(|(id, count)| Some((region.namespaces.get(&id)?.name.clone(), count))).collect()
    }

    pub fn note_cross_slot_script(&self, script: CrossSlotScript) {
        *self.cross_slot_script.lock() = Some((Instant::now(), script));
    }

    pub fn cross_slot_script(&self) -> Option<CrossSlotScript> {
        self.cross_slot_script
            .lock()
            .clone()
            .filter(|(at, _)| at.elapsed() < REFUSAL_TOLD_FOR)
            .map(|(_, script)| script)
    }

    /// What is said of so many failed requests.
    pub fn failed(&self, count: u64, name: impl Fn(RegionId) -> String) -> Failed {
        let name = |region| name(RegionId(region));
        let failure = self.failure.lock().clone().map(Unavailable::into_cause);
        let (cause, why) = match failure {
            None => (Cause::Other, "the requests timed out".to_owned()),
            Some(Unavailable::NoLeader { shard, .. }) => {
                (Cause::Leader, format!("shard {shard} has no leader, or its leader is unreachable"))
            }
            Some(Unavailable::HomeAway { region, .. }) => {
                (Cause::Region, format!("the primary region {} is unreachable", name(region)))
            }
            Some(Unavailable::NotActing { region, .. }) => {
                (Cause::Region, format!("no region is currently primary for the sessions of {}", name(region)))
            }
            Some(Unavailable::NotCopied { .. }) => {
                (Cause::Region, "writes were replicated to fewer regions than `ack` requires".to_owned())
            }
            Some(Unavailable::DiskFull) => (Cause::Disk, "the disks are full".to_owned()),
            Some(Unavailable::OldStore { reason, .. }) => (Cause::OldStore, reason),
            Some(other) => (Cause::Other, other.to_string()),
        };
        Failed { count, cause, why }
    }
}

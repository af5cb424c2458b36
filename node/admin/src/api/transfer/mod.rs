//! Requests that move sessions out of a world and into one, page by page, and what a backup holds beside them.

mod portable;
mod text;
mod time;

pub use portable::{PortableSession, Unreadable};
pub use text::{Pairs, Text};
pub use time::{Lifetime, Time};

use super::{namespace::Create, session::default_namespace};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A page to export.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ExportSessions {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// Sessions per page, at most 1000. Default: 1000.
    pub limit: Option<u64>,
    /// `next` of the previous page. It is valid on every node.
    pub from: Option<u64>,
    /// Return values as stored, so that encrypted ones stay encrypted.
    // Left out if it is false, so that nodes of earlier versions understand the request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sealed: bool,
    /// Fail unless the node is in this area.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub area: Option<String>,
    /// Only the sessions of this user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Home regions whose sessions are read from this region's replicas, without a lease or their primary. These may lack recent writes
    /// and logouts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas_of: Vec<String>,
}

/// The area of the answering node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "NodeArea"))]
pub struct AreaOfNode {
    /// Area name, or the region's name if it is in no area.
    pub name: String,
    /// Region names of the other areas.
    pub others: BTreeMap<String, Vec<String>>,
}

impl AreaOfNode {
    /// Why a node that is in `own` is not in the `wanted` area, and where to turn; `None` if it is.
    pub fn mismatch(own: Option<&Self>, wanted: &str) -> Option<String> {
        let Some(Self { name, others }) = own else {
            return Some(format!(
                "this cluster has no areas: define them with `sojourn region areas set {wanted}=REGION,REGION \
                 OTHER=REGION`"
            ));
        };
        (name != wanted).then(|| match others.get(wanted) {
            Some(regions) => {
                format!(
                    "this node is in area {name}: for area {wanted}, use --node with a node in region {}",
                    regions.join(" or ")
                )
            }
            None => {
                format!("this node is in area {name}, and the cluster has no area {wanted}: see `sojourn region areas`")
            }
        })
    }
}

/// A page of an export: about 1 MiB at most, or one larger session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ExportPage"))]
pub struct ExportedSessions {
    /// With `replicas_of`: how many sessions are left out because the answering node has no current replica of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u64"))]
    pub omitted: Option<u64>,
    /// The sessions of this page.
    pub sessions: Vec<PortableSession>,
    /// The home region of each session, in the same order.
    // Not a field of the session, which earlier releases would reject.
    #[serde(default)]
    pub homes: Vec<String>,
    /// On the first page for a `user`: regions that are still indexing by `user_path`, so that sessions may be missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexing: Vec<String>,
    /// Null on the last page. It needs 64-bit integer precision.
    pub next: Option<u64>,
    /// Present for a namespace with data residency. Sessions of other areas are not exported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "AreaOfNode"))]
    pub area: Option<AreaOfNode>,
}

/// Sessions to import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ImportSessions {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// Overwrite live sessions. Deleted ids stay deleted.
    #[serde(default)]
    pub replace: bool,
    /// Write deleted ids again. Revoked users stay logged out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undelete: bool,
    /// Accept values from a `sealed` export of a namespace with the same name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sealed: bool,
    /// Allow sessions to leave the area that they name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leave_area: bool,
    /// The sessions.
    pub sessions: Vec<PortableSession>,
    /// The preferred home region of each session, in the same order. The answering region replaces one that is unavailable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub homes: Vec<String>,
}

/// The result of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Imported {
    /// Sessions written.
    pub written: u64,
    /// Ids skipped because they have a live session.
    pub present: u64,
    /// Sessions skipped because they have expired.
    pub ended: u64,
    /// All others.
    pub rejected: Vec<Rejected>,
    /// How many of the rejected sessions `undelete` would write.
    #[serde(default)]
    pub deleted: u64,
    /// Whether `homes` has an effect. It needs several regions and a finalized upgrade.
    #[serde(default)]
    pub keeps_homes: bool,
    /// Present if the cluster has areas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "AreaOfNode"))]
    pub area: Option<AreaOfNode>,
}

/// A session that was not imported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Rejected {
    /// Its index in the request, from 0.
    pub at: usize,
    /// Why. It contains neither the id nor contents.
    pub reason: String,
    /// Whether this cluster deleted the id or revoked the user.
    pub is_over: bool,
}

/// The metadata at the start of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "BackupHeader"))]
pub struct BackupHead {
    /// Cluster id, in hexadecimal.
    pub world: String,
    /// Random values of regions and nodes, as `PART=VALUE`. Clusters that were bootstrapped separately share none.
    #[serde(default)]
    pub fingerprints: Vec<String>,
    /// The answering region.
    pub region: String,
    /// The answering node's clock.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub at: u64,
    /// All namespaces, with password hashes.
    pub namespaces: Vec<Create>,
    /// Present if the cluster has areas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "AreaOfNode"))]
    pub area: Option<AreaOfNode>,
}

impl BackupHead {
    /// The cluster that it describes.
    pub fn cluster(&self) -> super::ClusterIdentity {
        super::ClusterIdentity { world: self.world.clone(), fingerprints: self.fingerprints.clone() }
    }
}

/// A page of revocations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ListRevocations {
    /// `next` of the previous page. It is valid on every node.
    pub from: Option<u8>,
}

/// A page of revoked users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Revocations {
    /// The revocations of this page.
    pub revocations: Vec<Revoked>,
    /// Null on the last page.
    pub next: Option<u8>,
}

/// A user who was logged out everywhere.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Revocation"))]
pub struct Revoked {
    /// Namespace name.
    pub namespace: String,
    /// The user.
    pub user: Text,
    /// Sessions whose login read a lower epoch are invalid.
    pub revocation_epoch: u64,
}

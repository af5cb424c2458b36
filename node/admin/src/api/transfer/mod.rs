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

/// `POST /v1/sessions/export`: some sessions with their contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExportSessions {
    /// The namespace's name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The maximum number of sessions; a page may have fewer, or none.
    pub limit: Option<u64>,
    /// Where to continue: `next` of the previous page, which is valid on every node.
    pub from: Option<u64>,
    /// Whether values come as they are stored, so that nobody can read encrypted ones without their keys.
    // Left out if it is false, so that nodes of earlier versions understand the request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sealed: bool,
    /// The area that the node has to be in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub area: Option<String>,
}

/// The area of the node that answers. Of sessions that stay, it has only those of this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AreaOfNode {
    /// Its name; that of the region if this is in none.
    pub name: String,
    /// The other areas, with the names of their regions.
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

/// A page of an export.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedSessions {
    /// The sessions of this page.
    pub sessions: Vec<PortableSession>,
    /// Where the next page starts; `None` after the last one.
    pub next: Option<u64>,
    /// The area that they stay in, if they do. Those of other areas are on no page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub area: Option<AreaOfNode>,
}

/// `POST /v1/sessions/import`: creates sessions whose ids are not in use. Repeating it is safe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportSessions {
    /// The namespace's name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// Whether live sessions are overwritten. Ids that were destroyed stay so.
    #[serde(default)]
    pub replace: bool,
    /// Whether ids that were destroyed are written again. Revoked users stay logged out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undelete: bool,
    /// Whether values may be as they were stored under this namespace's name: see [`ExportSessions::sealed`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sealed: bool,
    /// Whether sessions may leave the area that they name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leave_area: bool,
    /// The sessions.
    pub sessions: Vec<PortableSession>,
}

/// What became of the sessions of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    /// How many were written.
    pub written: u64,
    /// How many ids had a live session, which stays as it is.
    pub present: u64,
    /// How many had reached their deadline.
    pub ended: u64,
    /// The others.
    pub rejected: Vec<Rejected>,
    /// How many of those a tombstone has kept out, which `undelete` would write.
    #[serde(default)]
    pub deleted: u64,
    /// The area of the node, if the world has areas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub area: Option<AreaOfNode>,
}

/// A session that was not imported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejected {
    /// Its position in the request, from 0.
    pub at: usize,
    /// Why, without the id or anything of the contents.
    pub reason: String,
    /// Whether this world has ended it: it destroyed the id, or revoked the user.
    pub is_over: bool,
}

/// `GET /v1/backup`: what a backup begins with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHead {
    /// The world's id, in hexadecimal.
    pub world: String,
    /// See [`super::ClusterIdentity::fingerprints`].
    #[serde(default)]
    pub fingerprints: Vec<String>,
    /// The name of the region that answers.
    pub region: String,
    /// The node's time.
    pub at: u64,
    /// All namespaces, by number, with the hashes of their passwords.
    pub namespaces: Vec<Create>,
    /// The area of the region, if the world has areas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub area: Option<AreaOfNode>,
}

impl BackupHead {
    /// The cluster that it describes.
    pub fn cluster(&self) -> super::ClusterIdentity {
        super::ClusterIdentity { world: self.world.clone(), fingerprints: self.fingerprints.clone() }
    }
}

/// `POST /v1/revocations/list`: some of the users who were logged out everywhere.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListRevocations {
    /// Where to continue: `next` of the previous page, which is valid on every node.
    pub from: Option<u8>,
}

/// A page of revocations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocations {
    /// The revocations of this page.
    pub revocations: Vec<Revoked>,
    /// Where the next page starts; `None` after the last one.
    pub next: Option<u8>,
}

/// A user who was logged out everywhere.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Revoked {
    /// The namespace's name.
    pub namespace: String,
    /// The user.
    pub user: Text,
    /// Sessions whose login read a lower epoch are over.
    pub revocation_epoch: u64,
}

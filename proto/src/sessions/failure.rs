//! Errors of calls: a text for people, and a reason with advice for programs.

use super::{
    Malformed,
    session::session,
    v1::{self, Reason},
};
use bytes::Bytes;
use prost::Message;
use sojourn_core::{KeyError, Refusal, Stamp, View};
use tonic::{Code, Status};

/// The maximum size of an [`v1::ErrorDetail`], in bytes. Details are sent in a header, and some clients accept at
/// most 8 KiB of headers, including the base64 encoding.
pub const DETAIL_BYTES_MAX: usize = 5 * 1024;

/// The maximum length of a field's name in a detail, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// The type URL of a detail, as required by gRPC's richer error model.
const DETAIL_TYPE: &str = "type.googleapis.com/sojourn.sessions.v1.ErrorDetail";

/// Why a call failed. Texts never contain session ids.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Failure {
    /// The request is malformed.
    #[error("{0}")]
    Malformed(#[from] Malformed),
    /// The id has an invalid length.
    #[error("{0}")]
    BadId(#[from] KeyError),
    /// The id looks like a minted one, but its MAC is wrong.
    #[error(
        "invalid session id: it has the format of a minted id, but was not generated for this namespace; treat the \
         caller as logged out"
    )]
    ForgedId,
    /// The namespace accepts minted ids only.
    #[error("this namespace does not accept client-supplied ids: omit the id and use the one in the response")]
    ForeignId,
    /// The caller has no access to a namespace with this name.
    #[error(
        "the namespace does not exist or access is denied: send its name as `sojourn-namespace` and its password as \
         `sojourn-password`. A namespace without a password accepts only clients on the node's own machine. Create one \
         with `sojourn namespace create NAME`"
    )]
    Locked,
    /// The operation was refused.
    #[error("{0}")]
    Refused(#[from] Refusal),
    /// A conflict together with the session's id, which is needed to return the record.
    #[error(
        "version conflict: the session was modified concurrently; merge with the current record in this error and retry"
    )]
    Conflict {
        /// The id that the caller sent.
        id: Box<[u8]>,
        /// The current record.
        current: Box<View>,
    },
    /// The namespace has reached its limit of sessions or bytes.
    #[error(
        "namespace {namespace} has reached its quota (`max_sessions` or `max_bytes`); raise the quota or delete \
         sessions"
    )]
    NamespaceFull {
        /// Its name.
        namespace: String,
    },
    /// A node of the region has no memory for new sessions.
    #[error("a node is low on memory, so new sessions are refused; add memory or nodes, or delete sessions")]
    MemoryFull,
    /// The token was not issued by any node.
    #[error("the {0} token is invalid or from an incompatible version; start again without it")]
    BadToken(&'static str),
    /// The `made_at_ms` of the request is too far from the node's time.
    #[error(
        "made_at_ms differs from the node's clock by {apart_ms} ms: derive it from the `now_ms` that `Topology` returns"
    )]
    ClocksApart {
        /// The difference, in ms.
        apart_ms: u64,
        /// The node's time.
        now: Stamp,
    },
    /// The shard has no leader that responds.
    #[error(
        "shard {shard} has no leader, or its leader is unreachable; retry with the same request id in {retry_after_ms} \
         ms"
    )]
    NoLeader {
        /// The shard.
        shard: u32,
        /// When to retry, in ms.
        retry_after_ms: u64,
    },
    /// Another region or a store that the request needs cannot serve it now.
    #[error("{cause}, with the same request id")]
    Unavailable {
        /// Names the region or store, and ends with when to retry.
        cause: String,
        /// When to retry, in ms.
        retry_after_ms: u64,
    },
    /// The write is on disk in its region, but fewer other regions have it than the namespace requires.
    #[error(
        "the write is durable in its region, but has reached only {reached} other regions, fewer than a logout or \
         the namespace's `ack` requires; retry with the same request id in {retry_after_ms} ms"
    )]
    NotCopied {
        /// How many other regions have it.
        reached: u16,
        /// When to retry, in ms.
        retry_after_ms: u64,
    },
    /// Another retryable failure, in a region that is briefly cut off from the others.
    #[error("{0} (this region is reconnecting to the others)")]
    Reconnecting(Box<Failure>),
    /// The disks of a quorum are full.
    #[error("disk full on a quorum of replicas: writes are rejected until space is freed; reads still work")]
    DiskFull,
    /// The node has too many requests in progress.
    #[error("the node is overloaded: {requests_max} or more requests are waiting; retry with backoff")]
    Overloaded {
        /// The maximum number of requests.
        requests_max: u64,
    },
    /// A user is logged out here, but a region that may still answer for the user's sessions has not heard of it.
    #[error(
        "the user's sessions are revoked except in an unreachable region, which will apply the revocation when it \
         reconnects; retry to confirm"
    )]
    NotEverywhere,
    /// The node is starting and has not caught up.
    #[error("the node is starting; use another node or retry shortly")]
    Loading,
    /// The node is stopping.
    #[error("the node is shutting down; use another node")]
    Stopping,
    /// The caller's deadline passed before the answer came.
    #[error("deadline exceeded; the write may have been applied: retry with the same request id")]
    Deadline,
    /// Only the session's present home remembers the answer to a write that may be repeated.
    #[error("session not moved: a client may still retry a write in its slot; retry later with a new request id")]
    Busy,
    /// The answer remembered for this request id belongs to another operation.
    #[error("this request id was already used for a different operation; use a new sequence number for each write")]
    RequestReused,
}

/// The retry intervals that callers are advised to use, in ms.
const FULL_RETRY_MS: u64 = 1_000;
const OVERLOADED_RETRY_MS: u64 = 50;
const LOADING_RETRY_MS: u64 = 200;

impl Failure {
    /// The details for programs.
    pub fn detail(&self) -> v1::ErrorDetail {
        let plain = |reason: Reason| v1::ErrorDetail { reason: reason.into(), ..Default::default() };
        let later =
            |reason: Reason, retry_after_ms| v1::ErrorDetail { retryable: true, retry_after_ms, ..plain(reason) };
        match self {
            Self::Malformed(_) => plain(Reason::Malformed),
            Self::BadId(_) => plain(Reason::BadId),
            Self::ForgedId => plain(Reason::ForgedId),
            Self::ForeignId => plain(Reason::ForeignId),
            Self::Locked => plain(Reason::Locked),
            Self::Conflict { id, current } => conflict(id, current, plain(Reason::Conflict)),
            Self::NamespaceFull { .. } | Self::MemoryFull => plain(Reason::NamespaceFull),
            Self::BadToken(_) => plain(Reason::BadToken),
            Self::ClocksApart { now, .. } => v1::ErrorDetail { now_ms: *now, ..plain(Reason::ClocksApart) },
            Self::NoLeader { retry_after_ms, .. } | Self::Unavailable { retry_after_ms, .. } => {
                later(Reason::NoLeader, *retry_after_ms)
            }
            Self::NotCopied { retry_after_ms, .. } => later(Reason::NotCopied, *retry_after_ms),
            Self::Reconnecting(failure) => v1::ErrorDetail { stay_in_region: true, ..failure.detail() },
            Self::NotEverywhere => later(Reason::NotCopied, LOADING_RETRY_MS),
            Self::DiskFull => later(Reason::DiskFull, FULL_RETRY_MS),
            Self::Overloaded { .. } => later(Reason::Overloaded, OVERLOADED_RETRY_MS),
            Self::Loading | Self::Stopping => later(Reason::NotServing, LOADING_RETRY_MS),
            Self::Deadline => later(Reason::Deadline, 0),
            Self::Busy => plain(Reason::Busy),
            Self::RequestReused => plain(Reason::RequestReused),
            Self::Refused(refusal) => match refusal {
                Refusal::Exists | Refusal::Busy => plain(Reason::Exists),
                Refusal::Missing | Refusal::Gone => plain(Reason::Gone),
                Refusal::Conflict { current } => conflict(&[], current, plain(Reason::Conflict)),
                Refusal::WrongKind
                | Refusal::NotInteger
                | Refusal::NotFloat
                | Refusal::HashNotInteger
                | Refusal::HashNotFloat
                | Refusal::Overflow
                | Refusal::NotFinite => plain(Reason::WrongKind),
                Refusal::TooLarge { bytes, bytes_max, largest } => v1::ErrorDetail {
                    bytes: *bytes,
                    bytes_max: *bytes_max,
                    largest: largest.iter().map(|(name, bytes)| large(name, *bytes)).collect(),
                    ..plain(Reason::TooLarge)
                },
                Refusal::Revoked { epoch } => v1::ErrorDetail { revocation_epoch: *epoch, ..plain(Reason::Revoked) },
                Refusal::Destroyed => plain(Reason::Destroyed),
                Refusal::CrossSlot => plain(Reason::CrossSlot),
                Refusal::AnswerForgotten | Refusal::AnswersTooLarge | Refusal::Stays | Refusal::Abroad { .. } => {
                    plain(Reason::Unspecified)
                }
                Refusal::NotHere
                | Refusal::InUse { .. }
                | Refusal::Unprepared
                | Refusal::UsedBefore { .. }
                | Refusal::MissingBase { .. }
                | Refusal::Deferred
                | Refusal::Elsewhere { .. }
                | Refusal::Fenced { .. }
                | Refusal::SlotMoved { .. }
                | Refusal::Slot(_) => later(Reason::NoLeader, OVERLOADED_RETRY_MS),
            },
        }
    }
}

/// The code of gRPC that goes with a reason.
fn code(reason: Reason) -> Code {
    match reason {
        Reason::Malformed | Reason::BadId | Reason::ForgedId | Reason::ForeignId => Code::InvalidArgument,
        Reason::BadToken | Reason::ClocksApart | Reason::RequestReused | Reason::CrossSlot => Code::InvalidArgument,
        Reason::Locked => Code::Unauthenticated,
        Reason::Exists => Code::AlreadyExists,
        Reason::Gone => Code::NotFound,
        Reason::Conflict | Reason::Busy => Code::Aborted,
        Reason::NamespaceFull | Reason::DiskFull | Reason::Overloaded | Reason::TooLarge => Code::ResourceExhausted,
        Reason::NoLeader | Reason::NotCopied | Reason::NotServing => Code::Unavailable,
        Reason::Deadline => Code::DeadlineExceeded,
        Reason::WrongKind | Reason::Revoked | Reason::Destroyed | Reason::Unspecified => Code::FailedPrecondition,
    }
}

fn large(name: &[u8], bytes: u64) -> v1::LargeField {
    v1::LargeField { name: Bytes::copy_from_slice(&name[..name.len().min(NAME_BYTES_MAX)]), bytes }
}

/// Adds the current record to a detail; without its fields if they are too large for a header.
fn conflict(id: &[u8], current: &View, detail: v1::ErrorDetail) -> v1::ErrorDetail {
    let record = session(Bytes::copy_from_slice(id), current.clone());
    let mut detail = v1::ErrorDetail { current: Some(record), ..detail };
    if detail.encoded_len() > DETAIL_BYTES_MAX {
        detail.current_is_cut = true;
        if let Some(record) = &mut detail.current {
            record.fields.clear();
        }
    }
    if detail.encoded_len() > DETAIL_BYTES_MAX {
        // Many long labels: return at least the version.
        if let Some(record) = &mut detail.current {
            record.owner = None;
        }
    }
    detail
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let (detail, message) = (failure.detail(), failure.to_string());
        let (code, value) = (code(detail.reason()), Bytes::from(detail.encode_to_vec()));
        let details = vec![v1::Detail { type_url: DETAIL_TYPE.to_owned(), value }];
        let status = v1::RpcStatus { code: code.into(), message: message.clone(), details };
        Self::with_details(code, message, Bytes::from(status.encode_to_vec()))
    }
}

/// The details in a status, if it comes from Sojourn.
pub fn detail_of(status: &Status) -> Option<v1::ErrorDetail> {
    let v1::RpcStatus { code: _, message: _, details } = v1::RpcStatus::decode(status.details()).ok()?;
    let detail = details.into_iter().find(|detail| detail.type_url == DETAIL_TYPE)?;
    v1::ErrorDetail::decode(detail.value).ok()
}

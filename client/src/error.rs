//! The errors of the client, and what to do about each.

use crate::{Session, retry::Trouble};
use bytes::Bytes;
use sojourn_proto::sessions::{detail_of, v1};
use std::{error::Error as _, iter::successors, time::Duration};
use tonic::{Code, Status};

/// The error of a failed call. Messages never contain a session id.
///
/// ```no_run
/// # use sojourn_client::{Client, Error, Patch, SessionId};
/// # async fn example(client: Client, id: SessionId) -> Result<(), Error> {
/// match client.patch(&id, Patch::new().set("theme", "dark")).await {
///     Ok(written) => println!("saved as {:?}", written.version),
///     Err(Error::Gone | Error::ForgedId) => println!("the user is logged out"),
///     Err(error) => return Err(error),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The session was deleted, has expired or never existed. Treat the user as logged out. Updates never recreate a
    /// session.
    #[error("session not found: it was deleted, has expired, or never existed")]
    Gone,
    /// A conditional write failed because the session changed. Merge your change into `current` and retry with its
    /// version.
    #[error(
        "version conflict: the session was modified concurrently; merge with the current record and retry with its \
         version"
    )]
    Conflict {
        /// The current state of the session.
        current: Box<Session>,
    },
    /// The id is in use. Choose another, or let Sojourn generate one.
    #[error("a session with this id already exists; use another id")]
    Exists,
    /// The session would exceed the size limit. Store less in it; `largest` lists its largest fields.
    #[error("session too large: {bytes} bytes exceeds the namespace limit of {bytes_max}; shrink or move {}", sizes(.largest))]
    TooLarge {
        /// The size that the session would have had.
        bytes: u64,
        /// The namespace's size limit.
        bytes_max: u64,
        /// The names (truncated to 64 bytes) and sizes of up to five fields, largest first.
        largest: Vec<(Bytes, u64)>,
    },
    /// The user was revoked after this login began. Ask the user to log in again.
    #[error("the user's sessions were revoked after this login began; log in again")]
    Revoked {
        /// The user's current revocation epoch.
        revocation_epoch: u64,
    },
    /// The id is forged or belongs to another namespace. Treat the user as logged out.
    #[error("invalid session id: it is forged or was generated for another namespace")]
    ForgedId,
    /// Authentication failed: the namespace does not exist, or the credentials are wrong.
    #[error("{0}")]
    Locked(String),
    /// The call was rejected, and retrying it unchanged will not help. The text says how to correct it.
    #[error("{text}")]
    Refused {
        /// The machine-readable reason.
        reason: Reason,
        /// The human-readable explanation.
        text: String,
    },
    /// The call did not complete before its deadline. A write may or may not have been applied.
    #[error("request did not complete within {deadline_ms} ms (attempts: {tries}); last error: {last}")]
    Unavailable {
        /// The call's deadline.
        deadline_ms: u64,
        /// The number of attempts.
        tries: u32,
        /// The last failure, with the node's address.
        last: String,
    },
}

impl Error {
    /// A refusal that no node has to be asked for.
    pub(crate) fn malformed(text: impl Into<String>) -> Self {
        Self::Refused { reason: Reason::Malformed, text: text.into() }
    }
}

fn sizes(fields: &[(Bytes, u64)]) -> String {
    let named = fields.iter().map(|(name, bytes)| format!("{:?} ({bytes} bytes)", String::from_utf8_lossy(name)));
    named.reduce(|all, next| format!("{all}, {next}")).unwrap_or_else(|| "its largest fields".to_owned())
}

/// The reason for an [`Error::Refused`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The request is invalid.
    Malformed,
    /// An id is empty or longer than 512 bytes.
    BadId,
    /// The namespace accepts only minted (server-generated) ids.
    ForeignId,
    /// The id belongs to a set or sorted set that a Redis client created.
    WrongKind,
    /// The session with this id was deleted, and the namespace does not allow reusing ids.
    Destroyed,
    /// The old and the new id are in different slots.
    CrossSlot,
    /// The namespace has reached its maximum number of sessions.
    NamespaceFull,
    /// The page or resume token is invalid.
    BadToken,
    /// A form's CSRF token is missing or invalid.
    ForgedForm,
    /// A reason that this version of the crate does not know.
    Other,
}

/// How one failed try is handled.
pub(crate) enum Tried {
    /// The call is worth retrying. The text describes the failure.
    Trouble(Trouble, String),
    /// The same, but not in another region, which may lack the latest writes of this one.
    Reconnecting(Trouble, String),
    /// Retrying would not help.
    Final(Error, Meaning),
}

/// What a final error tells the crate itself, beyond what the application sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Plain,
    /// The current record in a conflict lacks its fields, because they did not fit into the error status.
    CurrentIsCut,
    /// The session may move later, if that is asked under a new request id.
    Busy,
    /// The client's estimate of the node's clock is off; this is the node's time.
    ClockIs(u64),
}

impl Tried {
    pub(crate) fn unreachable(text: impl Into<String>) -> Self {
        Self::Trouble(Trouble::Unreachable, text.into())
    }
}

impl From<Status> for Tried {
    fn from(status: Status) -> Self {
        let text = status.message().to_owned();
        let Some(detail) = detail_of(&status) else { return without_detail(&status, text) };
        if detail.retryable {
            let advised = Duration::from_millis(detail.retry_after_ms);
            let tried = if detail.stay_in_region { Self::Reconnecting } else { Self::Trouble };
            return tried(Trouble::Later { advised }, text);
        }
        let refused = |reason| Error::Refused { reason, text: text.clone() };
        let reason = detail.reason();
        let meaning = match reason {
            v1::Reason::Conflict if detail.current_is_cut => Meaning::CurrentIsCut,
            v1::Reason::Busy => Meaning::Busy,
            v1::Reason::ClocksApart => Meaning::ClockIs(detail.now_ms),
            _ => Meaning::Plain,
        };
        let error = match reason {
            v1::Reason::Gone => Error::Gone,
            v1::Reason::Conflict => Error::Conflict { current: Box::new(detail.current.unwrap_or_default().into()) },
            v1::Reason::Exists => Error::Exists,
            v1::Reason::TooLarge => {
                let largest = detail.largest.into_iter().map(|v1::LargeField { name, bytes }| (name, bytes));
                Error::TooLarge { bytes: detail.bytes, bytes_max: detail.bytes_max, largest: largest.collect() }
            }
            v1::Reason::Revoked => Error::Revoked { revocation_epoch: detail.revocation_epoch },
            v1::Reason::ForgedId => Error::ForgedId,
            v1::Reason::Locked => Error::Locked(text),
            v1::Reason::Malformed => refused(Reason::Malformed),
            v1::Reason::BadId => refused(Reason::BadId),
            v1::Reason::ForeignId => refused(Reason::ForeignId),
            v1::Reason::WrongKind => refused(Reason::WrongKind),
            v1::Reason::Destroyed => refused(Reason::Destroyed),
            v1::Reason::CrossSlot => refused(Reason::CrossSlot),
            v1::Reason::NamespaceFull => refused(Reason::NamespaceFull),
            v1::Reason::BadToken => refused(Reason::BadToken),
            v1::Reason::Unspecified
            | v1::Reason::ClocksApart
            | v1::Reason::RequestReused
            | v1::Reason::Busy
            | v1::Reason::NoLeader
            | v1::Reason::NotCopied
            | v1::Reason::DiskFull
            | v1::Reason::Overloaded
            | v1::Reason::NotServing
            | v1::Reason::Deadline => refused(Reason::Other),
        };
        Self::Final(error, meaning)
    }
}

/// Classifies a status without Sojourn's error details: it comes from the transport or from a proxy in between.
fn without_detail(status: &Status, text: String) -> Tried {
    match status.code() {
        Code::Unavailable
        | Code::Unknown
        | Code::Cancelled
        | Code::Internal
        | Code::DeadlineExceeded
        | Code::Aborted => {
            // The transport itself only says that it cannot connect. Its innermost cause is the operating system's error.
            let causes = successors(status.source(), |&cause| cause.source());
            Tried::unreachable(causes.last().map_or(text, ToString::to_string))
        }
        _other => Tried::Final(Error::Refused { reason: Reason::Other, text }, Meaning::Plain),
    }
}

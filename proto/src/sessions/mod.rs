//! The `Sessions` service: the generated messages and their meaning.
//!
//! Messages are converted to checked requests in [`calls`], [`answers`] to responses, and a [`Failure`] to a status
//! with details that programs can read. Conversions destructure messages field by field, so a new field causes a
//! compile error here.

pub mod answers;
pub mod calls;
mod codec;
mod failure;
pub mod pipeline;
mod session;
pub mod users;

#[cfg(test)]
mod tests;

/// The generated messages and service; `proto/tests/generated.rs` describes how they are generated.
pub mod v1 {
    #![allow(missing_docs, clippy::all)]
    include!("generated/sojourn.sessions.v1.rs");
}

pub use failure::{DETAIL_BYTES_MAX, Failure, detail_of};

/// Metadata key: the name of the namespace; `default` if absent.
pub const NAMESPACE_METADATA: &str = "sojourn-namespace";

/// Metadata key: the name of a user, whose password is then sent as that of the namespace would be. A token is sent as
/// `authorization: Bearer TOKEN` instead.
pub const USER_METADATA: &str = "sojourn-user";

/// Metadata key: the password of the namespace, or of the user.
pub const PASSWORD_METADATA: &str = "sojourn-password";

/// Metadata key: the address of the application's client for whom a session is created; the caller's own address if
/// absent.
pub const CLIENT_ADDRESS_METADATA: &str = "sojourn-client-address";

/// The label of a session whose user acts as another one, whom it names; empty once that is over.
pub const IMPERSONATES_LABEL: &str = "sojourn.impersonates";

/// How the other ports of a node begin what they tell a gRPC client.
pub const WRONG_PORT: &str = "this is no port for gRPC";

/// The largest message in either direction, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The maximum length of a user, a label's name and a label's value, in bytes.
pub const OWNER_TEXT_BYTES_MAX: usize = 512;

/// The maximum number of labels of a session.
pub const LABELS_MAX: usize = 32;

/// The maximum number of ids in one watch.
pub const WATCHED_IDS_MAX: usize = 1_000;

/// A malformed request. The text says what is wrong and how to correct it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub String);

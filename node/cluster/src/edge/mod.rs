//! The edge of a region: in what form sessions' values come in.
//!
//! Gateways speak with the region through [`Edge`]. For namespaces that ask for it, it compresses and encrypts values before
//! they go anywhere, and gives them back as clients have sent them. So logs, engines, streams between regions, snapshots and the
//! journal of conflicts hold only what nobody can read without the keys.
//!
//! - `key_ring`: the keys of a node.
//! - `envelope`: one value in its stored form, and back.
//! - `forms`: the same for the fields of sessions, operations and answers, by the settings of a namespace.
//! - `contents`: which sessions have values, and which operations compute with them.
//! - `prepared`: operations that compute with values. The edge works out what comes of them, in a
//!   [draft](crate::drafting), and the region writes that if nothing has changed since.
//! - `rotation`: chooses the key that encrypts: one that every node has.
//! - `resealing`: stores anew, little by little, what lies in another form than its namespace wants by now.
//!
//! Namespaces that move between two stores are left alone: the other store knows values as clients have sent them.

pub(crate) mod backend;
mod contents;
mod envelope;
mod forms;
pub mod key_ring;
mod prepared;
pub mod resealing;
pub mod rotation;
#[cfg(test)]
mod tests;

pub use backend::Edge;
pub use envelope::EnvelopeError;
pub use key_ring::{KeyMark, KeyRing, Keys};

//! The encode stage. For namespaces that ask for it, it compresses and encrypts values before they go anywhere; the reply stage
//! decodes them. So logs, engines, streams between regions, snapshots and the
//! journal of conflicts hold only what nobody can read without the keys.
//!
//! - `key_ring`: the keys of a node.
//! - `envelope`: one value in its stored form, and back.
//! - `forms`: the same for the fields of sessions, operations and answers, by the settings of a namespace.
//! - `contents`: which sessions have values, and which operations compute with them.
//! - `prepared`: operations that compute with values. This stage works out what comes of them, in a
//!   [draft](crate::drafting), and the region writes that if nothing has changed since.
//! - `rotation`: chooses the key that encrypts: one that every node has.
//! - `resealing`: gradually re-encodes stored values that no longer match their namespace's settings.
//!
//! Namespaces that move between two stores are left alone: the other store knows values as clients have sent them.

mod contents;
mod envelope;
mod forms;
pub mod key_ring;
mod prepared;
pub mod resealing;
pub mod rotation;

#[cfg(test)]
mod tests;
pub(super) mod writes;

pub use envelope::EnvelopeError;
pub use key_ring::{KeyRing, Keys};

use super::store::Store;
use crate::{backend::Unavailable, status::Reporter};
use forms::Forms;
use resealing::Resealing;
use sojourn_core::{Key, NamespaceId, Outcome, region::RegionState};
use sojourn_storage::env::Random;
use std::sync::Arc;

/// The state of the encode stage.
pub struct Codec {
    /// The later stages.
    pub(crate) store: Store,
    pub(crate) reporter: Arc<Reporter>,
    /// The keys that encrypt the values of sessions.
    pub(crate) key_ring: Arc<KeyRing>,
    /// How far this node is with re-encoding sessions that are stored in an outdated form.
    pub(crate) resealing: Arc<Resealing>,
}

impl Codec {
    /// The keys of this node; none at first.
    pub fn key_ring(&self) -> &Arc<KeyRing> {
        &self.key_ring
    }
}

impl From<EnvelopeError> for Unavailable {
    fn from(error: EnvelopeError) -> Self {
        Self::Refused(error.to_string())
    }
}

/// What the forms of all namespaces follow from. It is the same for many values, and fetched once for them.
pub(super) struct Known<'a> {
    region: Arc<RegionState>,
    keys: Arc<Keys>,
    random: &'a dyn Random,
}

impl<'a> Known<'a> {
    pub fn of(codec: &'a Codec) -> Self {
        Self { region: codec.store.host.region(), keys: codec.key_ring().keys(), random: &*codec.store.host.env.random }
    }

    /// The forms of a namespace; `None` if its values are left as they are.
    pub fn forms(&self, namespace: NamespaceId) -> Option<Forms<'_>> {
        Forms::of(&self.region, namespace, &self.keys, self.random)
    }

    pub fn open_outcome(&self, keys: &[Key], outcome: Outcome) -> Result<Outcome, Unavailable> {
        match keys.first().and_then(|key| self.forms(key.namespace())) {
            Some(forms) => Ok(forms.open_outcome(keys, outcome)?),
            None => Ok(outcome),
        }
    }
}

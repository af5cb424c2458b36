//! The forms in which a namespace's values are stored, for operations on their way in and answers on their way out.

use super::{
    contents::has_contents,
    envelope::{self, EnvelopeError, Place},
    key_ring::Keys,
};
use ring::aead::NONCE_LEN;
use sojourn_core::{
    Answer, Fields, Key, Kind, NamespaceId, Op, Outcome, Refusal, View,
    command::Contents,
    policy::{Envelope, Namespace},
    region::RegionState,
    stored_form::is_stored,
};
use sojourn_storage::env::Random;

/// What a node stores and opens values with.
#[derive(Clone, Copy)]
pub(in crate::pipeline) struct Forms<'a> {
    namespace: &'a Namespace,
    keys: &'a Keys,
    random: &'a dyn Random,
}

impl<'a> Forms<'a> {
    /// The forms of a namespace. `None` if its values are left as they are: because it moves between two stores, or is one of
    /// those that nodes have for themselves.
    pub fn of(region: &'a RegionState, namespace: NamespaceId, keys: &'a Keys, random: &'a dyn Random) -> Option<Self> {
        let namespace = region.namespaces.get(&namespace)?;
        namespace.policy.moving.migration.is_none().then_some(Self { namespace, keys, random })
    }

    fn place<'b>(&'b self, key: &'b Key, field: &'b [u8]) -> Place<'b> {
        Place { namespace: &self.namespace.name, id: key.id(), field }
    }

    /// A value as it is to be stored; `None` if it stays as it is.
    fn store(&self, key: &Key, field: &[u8], value: &[u8]) -> Result<Option<Box<[u8]>>, EnvelopeError> {
        let nonce = || {
            let mut nonce = [0; NONCE_LEN];
            nonce.copy_from_slice(&self.random.next_u128().to_le_bytes()[..NONCE_LEN]);
            nonce
        };
        envelope::store(value, self.place(key, field), &self.namespace.policy.envelope, self.keys, nonce)
    }

    /// Fields as they are to be stored.
    ///
    /// # Errors
    /// The key is missing.
    pub fn stored(&self, key: &Key, kind: Kind, fields: Fields) -> Result<Fields, EnvelopeError> {
        changed(kind, fields, |_| true, |name, value| self.store(key, own(kind, name), value))
    }

    /// Fields as clients have sent them.
    ///
    /// # Errors
    /// A key is missing, or does not open them.
    pub fn opened(&self, key: &Key, kind: Kind, fields: Fields) -> Result<Fields, EnvelopeError> {
        changed(kind, fields, is_stored, |name, value| {
            envelope::open(value, self.place(key, own(kind, name)), self.keys)
        })
    }

    /// Those fields of a stored session that are not in the form that the namespace wants, in that form.
    ///
    /// # Errors
    /// A key is missing, or does not open them.
    pub fn recast(&self, key: &Key, kind: Kind, fields: &Fields) -> Result<Fields, EnvelopeError> {
        let envelope = &self.namespace.policy.envelope;
        let mut pairs: Vec<(Box<[u8]>, Box<[u8]>)> = Vec::new();
        for (name, value) in fields.iter().filter(|_| has_contents(kind)) {
            if envelope::is_as_wanted(value, envelope) {
                continue;
            }
            let field = own(kind, name);
            let plain = envelope::open(value, self.place(key, field), self.keys)?.unwrap_or_else(|| value.into());
            pairs.push((name.into(), self.store(key, field, &plain)?.unwrap_or(plain)));
        }
        Ok(Fields::from_pairs(pairs))
    }

    /// Brings the values of an operation into the form in which they are stored.
    ///
    /// # Errors
    /// The key is missing.
    pub fn cover(&self, key: &Key, op: &mut Op) -> Result<(), EnvelopeError> {
        if matches!(op, Op::GetDelete | Op::ListPop { .. }) {
            self.check_key()?;
        }
        match op.contents() {
            Contents::None | Contents::Computed => {}
            Contents::Values(values) => {
                for value in values {
                    if let Some(stored) = self.store(key, b"", value)? {
                        *value = stored;
                    }
                }
            }
            Contents::Fields(kind, fields) => *fields = self.stored(key, kind, std::mem::take(fields))?,
            Contents::Steps(steps) => {
                for (key, op) in steps {
                    self.cover(key, op)?;
                }
            }
        }
        Ok(())
    }

    /// Refuses what takes a value out of a session if this node lacks the key of the namespace: the value would be gone, and nobody
    /// would have got it.
    fn check_key(&self) -> Result<(), EnvelopeError> {
        let Envelope { seal, key, .. } = &self.namespace.policy.envelope;
        let is_missing = *seal && !key.is_empty() && self.keys.get(key).is_none();
        if is_missing { Err(EnvelopeError::NoKey(key.clone())) } else { Ok(()) }
    }

    /// The value of a string or an element of a list, as clients know it.
    fn open_value(&self, key: &Key, value: Box<[u8]>) -> Result<Box<[u8]>, EnvelopeError> {
        let opened = envelope::open(&value, self.place(key, b""), self.keys)?;
        Ok(opened.unwrap_or(value))
    }

    /// A session as its clients know it.
    ///
    /// # Errors
    /// A key is missing, or does not open it.
    fn open_view(&self, key: &Key, mut view: Box<View>) -> Result<Box<View>, EnvelopeError> {
        if !view.fields.iter().any(|(_, value)| is_stored(value)) {
            return Ok(view);
        }
        let is_whole = view.fields.len() as u64 == view.field_count;
        view.fields = self.opened(key, view.kind, std::mem::take(&mut view.fields))?;
        if is_whole {
            view.bytes = view.fields.bytes();
        }
        Ok(view)
    }

    /// The outcome of an operation as clients know it. `keys` are the sessions of its steps, or the only one that it is about.
    ///
    /// # Errors
    /// A key is missing, or does not open it.
    pub fn open_outcome(&self, keys: &[Key], outcome: Outcome) -> Result<Outcome, EnvelopeError> {
        let Some(key) = keys.first() else { return Ok(outcome) };
        match outcome {
            Outcome::Bytes(value) => Ok(Outcome::Bytes(self.open_value(key, value)?)),
            // Elements of a list. Members of sets are not hidden, and none begins like a hidden value by accident.
            Outcome::Members(members) => {
                let opened = members.into_iter().map(|member| self.open_value(key, member));
                Ok(Outcome::Members(opened.collect::<Result<_, _>>()?))
            }
            Outcome::Record(Some(view)) => Ok(Outcome::Record(Some(self.open_view(key, view)?))),
            Outcome::Refused(Refusal::Conflict { current }) => {
                Ok(Outcome::Refused(Refusal::Conflict { current: self.open_view(key, current)? }))
            }
            Outcome::Many(outcomes) => {
                let of_step = |(outcome, key)| self.open_outcome(std::slice::from_ref(key), outcome);
                Ok(Outcome::Many(outcomes.into_iter().zip(keys).map(of_step).collect::<Result<_, _>>()?))
            }
            Outcome::Done
            | Outcome::Nothing
            | Outcome::Count(_)
            | Outcome::Score(_)
            | Outcome::Scored(_)
            | Outcome::Written { .. }
            | Outcome::Record(None)
            | Outcome::Settled(_)
            | Outcome::Refused(_) => Ok(outcome),
        }
    }

    /// The answer to a query as clients know it.
    ///
    /// # Errors
    /// A key is missing, or does not open it.
    pub fn open_answer(&self, key: &Key, answer: Answer) -> Result<Answer, EnvelopeError> {
        match answer {
            Answer::Record(Some(view)) => Ok(Answer::Record(Some(self.open_view(key, view)?))),
            Answer::Seen { view: Some(view), token, age_ms } => {
                Ok(Answer::Seen { view: Some(self.open_view(key, view)?), token, age_ms })
            }
            // Listings have no fields, and only nodes ask for slots and leases.
            Answer::Record(None)
            | Answer::Seen { view: None, .. }
            | Answer::Elsewhere(_)
            | Answer::EndedElsewhere(_)
            | Answer::Page { .. }
            | Answer::Total { .. }
            | Answer::Epoch(_)
            | Answer::Revocations(_)
            | Answer::SlotMoved { .. }
            | Answer::Withheld(_)
            | Answer::Leased { .. }
            | Answer::Slots(_) => Ok(answer),
        }
    }
}

/// The name to which the value of a field is bound.
fn own(kind: Kind, field: &[u8]) -> &[u8] {
    if kind == Kind::List { b"" } else { field }
}

/// Fields, of which those that `may_change` are replaced by what `change` makes of them, if that is anything.
fn changed(
    kind: Kind,
    fields: Fields,
    may_change: impl Fn(&[u8]) -> bool,
    change: impl Fn(&[u8], &[u8]) -> Result<Option<Box<[u8]>>, EnvelopeError>,
) -> Result<Fields, EnvelopeError> {
    let mut pairs: Vec<(Box<[u8]>, Box<[u8]>)> = Vec::new();
    for (name, value) in fields.iter().filter(|(_, value)| has_contents(kind) && may_change(value)) {
        pairs.extend(change(name, value)?.map(|changed| (Box::from(name), changed)));
    }
    Ok(if pairs.is_empty() { fields } else { fields.with(&Fields::from_pairs(pairs)) })
}

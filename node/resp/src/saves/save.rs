//! Writes a session that a client had read before.

use super::{
    marks::{Known, Marker},
    merge::merge,
    note::Note,
    object::Object,
};
use crate::{
    batch::Class,
    call::Call,
    command_plan::{Job, Plan, Tell, reply_from},
    drafting::until_written,
    error::Error,
    namespace_policy,
    reply::Reply,
    writer::Writer,
};
use sojourn_cluster::drafting::Attempt;
use sojourn_core::{Condition, Expiry, Key, Kind, Op, Outcome, Owner, Projection, Refusal, Version, View};
use std::iter;

const TOO_BUSY: Error = Error::new("TRYAGAIN session not saved: other clients keep modifying it; retry");

/// What a `SET` says besides key and value.
#[derive(Clone, Copy, Debug)]
pub struct SetOptions {
    /// When the session expires.
    pub expiry: Expiry,
    /// `NX` or `XX`.
    pub condition: Condition,
    /// Whether to return the old value.
    pub get: bool,
}

impl SetOptions {
    /// The write of a value that is prepared for storage.
    pub fn op(self, value: Box<[u8]>, owner: Option<Box<Owner>>) -> Op {
        let Self { expiry, condition, get } = self;
        Op::Set { value, expiry, condition, get, owner }
    }
}

/// Plans a `SET` that changes only what the client has changed. `None` if that is not known, or saves are not merged: then the
/// value is written as it is.
///
/// # Errors
/// The key is empty or too long, or the value is larger than the namespace allows.
pub fn plan(call: &Call<'_>, value: &[u8], options: SetOptions, tell: Tell) -> Result<Option<Plan>, Error> {
    if !call.session.merges_saves() || options.condition == Condition::IfAbsent {
        return Ok(None);
    }
    let (key, writer) = (call.key(1)?, Writer::new(call)?);
    // The client may have read the session before the region has changed its key.
    let taken = writer.namespace.region.mint_keys().find_map(|secret| {
        let marker = Marker::new(secret, &key);
        let (note, value) = Note::take(value, &marker)?;
        Some((marker, note, value))
    });
    let Some((marker, note, value)) = taken else { return Ok(None) };
    let (value, owner) = namespace_policy::string_value(call.server, &writer.namespace, key.id(), value.as_bytes())?;
    let save = Save { writer, key: key.clone(), marker, note, value, owner, options };
    let protocol = call.session.protocol;
    let task = async move {
        let mut outcomes = iter::once(Ok(save.run().await?));
        let mut reply = Reply::new(protocol);
        reply_from(&mut reply, &mut outcomes, 1, tell)?;
        Ok(reply)
    };
    Ok(Some(Plan::Apart(Job { keys: vec![key], class: Class::Write, task: Box::pin(task), program: None })))
}

struct Save {
    writer: Writer,
    key: Key,
    marker: Marker,
    note: Note,
    /// What the client saves, without the note and what is never stored.
    value: Box<[u8]>,
    owner: Option<Box<Owner>>,
    options: SetOptions,
}

impl Save {
    async fn run(self) -> Result<Outcome, Error> {
        let (saves, reader) = (&self.writer.server.saves, self.note.reader);
        let written = match saves.saved_by(reader) {
            // The session is not what this client had read: the client itself has changed it.
            Some(known) => self.merge(&known).await?,
            None => match self.write_over(self.note.token.version, &self.value, self.owner.clone()).await? {
                Some(outcome) => Some(outcome),
                None => self.merge(&self.note.known).await?,
            },
        };
        let Some(outcome) = written else {
            saves.ended.add(1);
            return Ok(Outcome::Nothing);
        };
        if let Some(object) = Object::parse(&self.value) {
            saves.remember(reader, Known::of(&self.marker, &object));
        }
        Ok(outcome)
    }

    /// Merges what the client has changed since it `known` the session. `None` if the session has ended.
    async fn merge(&self, known: &Known) -> Result<Option<Outcome>, Error> {
        let saved = Object::parse(&self.value);
        until_written(&self.writer.server, Some(&self.key), TOO_BUSY, || self.attempt(known, saved.as_ref())).await
    }

    async fn attempt(&self, known: &Known, saved: Option<&Object<'_>>) -> Result<Attempt<Option<Outcome>>, Error> {
        let Writer { server, namespace } = &self.writer;
        let view = self.writer.read(&self.key, Projection::Whole).await?;
        let Some(view) = view.filter(|view| self.is_of_note(view)) else { return Ok(Attempt::Done(None)) };
        let current = view.fields.get(b"").filter(|_| view.kind == Kind::String).and_then(Object::parse);
        let merged = saved.zip(current).map(|(saved, current)| merge(&self.marker, known, saved, &current));
        let (value, owner) = match &merged {
            Some(merged) => namespace_policy::string_value(server, namespace, self.key.id(), merged.text.as_bytes())?,
            // Somebody has put something else there.
            None => (self.value.clone(), self.owner.clone()),
        };
        let Some(outcome) = self.write_over(view.version, &value, owner).await? else { return Ok(Attempt::InVain) };
        merged.iter().for_each(|merged| server.saves.count(merged));
        Ok(Attempt::Done(Some(outcome)))
    }

    /// Whether it is the session that the client had read, and not a later one under its id.
    fn is_of_note(&self, view: &View) -> bool {
        // A session gets another incarnation when it comes from another store.
        let moves = self.writer.namespace.policy.moving.migration.is_some();
        moves || view.incarnation == self.note.token.incarnation
    }

    /// Writes the session if it still has this version; `None` if not.
    async fn write_over(
        &self,
        version: Version,
        value: &[u8],
        mut owner: Option<Box<Owner>>,
    ) -> Result<Option<Outcome>, Error> {
        loop {
            let op = self.options.op(value.into(), owner.clone());
            match (self.writer.write_over(&self.key, version, op).await?, &mut owner) {
                // The user's sessions were revoked, but not this one. This node learns of it here, as with other writes.
                (Some(Outcome::Refused(Refusal::Revoked { epoch })), Some(owner)) if owner.revocation_epoch < epoch => {
                    self.writer.server.epochs.set(self.key.namespace().0, &owner.user, epoch);
                    owner.revocation_epoch = epoch;
                }
                (Some(Outcome::Refused(refusal)), _) => return Err(refusal.into()),
                (outcome, _) => return Ok(outcome),
            }
        }
    }
}

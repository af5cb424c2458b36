//! A write while the old store answers: the command is applied to what that store has, and the result goes back there.

use crate::{
    answering::{check_taken, copy_rules},
    conversion,
    mover::{Served, SessionMover, away},
};
use sojourn_cluster::{
    backend::{Backend, Unavailable},
    pipeline::{migrating_rename::Intent, migration::primary::MigrationPrimary},
};
use sojourn_core::{
    Command, Key, Life, Op, Outcome, Projection, Record, Request, Stamp, State,
    migration::{Course, Note},
};
use sojourn_storage::env::spawn;
use sojourn_stores::{StoreError, StoredSession};
use std::{collections::BTreeSet, slice, sync::Arc};

/// A write that one old store has carried out.
pub(crate) struct Relayed {
    pub outcome: Outcome,
    /// The sessions that still have to be deleted in the stores other than this one, and the notes to remove then.
    pub logout: Option<(Arc<Served>, Vec<Key>, Vec<Note>)>,
}

impl From<Outcome> for Relayed {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, logout: None }
    }
}

/// A session before and after a command.
struct Change {
    key: Key,
    before: Option<StoredSession>,
    after: Option<Record>,
}

impl SessionMover {
    /// Carries out a command for its locked sessions, which `may_be_shared` with other old stores. A note that the two stores may
    /// differ is logged first.
    pub(crate) async fn relay(
        &self,
        primary: &MigrationPrimary,
        served: &Arc<Served>,
        (command, keys): (Command, &[Key]),
        may_be_shared: bool,
    ) -> Result<Relayed, Unavailable> {
        self.wait_for_predecessor(primary, served, keys).await;
        if let Some(outcome) = self.router.earlier_outcome(&command) {
            return Ok(outcome.into());
        }
        let found = self.fetch(primary, served, keys).await?;
        let (outcome, changes) = self.apply(served, &command, keys.iter().cloned().zip(found).collect(), may_be_shared);
        let renames = renames(&command, &changes);
        for intent in &renames {
            intent.save(&self.backend).await?;
        }
        let mut notes = self.copy(primary, served, &changes).await?;
        // A session that is renamed must not end under its old id before it is under the new one.
        let (kept, ended): (Vec<_>, Vec<_>) = changes.iter().partition(|change| change.after.is_some());
        for (done, change) in kept.into_iter().chain(ended.iter().copied()).enumerate() {
            match pass_on(primary, served, change).await {
                Err(Unavailable::POSTPONED) if done > 0 => return Err(interrupted()),
                passed => passed?,
            }
        }
        notes.extend(self.copy_if_overtaken(primary, served, &changes).await.map_err(|_| interrupted())?);
        if changes.is_empty() {
            primary.check(&keys[0])?;
        }
        for intent in &renames {
            intent.remove(&self.backend).await.map_err(|_| interrupted())?;
        }
        let outcome = restated(outcome, changes.first());
        if may_be_shared && !ended.is_empty() {
            let ended = ended.into_iter().map(|change| change.key.clone()).collect();
            return Ok(Relayed { outcome, logout: Some((served.clone(), ended, notes)) });
        }
        if !notes.is_empty() {
            drop(spawn(self.remove(&notes)));
        }
        self.router.remember_outcome(&command.key, command.request, &outcome).await;
        Ok(outcome.into())
    }

    /// See [`conversion::record`].
    pub(crate) fn record(&self, served: &Served, id: &[u8], stored: &StoredSession, now: Stamp) -> Record {
        conversion::record(id, stored, now, &served.policy, served.home, self.backend.written_format())
    }

    /// The outcome of a command and its changes, for sessions as they were `found`.
    fn apply(
        &self,
        served: &Served,
        command: &Command,
        found: Vec<(Key, Option<StoredSession>)>,
        may_be_shared: bool,
    ) -> (Outcome, Vec<Change>) {
        let now = self.backend.now_ms();
        let sessions = found
            .iter()
            .filter_map(|(key, found)| Some((key.clone(), self.record(served, key.id(), found.as_ref()?, now))));
        let (mut state, mut effects) = (State::transient(served.home, sessions), Vec::new());
        let once = Command { request: Request::default(), touched: None, ..command.clone() };
        let outcome = state.apply(now, once, &mut effects);
        let mut changed = BTreeSet::from_iter(effects.into_iter().map(|effect| effect.key));
        // A logout that finds nothing here may be a retry, or for a store that is down.
        command.op.each_step(&command.key, &mut |key, op| {
            if may_be_shared && matches!(op, Op::Destroy | Op::GetDelete) && state.record(key).is_none() {
                changed.insert(key.clone());
            }
        });
        let changes = found.into_iter().filter(|(key, _)| changed.contains(key)).map(|(key, before)| {
            let after = state.record(&key).filter(|record| record.life == Life::Live).map(|record| (*record).clone());
            Change { key, before, after }
        });
        (outcome, changes.collect())
    }

    /// Logs notes about sessions that the old store is about to have, with copies if the phase wants them.
    async fn copy(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        changes: &[Change],
    ) -> Result<Vec<Note>, Unavailable> {
        let (mut steps, mut views) = (Vec::new(), Vec::new());
        for Change { key, after, .. } in changes {
            match after {
                Some(record) if is_copied(served, key) => {
                    views.extend(conversion::view(record).map(|view| (key.clone(), view)));
                }
                // Only for its note, which tells the next leader of a write in flight.
                Some(_) if self.is_fenced() => steps.push((key.clone(), Op::Read { projection: Projection::Summary })),
                Some(_) => {}
                // There may be a copy from a later phase.
                None => {
                    if self.is_fenced() && primary.is_contested(key) {
                        steps.extend(self.placeholder(served).map(|op| (key.clone(), op)));
                    }
                    steps.push((key.clone(), Op::Destroy));
                }
            }
        }
        steps.extend(self.placed(primary, views, true).await?);
        let Some((key, _)) = steps.first() else { return Ok(Vec::new()) };
        let command = Command::new(key.clone(), copy_rules(served), Op::Exec { watched: Vec::new(), steps });
        let (outcome, notes) = self.write_with_notes(primary, Vec::new(), command).await?;
        check_taken(&outcome)?;
        let Outcome::Many(outcomes) = outcome else { return Err(Unavailable::Loading) };
        outcomes.iter().try_for_each(check_taken).map(|()| notes)
    }

    /// Copies sessions that needed no copy when their write began. The first round of phase 3 may have passed them before the old
    /// store had them.
    async fn copy_if_overtaken(
        &self,
        primary: &MigrationPrimary,
        began: &Served,
        changes: &[Change],
    ) -> Result<Vec<Note>, Unavailable> {
        let Some(now) = self.source(began.namespace, Some(began.home))? else { return Ok(Vec::new()) };
        let is_missed =
            |change: &Change| change.after.is_some() && is_copied(&now, &change.key) && !is_copied(began, &change.key);
        if changes.iter().any(is_missed) { self.copy(primary, &now, changes).await } else { Ok(Vec::new()) }
    }

    /// Writes an empty session of a new incarnation, so that its tombstone wins over any copy that a former primary returns with.
    fn placeholder(&self, served: &Served) -> Option<Op> {
        let record = self.record(served, b"", &StoredSession::value([], None), self.backend.now_ms());
        Some(Op::CopyIn { view: Box::new(conversion::view(&record)?), replace: true })
    }
}

fn is_copied(served: &Served, key: &Key) -> bool {
    served.migration.course(key) == Course::Old { copied: true }
}

/// The error for a write that must not be tried again, since a part of it is applied.
fn interrupted() -> Unavailable {
    away(StoreError::Away("the write was interrupted by a leader change".to_owned()))
}

/// The renames among the changes. Each takes two writes to the old store.
fn renames(command: &Command, changes: &[Change]) -> Vec<Intent> {
    let (mut intents, change) = (Vec::new(), |key: &Key| changes.iter().find(|change| change.key == *key));
    command.op.each_step(&command.key, &mut |from, op| {
        if let Op::Rename { to, .. } = op
            && let Some(Change { before: Some(moved), after: None, .. }) = change(from)
            && let Some(Change { before: replaced, after: Some(_), .. }) = change(to)
        {
            let replaced = replaced.as_ref().map(|session| &session.fields);
            intents.push(Intent::new((from.clone(), &moved.fields), (to.clone(), replaced)));
        }
    });
    intents
}

/// Gives the old store the result of a command.
async fn pass_on(primary: &MigrationPrimary, served: &Served, change: &Change) -> Result<(), Unavailable> {
    let after = change.after.as_ref().and_then(conversion::stored);
    let Some(after) = after.map(|after| served.store.fitted(after)) else {
        return served.store.destroy(primary, slice::from_ref(&change.key)).await;
    };
    let only_later = change.before.as_ref().is_some_and(|before| conversion::has_same_contents(before, &after));
    if only_later && served.store.touch(primary, &change.key, &after).await? {
        return Ok(());
    }
    served.store.save(primary, &change.key, after).await?.map_err(away)
}

/// An outcome with the version that a read of the old store will tell.
fn restated(outcome: Outcome, change: Option<&Change>) -> Outcome {
    let stored = change.and_then(|change| change.after.as_ref()).and_then(conversion::stored);
    match (outcome, stored) {
        (Outcome::Written { incarnation, mut version, deadline }, Some(stored)) => {
            version.sequence = conversion::version(&stored);
            Outcome::Written { incarnation, version, deadline }
        }
        (outcome, _) => outcome,
    }
}

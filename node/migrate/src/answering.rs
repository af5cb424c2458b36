//! What becomes of one request, depending on which store answers.

use crate::{
    conversion,
    mover::{Served, SessionMover, away},
    notes::Note,
};
use sojourn_cluster::region::{
    backend::{Backend, Read, Unavailable, only},
    remote::ForwardScope,
};
use sojourn_core::{
    Answer, Command, Key, Life, Op, Outcome, Projection, Query, Record, Request, Rules, State, command::MintedIds,
    migration::Course,
};
use sojourn_stores::{Found, StoredSession};
use std::collections::BTreeSet;

/// A session before and after a command.
struct Change {
    key: Key,
    before: Option<StoredSession>,
    after: Option<Record>,
}

impl SessionMover {
    /// Carries out a write at the stores that the phase names.
    pub(crate) async fn write(&self, command: Command) -> Result<Outcome, Unavailable> {
        let keys = sessions(&command);
        let _open = self.gate.read().await;
        let _locked = self.locks.lock(&keys).await;
        let Some(served) = self.served(command.key.namespace())? else { return self.write_here(command).await };
        if matches!(command.op, Op::Clear { .. }) {
            return Err(Unavailable::Refused(
                "cannot clear a namespace during a migration, because its old store may hold other data too; finish \
                 the migration first"
                    .to_owned(),
            ));
        }
        let known = keys.iter().filter(|key| served.store.id(key).is_some()).count();
        if known == 0 {
            return self.write_here(command).await;
        }
        if known < keys.len() || matches!(command.op, Op::Move { .. }) {
            return Err(Unavailable::Refused(
                "during a migration, one command cannot use both a migrated session and a key with another prefix"
                    .to_owned(),
            ));
        }
        match served.migration.course(&command.key) {
            Course::Old { .. } => self.relay(&served, command, &keys).await,
            Course::New { falls_back } => self.write_noted(&served, command, &keys, falls_back).await,
            Course::Alone => self.write_noted(&served, command, &keys, false).await,
        }
    }

    /// Answers a read of one session.
    pub(crate) async fn read(&self, query: Query) -> Result<Answer, Unavailable> {
        let Some(key) = query.key().cloned() else { return Err(Unavailable::Loading) };
        let served = self.served(key.namespace())?.filter(|served| served.store.id(&key).is_some());
        let Some(served) = served else { return self.read_here(query).await };
        match served.migration.course(&key) {
            Course::Old { .. } => {
                let found = self.fetch(&served, std::slice::from_ref(&key)).await?.pop().flatten();
                let now = self.node.now_ms();
                let region = served.migration.region;
                let record = found.map(|found| (key, conversion::record(&found, now, &served.policy, region)));
                Ok(State::transient(region, record).query(now, &|_, _| None, &query).0)
            }
            Course::New { falls_back: true } => {
                let _locked = self.locks.lock([&key]).await;
                let steps = self.adoptions(&served, std::slice::from_ref(&key)).await?;
                self.write_steps(&served, steps).await?;
                self.read_here(query).await
            }
            Course::New { falls_back: false } | Course::Alone => self.read_here(query).await,
        }
    }

    /// The old store decides: the command is applied to what that has, and the result goes back there. A copy is logged before,
    /// with a note that the two may differ.
    async fn relay(&self, served: &Served, command: Command, keys: &[Key]) -> Result<Outcome, Unavailable> {
        let found = self.fetch(served, keys).await?;
        let (now, region) = (self.node.now_ms(), served.migration.region);
        let sessions = keys.iter().zip(&found).filter_map(|(key, found)| {
            Some((key.clone(), conversion::record(found.as_ref()?, now, &served.policy, region)))
        });
        let (mut state, mut effects) = (State::transient(region, sessions), Vec::new());
        // The old store does not remember answers, so a repeated request is a new one.
        let once = Command { request: Request::default(), touched: None, ..command };
        let outcome = state.apply(now, once, &mut effects);
        let changed: BTreeSet<&Key> = effects.iter().map(|effect| &effect.key).collect();
        let changes = keys.iter().zip(found).filter(|(key, _)| changed.contains(key)).map(|(key, before)| {
            let after = state.record(key).filter(|record| record.life == Life::Live).map(|record| (**record).clone());
            Change { key: key.clone(), before, after }
        });
        let changes: Vec<Change> = changes.collect();
        let notes = self.copy(served, &changes).await?;
        // A session that is renamed must not end under its old id before it is under the new one.
        let (kept, ended): (Vec<_>, Vec<_>) = changes.iter().partition(|change| change.after.is_some());
        for change in kept.into_iter().chain(ended) {
            self.pass_on(served, change).await.map_err(away)?;
        }
        if !notes.is_empty() {
            drop(tokio::spawn(self.remove(&notes)));
        }
        Ok(restated(outcome, changes.first()))
    }

    /// Logs copies of sessions that the old store is about to have. Returns the notes about them.
    async fn copy(&self, served: &Served, changes: &[Change]) -> Result<Vec<Note>, Unavailable> {
        let (mut steps, mut views, mut notes) = (Vec::new(), Vec::new(), Vec::new());
        for Change { key, after, .. } in changes {
            let copied = served.migration.course(key) == Course::Old { copied: true };
            match after {
                Some(record) if copied => views.extend(conversion::view(record).map(|view| (key.clone(), view))),
                Some(_) => continue,
                // There may be a copy from a later phase.
                None => steps.push((key.clone(), Op::Destroy)),
            }
            notes.extend(Note::about(key, self.node.random_u64()));
        }
        if !notes.is_empty() {
            steps.extend(self.placed(views, true).await?);
            steps.extend(notes.iter().map(Note::step));
            self.write_steps(served, steps).await?;
        }
        Ok(notes)
    }

    async fn pass_on(&self, served: &Served, change: &Change) -> Result<(), sojourn_stores::StoreError> {
        let Some(id) = served.store.id(&change.key) else { return Ok(()) };
        let after = change.after.as_ref().and_then(conversion::stored);
        let Some(after) = after.map(|after| served.store.fitted(after)) else {
            return served.store.destroy(&[id]).await;
        };
        let only_later = change.before.as_ref().is_some_and(|before| conversion::has_same_contents(before, &after));
        if only_later && served.store.call(|store| store.touch(&id, after.deadline)).await? {
            return Ok(());
        }
        served.store.save(&id, &after).await
    }

    /// Sojourn decides, and notes in the same log entry that the old store lacks the result.
    async fn write_noted(
        &self,
        served: &Served,
        command: Command,
        keys: &[Key],
        falls_back: bool,
    ) -> Result<Outcome, Unavailable> {
        let mut steps = if falls_back { self.adoptions(served, keys).await? } else { Vec::new() };
        let (watched, own, is_exec) = match command.op {
            Op::Exec { watched, steps } => (watched, steps, true),
            op => (Vec::new(), vec![(command.key.clone(), op)], false),
        };
        let count = own.len();
        steps.extend(own);
        let notes: Vec<Note> = keys.iter().filter_map(|key| Note::about(key, self.node.random_u64())).collect();
        steps.extend(notes.iter().map(Note::step));
        let outcome = self.write_here(Command { op: Op::Exec { watched, steps }, ..command }).await?;
        let Outcome::Many(outcomes) = outcome else { return Ok(outcome) };
        self.behind.notify_one();
        let mut own = own_outcomes(outcomes, count, notes.len());
        if is_exec { Ok(Outcome::Many(own)) } else { own.pop().ok_or(Unavailable::Loading) }
    }

    /// The steps that take over sessions that only the old store has, and that Sojourn has never seen.
    async fn adoptions(&self, served: &Served, keys: &[Key]) -> Result<Vec<(Key, Op)>, Unavailable> {
        let unknown: Vec<Key> =
            self.own(keys).await?.into_iter().filter(|own| !own.is_known).map(|own| own.key).collect();
        if unknown.is_empty() {
            return Ok(Vec::new());
        }
        // By the gate before this phase Sojourn has everything, so it answers alone while the old store is away.
        let look_up = async {
            let found = self.fetch(served, &unknown).await?;
            let is_taken =
                found.iter().any(Option::is_some) && self.is_believed(unknown[0].namespace(), served).await?;
            Ok(if is_taken { found } else { Vec::new() })
        };
        let found = match look_up.await {
            Ok(found) => found,
            Err(Unavailable::OldStore { reason, .. }) => {
                tracing::debug!(reason, "session lookup in the old store failed");
                return Ok(Vec::new());
            }
            Err(error) => return Err(error),
        };
        let steps = self.copies(served, unknown.into_iter().zip(found), false).await?;
        if !steps.is_empty() {
            self.note_fallback(&steps[0].0).await;
        }
        Ok(steps)
    }

    /// What the old store has under these keys.
    pub(crate) async fn fetch(&self, served: &Served, keys: &[Key]) -> Result<Vec<Option<StoredSession>>, Unavailable> {
        let ids: Vec<Box<[u8]>> = keys.iter().map(|key| served.store.id(key).unwrap_or_default()).collect();
        let found = served.store.get(&ids).await.map_err(away)?;
        let session = |found| match self.taken(served, found) {
            Found::Nothing => Ok(None),
            Found::Session(session) => Ok(Some(session)),
            Found::Unreadable(reason) => Err(Unavailable::Refused(format!(
                "the old store's entry for this id is not a readable session: {reason}"
            ))),
        };
        found.into_iter().map(session).collect()
    }

    /// Writes steps that clients did not ask for.
    async fn write_steps(&self, served: &Served, steps: Vec<(Key, Op)>) -> Result<(), Unavailable> {
        let Some((key, _)) = steps.first() else { return Ok(()) };
        let (key, op) = (key.clone(), Op::Exec { watched: Vec::new(), steps });
        let outcome = self.write_here(Command::new(key, copy_rules(served), op)).await?;
        check_taken(&outcome)?;
        let Outcome::Many(outcomes) = outcome else { return Err(Unavailable::Loading) };
        outcomes.iter().try_for_each(check_taken)
    }

    pub(crate) async fn write_here(&self, command: Command) -> Result<Outcome, Unavailable> {
        only(self.node.write_within(ForwardScope::World, vec![command]).await)
    }

    async fn read_here(&self, query: Query) -> Result<Answer, Unavailable> {
        only(self.node.read_directly(vec![Read { shard: None, query }]).await)
    }
}

/// Fails if a write that no client asked for was refused.
pub(crate) fn check_taken(outcome: &Outcome) -> Result<(), Unavailable> {
    if let Outcome::Refused(refusal) = outcome { Err(Unavailable::Refused(refusal.to_string())) } else { Ok(()) }
}

/// The rules for copies of sessions that the old store has: that decides which ids are in use.
pub(crate) fn copy_rules(served: &Served) -> Rules {
    Rules { refuse_after_destroy: false, minted_ids: MintedIds::AsOthers, ..served.policy.rules(false) }
}

/// The sessions that a command names, each once, its own first.
fn sessions(command: &Command) -> Vec<Key> {
    let mut keys = Vec::new();
    command.push_keys(&mut keys);
    let mut seen = BTreeSet::new();
    keys.into_iter().filter(|key| is_named(command, key) && seen.insert(*key)).cloned().collect()
}

/// Whether a step or a condition of a transaction is about this key. Its own key may only say which slot it is for.
fn is_named(command: &Command, key: &Key) -> bool {
    let Op::Exec { watched, steps } = &command.op else { return true };
    watched.iter().any(|(watched, _)| watched == key) || steps.iter().any(|(named, _)| named == key) || steps.is_empty()
}

/// The outcomes of the client's own steps, which stand before those of the notes. Whatever stands in front was taken over from
/// the old store, perhaps by an earlier attempt whose answer is remembered.
fn own_outcomes(outcomes: Vec<Outcome>, count: usize, notes: usize) -> Vec<Outcome> {
    let first = outcomes.len().saturating_sub(count + notes);
    outcomes.into_iter().skip(first).take(count).collect()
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

/// What this node's own shards know of a session.
pub(crate) struct Own {
    pub key: Key,
    /// The session, if it is live.
    pub session: Option<StoredSession>,
    /// Whether there is or was one, as far as is remembered.
    pub is_known: bool,
}

impl SessionMover {
    /// What Sojourn has under these keys.
    pub(crate) async fn own(&self, keys: &[Key]) -> Result<Vec<Own>, Unavailable> {
        let read = |key: &Key| {
            let query = Query::GetSince { key: key.clone(), projection: Projection::Whole, token: None };
            Read { shard: None, query }
        };
        let answers = self.node.read_directly(keys.iter().map(read).collect()).await;
        let own = keys.iter().zip(answers).map(|(key, answer)| match answer? {
            Answer::Seen { view, token, .. } => {
                let session = view.as_deref().map(conversion::stored_view);
                Ok(Own { key: key.clone(), session, is_known: token.is_some() })
            }
            _other => Err(Unavailable::Loading),
        });
        own.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_request_gets_its_own_outcome_whoever_took_the_session_over() {
        let logged = vec![Outcome::Count(1), Outcome::Nothing, Outcome::Done];
        assert_eq!(own_outcomes(logged.clone(), 1, 1), [Outcome::Nothing]);
        assert_eq!(own_outcomes(logged[1..].to_vec(), 1, 1), [Outcome::Nothing]);
    }
}

//! What becomes of one request, depending on which store answers.

use crate::{
    conversion,
    mover::{Served, SessionMover, away},
    store_failover::read_repaired,
};
use sojourn_cluster::region::{
    backend::{Backend, Read, Unavailable, only},
    remote::ForwardScope,
    requests::migration_primary::MigrationPrimary,
};
use sojourn_core::{
    Answer, Command, Key, Life, Op, Outcome, Projection, Query, Record, Request, Rules, State,
    command::MintedIds,
    migration::{Course, Note, NotedCommand, named_sessions},
};
use sojourn_storage::env::spawn;
use sojourn_stores::{Found, StoreError, StoredSession};
use std::{collections::BTreeSet, slice};

/// A session before and after a command.
struct Change {
    key: Key,
    before: Option<StoredSession>,
    after: Option<Record>,
}

impl SessionMover {
    /// Carries out a write at the stores that the phase names.
    pub(crate) async fn write(&self, command: Command) -> Result<Outcome, Unavailable> {
        let keys = named_sessions(&command);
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
        if self.is_held() {
            return Err(Unavailable::POSTPONED);
        }
        let primary = self.primary(&served, &keys)?;
        match served.migration.course(&command.key) {
            Course::Old { .. } => self.relay(&primary, &served, command, &keys).await,
            Course::New { falls_back: true } => {
                let adopted = self.adoptions(&primary, &served, &keys).await?;
                self.write_noted(&primary, adopted, command).await
            }
            Course::New { falls_back: false } | Course::Alone => self.write_noted(&primary, Vec::new(), command).await,
        }
    }

    /// Answers a read of one session.
    pub(crate) async fn read(&self, query: Query) -> Result<Answer, Unavailable> {
        let Some(key) = query.key().cloned() else { return Err(Unavailable::Loading) };
        let served = self.served(key.namespace())?.filter(|served| served.store.id(&key).is_some());
        let Some(served) = served else { return self.read_here(query).await };
        match served.migration.course(&key) {
            Course::Old { .. } => {
                let primary = self.primary(&served, slice::from_ref(&key))?;
                let found = self.fetch(&primary, &served, slice::from_ref(&key)).await?.pop().flatten();
                // A successor may have gone on to a phase in which that store is behind.
                primary.check(&key)?;
                let now = self.node.now_ms();
                let region = served.migration.region;
                let record = found.map(|found| (key, conversion::record(&found, now, &served.policy, region)));
                Ok(State::transient(region, record).query(now, &|_, _| None, &query).0)
            }
            Course::New { falls_back: true } => {
                let _locked = self.locks.lock([&key]).await;
                let primary = self.primary(&served, slice::from_ref(&key))?;
                let steps = self.adoptions(&primary, &served, slice::from_ref(&key)).await?;
                self.write_all(&primary, &served, steps).await?;
                self.read_here(query).await
            }
            Course::New { falls_back: false } | Course::Alone => self.read_here(query).await,
        }
    }

    /// The old store decides: the command is applied to what that has, and the result goes back there. A copy is logged before,
    /// with a note that the two may differ.
    async fn relay(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        command: Command,
        keys: &[Key],
    ) -> Result<Outcome, Unavailable> {
        self.wait_for_predecessor(primary, keys).await;
        let found = self.fetch(primary, served, keys).await?;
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
        let notes = self.copy(primary, served, &changes).await?;
        // A session that is renamed must not end under its old id before it is under the new one.
        let (kept, ended): (Vec<_>, Vec<_>) = changes.iter().partition(|change| change.after.is_some());
        for (done, change) in kept.into_iter().chain(ended).enumerate() {
            match pass_on(primary, served, change).await {
                // It must not be tried again, since a part of it is applied.
                Err(Unavailable::POSTPONED) if done > 0 => {
                    return Err(away(StoreError::Away("the write was interrupted by a leader change".to_owned())));
                }
                passed => passed?,
            }
        }
        if changes.is_empty() {
            primary.check(&keys[0])?;
        }
        if !notes.is_empty() {
            drop(spawn(self.remove(&notes)));
        }
        Ok(restated(outcome, changes.first()))
    }

    /// Logs copies of sessions that the old store is about to have. Returns the notes about them.
    async fn copy(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        changes: &[Change],
    ) -> Result<Vec<Note>, Unavailable> {
        let (mut steps, mut views) = (Vec::new(), Vec::new());
        for Change { key, after, .. } in changes {
            let copied = served.migration.course(key) == Course::Old { copied: true };
            match after {
                Some(record) if copied => views.extend(conversion::view(record).map(|view| (key.clone(), view))),
                Some(_) => {}
                // There may be a copy from a later phase.
                None => steps.push((key.clone(), Op::Destroy)),
            }
        }
        steps.extend(self.placed(views, true).await?);
        let Some((key, _)) = steps.first() else { return Ok(Vec::new()) };
        let command = Command::new(key.clone(), copy_rules(served), Op::Exec { watched: Vec::new(), steps });
        let (outcome, notes) = self.write_with_notes(primary, Vec::new(), command).await?;
        check_taken(&outcome)?;
        let Outcome::Many(outcomes) = outcome else { return Err(Unavailable::Loading) };
        outcomes.iter().try_for_each(check_taken).map(|()| notes)
    }

    /// Sojourn decides, and notes in the same log entry that the old store lacks the result.
    async fn write_noted(
        &self,
        primary: &MigrationPrimary,
        adopted: Vec<(Key, Op)>,
        command: Command,
    ) -> Result<Outcome, Unavailable> {
        let (outcome, _) = self.write_with_notes(primary, adopted, command).await?;
        self.behind.notify_one();
        Ok(outcome)
    }

    async fn write_with_notes(
        &self,
        primary: &MigrationPrimary,
        before: Vec<(Key, Op)>,
        command: Command,
    ) -> Result<(Outcome, Vec<Note>), Unavailable> {
        let (noted, command) = NotedCommand::new(before, command, self.node.random_u64(), self.is_fenced());
        Ok(noted.split(primary.write(vec![command]).await?.pop().ok_or(Unavailable::Loading)?))
    }

    /// The steps that take over sessions that only the old store has, and that Sojourn has never seen.
    async fn adoptions(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        keys: &[Key],
    ) -> Result<Vec<(Key, Op)>, Unavailable> {
        let unknown: Vec<Key> =
            self.own(primary, keys).await?.into_iter().filter(|own| !own.is_known).map(|own| own.key).collect();
        if unknown.is_empty() {
            return Ok(Vec::new());
        }
        // By the gate before this phase Sojourn has everything, so it answers alone while the old store is away.
        let look_up = async {
            let found = self.fetch(primary, served, &unknown).await?;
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
    async fn fetch(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        keys: &[Key],
    ) -> Result<Vec<Option<StoredSession>>, Unavailable> {
        let found = read_repaired(primary, served, keys).await.map_err(away)?;
        let session = |found| match self.taken(served, found) {
            Found::Nothing => Ok(None),
            Found::Session(session) => Ok(Some(session)),
            Found::Unreadable(reason) => Err(Unavailable::Refused(format!(
                "the old store's entry for this id is not a readable session: {reason}"
            ))),
        };
        found.into_iter().map(session).collect()
    }

    pub(crate) async fn write_here(&self, command: Command) -> Result<Outcome, Unavailable> {
        only(self.node.write_within(ForwardScope::World, vec![command]).await)
    }

    async fn read_here(&self, query: Query) -> Result<Answer, Unavailable> {
        only(self.node.read_directly(vec![Read { shard: None, query }]).await)
    }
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

/// Fails if a write that no client asked for was refused.
pub(crate) fn check_taken(outcome: &Outcome) -> Result<(), Unavailable> {
    if let Outcome::Refused(refusal) = outcome { Err(Unavailable::Refused(refusal.to_string())) } else { Ok(()) }
}

/// The rules for copies of sessions that the old store has: that decides which ids are in use.
pub(crate) fn copy_rules(served: &Served) -> Rules {
    Rules { refuse_after_destroy: false, minted_ids: MintedIds::AsOthers, ..served.policy.rules(false) }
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
    pub(crate) async fn own(&self, primary: &MigrationPrimary, keys: &[Key]) -> Result<Vec<Own>, Unavailable> {
        let read = |key: &Key| {
            let query = Query::GetSince { key: key.clone(), projection: Projection::Whole, token: None };
            Read { shard: None, query }
        };
        let answers = self.node.read_directly(keys.iter().map(read).collect()).await;
        let own = keys.iter().zip(answers).map(|(key, answer)| match answer? {
            Answer::Seen { view, token, .. } => {
                let session = view.as_deref().map(conversion::stored_view);
                // The logout of a session that only the old store has leaves a note, but no tombstone.
                Ok(Own { key: key.clone(), session, is_known: token.is_some() || primary.is_noted(key) })
            }
            _other => Err(Unavailable::Loading),
        });
        own.collect()
    }
}

//! What becomes of one request, depending on which store answers.

use crate::{
    conversion,
    dispatch::KeyTask,
    locating::Located,
    mover::{Served, SessionMover, away},
    relaying::Relayed,
    store_failover::read_repaired,
};
use sojourn_cluster::{
    backend::{Backend, Read, Unavailable, only},
    pipeline::migration::primary::MigrationPrimary,
    routing::ForwardScope,
};
use sojourn_core::{
    Answer, Command, Key, Op, Outcome, Projection, Query, RegionId, Rules, State,
    command::MintedIds,
    migration::{Course, Note, NotedCommand, named_sessions},
};
use sojourn_storage::env::spawn;
use sojourn_stores::{Found, StoredSession};
use std::slice;

impl SessionMover {
    /// Carries out a write at the stores that the phase names.
    pub(crate) async fn write(&self, mut command: Command) -> Result<Outcome, Unavailable> {
        let is_forwarded = command.rules.migration_home.take().is_some();
        let (keys, key, request) = (named_sessions(&command), command.key.clone(), command.request);
        let located = self.locate(&keys, true).await?;
        if let Some(primary) = located.elsewhere {
            return if is_forwarded { Err(Unavailable::POSTPONED) } else { self.forward(primary, command).await };
        }
        let Relayed { outcome, logout } = self.write_at_source(&located, command, &keys).await?;
        // Not before the sessions are unlocked: the other regions lock them, and may be waiting for this one.
        if let Some((served, ended, notes)) = logout {
            if self.delete_in_other_stores(&served, &ended).await? {
                drop(spawn(self.remove(&notes)));
            }
            self.router.remember_outcome(&key, request, &outcome).await;
        }
        Ok(outcome)
    }

    /// Sends a write to the region whose store has its sessions.
    async fn forward(&self, primary: RegionId, command: Command) -> Result<Outcome, Unavailable> {
        let (key, request) = (command.key.clone(), command.request);
        if let Some(outcome) = self.router.earlier_outcome(&command) {
            return Ok(outcome);
        }
        let outcome = self.router.forward_migrating(primary, command).await?;
        // After a logout, a late attempt would create the session here. Contents must not be logged outside their area.
        if matches!(outcome, Outcome::Done | Outcome::Count(_) | Outcome::Written { .. }) {
            self.router.remember_outcome(&key, request, &outcome).await;
        }
        Ok(outcome)
    }

    async fn write_at_source(
        &self,
        located: &Located<'_>,
        command: Command,
        keys: &[Key],
    ) -> Result<Relayed, Unavailable> {
        let _open = self.gate.read().await;
        let _locked = self.locks.lock_for_client(keys).await?;
        let Some(served) = self.source(command.key.namespace(), located.home)? else {
            return self.write_here(command).await.map(Relayed::from);
        };
        if matches!(command.op, Op::Clear { .. }) {
            return Err(Unavailable::Refused(
                "cannot clear a namespace during a migration, because its old store may hold other data too; finish \
                 the migration first"
                    .to_owned(),
            ));
        }
        let sources = self.sources(served.namespace)?;
        if keys.iter().all(|key| sources.iter().all(|served| served.store.id(key).is_none())) {
            return self.write_here(command).await.map(Relayed::from);
        }
        if keys.iter().any(|key| served.store.id(key).is_none()) || matches!(command.op, Op::Move { .. }) {
            return Err(Unavailable::Refused(
                "during a migration, one command cannot use both a migrated session and a key with another prefix"
                    .to_owned(),
            ));
        }
        let is_located = located.home.is_some() || sources.len() == 1;
        if self.is_held() || !is_located || keys.iter().any(|key| self.belongs_elsewhere(&sources, &served, key)) {
            return Err(Unavailable::POSTPONED);
        }
        let primary = self.primary(&served, keys)?;
        let adopted = match served.migration.course(&command.key) {
            Course::Old { .. } => return self.relay(&primary, &served, (command, keys), located.may_be_shared).await,
            Course::New { falls_back: true } => self.adoptions(&primary, &served, keys).await?,
            Course::New { falls_back: false } | Course::Alone => Vec::new(),
        };
        self.write_noted(&primary, adopted, command).await.map(Relayed::from)
    }

    /// Answers a read of one session.
    pub(crate) async fn read(&self, query: Query) -> Result<Answer, Unavailable> {
        let Some(key) = query.key().cloned() else { return Err(Unavailable::Loading) };
        let located = self.locate(slice::from_ref(&key), false).await?;
        let Some(home) = located.home.filter(|_| located.elsewhere.is_some()) else {
            return self.read_at_source(located.home, key, query).await;
        };
        self.ask_leaders_until_answered(home, &[key], &KeyTask::Read { query }).await?.pop().ok_or(Unavailable::Loading)
    }

    /// The same at the old store of `home`, or at the only one.
    pub(crate) async fn read_at_source(
        &self,
        home: Option<RegionId>,
        key: Key,
        query: Query,
    ) -> Result<Answer, Unavailable> {
        let served = self.source(key.namespace(), home)?.filter(|served| served.store.id(&key).is_some());
        let Some(served) = served else { return self.read_here(query).await };
        match served.migration.course(&key) {
            Course::Old { .. } => {
                let primary = self.primary(&served, slice::from_ref(&key))?;
                let found = self.fetch(&primary, &served, slice::from_ref(&key)).await?.pop().flatten();
                // A successor may have gone on to a phase in which that store is behind.
                primary.check(&key)?;
                let now = self.backend.now_ms();
                let record = found.map(|found| self.record(&served, key.id(), &found, now));
                let record = record.map(|record| (key, record));
                Ok(State::transient(served.home, record).query(now, &|_, _| None, &query).0)
            }
            Course::New { falls_back: true } => {
                let _locked = self.locks.lock_for_client(slice::from_ref(&key)).await?;
                let primary = self.primary(&served, slice::from_ref(&key))?;
                let steps = self.adoptions(&primary, &served, slice::from_ref(&key)).await?;
                self.write_all(&primary, &served, steps).await?;
                self.read_here(query).await
            }
            Course::New { falls_back: false } | Course::Alone => self.read_here(query).await,
        }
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

    pub(crate) async fn write_with_notes(
        &self,
        primary: &MigrationPrimary,
        before: Vec<(Key, Op)>,
        command: Command,
    ) -> Result<(Outcome, Vec<Note>), Unavailable> {
        let (noted, command) = NotedCommand::new(before, command, self.backend.random_u64(), self.is_fenced());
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
            self.own(primary, served, keys).await?.into_iter().filter(|own| !own.is_known).map(|own| own.key).collect();
        if unknown.is_empty() {
            return Ok(Vec::new());
        }
        // By the gate before this phase Sojourn has everything, so it answers alone while the old store is away.
        let look_up = async {
            let found = self.fetch(primary, served, &unknown).await?;
            let is_taken = found.iter().any(Option::is_some) && self.is_believed(served).await?;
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
        let steps = self.copies(primary, served, unknown.into_iter().zip(found), false).await?;
        if !steps.is_empty() {
            self.note_fallback(&steps[0].0).await;
        }
        Ok(steps)
    }

    /// What the old store has under these keys.
    pub(crate) async fn fetch(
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
        only(self.backend.write_within(ForwardScope::World, vec![command]).await)
    }

    async fn read_here(&self, query: Query) -> Result<Answer, Unavailable> {
        only(self.backend.read_directly(vec![Read { shard: None, query }]).await)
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
    pub(crate) async fn own(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        keys: &[Key],
    ) -> Result<Vec<Own>, Unavailable> {
        // The regions of the other stores have been asked for unknown keys already.
        let is_located = served.migration.has_several_stores() && served.migration.has_only_migrated_sessions();
        let is_read = Vec::from_iter(keys.iter().map(|key| !is_located || primary.has_record(key)));
        let reads = keys.iter().zip(&is_read).filter(|(_, is_read)| **is_read).map(|(key, _)| Read {
            shard: None,
            query: Query::GetSince { key: key.clone(), projection: Projection::Whole, token: None },
        });
        let mut answers = self.backend.read_directly(reads.collect()).await.into_iter();
        let own = keys.iter().zip(is_read).map(|(key, is_read)| {
            let (view, has_record) = match is_read.then(|| answers.next()).flatten().transpose()? {
                Some(Answer::Seen { view, token, .. }) => (view, token.is_some()),
                None if !is_read => (None, false),
                _other => return Err(Unavailable::Loading),
            };
            // The logout of a session that only the old store has leaves a note, but no tombstone.
            let is_known = has_record || primary.is_noted(key);
            Ok(Own { key: key.clone(), session: view.as_deref().map(conversion::stored_view), is_known })
        });
        own.collect()
    }
}

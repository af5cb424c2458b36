//! Brings the store that does not answer in line with the one that does.

use crate::{
    answering::{Own, check_taken, copy_rules},
    conversion,
    mover::{Served, SessionMover, away},
    questions::Tally,
};
use futures::stream::{StreamExt, iter};
use sojourn_cluster::region::{
    asking,
    backend::{Backend, Read, Unavailable, holding, only},
    remote::ForwardScope,
    requests::migration_primary::MigrationPrimary,
};
use sojourn_core::{
    Answer, Command, Key, Op, Projection, Query, ShardId, Stamp, View,
    ids::NEVER,
    migration::{Course, NOTES, Note, Phase},
    query::Filter,
};
use sojourn_stores::{Found, StoreError, StoredSession};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Weak,
    time::Duration,
};
use tokio::time::timeout;

/// How many sessions are written to the old store at the same time.
pub(crate) const WRITES_AT_ONCE: usize = 32;

/// How many notes are read at a time, and how many sessions are held at a time to follow them up.
const NOTES_AT_ONCE: u64 = 1_000;
const SESSIONS_AT_ONCE: usize = 100;

/// How often notes are looked for that nobody has announced: those of a node that has crashed, and of logouts in phase 5.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// While the old store answers, whoever writes a session follows up its own note. After this time it has given up.
const OWN_MS: u64 = 5_000;

impl SessionMover {
    /// Compares sessions of one namespace and one shard in both stores. With `write`, those that differ are written to the store that does
    /// not answer.
    pub(crate) async fn reconcile(&self, keys: &[Key], write: bool) -> Result<Tally, Unavailable> {
        let _locked = self.locks.lock(keys).await;
        let Some(key) = keys.first() else { return Ok(Tally::default()) };
        let Some(served) = self.served(key.namespace())? else { return Ok(Tally::default()) };
        let primary = self.primary(&served, keys)?;
        let (tally, mut differing) = self.bring_in_line(&primary, &served, keys, write).await?;
        // These were about to be written to the other store anyway.
        differing.retain(|key| served.migration.phase < Phase::Switched || !primary.is_noted(key));
        Ok(Tally { different: differing.len() as u64, ..tally })
    }

    /// The same as [`Self::reconcile`] for sessions that the caller has locked. Those that differ are listed, not counted.
    pub(crate) async fn bring_in_line(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        keys: &[Key],
        write: bool,
    ) -> Result<(Tally, Vec<Key>), Unavailable> {
        let (ids, keys): (Vec<_>, Vec<_>) =
            keys.iter().filter_map(|key| Some((served.store.id(key)?, key.clone()))).unzip();
        self.wait_for_predecessor(primary, &keys).await;
        let (found, own) = (served.store.get(&ids).await.map_err(away)?, self.own(primary, &keys).await?);
        let mut tally = Tally { seen: keys.len() as u64, ..Tally::default() };
        let (mut copies, mut ended, mut returned) = (Vec::new(), Vec::new(), Vec::new());
        let (mut differing, mut is_believed, now) = (Vec::new(), None, self.node.now_ms());
        for (own, found) in own.into_iter().zip(found) {
            let Own { key, session, is_known } = own;
            let session = session.map(|session| served.store.fitted(session));
            let theirs = match self.taken(served, found) {
                Found::Nothing => None,
                Found::Session(session) => Some(session),
                Found::Unreadable(reason) => {
                    tally.unreadable += 1;
                    tally.reason = Some(reason);
                    continue;
                }
            };
            let is_same = match (&session, &theirs) {
                (Some(ours), Some(theirs)) => conversion::is_same(ours, theirs),
                (ours, theirs) => ours.is_none() && theirs.is_none(),
            };
            if is_same {
                tally.same += 1;
                continue;
            }
            if !conversion::is_no_sign(session.as_ref(), theirs.as_ref(), now) {
                differing.push(key.clone());
            }
            let course = served.migration.course(&key);
            // It was never seen here, so the old store is the only one that has it.
            let is_new = course == Course::New { falls_back: true } && !is_known;
            if is_new && is_believed.is_none() {
                is_believed = Some(self.is_believed(key.namespace(), served).await?);
            }
            match (course, theirs) {
                (Course::Old { copied: true }, Some(theirs)) => copies.push((key, Some(theirs))),
                (Course::Old { .. }, _) => ended.push((key, Op::Destroy)),
                (_, Some(theirs)) if is_new && is_believed == Some(true) => copies.push((key, Some(theirs))),
                (Course::New { .. } | Course::Alone, _) => returned.push((key, session)),
            }
        }
        if write {
            let mut steps = self.copies(served, copies, true).await?;
            steps.extend(ended);
            self.write_all(primary, served, steps).await?;
            let refused = self.write_back(primary, served, returned).await?;
            differing.retain(|key| !refused.contains(key));
        }
        // What a successor has written meanwhile may be on either side.
        keys.iter().try_for_each(|key| primary.check(key))?;
        Ok((tally, differing))
    }

    /// The steps that write sessions of the old store here.
    pub(crate) async fn copies(
        &self,
        served: &Served,
        found: impl IntoIterator<Item = (Key, Option<StoredSession>)>,
        replace: bool,
    ) -> Result<Vec<(Key, Op)>, Unavailable> {
        let now = self.node.now_ms();
        let view = |stored: &StoredSession| {
            conversion::view(&conversion::record(stored, now, &served.policy, served.migration.region))
        };
        let views = found.into_iter().filter_map(|(key, found)| Some((key, view(&found?)?))).collect();
        self.placed(views, replace).await
    }

    /// The steps that write copies. Their users are known by the revocations of now: a session that the old store still has was
    /// not revoked.
    pub(crate) async fn placed(
        &self,
        mut views: Vec<(Key, View)>,
        replace: bool,
    ) -> Result<Vec<(Key, Op)>, Unavailable> {
        let users = views.iter().filter_map(|(_, view)| view.owner.as_ref()).map(|owner| owner.user.clone());
        let users: BTreeSet<Box<[u8]>> = users.filter(|user| !user.is_empty()).collect();
        if !users.is_empty() {
            let asked = users.iter().map(|user| (asking::shard_of_user(&self.node, user), user.clone())).collect();
            let epochs = asking::epochs(&self.node, views[0].0.namespace(), asked).await?;
            let epochs: BTreeMap<Box<[u8]>, u64> = users.into_iter().zip(epochs).collect();
            for owner in views.iter_mut().filter_map(|(_, view)| view.owner.as_mut()) {
                owner.revocation_epoch = epochs.get(&owner.user).copied().unwrap_or_default();
            }
        }
        Ok(views.into_iter().map(|(key, view)| (key, Op::CopyIn { view: Box::new(view), replace })).collect())
    }

    /// Writes each step by itself, since they are in different slots.
    pub(crate) async fn write_all(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        steps: Vec<(Key, Op)>,
    ) -> Result<(), Unavailable> {
        let command = |(key, op)| Command::new(key, copy_rules(served), op);
        primary.write(steps.into_iter().map(command).collect()).await?.iter().try_for_each(check_taken)
    }

    /// Writes sessions to the old store, or ends them there. Returns those that it does not take, and is left without.
    async fn write_back(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        sessions: Vec<(Key, Option<StoredSession>)>,
    ) -> Result<Vec<Key>, Unavailable> {
        let (live, ended): (Vec<_>, Vec<_>) = sessions.into_iter().partition(|(_, session)| session.is_some());
        served.store.destroy(primary, &Vec::from_iter(ended.into_iter().map(|(key, _)| key))).await?;
        let write = |(key, session): (Key, Option<StoredSession>)| async move {
            let Some(session) = session else { return Ok(None) };
            match served.store.save(primary, &key, session).await? {
                Err(StoreError::Unfit(reason)) => self.note_refused(&key, &reason).await.map(|()| Some(key)),
                saved => saved.map(|()| None).map_err(away),
            }
        };
        // All of them end before the locks are released, also after an error.
        let written: Vec<_> = iter(live).map(write).buffer_unordered(WRITES_AT_ONCE).collect().await;
        let refused: Vec<Key> = written.into_iter().filter_map(Result::transpose).collect::<Result<_, _>>()?;
        served.store.destroy(primary, &refused).await.map(|()| refused)
    }

    /// Removes notes that are followed up. What fails is found by the next look.
    pub(crate) fn remove(&self, notes: &[Note]) -> impl Future<Output = ()> + Send + use<> {
        let removals: Vec<_> = notes.iter().map(Note::removal).collect();
        let removed = self.node.write_within(ForwardScope::World, removals);
        async move { drop(removed.await) }
    }

    /// Follows up the notes in the shards that this node leads, until the mover is gone.
    pub(crate) async fn run_notes(mover: Weak<Self>) {
        loop {
            let Some(now) = mover.upgrade() else { return };
            let _woken = timeout(LOOK_EVERY, now.behind.notified()).await;
            if let Err(error) = now.follow_up_all(false).await {
                tracing::debug!(%error, "failed to write pending sessions to the old store; will retry");
            }
        }
    }

    /// Follows up the notes in all shards that this node leads. With `is_held` nobody writes meanwhile, so there is no need to
    /// leave out those that somebody works on.
    pub(crate) async fn follow_up_all(&self, is_held: bool) -> Result<(), Unavailable> {
        let homes = BTreeSet::from_iter(self.served_here().iter().map(|(_, served)| served.migration.region));
        let is_led = |shard: &ShardId| homes.iter().any(|home| self.node.migration_primary(*shard, *home).is_some());
        let mut followed_up = Ok(());
        for shard in holding(&self.node.region().slots).into_iter().filter(is_led) {
            followed_up = followed_up.and(self.follow_up(shard, is_held).await);
        }
        followed_up
    }

    async fn follow_up(&self, shard: ShardId, is_held: bool) -> Result<(), Unavailable> {
        let filter = Filter { expiring_before: Some(NEVER), ..Filter::default() };
        let mut from = None;
        loop {
            let query =
                Query::Scan { namespace: NOTES, filter: filter.clone(), from, count: NOTES_AT_ONCE, until: None };
            let page = self.node.read_directly(vec![Read { shard: Some(shard), query }]).await;
            let Answer::Page { lines, next } = only(page)? else { return Ok(()) };
            let written: Vec<(Key, Stamp)> =
                lines.iter().filter_map(|line| Some((Key::new(NOTES, &line.id).ok()?, line.view.written))).collect();
            self.follow_up_page(written, is_held).await?;
            if next.is_none() {
                return Ok(());
            }
            from = next;
        }
    }

    async fn follow_up_page(&self, written: Vec<(Key, Stamp)>, is_held: bool) -> Result<(), Unavailable> {
        let read = |(key, _): &(Key, Stamp)| Read {
            shard: None,
            query: Query::Get { key: key.clone(), projection: Projection::Whole },
        };
        let answers = self.node.read_directly(written.iter().map(read).collect()).await;
        let now = self.node.now_ms();
        let mut by_namespace: BTreeMap<_, Vec<Note>> = BTreeMap::new();
        for ((at, written), answer) in written.into_iter().zip(answers) {
            // The note of an unreachable region must not hold up the others.
            let Ok(Answer::Record(Some(view))) = answer else { continue };
            let Some(note) = view.fields.get(b"").and_then(|value| Note::read(at, value)) else { continue };
            let is_due = self.served(note.about.namespace())?.is_none_or(|served| {
                let is_in_hand = matches!(served.migration.course(&note.about), Course::Old { .. });
                let is_own = self.primary(&served, std::slice::from_ref(&note.about)).is_ok();
                is_own && (is_held || !is_in_hand || written.saturating_add(OWN_MS) < now)
            });
            if is_due {
                by_namespace.entry(note.about.namespace()).or_default().push(note);
            }
        }
        for notes in by_namespace.into_values() {
            for notes in notes.chunks(SESSIONS_AT_ONCE) {
                let about: Vec<Key> = notes.iter().map(|note| note.about.clone()).collect();
                self.reconcile(&about, true).await?;
                self.remove(notes).await;
            }
        }
        Ok(())
    }
}

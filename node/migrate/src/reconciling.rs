//! Brings the store that does not answer in line with the one that does.

use crate::{
    answering::{Own, check_taken, copy_rules},
    conversion,
    dispatch::Compared,
    driver::STEP_FAILED,
    locating::source_of,
    mover::{Served, SessionMover, away},
    other_stores::Claim,
    questions::Tally,
};
use futures::stream::{StreamExt, iter};
use sojourn_cluster::{
    backend::{Backend, Read, Unavailable, asking, holding, only},
    controller::{Controller, Next, Schedule, StepResult},
    pipeline::migration::primary::MigrationPrimary,
    routing::ForwardScope,
};
use sojourn_core::{
    Answer, Command, Key, Op, Projection, Query, RegionId, ShardId, Stamp, View,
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

/// How many sessions are written to the old store at the same time.
pub(crate) const WRITES_AT_ONCE: usize = 32;

/// How many notes are read at a time, and how many sessions are held at a time to follow them up.
const NOTES_AT_ONCE: u64 = 1_000;
const SESSIONS_AT_ONCE: usize = 100;

/// How often notes are looked for that nobody has announced: those of a node that has crashed, and of logouts in phase 5.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// While the old store answers, whoever writes a session follows up its own note. After this time it has given up.
const OWN_MS: u64 = 5_000;

/// The result of comparing some sessions.
#[derive(Default)]
pub(crate) struct Comparison {
    pub compared: Compared,
    /// Those that the store which answers does not have.
    absent: Vec<Key>,
}

impl SessionMover {
    /// Compares sessions of one namespace and one shard in Sojourn and in the old store of `home`, or the only one. With `write`,
    /// those that differ are written to the store that does not answer.
    pub(crate) async fn reconcile(
        &self,
        home: Option<RegionId>,
        keys: &[Key],
        write: bool,
    ) -> Result<Comparison, Unavailable> {
        let _locked = self.locks.lock(keys).await;
        let Some(key) = keys.first() else { return Ok(Comparison::default()) };
        let Some(served) = self.source(key.namespace(), home)? else { return Ok(Comparison::default()) };
        self.bring_in_line(&self.primary(&served, keys)?, &served, keys, write).await
    }

    /// The same as [`Self::reconcile`] for sessions that the caller has locked.
    pub(crate) async fn bring_in_line(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        keys: &[Key],
        write: bool,
    ) -> Result<Comparison, Unavailable> {
        let (ids, keys): (Vec<_>, Vec<_>) =
            keys.iter().filter_map(|key| Some((served.store.id(key)?, key.clone()))).unzip();
        self.wait_for_predecessor(primary, served, &keys).await;
        let mut tally = Tally { seen: keys.len() as u64, ..Tally::default() };
        let mut found = Vec::from_iter(keys.iter().cloned().zip(served.store.get(&ids).await.map_err(away)?));
        let duplicates = self.retain_own(served, &mut found).await?;
        let (own_keys, found): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        let own = self.own(primary, served, &own_keys).await?;
        let (mut copies, mut ended, mut returned, mut absent) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let (mut differing, mut is_believed, now) = (Vec::new(), None, self.backend.now_ms());
        let is_switched = served.migration.phase >= Phase::Switched;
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
            if if is_switched { session.is_none() } else { theirs.is_none() } {
                absent.push(key.clone());
            }
            let is_same = match (&session, &theirs) {
                (Some(ours), Some(theirs)) => conversion::is_same(ours, theirs),
                (ours, theirs) => ours.is_none() && theirs.is_none(),
            };
            let course = served.migration.course(&key);
            if is_same {
                tally.same += 1;
                if course == (Course::Old { copied: true }) && primary.is_contested(&key) {
                    copies.push((key, theirs));
                }
                continue;
            }
            if !conversion::is_no_sign(session.as_ref(), theirs.as_ref(), now) {
                differing.push(key.clone());
            }
            // It was never seen here, so the old store is the only one that has it.
            let is_new = course == Course::New { falls_back: true } && !is_known;
            if is_new && is_believed.is_none() {
                is_believed = Some(self.is_believed(served).await?);
            }
            match (course, theirs) {
                (Course::Old { copied: true }, Some(theirs)) => copies.push((key, Some(theirs))),
                (Course::Old { .. }, _) => ended.push((key, Op::Destroy)),
                (_, Some(theirs)) if is_new && is_believed == Some(true) => copies.push((key, Some(theirs))),
                (Course::New { .. } | Course::Alone, _) => returned.push((key, session)),
            }
        }
        if write {
            let mut steps = self.copies(primary, served, copies, true).await?;
            steps.extend(ended);
            self.write_all(primary, served, steps).await?;
            let refused = self.write_back(primary, served, returned).await?;
            differing.retain(|key| !refused.contains(key));
        }
        // What a successor has written meanwhile may be on either side.
        keys.iter().try_for_each(|key| primary.check(key))?;
        // These were about to be written to the other store anyway.
        differing.retain(|key| !is_switched || !primary.is_noted(key));
        Ok(Comparison { compared: (Tally { different: differing.len() as u64, ..tally }, duplicates), absent })
    }

    /// Leaves out what belongs to other old stores. Returns how many of those ids this store has too.
    async fn retain_own(&self, served: &Served, found: &mut Vec<(Key, Found)>) -> Result<u64, Unavailable> {
        let sources = self.sources(served.namespace)?;
        if sources.len() < 2 {
            return Ok(0);
        }
        let is_new = |(key, found): &&(Key, Found)| *found != Found::Nothing && self.holder(&sources, key).is_none();
        let new = Vec::from_iter(found.iter().filter(is_new).map(|(key, _)| key.clone()));
        let (best, _) = self.best_claims(&self.other_sources(served)?, &new, None).await?;
        let rank = |home| sources.iter().position(|served| served.home == home);
        let loses = |key: &Key, found: &Found| {
            let own = Claim::of(found);
            best.get(key).is_some_and(|(claim, home)| (Some(*claim), rank(served.home)) > (own, rank(*home)))
        };
        let others =
            found.extract_if(.., |(key, found)| loses(key, found) || self.belongs_elsewhere(&sources, served, key));
        Ok(others.filter(|(_, found)| *found != Found::Nothing).count() as u64)
    }

    /// The steps that write sessions of the old store here.
    pub(crate) async fn copies(
        &self,
        primary: &MigrationPrimary,
        served: &Served,
        found: impl IntoIterator<Item = (Key, Option<StoredSession>)>,
        replace: bool,
    ) -> Result<Vec<(Key, Op)>, Unavailable> {
        let now = self.backend.now_ms();
        let view = |key: &Key, stored: &StoredSession| conversion::view(&self.record(served, key.id(), stored, now));
        let views = found.into_iter().filter_map(|(key, found)| view(&key, &found?).map(|view| (key, view))).collect();
        self.placed(primary, views, replace).await
    }

    /// The steps that write copies. Their users are known by the revocations of now: a session that the old store still has was
    /// not revoked.
    pub(crate) async fn placed(
        &self,
        primary: &MigrationPrimary,
        mut views: Vec<(Key, View)>,
        replace: bool,
    ) -> Result<Vec<(Key, Op)>, Unavailable> {
        let users = views.iter().filter_map(|(_, view)| view.owner.as_ref()).map(|owner| owner.user.clone());
        let users: BTreeSet<Box<[u8]>> = users.filter(|user| !user.is_empty()).collect();
        if !users.is_empty() {
            let asked = users.iter().map(|user| (asking::shard_of_user(&self.backend, user), user.clone())).collect();
            let epochs = asking::epochs(&self.backend, views[0].0.namespace(), asked).await?;
            let epochs: BTreeMap<Box<[u8]>, u64> = users.into_iter().zip(epochs).collect();
            for owner in views.iter_mut().filter_map(|(_, view)| view.owner.as_mut()) {
                owner.revocation_epoch = epochs.get(&owner.user).copied().unwrap_or_default();
            }
        }
        for (key, view) in &mut views {
            view.incarnation = primary.continued_incarnation(key).unwrap_or(view.incarnation);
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
        let removed = self.backend.write_within(ForwardScope::World, removals);
        async move { drop(removed.await) }
    }

    /// Follows up the notes in all shards that this node leads. With `is_held` nobody writes meanwhile, so there is no need to
    /// leave out those that somebody works on.
    pub(crate) async fn follow_up_all(&self, is_held: bool) -> Result<(), Unavailable> {
        let homes = BTreeSet::from_iter(self.served_here().iter().map(|served| served.home));
        let is_led = |shard: &ShardId| homes.iter().any(|home| self.router.migration_primary(*shard, *home).is_some());
        let mut followed_up = Ok(());
        for shard in holding(&self.backend.region().slots).into_iter().filter(is_led) {
            followed_up = followed_up.and(self.follow_up(shard, is_held).await);
            // Also a write without a note must arrive before the old store answers again.
            if is_held && self.is_new_leader(shard) {
                followed_up = Err(Unavailable::POSTPONED);
            }
        }
        followed_up
    }

    fn is_new_leader(&self, shard: ShardId) -> bool {
        self.served_here().iter().any(|served| {
            self.router.migration_primary(shard, served.home).is_some_and(|it| self.may_be_overtaken(&it, served, &[]))
        })
    }

    async fn follow_up(&self, shard: ShardId, is_held: bool) -> Result<(), Unavailable> {
        let filter = Filter { expiring_before: Some(NEVER), ..Filter::default() };
        let (mut from, mut followed_up) = (None, Ok(()));
        loop {
            let query =
                Query::Scan { namespace: NOTES, filter: filter.clone(), from, count: NOTES_AT_ONCE, until: None };
            let page = self.backend.read_directly(vec![Read { shard: Some(shard), query }]).await;
            let Answer::Page { lines, next } = only(page)? else { return Ok(()) };
            let written: Vec<(Key, Stamp)> =
                lines.iter().filter_map(|line| Some((Key::new(NOTES, &line.id).ok()?, line.view.written))).collect();
            // An old store that is down must not hold up the notes for others.
            followed_up = followed_up.and(self.follow_up_page(written, is_held).await);
            if next.is_none() {
                return followed_up;
            }
            from = next;
        }
    }

    async fn follow_up_page(&self, written: Vec<(Key, Stamp)>, is_held: bool) -> Result<(), Unavailable> {
        let read = |(key, _): &(Key, Stamp)| Read {
            shard: None,
            query: Query::Get { key: key.clone(), projection: Projection::Whole },
        };
        let answers = self.backend.read_directly(written.iter().map(read).collect()).await;
        let now = self.backend.now_ms();
        let mut by_store: BTreeMap<_, Vec<Note>> = BTreeMap::new();
        for ((at, written), answer) in written.into_iter().zip(answers) {
            // The note of an unreachable region must not hold up the others.
            let Ok(Answer::Record(Some(view))) = answer else { continue };
            let Some(note) = view.fields.get(b"").and_then(|value| Note::read(at, value)) else { continue };
            let sources = self.sources(note.about.namespace())?;
            let served = source_of(&sources, &note.about, view.home).or(sources.first());
            let is_due = served.is_none_or(|served| {
                let is_in_hand = matches!(served.migration.course(&note.about), Course::Old { .. });
                let keys = std::slice::from_ref(&note.about);
                let is_own = self.primary(served, keys).is_ok_and(|it| !self.may_be_overtaken(&it, served, keys));
                is_own && (is_held || !is_in_hand || written.saturating_add(OWN_MS) < now)
            });
            if is_due {
                by_store.entry((note.about.namespace(), served.map(|served| served.home))).or_default().push(note);
            }
        }
        let mut followed_up = Ok(());
        for ((_, home), notes) in by_store {
            let all = async {
                for notes in notes.chunks(SESSIONS_AT_ONCE) {
                    self.follow_up_notes(home, notes.to_vec()).await?;
                }
                Ok(())
            };
            followed_up = followed_up.and(all.await);
        }
        followed_up
    }

    /// The note of a logout stays until all old stores have deleted the session.
    async fn follow_up_notes(&self, home: Option<RegionId>, mut notes: Vec<Note>) -> Result<(), Unavailable> {
        let about = Vec::from_iter(notes.iter().map(|note| note.about.clone()));
        let Comparison { absent, .. } = self.reconcile(home, &about, true).await?;
        let served = absent.first().map(|key| self.source(key.namespace(), home)).transpose()?.flatten();
        let served = served.filter(|served| served.migration.has_several_stores());
        let logouts = Vec::from_iter(notes.extract_if(.., |note| served.is_some() && absent.contains(&note.about)));
        self.remove(&notes).await;
        if let Some(served) = served
            && self.delete_in_other_stores(&served, &absent).await?
        {
            self.remove(&logouts).await;
        }
        Ok(())
    }
}

/// Follows up the notes in the shards that this node leads.
pub(crate) struct WriteBack {
    pub mover: Weak<SessionMover>,
}

impl Controller for WriteBack {
    const NAME: &'static str = "old_store_write_back";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).delayed().long_running()
    }

    async fn wake(&mut self) {
        if let Some(mover) = self.mover.upgrade() {
            mover.behind.notified().await;
        }
    }

    async fn step(&mut self) -> StepResult {
        let Some(mover) = self.mover.upgrade() else { return Ok(Next::Done) };
        mover.follow_up_all(false).await.map_err(|error| {
            tracing::debug!(%error, "failed to write pending sessions to the old store; will retry");
            STEP_FAILED
        })?;
        Ok(Next::Scheduled)
    }
}

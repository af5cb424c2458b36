//! Renames a session during a store migration, by steps that the old store can take too: copy, then delete.
//!
//! An [`Intent`] is logged first and removed last. If one is left behind and the new id has been written, [`Resumer`] completes
//! the rename, so that the two ids do not both stay valid.

use super::Pipeline;
use crate::backend::{Backend, Unavailable, pages::Pages};
use sojourn_core::{
    Command, Condition, Expiry, Fields, Key, Op, Outcome, Projection, Refusal, Rules, Version, digest,
    migration::PROGRESS, query::Filter,
};
use sojourn_proto::{
    wire::{decode_all, encode},
    wire_struct,
};
use std::{collections::BTreeSet, sync::Arc};

/// How often a session is copied to its new id while others write to the old one.
const COPIES_MAX: usize = 16;

/// How the ids of intents begin.
const PREFIX: &str = "rename:";

/// How many intents are listed at a time.
const PAGE: u64 = 256;

/// A rename in progress.
#[derive(Clone, Debug, PartialEq)]
pub struct Intent {
    from: Key,
    to: Key,
    /// Hashes of what the two ids had before.
    from_hash: u64,
    to_hash: Option<u64>,
    /// Whether a [`Resumer`] has taken over.
    is_resumed: bool,
}

wire_struct!(Intent { from, to, from_hash, to_hash, is_resumed });

fn hash(fields: &Fields) -> u64 {
    digest::bytes(&encode(fields))
}

impl Intent {
    /// For the old and the new id, with what they have now.
    pub fn new((from, moved): (Key, &Fields), (to, replaced): (Key, Option<&Fields>)) -> Self {
        Self { from, to, from_hash: hash(moved), to_hash: replaced.map(hash), is_resumed: false }
    }

    /// Logs it.
    ///
    /// # Errors
    /// Its shard does not answer.
    pub async fn save(&self, backend: &dyn Backend) -> Result<(), Unavailable> {
        let (value, expiry) = (encode(self).into(), Expiry::Never);
        let op = Op::Set { value, expiry, condition: Condition::Always, get: false, owner: None };
        match backend.write_one(Command::internal(self.key()?, op)).await? {
            Outcome::Refused(refusal) => Err(Unavailable::Refused(refusal.to_string())),
            _written => Ok(()),
        }
    }

    /// Removes it. Call this before the client is told of success, because it may then use the old id again.
    ///
    /// # Errors
    /// Its shard does not answer.
    pub async fn remove(&self, backend: &dyn Backend) -> Result<(), Unavailable> {
        backend.write_one(Command::internal(self.key()?, Op::Destroy)).await.map(drop)
    }

    /// The same for each attempt, so that a successful retry leaves none.
    fn key(&self) -> Result<Key, Unavailable> {
        let id =
            format!("{PREFIX}{:016x}{:016x}", digest::bytes(&encode(&self.from)), digest::bytes(&encode(&self.to)));
        Key::new(PROGRESS, id.as_bytes()).map_err(|error| Unavailable::Refused(error.to_string()))
    }

    async fn load(backend: &dyn Backend, key: Key) -> Result<Option<Self>, Unavailable> {
        let view = backend.read_session(key, Projection::Whole).await?;
        Ok(view.and_then(|view| decode_all(view.fields.get(b"")?).ok()))
    }

    /// Deletes the old id once the new one has its last version.
    async fn carry_out(&self, backend: &dyn Backend, rules: Rules, replace: bool) -> Result<Outcome, Unavailable> {
        let write = |key: &Key, op| backend.write_one(Command::new(key.clone(), rules, op));
        let mut refusal = Refusal::Busy;
        for tries in 0..COPIES_MAX {
            let Some(view) = backend.read_session(self.from.clone(), Projection::Whole).await? else {
                if tries == 0 {
                    return Ok(Outcome::Refused(Refusal::Missing));
                }
                if Self::load(backend, self.key()?).await?.as_ref() != Some(self) {
                    let reason = "the rename took so long that another node has taken it over".to_owned();
                    return Err(Unavailable::OldStore { reason, retry_after_ms: 1_000 });
                }
                // Whoever deleted it was told that it has ended.
                refusal = Refusal::Missing;
                break;
            };
            let version = view.version;
            match write(&self.to, Op::CopyIn { view, replace: replace || tries > 0 }).await? {
                Outcome::Count(1) => {}
                other => return Ok(other),
            }
            if self.delete_old_id(backend, rules, version).await? {
                return Ok(Outcome::Count(1));
            }
        }
        write(&self.to, Op::Destroy).await?;
        Ok(Outcome::Refused(refusal))
    }

    /// Returns whether it still had this version.
    async fn delete_old_id(&self, backend: &dyn Backend, rules: Rules, version: Version) -> Result<bool, Unavailable> {
        let (watched, steps) = (vec![(self.from.clone(), Some(version))], vec![(self.from.clone(), Op::Destroy)]);
        let outcome = backend.write_one(Command::new(self.from.clone(), rules, Op::Exec { watched, steps })).await?;
        Ok(matches!(outcome, Outcome::Many(_)))
    }

    /// Completes the rename if it has got as far as the new id.
    async fn resume(mut self, backend: &dyn Backend) -> Result<(), Unavailable> {
        let rules = backend.region().namespaces.get(&self.from.namespace()).map(|it| it.policy.rules(false));
        let Some(rules) = rules else { return self.remove(backend).await };
        self.is_resumed = true;
        self.save(backend).await?;
        let new = backend.read_session(self.to.clone(), Projection::Whole).await?;
        if new.is_some_and(|new| Some(hash(&new.fields)) != self.to_hash)
            && let Some(old) = backend.read_session(self.from.clone(), Projection::Whole).await?
        {
            // The client may have gone on with either id.
            let is_unchanged = hash(&old.fields) == self.from_hash;
            if !(is_unchanged && self.delete_old_id(backend, rules, old.version).await?) {
                self.carry_out(backend, rules, true).await?;
            }
        }
        self.remove(backend).await
    }
}

/// As [`super::rename::rename`].
pub(super) async fn rename(
    backend: &Arc<dyn Backend>,
    rules: Rules,
    (from, to): (Key, Key),
    replace: bool,
) -> Result<Outcome, Unavailable> {
    let read = |key: &Key| backend.read_session(key.clone(), Projection::Whole);
    let (moved, replaced) = futures::future::try_join(read(&from), read(&to)).await?;
    let Some(moved) = moved else { return Ok(Outcome::Refused(Refusal::Missing)) };
    let intent = Intent::new((from, &moved.fields), (to, replaced.as_ref().map(|view| &view.fields)));
    intent.save(&**backend).await?;
    let outcome = intent.carry_out(&**backend, rules, replace).await?;
    intent.remove(&**backend).await.map(|()| outcome)
}

/// Completes abandoned renames. It remembers the intents of its last pass.
#[derive(Default)]
pub struct Resumer(BTreeSet<(Key, Version)>);

impl Resumer {
    /// Resumes the intents that this region is the primary of and that the last pass has found too. Returns whether any are left.
    ///
    /// # Errors
    /// They cannot be listed.
    pub async fn pass(&mut self, pipeline: &Pipeline) -> Result<bool, Unavailable> {
        let backend: Arc<dyn Backend> = Arc::new(pipeline.clone());
        let store = &pipeline.codec.store;
        let failed = |error: sojourn_proto::sessions::Failure| Unavailable::Refused(error.to_string());
        let filter = Filter { pattern: Some(format!("{PREFIX}*").into_bytes().into()), ..Filter::default() };
        let mut pages = Pages::of(Arc::new(store.clone()), (PROGRESS, filter), PAGE, &[]).map_err(failed)?;
        let mut found = BTreeSet::new();
        while let Some(page) = pages.next().await {
            found.extend(page.map_err(failed)?.lines.into_iter().filter_map(|line| {
                let key = Key::new(PROGRESS, &line.id).ok()?;
                (store.host.primary_region(line.view.home, &key) == Some(store.region().region))
                    .then_some((key, line.view.version))
            }));
        }
        for (key, _) in found.intersection(&self.0) {
            let resumed = async {
                let Some(intent) = Intent::load(&*backend, key.clone()).await? else { return Ok(()) };
                intent.resume(&*backend).await
            };
            if let Err(error) = resumed.await {
                tracing::debug!(%error, "cannot complete an interrupted rename; will retry");
            }
        }
        self.0 = found;
        Ok(!self.0.is_empty())
    }
}

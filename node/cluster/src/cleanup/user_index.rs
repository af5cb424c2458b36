//! Finds the users of sessions that were saved before their namespace got its present `user_path`, so that revocations cover them.
//! It also labels those that are unreadable, and takes the user from keys that are no longer sessions.
//!
//! Each region's coordinator reads the sessions that the region is primary for, and then records the path in the region's metadata.

use crate::{
    backend::{
        Backend, Read, Unavailable, asking,
        bulk::revocation_of,
        formats, only,
        pages::Pages,
        user_sessions::{UNREADABLE_SINCE, indexed_by},
    },
    controller::{Controller, Next, Schedule, StepError, StepResult},
    host::Host,
    metadata::Metadata,
    pipeline::{Pipeline, encode::Codec},
    routing::ForwardScope,
    rpc::{Handlers, remote},
};
use futures::future::{join_all, try_join_all};
use sojourn_core::{
    Command, Fields, Key, Kind, NamespaceId, Op, Owner, Projection, Query, RegionId, Slot,
    logins::Unreadable,
    minted_ids::{self, Provenance},
    policy::{FieldsFormat, Policy},
    query::{Filter, Line},
    region::{RegionCommand, RegionState, VOLATILE_INDEX},
    session_keys::SessionKeys,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How long all nodes get to learn of a new path. Until then, they save sessions by the old one.
const SPREAD_TIME: Duration = Duration::from_secs(1);

/// How many sessions are read at a time, and the pause after that.
const PAGE: u64 = 128;
const PAGE_PAUSE: Duration = Duration::from_millis(10);

/// A session that is renamed or rewritten during a pass can escape it, so passes are repeated until one finds nothing. They are
/// bounded, because gRPC clients can keep creating sessions without a user.
const PASSES_MAX: usize = 3;

/// The path of each namespace that reads users from values.
fn wanted_paths(region: &RegionState, format: u8) -> BTreeMap<NamespaceId, String> {
    let with_path = region.namespaces.values().filter(|it| it.policy.reads_users());
    with_path.map(|namespace| (namespace.id, indexed_by(&namespace.policy, format))).collect()
}

pub(crate) fn serve_remote(host: &Arc<Host>, handlers: &mut Handlers) {
    handlers.on(remote::INDEXED_PATHS, host, |host, (), reply| reply.send(&host.region().indexed_paths));
}

/// Those of `regions` that say that they are still indexing a namespace, or any one.
pub async fn indexing_regions(host: &Host, regions: &[RegionId], namespace: Option<NamespaceId>) -> Vec<RegionId> {
    let mut wanted = wanted_paths(&host.region(), host.written().now());
    wanted.retain(|id, _| namespace.is_none_or(|only| only == *id));
    if wanted.is_empty() || !host.peers.supports(remote::INDEXED_PATHS) {
        return Vec::new();
    }
    let wanted = &wanted;
    let answers = regions.iter().map(|&region| async move {
        let indexed = if region == host.here() {
            host.region().indexed_paths.clone()
        } else {
            host.region_client().ok()?.call_guarded(remote::INDEXED_PATHS, (region, Slot::default()), ()).await.ok()?
        };
        wanted.iter().any(|(id, path)| indexed.get(id) != Some(path)).then_some(region)
    });
    join_all(answers).await.into_iter().flatten().collect()
}

/// The user that a stored session names.
pub(super) fn user_in(
    codec: &Arc<Codec>,
    policy: &Policy,
    key: &Key,
    (kind, fields): (Kind, Fields),
) -> Result<Option<Box<[u8]>>, Unavailable> {
    let fields = Pipeline::new(codec.clone()).opened(key, kind, fields)?;
    Ok(formats::owner_of(policy, key.id(), kind, &fields).map(|owner| owner.user).filter(|user| !user.is_empty()))
}

/// Indexes one namespace after the other.
pub(crate) struct UserIndex {
    pub codec: Arc<Codec>,
    pub metadata: Arc<Metadata>,
}

impl Controller for UserIndex {
    const NAME: &'static str = "user_index";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).on_coordinator().long_running()
    }

    async fn step(&mut self) -> StepResult {
        let host = &self.codec.store.host;
        let region = host.region();
        let (wanted, mut paths) = (wanted_paths(&region, host.written().now()), region.indexed_paths.clone());
        if wanted == paths || !host.peers.supports(remote::INDEXED_PATHS) {
            return Ok(Next::Scheduled);
        }
        paths.retain(|id, path| wanted.get(id) == Some(path));
        // An outdated path is removed in a step of its own: the setting may change back after half a pass.
        if paths == region.indexed_paths
            && let Some((id, path)) = wanted.into_iter().find(|(id, _)| !paths.contains_key(id))
        {
            // Writes that await reconciliation have no user yet, and no pass would see them.
            let epoch = || match host.world() {
                Some(world)
                    if world.regions.values().any(|home| {
                        home.is_unsettled(host.here()) || home.id == host.here() && home.handover().is_some()
                    }) =>
                {
                    None
                }
                world => Some(world.map(|world| world.last_change_of_hands)),
            };
            let began @ Some(_) = epoch() else { return Ok(Next::Scheduled) };
            // A change of the settings removes this note, even if the next one undoes that change.
            let note = path.starts_with(VOLATILE_INDEX).then(|| format!("{VOLATILE_INDEX}in progress"));
            if let Some(note) = &note {
                paths.insert(id, note.clone());
                self.metadata.change(RegionCommand::SetIndexedPaths { paths }).await?;
            }
            sleep(SPREAD_TIME).await;
            for _ in 0..PASSES_MAX {
                if !self.pass(id, &region.namespaces[&id].policy).await? {
                    break;
                }
                // What was read may have been an outdated replica.
                sleep(SPREAD_TIME).await;
            }
            paths = host.region().indexed_paths.clone();
            if epoch() != began || paths.get(&id) != note.as_ref() {
                return Ok(Next::Scheduled);
            }
            paths.insert(id, path);
        }
        self.metadata.change(RegionCommand::SetIndexedPaths { paths }).await?;
        Ok(Next::Now)
    }
}

impl UserIndex {
    /// Returns whether any session had the wrong user.
    async fn pass(&self, namespace: NamespaceId, policy: &Policy) -> Result<bool, StepError> {
        let kind = (policy.fields == FieldsFormat::Json && !policy.session_keys.is_set()).then_some(Kind::String);
        let (store, filter) = (&self.codec.store, Filter { kind, ..Filter::default() });
        let (mut pages, mut has_found) = (Pages::of(Arc::new(store.clone()), (namespace, filter), PAGE, &[])?, false);
        while let Some(page) = pages.next().await {
            let format = store.written_format();
            if !store.host.is_coordinator()
                || wanted_paths(&store.region(), format).get(&namespace) != Some(&indexed_by(policy, format))
            {
                return Err("`user_path` or the region's coordinator changed during indexing".into());
            }
            let keys = Vec::from_iter(page?.lines.iter().filter_map(|line| self.candidate(namespace, line)));
            has_found |= try_join_all(keys.into_iter().map(|key| self.index(policy, key))).await?.contains(&true);
            sleep(PAGE_PAUSE).await;
        }
        Ok(has_found)
    }

    /// The session's key, if this region has to read it.
    fn candidate(&self, namespace: NamespaceId, Line { id, view }: &Line) -> Option<Key> {
        let (host, key) = (&self.codec.store.host, Key::new(namespace, id).ok()?);
        let is_primary =
            view.home == host.here() || host.primary_region(view.home, &key).is_none_or(|it| it == host.here());
        // It may have left before one region's pass, and arrived after the other's.
        let has_moved = view.version.home_epoch > 0;
        // Whoever mints ids states the user explicitly.
        let is_stated = view.owner.as_ref().is_some_and(|owner| !owner.user.is_empty())
            && matches!(host.region().provenance(namespace, id), Provenance::Minted(_));
        // A region that has returned may have written for any home region.
        let has_returned = host.primary_region(host.here(), &key) != Some(host.here());
        ((is_primary || has_moved || has_returned) && !is_stated && matches!(view.kind, Kind::String | Kind::Hash))
            .then_some(key)
    }

    /// Returns whether the session had the wrong user or label.
    async fn index(&self, policy: &Policy, key: Key) -> Result<bool, Unavailable> {
        let store = &self.codec.store;
        let query = Query::Get { key: key.clone(), projection: Projection::inspection(store.written_format()) };
        let Some(view) = asking::as_session(only(store.read_directly(vec![Read { shard: None, query }]).await))? else {
            return Ok(false);
        };
        let fields = Pipeline::new(self.codec.clone()).opened(&key, view.kind, view.fields)?;
        let old = *view.owner.unwrap_or_default();
        let mut owner = corrected(policy, key.id(), (view.kind, &fields), &old);
        formats::fit_to_format(&mut owner, store.written_format());
        if owner == old || owner.user == old.user && store.written_format() < UNREADABLE_SINCE {
            return Ok(false);
        }
        if owner.user != old.user && !owner.user.is_empty() {
            // Its login read no epoch, so only clocks can tell whether it came after the user's last revocation.
            let (revocation, now) = (revocation_of(store, key.namespace(), &owner.user).await?, store.now_ms());
            let is_later =
                revocation.age_ms(&policy.rules(true), now).is_some_and(|age| now - age < view.incarnation.stamp);
            owner.revocation_epoch = if is_later || revocation.counts.is_empty() { revocation.epoch() } else { 0 };
        }
        let (rules, op) =
            (policy.rules_for([key.id()]), Op::SetOwner { version: view.version, owner: Box::new(owner) });
        only(store.write_within(ForwardScope::World, vec![Command::new(key, rules, op)]).await)?;
        Ok(true)
    }
}

/// The owner of a stored key under the present settings. A user that was stated, and not read from the value, stays unless the value
/// has another one.
fn corrected(policy: &Policy, id: &[u8], (kind, fields): (Kind, &Fields), old: &Owner) -> Owner {
    let found = formats::owner_of(policy, id, kind, fields).unwrap_or_default();
    // No later gRPC write would remove the label.
    let unreadable = Unreadable::of(&found).filter(|_| minted_ids::stated(id).is_none());
    let was_read = || {
        let any_key = Policy { session_keys: SessionKeys::default(), ..policy.clone() };
        let is_in_hash = || formats::owner_of(&any_key, id, kind, fields).is_some_and(|it| it.user == old.user);
        old.login.named_at.is_none() && (kind == Kind::String || is_in_hash())
    };
    let is_outdated = !policy.is_session(id) || unreadable == Some(Unreadable::User);
    let mut owner = match found.user {
        user if !user.is_empty() => Owner { user, ..old.clone() },
        _ if is_outdated && !old.user.is_empty() && was_read() => Owner::default(),
        _ => old.clone(),
    };
    Unreadable::set(unreadable.filter(|_| owner.user.is_empty()), &mut owner);
    owner
}

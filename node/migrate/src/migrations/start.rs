//! How a migration begins: the namespace and the old store are looked at first.

use super::{MigrationError, MigrationStatus, Migrations};
use crate::{
    old_store::OldStore,
    other_stores::Claim,
    progress::Progress,
    questions::{Question, Reply},
    survey::{READ_FOR, StoreStatus, Survey},
};
use futures::future::{join, join_all};
use sojourn_cluster::{api::Horizon, backend::Backend};
use sojourn_core::{
    Key,
    control::Region,
    migration::{Migration, Phase},
    policy::Namespace,
};
use sojourn_stores::StoreError;
use std::collections::{BTreeMap, BTreeSet};

/// The share of the sessions that both stores have in phase 2, unless said otherwise.
const SHARE: u8 = 50;

/// How an old store comes to a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Start {
    /// The phase in which its migration begins: 1 or 5.
    pub phase: Phase,
    /// Whether it is added to a migration that is in this phase, as the store of this node's region.
    pub adds: bool,
}

impl Migrations {
    /// Looks whether a migration can begin in this way, and what speaks against it; without a namespace, at the store alone.
    ///
    /// # Errors
    /// A node cannot use the store.
    pub async fn check(
        &self,
        name: Option<&str>,
        store: &BTreeMap<String, String>,
        start: Start,
    ) -> Result<StoreStatus, MigrationError> {
        let Some(name) = name else { return self.survey(None, store, start.phase).await };
        let ready = self.ready(name, start).await;
        let mut found = self.survey(ready.as_ref().ok(), store, start.phase).await?;
        found
            .obstacles
            .extend(ready.err().map(|error| format!("Cannot start a migration in this namespace: {error}.")));
        Ok(found)
    }

    /// Reads the store from this node, and asks all others whether they can.
    async fn survey(
        &self,
        namespace: Option<&Namespace>,
        store: &BTreeMap<String, String>,
        phase: Phase,
    ) -> Result<StoreStatus, MigrationError> {
        OldStore::new(store, &self.0.simulated).map_err(MigrationError::Setting)?;
        let (region, this_node) = (self.0.backend.region(), self.0.backend.topology().this_node);
        let others = region.members.values().filter(|member| member.id != this_node).map(|member| async move {
            (member.name.clone(), self.0.ask(member.id, &Question::Check { store: store.clone() }).await)
        });
        let (survey, replies) = join(Survey::of(store, &self.0.simulated, READ_FOR), join_all(others)).await;
        let node = region.members.get(&this_node).map_or_else(String::new, |member| member.name.clone());
        let survey = survey.map_err(|error| MigrationError::Store { node, reason: error.to_string() })?;
        if namespace.is_some_and(|namespace| survey.health.namespace == Some((region.world, namespace.id.0))) {
            let reason = "the URL points to this namespace itself: specify the store that the application has used \
                          until now"
                .to_owned();
            return Err(MigrationError::Setting(StoreError::Setting { setting: "url".to_owned(), reason }));
        }
        let overlap = match namespace {
            Some(namespace) => self.overlap(namespace, &survey.sample).await?,
            None => None,
        };
        let mut found = survey.judge(namespace, phase);
        found.warnings.extend(overlap);
        if !self.0.is_fenced() && !self.0.backend.other_regions().is_empty() {
            found.warnings.push(
                "Before data format 12, a failover during a migration can undo writes, and an upgrade can stall it. Run \
                 `sojourn cluster upgrade finalize` first."
                    .to_owned(),
            );
        }
        for (node, reply) in replies {
            match reply {
                Ok(Reply::Checked(checked)) if checked.readable == 0 && checked.unreadable > found.unreadable => {
                    found.obstacles.push(format!(
                        "Node {node} cannot read any session in the old store: check that it has the same secret as \
                         the other nodes."
                    ));
                }
                Ok(Reply::Checked(_)) => {}
                Ok(_other) => {
                    return Err(MigrationError::Store { node, reason: "the node runs a different version".to_owned() });
                }
                Err(reason) => return Err(MigrationError::Store { node, reason }),
            }
        }
        Ok(found)
    }

    /// Says so if the namespace's other old stores have some of these ids too.
    async fn overlap(&self, namespace: &Namespace, sample: &[Vec<u8>]) -> Result<Option<String>, MigrationError> {
        let keys = Vec::from_iter(sample.iter().filter_map(|id| Key::new(namespace.id, id).ok()));
        let (claims, _) = self.0.best_claims(&self.0.sources(namespace.id)?, &keys, None).await?;
        let shared = claims.values().filter(|(claim, _)| *claim != Claim::Creating).count();
        Ok((shared > 0).then(|| {
            format!(
                "{shared} of {} sampled ids are also in another region's store. Of each, the session that expires \
                 last is migrated. If the stores replicate to each other, one of them is enough.",
                keys.len()
            )
        }))
    }

    /// Checks that the old stores can be given all sessions once regions have created their own.
    pub(super) fn check_way_back(&self, namespace: &Namespace) -> Result<(), MigrationError> {
        let sources = self.0.sources(namespace.id)?;
        let prefixes = BTreeSet::from_iter(sources.iter().map(|served| served.store.client_id(b"")));
        let has_store = |region: &Region| sources.iter().any(|served| served.home == region.id);
        let all_keep_theirs =
            prefixes.len() == 1 && self.0.backend.world().is_some_and(|it| it.members().all(has_store));
        if all_keep_theirs || Horizon::of(&self.0.backend, namespace.id).is_none() {
            return Ok(());
        }
        Err(MigrationError::Phase(format!(
            "namespace {0} uses data residency, so the other store would receive only one area's sessions and the rest \
             would be lost; if they may all leave their areas, run `sojourn namespace set {0} --stay anywhere` and \
             wait for it to complete",
            namespace.name
        )))
    }

    /// A namespace to whose migration this region can add its store.
    async fn ready_to_add(&self, name: &str, phase: Phase) -> Result<Namespace, MigrationError> {
        let ((namespace, migration), here) = (self.migration(name)?, self.0.backend.region().region);
        let draining =
            self.0.backend.world().and_then(|world| Some(world.members().find(|it| it.draining)?.name.clone()));
        let reason = if migration.stores().any(|(home, _)| home == here) {
            format!("{} has one already: use --node with a node of the store's region", self.0.region_label(here))
        } else if !self.0.is_fenced() {
            "that needs data format 12: run `sojourn cluster upgrade finalize` first".to_owned()
        } else if migration.returns() || ![Phase::Relayed, Phase::Alone].contains(&migration.phase) {
            format!("the migration is in phase {}: roll back to phase 1 first", migration.phase.number())
        } else if migration.phase != phase {
            format!("the migration is in phase {0}: pass --phase {0}", migration.phase.number())
        } else if let Some(region) = draining {
            format!("region {region} is being drained: complete or cancel that first")
        } else if phase == Phase::Relayed && self.0.count(namespace.id).await? > 0 {
            format!("{name} has sessions of its own or from a later phase: abort, run FLUSHALL and start again")
        } else {
            return Ok(namespace);
        };
        Err(MigrationError::Phase(format!("cannot add an old store: {reason}")))
    }

    /// A namespace in which a migration can begin in this way.
    async fn ready(&self, name: &str, Start { phase, adds }: Start) -> Result<Namespace, MigrationError> {
        if adds {
            return self.ready_to_add(name, phase).await;
        }
        let namespace = self.namespace(name)?;
        if namespace.policy.moving.migration.is_some() {
            return Err(MigrationError::Begun(name.to_owned()));
        }
        if ![Phase::Relayed, Phase::Alone].contains(&phase) {
            return Err(MigrationError::Phase(
                "a migration must start in phase 1, or in phase 5 to migrate away from Sojourn".to_owned(),
            ));
        }
        if phase == Phase::Alone {
            self.check_way_back(&namespace)?;
        }
        if namespace.policy.refuses_abroad() {
            return Err(MigrationError::Phase(format!(
                "requests from other areas must be forwarded to this region during the migration: run `sojourn \
                 namespace set {name} --abroad forward` first"
            )));
        }
        // Whether they are on now is checked where the change is agreed on.
        if namespace.policy.envelope.is_used && !self.0.reporter.is_resealed().await {
            return Err(MigrationError::Phase(
                "some sessions are still compressed or encrypted, and the other store could not read them: turn \
                 `compress` and `seal` off, and wait until `sojourn keys show` reports completion"
                    .to_owned(),
            ));
        }
        let sessions = self.0.count(namespace.id).await?;
        if phase == Phase::Relayed && sessions > 0 {
            return Err(MigrationError::NotEmpty { name: name.to_owned(), sessions });
        }
        Ok(namespace)
    }

    /// Begins to move a namespace's sessions from a store, or in phase 5 from here to that store.
    ///
    /// # Errors
    /// The namespace moves already or has sessions, a node cannot use the store, or there are obstacles and no `force`.
    pub async fn begin(
        &self,
        name: &str,
        mut store: BTreeMap<String, String>,
        start: Start,
        force: bool,
    ) -> Result<MigrationStatus, MigrationError> {
        let (phase, region) = (start.phase, self.0.backend.region().region);
        let found = self.survey(Some(&self.ready(name, start).await?), &store, phase).await?;
        if !force && !found.obstacles.is_empty() {
            return Err(MigrationError::Obstacles(found.obstacles));
        }
        // They are agreed on, so that all nodes go by the same, whatever the server says later.
        store.extend(found.found_settings);
        let namespace = self.ready(name, start).await?;
        if let Some(mut migration) = namespace.policy.moving.migration.clone() {
            migration.other_stores.insert(region, store);
            self.change(&namespace, Some(migration)).await?;
            return self.status(name).await;
        }
        // What an earlier migration has found was of another store.
        self.0.save(namespace.id, &mut Progress::default()).await?;
        self.0.forget_refused(namespace.id).await?;
        let first = Migration::new(store, region, SHARE, self.0.backend.now_ms());
        self.change(&namespace, Some(Migration { phase, target: phase, ..first })).await?;
        self.status(name).await
    }
}

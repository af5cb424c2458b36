//! How a migration begins: the namespace and the old store are looked at first.

use super::{MigrationError, MigrationStatus, Migrations};
use crate::{
    old_store::OldStore,
    progress::Progress,
    questions::{Question, Reply},
    survey::{READ_FOR, StoreStatus, Survey},
};
use futures::future::{join, join_all};
use sojourn_cluster::{api::Horizon, region::backend::Backend};
use sojourn_core::{
    migration::{Migration, Phase},
    policy::Namespace,
};
use sojourn_stores::StoreError;
use std::collections::BTreeMap;

/// The share of the sessions that both stores have in phase 2, unless said otherwise.
const SHARE: u8 = 50;

impl Migrations {
    /// Looks whether a migration can begin in this phase, and what speaks against it; without a namespace, at the store alone.
    ///
    /// # Errors
    /// A node cannot use the store.
    pub async fn check(
        &self,
        name: Option<&str>,
        store: &BTreeMap<String, String>,
        phase: Phase,
    ) -> Result<StoreStatus, MigrationError> {
        let Some(name) = name else { return self.survey(None, store, phase).await };
        let ready = self.ready(name, phase).await;
        let mut found = self.survey(ready.as_ref().ok(), store, phase).await?;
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
        OldStore::new(store, None).map_err(MigrationError::Setting)?;
        let (region, this_node) = (self.0.node.region(), self.0.node.topology().this_node);
        let others = region.members.values().filter(|member| member.id != this_node).map(|member| async move {
            (member.name.clone(), self.0.ask(member.id, &Question::Check { store: store.clone() }).await)
        });
        let (survey, replies) = join(Survey::of(store, self.0.simulated.as_ref(), READ_FOR), join_all(others)).await;
        let node = region.members.get(&this_node).map_or_else(String::new, |member| member.name.clone());
        let survey = survey.map_err(|error| MigrationError::Store { node, reason: error.to_string() })?;
        if namespace.is_some_and(|namespace| survey.health.namespace == Some((region.world, namespace.id.0))) {
            let reason = "the URL points to this namespace itself: specify the store that the application has used \
                          until now"
                .to_owned();
            return Err(MigrationError::Setting(StoreError::Setting { setting: "url".to_owned(), reason }));
        }
        let mut found = survey.judge(namespace, phase);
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

    /// Checks that the old store can be given all sessions once regions have created their own.
    pub(super) fn check_way_back(&self, namespace: &Namespace) -> Result<(), MigrationError> {
        let Some(_partial) = Horizon::of(&self.0.node, namespace.id) else { return Ok(()) };
        Err(MigrationError::Phase(format!(
            "namespace {0} uses data residency, so the other store would receive only one area's sessions and the rest \
             would be lost; if they may all leave their areas, run `sojourn namespace set {0} --stay anywhere` and \
             wait for it to complete",
            namespace.name
        )))
    }

    /// A namespace in which a migration can begin in this phase.
    async fn ready(&self, name: &str, phase: Phase) -> Result<Namespace, MigrationError> {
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
        if namespace.policy.envelope.is_used && !self.0.node.is_resealed().await {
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
        phase: Phase,
        force: bool,
    ) -> Result<MigrationStatus, MigrationError> {
        let found = self.survey(Some(&self.ready(name, phase).await?), &store, phase).await?;
        if !force && !found.obstacles.is_empty() {
            return Err(MigrationError::Obstacles(found.obstacles));
        }
        // They are agreed on, so that all nodes go by the same, whatever the server says later.
        store.extend(found.found_settings);
        let namespace = self.ready(name, phase).await?;
        // What an earlier migration has found was of another store.
        self.0.save(namespace.id, &mut Progress::default()).await?;
        self.0.forget_refused(namespace.id).await?;
        let region = self.0.node.region().region;
        let first = Migration::new(store, region, SHARE, self.0.node.now_ms());
        self.change(&namespace, Some(Migration { phase, target: phase, ..first })).await?;
        self.status(name).await
    }
}

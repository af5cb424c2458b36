//! Previews changes of settings by applying them to a copy of the cluster's metadata, so that the rules are the cluster's own.

mod effects;

use super::{Answer, Body, HttpError, Node, areas, control::explained, keys, namespaces, scan::Scan};
use crate::api::{PasswordHashes, PlanSettings, SessionEffect, SetAreas, SettingsPlan, SettingsStep, StepForecast};
use axum::{Json, http::StatusCode};
use effects::Tally;
use sojourn_cluster::{api::Horizon, control::NotAgreed};
use sojourn_core::{
    control::{ControlCommand, ControlOutcome, ControlState},
    minted_ids::Provenance,
    policy::{Namespace, Policy},
    query::Filter,
    region::{RegionCommand, RegionOutcome, RegionState},
};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, timeout_at};

/// How long one request may count sessions. After that it reports lower bounds.
const COUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// How many sessions are read from a shard at a time.
const PAGE: u64 = 1_000;

pub async fn password_hashes(node: Node) -> Json<PasswordHashes> {
    let region = node.backend.region();
    let protected = region.namespaces.values().filter(|namespace| !namespace.policy.password_hash.is_empty());
    Json(PasswordHashes {
        namespaces: protected.map(|it| (it.name.clone(), it.policy.password_hash.clone())).collect(),
        users: region
            .users
            .iter()
            .filter_map(|(name, it)| Some((name.clone(), it.passwords.first()?.clone())))
            .collect(),
    })
}

pub async fn plan(node: Node, Body(PlanSettings { steps }): Body<PlanSettings>) -> Answer<SettingsPlan> {
    node.admin.operator.until_cluster_defaults().await?;
    let mut trial = Trial {
        node: &node,
        region: RegionState::clone(&node.backend.region()),
        world: node.world().as_deref().cloned(),
        deadline: Instant::now() + COUNT_TIMEOUT,
    };
    let mut forecasts = Vec::new();
    for step in steps {
        forecasts.push(match trial.step(step).await {
            Ok(effects) => StepForecast { refusal: None, effects },
            Err(error) => StepForecast { refusal: Some(error.text()), effects: Vec::new() },
        });
    }
    Ok(Json(SettingsPlan { steps: forecasts }))
}

/// The metadata as the steps so far would leave it.
struct Trial<'a> {
    node: &'a Node,
    region: RegionState,
    world: Option<ControlState>,
    deadline: Instant,
}

impl Trial<'_> {
    async fn step(&mut self, step: SettingsStep) -> Result<Vec<SessionEffect>, HttpError> {
        match step {
            SettingsStep { namespace: None, areas: Some(areas), .. } => {
                self.set_areas(areas).await.map(|()| Vec::new())
            }
            SettingsStep { namespace: Some(name), areas: None, drop: true, .. } => {
                let old = self.node.namespace(&name)?;
                self.apply(RegionCommand::DropNamespace { name })?;
                let counting = self.node.backend.count_sessions(old.id, Filter::default());
                let counted = timeout_at(self.deadline, counting).await.ok().and_then(Result::ok);
                let complete = counted.is_some() && self.stores_all(&old);
                Ok(Vec::from_iter(effects::dropped(counted.map_or(0, |counted| counted.sessions), complete)))
            }
            SettingsStep { namespace: Some(name), areas: None, drop: false, settings } => {
                self.put(name, &settings).await
            }
            _ => Err(HttpError::new(StatusCode::BAD_REQUEST, "a step needs either `namespace` or `areas`", "")),
        }
    }

    async fn set_areas(&mut self, wanted: SetAreas) -> Result<(), HttpError> {
        let (_, known) = super::control::world(self.node)?;
        let command = areas::command(self.node, self.world.as_ref().unwrap_or(&known), wanted).await?;
        self.apply_to_world(command)
    }

    async fn put(
        &mut self,
        name: String,
        settings: &BTreeMap<String, String>,
    ) -> Result<Vec<SessionEffect>, HttpError> {
        let old = self.region.namespaces.values().find(|known| known.name == name).cloned();
        let before =
            old.as_ref().map_or_else(|| namespaces::initial_policy(self.node), |old| Ok(old.policy.clone()))?;
        let policy = namespaces::changed(before.clone(), settings, None)?;
        if policy.envelope.seal && !before.envelope.seal {
            self.check_keys().await?;
        }
        if let Some(name) = namespaces::to_drop_for_database(self.node, &self.region, &name, &policy).await? {
            self.apply(RegionCommand::DropNamespace { name })?;
        }
        let Some(old) = old else {
            return self.apply(RegionCommand::CreateNamespace { name, policy }).map(|()| Vec::new());
        };
        self.apply(RegionCommand::SetNamespace { name, policy: policy.clone() })?;
        Ok(self.effects(&old, &policy).await)
    }

    async fn check_keys(&self) -> Result<(), HttpError> {
        let Json(known) = keys::show(self.node.clone()).await;
        if known.keys.iter().any(|key| key.missing_at.is_empty() && key.differs_at.is_empty()) {
            return Ok(());
        }
        let error = "`seal` needs an encryption key that every node has";
        Err(HttpError::new(
            StatusCode::CONFLICT,
            error,
            "set `sealing.keys` on all nodes, and start those that are down",
        ))
    }

    fn apply(&mut self, command: RegionCommand) -> Result<(), HttpError> {
        if let Some(mut shared) = self.node.admin.metadata.check(&command)? {
            // Earlier steps may have raised the version in the copy.
            if let ControlCommand::SetNamespace { over, .. } = &mut shared {
                *over = None;
            }
            self.apply_to_world(shared)?;
        }
        match self.region.apply(command) {
            RegionOutcome::Refused(refusal) => Err(refusal.into()),
            _ => Ok(()),
        }
    }

    fn apply_to_world(&mut self, command: ControlCommand) -> Result<(), HttpError> {
        let world = self.world.as_mut().ok_or(NotAgreed::NotFounded)?;
        match world.apply(command) {
            ControlOutcome::Refused(refusal) => Err(explained(NotAgreed::Refused(refusal), world)),
            _ => Ok(()),
        }
    }

    async fn effects(&self, old: &Namespace, policy: &Policy) -> Vec<SessionEffect> {
        let Some(mut tally) = Tally::new(&old.policy, policy, self.node.backend.now_ms()) else { return Vec::new() };
        let scan = Scan::new(self.node, old.id, Filter::default());
        let mut next = scan.first();
        while let Some(place) = next.filter(|_| Instant::now() < self.deadline) {
            let Ok(Ok((lines, after))) = timeout_at(self.deadline, scan.page(place, PAGE)).await else { break };
            for line in &lines {
                let is_minted = matches!(self.region.provenance(old.id, &line.id), Provenance::Minted(_));
                tally.add(effects::Session::of(&line.view, is_minted, policy.is_session(&line.id)));
            }
            next = after;
        }
        tally.effects(next.is_none() && self.stores_all(old))
    }

    fn stores_all(&self, namespace: &Namespace) -> bool {
        Horizon::of(&*self.node.backend, namespace.id).is_none()
    }
}

//! Brings the keys for minted ids in line with `world.secret`. The leader of the system group does it, one step at a time.
//!
//! No region signs with a key before all others take its ids, and none drops a key that one of its nodes still says. So nodes can be
//! given another secret in any order.

use crate::{
    backend::Unavailable,
    controller::{Controller, ControllerGroup, Next, Schedule, StepResult},
    host::Host,
    metadata::Metadata,
    rpc::{Handlers, remote},
    status::Reporter,
};
use parking_lot::Mutex;
use sojourn_core::{
    minted_ids::MintKey,
    region::{KeyStep, OtherKey, RegionCommand, SaidKeys},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// How long after the decision a region signs with another key. Until then all nodes have heard of it that can answer clients.
const SIGNS_AFTER_MS: u64 = 5_000;

/// How often the coordinator compares the keys with its configuration.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// The keys that sign session ids.
pub struct MintKeys {
    host: Arc<Host>,
    metadata: Arc<Metadata>,
    reporter: Arc<Reporter>,
    controllers: ControllerGroup,
    configured: Mutex<Option<SaidKeys>>,
}

impl MintKeys {
    pub(crate) fn new(
        host: Arc<Host>,
        metadata: Arc<Metadata>,
        reporter: Arc<Reporter>,
        controllers: ControllerGroup,
    ) -> Self {
        Self { host, metadata, reporter, controllers, configured: Mutex::default() }
    }

    pub(crate) fn serve_remote(&self, handlers: &mut Handlers) {
        handlers.on(remote::MINT_KEYS, &self.host, |host, (), reply| {
            reply.send(&host.region().mint_keys().map(MintKey::mark).collect())
        });
    }

    /// Has the region come to have the keys that this node's configuration says, in place of those that it said before.
    pub fn follow_secret(self: &Arc<Self>, said: SaidKeys) {
        self.reporter.has_secret_before.store(said.before.is_some(), Ordering::Relaxed);
        let former = self.configured.lock().replace(said);
        if former.is_none() {
            self.controllers.spawn(SecretRotation(self.clone()));
        }
    }

    /// Completes once this node knows that the region's keys fit its configuration. If it was away, it has to hear first of what has
    /// changed.
    pub async fn until_keys_fit(&self, said: &SaidKeys) {
        self.host.system.machine().watch().wait_for(|region| said.fit(region)).await;
    }

    async fn change_mint_keys(&self) -> Result<(), Unavailable> {
        let Some(said) = self.configured.lock().clone() else { return Ok(()) };
        let region = self.host.region();
        let over = region.mint_key.clone();
        let (key, other) = match region.next_key_step(&said) {
            KeyStep::Rest => return Ok(()),
            KeyStep::Know(other) => (over.clone(), other),
            KeyStep::Forget => {
                self.nobody_says_another().await?;
                (over.clone(), OtherKey::None)
            }
            KeyStep::Sign => {
                self.all_take(&said.key).await?;
                (said.key.clone(), OtherKey::Before { key: over.clone(), until: self.host.now_ms() + SIGNS_AFTER_MS })
            }
            KeyStep::Wait => {
                let reason = "the region still takes ids of another secret: first remove `world.secret_before` from all nodes, when the \
                              sessions from then have ended";
                return Err(Unavailable::Refused(reason.to_owned()));
            }
        };
        let has_changed = key != over;
        self.metadata.change_for_operator(RegionCommand::ChangeMintKeys { over, key, other }).await?;
        if has_changed {
            tracing::info!("this region now signs session ids with a new `world.secret`");
        }
        Ok(())
    }

    /// Checks that no node of this region has `world.secret_before` in its configuration.
    async fn nobody_says_another(&self) -> Result<(), Unavailable> {
        for member in self.reporter.status().await.members.into_values() {
            if member.node.is_none_or(|node| node.says_secret_before) {
                let name = member.member.name;
                return Err(Unavailable::Refused(format!(
                    "node {name} is unreachable or still has `world.secret_before` in its configuration: remove that \
                     setting, or remove the node with `sojourn cluster remove-node`"
                )));
            }
        }
        Ok(())
    }

    /// Checks that all other regions take ids of this key.
    async fn all_take(&self, key: &MintKey) -> Result<(), Unavailable> {
        let Some(router) = self.host.router().map_err(|_| Unavailable::Loading)? else { return Ok(()) };
        for region in router.regions.regions() {
            if !self.host.region_client()?.call(remote::MINT_KEYS, region, ()).await?.contains(&key.mark()) {
                return Err(Unavailable::Refused(format!(
                    "region {} does not accept ids signed with the new secret yet: give its nodes the same \
                     `world.secret` and `world.secret_before`",
                    region.0
                )));
            }
        }
        Ok(())
    }
}

struct SecretRotation(Arc<MintKeys>);

impl Controller for SecretRotation {
    const NAME: &'static str = "secret_rotation";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).on_coordinator().delayed()
    }

    async fn step(&mut self) -> StepResult {
        self.0.change_mint_keys().await?;
        Ok(Next::Scheduled)
    }

    fn on_new_error(&self, reason: &str) {
        tracing::warn!(reason, "cannot activate the configured `world.secret` yet");
    }
}

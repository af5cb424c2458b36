//! Changes of namespaces and users. A region that is alone decides on them by itself; where there are several, the control
//! group does. Otherwise a namespace's number could mean one namespace here and another one elsewhere, and the
//! sessions of one would show up in the other.

use super::wait_applied::{HEAR_TIMEOUT, HEAR_WORLD_TIMEOUT};
use crate::region::{backend::Unavailable, node::Inner};
use sojourn_core::{
    control::{ControlCommand, ControlOutcome, ControlRefusal, Residency, WorldPolicy},
    policy::Policy,
    region::{RegionCommand, RegionOutcome, RegionRefusal},
};
use std::sync::Weak;

/// The other store of a namespace that moves knows values only as clients send them.
fn check_moving(command: &RegionCommand) -> Result<(), Unavailable> {
    let (RegionCommand::CreateNamespace { policy, .. } | RegionCommand::SetNamespace { policy, .. }) = command else {
        return Ok(());
    };
    if policy.moving.migration.is_none() || !policy.envelope.is_on() {
        return Ok(());
    }
    let reason = "a namespace that moves between two stores has neither `compress` nor `seal`, because both stores have to understand its \
                  values: turn them off before the migration begins, and on when it has ended";
    Err(Unavailable::Refused(reason.to_owned()))
}

impl Inner {
    /// Makes a change that an operator requested, through the control group if it concerns all regions. Then waits a
    /// moment until this node has applied it.
    pub(crate) async fn change_for_operator(&self, command: RegionCommand) -> Result<RegionOutcome, Unavailable> {
        self.agreed().ok_or(Unavailable::Loading)?;
        check_moving(&command)?;
        let (outcome, patience) = match self.control_command(&command) {
            Some(wish) => (self.have_agreed(wish).await?, HEAR_WORLD_TIMEOUT),
            None => (self.change(command.clone()).await?, HEAR_TIMEOUT),
        };
        // A namespace that another node or region has just created is about to be used here.
        let exists = matches!(outcome, RegionOutcome::Refused(RegionRefusal::NamespaceExists(_)));
        if exists || !matches!(outcome, RegionOutcome::Refused(_)) {
            self.wait_applied(&command, patience).await;
        }
        Ok(outcome)
    }

    /// The command for the control group; `None` if the region decides by itself.
    fn control_command(&self, command: &RegionCommand) -> Option<ControlCommand> {
        self.router.get()?;
        let region = self.region();
        // A namespace that only this region has, and that conflicts with the world's, stays the region's own
        // business: the conflict ends when it is changed or dropped here.
        let is_worlds = |name: &str| !region.is_own_namespace(name);
        match command {
            RegionCommand::CreateNamespace { name, policy } if is_worlds(name) => {
                let policy = self.in_world(name, policy);
                Some(ControlCommand::CreateNamespace { name: name.clone(), policy })
            }
            RegionCommand::SetNamespace { name, policy } if is_worlds(name) => {
                // The version that the operator has seen here. The control group refuses the change if it has a newer
                // one.
                let over = region.namespace(name).ok().and_then(|id| region.adopted.versions.get(&id).copied());
                let policy = self.in_world(name, policy);
                Some(ControlCommand::SetNamespace { name: name.clone(), over, policy })
            }
            RegionCommand::DropNamespace { name } if is_worlds(name) => {
                Some(ControlCommand::DropNamespace { name: name.clone() })
            }
            RegionCommand::PutUser { name, over, user } => {
                Some(ControlCommand::PutUser { name: name.clone(), over: *over, user: user.clone() })
            }
            RegionCommand::DropUser { name } => Some(ControlCommand::DropUser { name: name.clone() }),
            _ => None,
        }
    }

    /// Adds to a policy what only the control group knows of the namespace: in which regions its sessions may be
    /// held.
    fn in_world(&self, name: &str, policy: &Policy) -> Box<WorldPolicy> {
        let world = self.world();
        let known = world.as_ref().and_then(|world| world.namespace(name).ok());
        let residency = known.map_or(Residency::Anywhere, |known| known.policy.residency.clone());
        Box::new(WorldPolicy { policy: policy.clone(), residency })
    }

    async fn have_agreed(&self, wish: ControlCommand) -> Result<RegionOutcome, Unavailable> {
        let control = self.control_plane.get().and_then(Weak::upgrade).ok_or(Unavailable::Loading)?;
        match control.propose_change(wish).await? {
            ControlOutcome::Namespace(id) => Ok(RegionOutcome::Namespace(id)),
            ControlOutcome::Done | ControlOutcome::Region(_) => Ok(RegionOutcome::Done),
            ControlOutcome::Refused(refusal) => refused(refusal).map(RegionOutcome::Refused),
        }
    }
}

/// Translates a refusal by the control group into one by the region.
fn refused(refusal: ControlRefusal) -> Result<RegionRefusal, Unavailable> {
    match refusal {
        ControlRefusal::UnknownNamespace(name) => Ok(RegionRefusal::UnknownNamespace(name)),
        ControlRefusal::NamespaceExists(name) => Ok(RegionRefusal::NamespaceExists(name)),
        ControlRefusal::BadNamespaceName(name) => Ok(RegionRefusal::BadNamespaceName(name)),
        ControlRefusal::DatabaseTaken { database, owner } => Ok(RegionRefusal::DatabaseTaken { database, owner }),
        ControlRefusal::DefaultNamespace => Ok(RegionRefusal::DefaultNamespace),
        ControlRefusal::User(refusal) => Ok(refusal.into()),
        other => Err(Unavailable::Refused(other.to_string())),
    }
}

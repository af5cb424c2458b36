//! Changes of namespaces and users. A region that is alone decides on them by itself; where there are several, the control
//! group does. Otherwise a namespace's number could mean one namespace here and another one elsewhere, and the
//! sessions of one would show up in the other.

use super::{
    Metadata,
    wait_applied::{HEAR_TIMEOUT, HEAR_WORLD_TIMEOUT},
};
use crate::backend::{RETRY_PAUSE, Unavailable};
use sojourn_core::{
    control::{ControlCommand, ControlOutcome, ControlRefusal},
    policy::{DEFAULT_NAMESPACE, Stay},
    region::{RegionCommand, RegionOutcome, RegionRefusal},
};
use sojourn_proto::wire::encode_in;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a region that has joined may take to adopt the cluster's namespaces.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(8);

/// The other store of a namespace that moves knows values only as clients send them, and one region talks to it for all.
fn check_moving(command: &RegionCommand) -> Result<(), Unavailable> {
    let (RegionCommand::CreateNamespace { policy, .. } | RegionCommand::SetNamespace { policy, .. }) = command else {
        return Ok(());
    };
    if policy.moving.migration.is_some() && policy.refuses_abroad() {
        let reason = "a namespace that moves between two stores passes requests on to the region that talks to the other store: set \
                      `--abroad refuse` when the migration has ended";
        return Err(Unavailable::Refused(reason.to_owned()));
    }
    if policy.moving.migration.is_none() || !policy.envelope.is_on() {
        return Ok(());
    }
    let reason = "a namespace that moves between two stores has neither `compress` nor `seal`, because both stores have to understand its \
                  values: turn them off before the migration begins, and on when it has ended";
    Err(Unavailable::Refused(reason.to_owned()))
}

/// Only a world has areas, and only if all its nodes know of them.
fn check_stay(command: &RegionCommand, is_worlds: bool, written: u8) -> Result<(), Unavailable> {
    let (RegionCommand::CreateNamespace { policy, .. } | RegionCommand::SetNamespace { policy, .. }) = command else {
        return Ok(());
    };
    encode_in(written, policy).map_err(|error| Unavailable::Refused(error.to_string()))?;
    if policy.stay == Stay::Area && !is_worlds {
        let reason = "only this region has the namespace, so its sessions stay here anyway: set `stay` once it is shared by a world \
                      of several regions that has areas";
        return Err(Unavailable::Refused(reason.to_owned()));
    }
    Ok(())
}

impl Metadata {
    /// Makes a change that an operator requested, through the control group if it concerns all regions. Then waits a
    /// moment until this node has applied it.
    pub(crate) async fn change_for_operator(&self, mut command: RegionCommand) -> Result<RegionOutcome, Unavailable> {
        self.host.agreed().ok_or(Unavailable::Loading)?;
        // `SELECT` copies the default namespace without waiting for the cluster's defaults.
        if let RegionCommand::CreateNamespace { policy, .. } = &mut command
            && self.lacks_cluster_defaults()
        {
            self.until_cluster_defaults().await?;
            if let Some(default) = self.host.region().namespaces.get(&DEFAULT_NAMESPACE) {
                (policy.consistency, policy.travel) = (default.policy.consistency, default.policy.travel);
            }
        }
        let (outcome, patience) = match self.check(&command)? {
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

    /// Checks an operator's change before it is proposed. Returns the command for the control group, if that decides on it.
    ///
    /// # Errors
    /// The data format, a migration or the lack of other regions rules it out.
    pub fn check(&self, command: &RegionCommand) -> Result<Option<ControlCommand>, Unavailable> {
        check_moving(command)?;
        let wish = self.control_command(command);
        check_stay(command, wish.is_some(), self.host.written().now())?;
        Ok(wish)
    }

    /// Waits for the cluster's bootstrap. Settings that were derived before it would replace its defaults with older ones.
    pub(crate) async fn until_cluster_defaults(&self) -> Result<(), Unavailable> {
        let Some(control) = self.control().filter(|_| self.lacks_cluster_defaults()) else { return Ok(()) };
        control.joined().await.map_err(Unavailable::Undecided)?;
        let began = Instant::now();
        while self.lacks_cluster_defaults() {
            if began.elapsed() >= ADOPTION_TIMEOUT {
                let reason = "this region has not adopted the cluster's namespaces yet: try again";
                return Err(Unavailable::Undecided(reason.to_owned()));
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    fn lacks_cluster_defaults(&self) -> bool {
        self.control().is_some() && self.host.region().adopted.version == 0
    }

    /// The command for the control group; `None` if the region decides by itself.
    fn control_command(&self, command: &RegionCommand) -> Option<ControlCommand> {
        self.host.router.get()?;
        let region = self.host.region();
        // A namespace that only this region has, and that conflicts with the world's, stays the region's own
        // business: the conflict ends when it is changed or dropped here.
        let is_worlds = |name: &str| !region.is_own_namespace(name);
        match command {
            RegionCommand::CreateNamespace { name, policy } if is_worlds(name) => {
                Some(ControlCommand::CreateNamespace { name: name.clone(), policy: policy.clone().into() })
            }
            RegionCommand::SetNamespace { name, policy } if is_worlds(name) => {
                // The version that the operator has seen here. The control group refuses the change if it has a newer
                // one.
                let over = region.namespace(name).ok().and_then(|id| region.adopted.versions.get(&id).copied());
                Some(ControlCommand::SetNamespace { name: name.clone(), over, policy: policy.clone().into() })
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

    async fn have_agreed(&self, wish: ControlCommand) -> Result<RegionOutcome, Unavailable> {
        let control = self.control().ok_or(Unavailable::Loading)?;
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

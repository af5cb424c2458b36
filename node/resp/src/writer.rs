//! Reads and writes sessions for commands that take several steps, under the same rules as all others.

use super::{
    call::Call, command_plan::unexpected, error::Error, namespace_policy, server::Server, session::SelectedNamespace,
};
use sojourn_cluster::backend::Read;
use sojourn_core::{Answer, Command, Key, Op, Outcome, Projection, Query, Version, View};
use std::sync::Arc;

/// What the steps of a command need.
pub struct Writer {
    /// The state that all connections share.
    pub server: Arc<Server>,
    /// The namespace.
    pub namespace: Arc<SelectedNamespace>,
}

impl Writer {
    /// For the steps of this command.
    ///
    /// # Errors
    /// `NOAUTH` if the connection has no namespace.
    pub fn new(call: &Call<'_>) -> Result<Self, Error> {
        Ok(Self { server: Arc::clone(call.server), namespace: Arc::clone(call.namespace()?) })
    }

    /// The session under `key`, if there is one.
    ///
    /// # Errors
    /// The region was not available.
    pub async fn read(&self, key: &Key, projection: Projection) -> Result<Option<Box<View>>, Error> {
        self.server.backend.read_session(key.clone(), projection).await.map_err(|error| Error::from(error).of_read())
    }

    /// Writes the session under `key`.
    ///
    /// # Errors
    /// The namespace does not accept the id or has no room for the session, or the region refuses or was not available.
    pub async fn write(&self, key: &Key, op: Op) -> Result<Outcome, Error> {
        let Self { server, namespace } = self;
        let rules = namespace_policy::rules(namespace, key, &op)?;
        let command = Command::new(key.clone(), rules, op);
        let excess = namespace_policy::excess(server, namespace, std::slice::from_ref(&command));
        namespace_policy::check_all_exist(server, namespace, excess).await?;
        match server.backend.write_one(command).await? {
            Outcome::Refused(refusal) => Err(refusal.into()),
            outcome => Ok(outcome),
        }
    }

    /// Carries out steps in one log entry and returns their outcomes; `None` if a `watched` session has another version.
    ///
    /// # Errors
    /// As [`Writer::write`].
    pub async fn exec(
        &self,
        key: &Key,
        watched: Vec<(Key, Option<Version>)>,
        steps: Vec<(Key, Op)>,
    ) -> Result<Option<Vec<Outcome>>, Error> {
        match self.write(key, Op::Exec { watched, steps }).await? {
            Outcome::Nothing => Ok(None),
            Outcome::Many(outcomes) => Ok(Some(outcomes)),
            _ => unexpected(),
        }
    }

    /// The same for one step, if its session still has this version. A refusal of the step is its outcome.
    ///
    /// # Errors
    /// As [`Writer::write`].
    pub async fn write_over(&self, key: &Key, version: Version, op: Op) -> Result<Option<Outcome>, Error> {
        let outcomes = self.exec(key, vec![(key.clone(), Some(version))], vec![(key.clone(), op)]).await?;
        Ok(outcomes.and_then(|mut outcomes| outcomes.pop()))
    }
}

/// Gives the users of steps that are written together the revocation epochs that count at their shard. A write by itself is repeated
/// if its epoch is refused, but of these the others would be done already.
///
/// # Errors
/// The region cannot be asked.
pub async fn renew_epochs(server: &Server, steps: &mut [(Key, Op)]) -> Result<(), Error> {
    let owned = steps.iter_mut().filter_map(|(key, op)| match op {
        Op::Set { owner: Some(owner), .. } if !owner.user.is_empty() => Some((&*key, owner)),
        _ => None,
    });
    let owned: Vec<_> = owned.collect();
    if owned.is_empty() {
        return Ok(());
    }
    let topology = server.topology();
    let reads = owned.iter().map(|(key, owner)| {
        let query = Query::RevocationEpoch { namespace: key.namespace(), user: owner.user.clone() };
        Read { shard: Some(topology.shard_of(key)), query }
    });
    let answers = server.backend.read(reads.collect()).await;
    for ((key, owner), answer) in owned.into_iter().zip(answers) {
        let Answer::Epoch(epoch) = answer.map_err(|error| Error::from(error).of_read())? else { return unexpected() };
        if epoch > owner.revocation_epoch {
            server.epochs.set(key.namespace().0, &owner.user, epoch);
            owner.revocation_epoch = epoch;
        }
    }
    Ok(())
}

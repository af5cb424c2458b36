//! Determines the revocation epoch with which a session's owner is stored.

use super::{Api, NamespaceScope};
use crate::backend::{COUNTS_SINCE, asking};
use sojourn_core::{Key, Owner, Projection, query::RevocationsOf};
use sojourn_proto::sessions::{
    Failure,
    answers::UserEpoch,
    calls::{OwnerGiven, User},
};

impl Api {
    /// What a login of a user needs to know. It should read that at its beginning.
    ///
    /// # Errors
    /// The region does not answer.
    pub async fn read_user(&self, scope: &NamespaceScope<'_>, call: User) -> Result<UserEpoch, Failure> {
        let User { user } = call;
        let epoch = asking::epoch(&*self.backend, scope.id(), &user).await?;
        let country = scope.address().and_then(|address| self.home_chooser.country(address));
        let mut revoked_ms_ago = None;
        if epoch > 0 && self.backend.written_format() >= COUNTS_SINCE {
            let shard = asking::shard_of_user(&*self.backend, &user);
            let of = RevocationsOf::User { namespace: scope.id(), user };
            let page = asking::revocations(&*self.backend, &[shard], &of).await?.pop().unwrap_or_default();
            let (rules, now) = (scope.rules(true), self.backend.now_ms());
            revoked_ms_ago = page.known.first().and_then(|known| known.revocation.age_ms(&rules, now));
        }
        let country = country.map(|country| country.to_string()).unwrap_or_default();
        Ok(UserEpoch { revocation_epoch: epoch, revoked_ms_ago, country })
    }

    /// The owner of a new session.
    pub(crate) async fn owner(
        &self,
        scope: &NamespaceScope<'_>,
        given: Option<OwnerGiven>,
    ) -> Result<Option<Box<Owner>>, Failure> {
        let Some(given) = given else { return Ok(None) };
        let epoch = match given.revocation_epoch {
            Some(epoch) => epoch,
            None if given.user.is_empty() => 0,
            None => asking::epoch(&*self.backend, scope.id(), &given.user).await?,
        };
        Ok(Some(Box::new(given.at_epoch(epoch))))
    }

    /// The owner that an update gives to a session. If the user stays the same, so does the epoch. Otherwise a
    /// session whose labels change could outlive a revocation that is under way.
    pub(crate) async fn owner_of_update(
        &self,
        scope: &NamespaceScope<'_>,
        key: &Key,
        given: Option<OwnerGiven>,
    ) -> Result<Option<Box<Owner>>, Failure> {
        let Some(given) = given else { return Ok(None) };
        if given.revocation_epoch.is_some() || given.user.is_empty() {
            return self.owner(scope, Some(given)).await;
        }
        let view = self.backend.read_session(key.clone(), Projection::Summary).await?;
        let current = view.and_then(|view| view.owner).filter(|owner| owner.user == given.user);
        let revocation_epoch = current.map(|owner| owner.revocation_epoch);
        self.owner(scope, Some(OwnerGiven { revocation_epoch, ..given })).await
    }
}

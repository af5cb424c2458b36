//! Determines the revocation epoch with which a session's owner is stored.

use super::{Api, NamespaceScope, revocations::COUNTS_SINCE};
use sojourn_core::{Answer, Key, Owner, Projection, Query, Slot, query::RevocationsOf};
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
        let epoch = self.login_epoch(scope, &user).await?;
        let country = scope.address().and_then(|address| self.home_chooser.country(address));
        let mut revoked_ms_ago = None;
        if epoch > 0 && self.backend.written_format() >= COUNTS_SINCE {
            let of = RevocationsOf::User { namespace: scope.id(), user: user.clone() };
            let Answer::Revocations(page) = self.read_of(&user, Query::Revocations { of }).await? else {
                return Err(Failure::Loading);
            };
            let (rules, now) = (scope.rules(true), self.backend.now_ms());
            revoked_ms_ago = page.known.first().and_then(|known| known.revocation.age_ms(&rules, now));
        }
        Ok(UserEpoch { epoch, revoked_ms_ago, country })
    }

    async fn login_epoch(&self, scope: &NamespaceScope<'_>, user: &[u8]) -> Result<u64, Failure> {
        let query = Query::RevocationEpoch { namespace: scope.id(), user: user.into() };
        let Answer::Epoch(epoch) = self.read_of(user, query).await? else { return Err(Failure::Loading) };
        Ok(epoch)
    }

    /// Once a revocation is acknowledged, every shard has it. So one shard is asked, always the same one for a user.
    async fn read_of(&self, user: &[u8], query: Query) -> Result<Answer, Failure> {
        let shard = self.backend.region().slots.shard(Slot::of(user));
        Ok(self.backend.read_one(Some(shard), query).await?)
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
            None => self.login_epoch(scope, &given.user).await?,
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

//! Gives an added shard what all others have logged: see [`sojourn_core::state::ShardSeed`].

use super::{Postponed, SlotMover, command};
use sojourn_core::{
    Answer, Op, Outcome, Query, ShardId,
    query::{RevocationPage, RevocationsOf},
};
use std::collections::BTreeMap;

/// How many parts of the revocations are read at once.
const PARTS_AT_ONCE: usize = 4;

/// How many revocations one entry adds.
const REVOCATIONS_AT_ONCE: usize = 256;

impl SlotMover<'_> {
    /// Afterwards the target has all that the source had logged before the call, apart from sessions.
    pub(super) async fn seed(&self) -> Result<(), Postponed> {
        let seed = self.page(self.moved.from, &self.slots, None).await?.seed.ok_or(Postponed::Strange)?;
        // First, because the residency rules say how revoked users are named.
        self.log_at_target(Op::Seed { seed }).await?;
        let (source, target) = self.revocations_of_both(RevocationsOf::Digests).await?;
        let differing = source.digests.iter().filter(|(part, digest)| target.digests.get(part) != Some(digest));
        for parts in Vec::from_iter(differing.map(|(part, _)| *part)).chunks(PARTS_AT_ONCE) {
            let (mut source, target) = self.revocations_of_both(RevocationsOf::Parts(parts.to_vec())).await?;
            // Also the settled ones, which any other shard would lack only because it has forgotten them.
            let known = BTreeMap::from_iter(target.known.iter().map(|one| ((one.namespace, &*one.user), one)));
            source.known.retain(|one| known.get(&(one.namespace, &*one.user)) != Some(&one));
            for missing in source.known.chunks(REVOCATIONS_AT_ONCE) {
                self.log_at_target(Op::LearnRevocations { known: missing.to_vec(), count_max: 0 }).await?;
            }
        }
        Ok(())
    }

    async fn log_at_target(&self, op: Op) -> Result<(), Postponed> {
        match self.write(self.moved.to, vec![command(op)?]).await?.pop() {
            Some(Outcome::Done | Outcome::Count(_)) => Ok(()),
            Some(_) | None => Err(Postponed::Strange),
        }
    }

    async fn revocations_of_both(&self, of: RevocationsOf) -> Result<(RevocationPage, RevocationPage), Postponed> {
        futures::try_join!(self.revocations(self.moved.from, of.clone()), self.revocations(self.moved.to, of))
    }

    async fn revocations(&self, shard: ShardId, of: RevocationsOf) -> Result<RevocationPage, Postponed> {
        match self.route.read_shard(shard, &[Query::Revocations { of }]).await?.pop() {
            Some(Answer::Revocations(page)) => Ok(page),
            Some(_) | None => Err(Postponed::Strange),
        }
    }
}

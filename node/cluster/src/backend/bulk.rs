//! Operations on all sessions of a namespace in this region. Clients and other regions request them, and this region
//! itself after the world has dropped a namespace.

use super::{Backend, REQUEST_TIMEOUT, RETRY_PAUSE, Unavailable, asking, holding, shard_set};
use futures::future::BoxFuture;
use sojourn_core::{
    Command, Key, NamespaceId, Op, Outcome, RegionId, Rules, ShardId, Slot, SlotTable, Stamp,
    minted_ids::id_in,
    query::RevocationsOf,
    state::{ENDED_PER_APPLY_MAX, Revocation},
};
use sojourn_proto::{wire_enum, wire_struct};
use std::collections::BTreeMap;
use tokio::time::{Instant, sleep};

/// How far the clocks of shard leaders may be ahead of this node's. A clear adds this to the time of the call, so
/// that it covers every session created before.
pub const CLOCKS_APART_MS: u64 = 1_000;

/// An operation on all of a namespace's sessions.
#[derive(Clone, Debug, PartialEq)]
pub struct BulkOperation {
    /// Which namespace.
    pub namespace: NamespaceId,
    /// The policy that decides the writes, such as how long tombstones are kept.
    pub rules: Rules,
    /// [`Op::LearnRevocations`] for one user, [`Op::Revoke`] or [`Op::Clear`].
    pub op: Op,
}

/// The result of a bulk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BulkOutcome {
    /// It ended this many sessions, and every shard has logged it.
    Ended(u64),
    /// The user's revocation epoch is already as high, by a revocation that the caller does not know. A login may have
    /// read it since, so the operation needs a higher one.
    EpochTooLow {
        /// The user's epoch.
        highest: u64,
    },
}

wire_struct!(BulkOperation { namespace, rules, op });
wire_enum!(BulkOutcome { 0 => Ended[count], 1 => EpochTooLow { highest } });

impl BulkOperation {
    /// Ends the sessions of a namespace that were created before a time. It fails unless the region acts for `homes`:
    /// see [`Op::Clear`].
    pub fn clearing(namespace: NamespaceId, rules: Rules, before: Stamp, homes: Vec<(RegionId, u32)>) -> Self {
        Self { namespace, rules, op: Op::Clear { namespace, before, count_max: ENDED_PER_APPLY_MAX, homes } }
    }

    /// Checks that such a clear has missed no session that was moving between regions, and records it for the unreplicated
    /// sessions of `homes`. Needs format 12.
    pub fn checking_clear(namespace: NamespaceId, rules: Rules, before: Stamp, homes: Vec<(RegionId, u32)>) -> Self {
        Self { namespace, rules, op: Op::Clear { namespace, before, count_max: 0, homes } }
    }

    /// Has every shard of a region log it, as a client's write, until there is nothing left to end. Returns how many
    /// sessions it ended.
    ///
    /// # Errors
    /// A shard does not answer or refuses; some sessions may have been ended.
    pub async fn write(&self, backend: &dyn Backend) -> Result<u64, Unavailable> {
        self.write_by(backend, |commands| backend.write(commands)).await
    }

    /// The same by another way of writing.
    pub(crate) async fn write_by(
        &self,
        backend: &dyn Backend,
        write: impl Fn(Vec<Command>) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>>,
    ) -> Result<u64, Unavailable> {
        // A shard that ended as many sessions as this may have more.
        let count_max = match &self.op {
            Op::Revoke { count_max, .. } | Op::LearnRevocations { count_max, .. } | Op::Clear { count_max, .. } => {
                (*count_max).min(ENDED_PER_APPLY_MAX)
            }
            _other => {
                return Err(Unavailable::Refused(
                    "only revoking a user and clearing a namespace can be sent to all shards".to_owned(),
                ));
            }
        };
        self.check_open(backend)?;
        let command = |key: &Key| Command::new(key.clone(), self.rules, self.op.clone());
        // One shard's failure does not stop the others: the more sessions end, the better.
        let (mut ended, mut failure, mut outdated_since) = (0, None, None);
        loop {
            let region = backend.region();
            let mut left: Vec<Key> = shard_keys(&region.slots, self.namespace).into_values().collect();
            while !left.is_empty() {
                let outcomes = write(left.iter().map(command).collect()).await;
                for (key, outcome) in std::mem::take(&mut left).into_iter().zip(outcomes) {
                    match outcome.and_then(|outcome| self.count_of(outcome, backend)) {
                        Ok(count) => {
                            ended += count;
                            left.extend((count >= count_max.max(1)).then_some(key));
                        }
                        Err(error) => failure = failure.or(Some(error)),
                    }
                }
            }
            if let Some(failure) = failure {
                return Err(failure);
            }
            // If slots have moved meanwhile, a key may have selected another shard, and sessions may have been missed in
            // both: begin again with new keys.
            if backend.region().slot_moves.changes != region.slot_moves.changes {
                outdated_since = None;
                continue;
            }
            if shard_set::is_complete(backend, &holding(&region.slots)).await? {
                return Ok(ended);
            }
            if outdated_since.get_or_insert_with(Instant::now).elapsed() >= REQUEST_TIMEOUT {
                return Err(Unavailable::Undecided(
                    "this node has not learned of an added shard yet: retry, or use another node".to_owned(),
                ));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// How many sessions one entry of a shard has ended.
    fn count_of(&self, outcome: Outcome, backend: &dyn Backend) -> Result<u64, Unavailable> {
        match (outcome, &self.op) {
            (Outcome::Count(count), _) => Ok(count.unsigned_abs()),
            (Outcome::Refused(refusal), _) => {
                Err(Unavailable::Undecided(format!("a shard rejected the operation: {refusal}")))
            }
            (_, Op::Clear { homes, .. }) => {
                let home = homes.first().map_or(backend.region().region, |(home, _)| *home);
                Err(Unavailable::not_acting(home, backend.world().as_deref()))
            }
            (_, _) => Ok(0),
        }
    }

    /// Shards clear only what they act for. A region that alone has its sessions has to wait until it acts for them again.
    fn check_open(&self, backend: &dyn Backend) -> Result<(), Unavailable> {
        let (Op::Clear { namespace, .. }, Some(world)) = (&self.op, backend.world()) else { return Ok(()) };
        let here = backend.region().region;
        let acts = world.regions.get(&here).is_none_or(|own| own.holders().contains(&here));
        if acts || !world.residency.stays(*namespace) || world.neighbours(here).next().is_some() {
            return Ok(());
        }
        Err(Unavailable::not_acting(here, Some(&world)))
    }
}

/// One key in each shard. Which key it is does not matter, as it only selects the shard.
pub(crate) fn shard_keys(slots: &SlotTable, namespace: NamespaceId) -> BTreeMap<ShardId, Key> {
    let in_range = |(first, _, shard)| Some((shard, Key::new(namespace, &id_in(Slot::new(first)?)).ok()?));
    slots.ranges().into_iter().filter_map(in_range).collect()
}

/// What the shards of this region know of a user's revocations, with the epoch that a login has to have now.
///
/// # Errors
/// A shard does not answer.
pub async fn revocation_of(
    backend: &dyn Backend,
    namespace: NamespaceId,
    user: &[u8],
) -> Result<Revocation, Unavailable> {
    let shards = Vec::from_iter(holding(&backend.region().slots));
    let pages = asking::revocations(backend, &shards, &RevocationsOf::User { namespace, user: user.into() }).await?;
    let known = pages.iter().flat_map(|page| &page.known);
    Ok(known.fold(Revocation::default(), |known, one| known.joined(&one.revocation)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shard_has_a_key() {
        // All but four have one slot each.
        let table = SlotTable::spread(256, 4);
        let keys = shard_keys(&table, NamespaceId(0));
        assert_eq!(keys.len(), 256);
        assert!(keys.iter().all(|(shard, key)| table.shard(key.slot()) == *shard));
    }
}

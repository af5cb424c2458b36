//! Operations on all sessions of a namespace in this region. Other regions request them, and this region itself after
//! the world has dropped a namespace.

use crate::region::{
    RegionNode, asking,
    backend::{Backend, Unavailable, holding},
    remote::ForwardScope,
};
use sojourn_core::{
    Command, Key, NamespaceId, Op, Outcome, Request, Rules, ShardId, Slot,
    minted_ids::id_in,
    query::RevocationsOf,
    state::{ENDED_PER_APPLY_MAX, Revocation},
};
use sojourn_proto::{wire_enum, wire_struct};
use std::collections::BTreeMap;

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

impl RegionNode {
    /// Runs the operation on every shard of this region, and repeats it until there is nothing left to end.
    ///
    /// # Errors
    /// A shard does not answer; some sessions may have been ended.
    pub async fn run_bulk(&self, operation: BulkOperation) -> Result<BulkOutcome, Unavailable> {
        let BulkOperation { namespace, rules, op } = operation;
        if let Op::Revoke { user, epoch, .. } = &op {
            let everywhere = holding(&self.region().slots).into_iter().map(|shard| (shard, user.clone())).collect();
            let highest = asking::epochs(self, namespace, everywhere).await?.into_iter().max().unwrap_or(0);
            // An equal epoch was drawn by another revocation, or by an earlier attempt at this one whose answer was
            // lost.
            if highest >= *epoch {
                return Ok(BulkOutcome::EpochTooLow { highest });
            }
        }
        if let Op::LearnRevocations { known, .. } = &op {
            for news in known {
                let here = revocation_of(self, news.namespace, &news.user).await?;
                if here.epoch() >= news.revocation.epoch() && !here.includes(&news.revocation) {
                    return Ok(BulkOutcome::EpochTooLow { highest: here.epoch() });
                }
            }
        }
        // A shard that ended as many sessions as this may have more.
        let count_max = match &op {
            Op::Revoke { count_max, .. } | Op::LearnRevocations { count_max, .. } | Op::Clear { count_max, .. } => {
                (*count_max).min(ENDED_PER_APPLY_MAX)
            }
            _other => {
                return Err(Unavailable::Refused("only a revocation and a clearing go to every shard".to_owned()));
            }
        };
        self.write_to_all_shards(namespace, rules, &op, count_max).await.map(BulkOutcome::Ended)
    }

    /// Has every shard log an operation, again and again as long as it ends `count_max` sessions or more there. Returns
    /// how many sessions it ended.
    ///
    /// # Errors
    /// A shard does not answer; the others may have logged it.
    pub(crate) async fn write_to_all_shards(
        &self,
        namespace: NamespaceId,
        rules: Rules,
        op: &Op,
        count_max: u64,
    ) -> Result<u64, Unavailable> {
        let (mut ended, mut left): (u64, Vec<Key>) = (0, self.shard_keys(namespace).into_values().collect());
        let mut changes = self.region().slot_moves.changes;
        loop {
            if left.is_empty() {
                let now = self.region().slot_moves.changes;
                if now == changes {
                    break;
                }
                // A key selects the shard that runs the operation. Slots have moved meanwhile, so a key may have
                // selected another shard: begin again with new keys.
                changes = now;
                left = self.shard_keys(namespace).into_values().collect();
            }
            let request = Request::default();
            let command = |key: &Key| Command { request, key: key.clone(), rules, touched: None, op: op.clone() };
            let outcomes = self.write_within(ForwardScope::Region, left.iter().map(command).collect()).await;
            let mut more = Vec::new();
            for (key, outcome) in left.into_iter().zip(outcomes) {
                let Outcome::Count(count) = outcome? else { continue };
                ended += count.unsigned_abs();
                if count.unsigned_abs() >= count_max {
                    more.push(key);
                }
            }
            left = more;
        }
        Ok(ended)
    }

    /// One key in each shard. Which key it is does not matter, as it only selects the shard.
    pub fn shard_keys(&self, namespace: NamespaceId) -> BTreeMap<ShardId, Key> {
        let ranges = self.region().slots.ranges().into_iter();
        let in_range = |(first, _, shard): (u16, u16, ShardId)| {
            Some((shard, Key::new(namespace, &id_in(Slot::new(first)?)).ok()?))
        };
        ranges.filter_map(in_range).collect()
    }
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

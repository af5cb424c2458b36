//! Lets a follower answer the read of a large session from its own replica, so that the leader sends only the version.

use super::ShardRouter;
use sojourn_consensus::shard::WriteError;
use sojourn_core::{Answer, Key, Life, Projection, Query, Record, ShardId};
use std::sync::Arc;

/// A smaller session costs less to send than the second call does when the replica is behind.
const COPY_BYTES_MIN: u64 = 32 << 10;

impl ShardRouter {
    /// The answers of another node that leads `shard`, which `ask` calls.
    pub(super) async fn read_at_follower<F: Future<Output = Result<Vec<Answer>, WriteError>>>(
        &self,
        shard: ShardId,
        queries: &[Query],
        ask: impl Fn(Vec<Query>) -> F,
    ) -> Result<Vec<Answer>, WriteError> {
        if let [query] = queries
            && let Some((key, without_fields)) = self.without_fields(shard, query)
        {
            let mut answers = ask(vec![without_fields]).await?;
            let [Answer::Record(Some(view)) | Answer::Seen { view: Some(view), .. }] = &mut answers[..] else {
                return Ok(answers);
            };
            let copy = self.large_copy(shard, key).filter(|copy| copy.rank() == (view.incarnation, view.version));
            if let Some(fields) = copy.as_deref().and_then(Record::fields) {
                view.fields = fields.clone();
                return Ok(answers);
            }
        }
        ask(queries.to_vec()).await
    }

    /// The same read without the fields, if this node probably has them. Unlike a summary, it counts as a use of the session.
    fn without_fields<'q>(&self, shard: ShardId, query: &'q Query) -> Option<(&'q Key, Query)> {
        let (Query::Get { key, projection: Projection::Whole }
        | Query::GetSince { key, projection: Projection::Whole, .. }) = query
        else {
            return None;
        };
        self.large_copy(shard, key)?;
        let mut query = query.clone();
        if let Query::Get { projection, .. } | Query::GetSince { projection, .. } = &mut query {
            *projection = Projection::Fields(Vec::new());
        }
        Some((key, query))
    }

    /// Not that of another region's session: a second call for it would cross the WAN.
    fn large_copy(&self, shard: ShardId, key: &Key) -> Option<Arc<Record>> {
        self.host.shards.get(shard)?.group.machine().audit(|state| {
            let is_large = |record: &Record| record.life == Life::Live && record.hot_bytes() >= COPY_BYTES_MIN;
            state.record(key).filter(|record| is_large(record) && state.orders(key, record))
        })
    }
}
